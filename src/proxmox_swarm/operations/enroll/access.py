"""Find the swarm or host for an ``enroll`` command: from a Pulumi stack, or from an address in the user's known_hosts."""

from __future__ import annotations

import getpass
from pathlib import Path
from urllib.parse import urlsplit

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.host.ssh.pinned import pinned_key
from proxmox_swarm.host.target import Target
from proxmox_swarm.project.inventory import read_inventory
from proxmox_swarm.runner.known_hosts import known_hosts_file
from proxmox_swarm.swarm.engine.access import SSH
from proxmox_swarm.swarm.engine.managers import Swarm


def target_at(login: str) -> Target:
    """Return the SSH target for ``[USER@]HOST[:PORT]``. Raises CommandError if its host key is not pinned."""
    try:
        parts = urlsplit(f"//{login}")
        address, port = parts.hostname, parts.port or 22
    except ValueError:
        address = None
    if not address:
        raise CommandError(f"{login!r} is not of the form USER@HOST or USER@HOST:PORT")
    file = known_hosts_file()
    key = pinned_key(file, address, port)
    if key is None:
        raise CommandError(
            f"the host key of {address} is not in {file}. Log in once with ssh, compare the key that it shows with the "
            "host's own, then run this again"
        )
    return Target(address, address, parts.username or getpass.getuser(), key, port)


def swarm_at(login: str) -> Swarm:
    """Return the swarm of the manager at ``[USER@]HOST[:PORT]``. Raises CommandError, OperationError."""
    target = target_at(login)
    local = SSH.engine(target).info()
    if not local.manages:
        state = "a worker" if local.state == "active" and not local.control else f"{local.state} {local.error}".strip()
        others = f" The managers are at {', '.join(local.managers)}." if local.managers else ""
        raise CommandError(f"{target.address} is not a working manager ({state}). Use another with --manager.{others}")
    return Swarm([target], local.cluster_id)


def stack_swarm(stack: str, *, to_join: bool) -> Swarm:
    """Return a Pulumi stack's swarm. With ``to_join``, raise CommandError if its firewall prevents enrollment."""
    found = read_inventory(stack, Path.cwd())
    if to_join and found.settings.os.firewall is not None:
        raise CommandError(
            f"stack {stack} sets os.firewall, which opens the swarm's ports only to declared nodes, so no host can "
            "enroll. Declare the hosts with `proxmox-swarm hosts add`"
        )
    return found.swarm
