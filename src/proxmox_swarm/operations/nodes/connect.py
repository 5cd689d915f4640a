"""``connect``: run OpenSSH to a node by name, trusting only its pinned host key."""

from __future__ import annotations

import os
import shlex
import sys
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import NoReturn

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.host.locate import locate, login_address
from proxmox_swarm.host.ssh.credentials import JUMP_VARIABLE, KEY_VARIABLE
from proxmox_swarm.host.target import Target
from proxmox_swarm.project.inventory import last_known_inventory
from proxmox_swarm.swarm.engine.leads import leads_from


def connect(stack: str, project: Path, node: str, command: Sequence[str]) -> NoReturn:
    """Replace this process with ``ssh`` to a declared node. Raises CommandError."""
    # Find the node as `status` does, so that the commands it suggests work even if the settings or state are unreadable.
    inventory = last_known_inventory(stack, project, lambda _: None)
    target = locate(inventory.target(node), leads_from(inventory.managers))
    run_ssh(target, command, terminal=sys.stdin.isatty() and sys.stdout.isatty())


def run_ssh(target: Target, command: Sequence[str], *, terminal: bool, options: Sequence[str] = ()) -> NoReturn:
    """Replace this process with ``ssh``, passing it the extra ``options``. Raises CommandError."""
    # `ssh` would use the first responding address of a DNS name, which may belong to another machine.
    arguments = ssh_command(replace(target, address=login_address(target)), command, os.environ, terminal=terminal)
    arguments[1:1] = options
    sys.stdout.flush()
    try:
        os.execvp(arguments[0], arguments)  # noqa: S606 - no shell
    except OSError as error:
        raise CommandError("`ssh` cannot be run. Install OpenSSH 8.5 or newer", str(error)) from None


def ssh_command(target: Target, command: Sequence[str], environment: Mapping[str, str], *, terminal: bool) -> list[str]:
    """Build the ssh command line. ``command`` is quoted, so the node gets the same arguments."""
    arguments = [
        "ssh",
        # The pinned key comes from the stack's outputs. No known_hosts file is read or written.
        *("-o", f"HostKeyAlias={target.node}"),
        *("-o", f"KnownHostsCommand=/bin/echo {target.node} {target.host_key}"),
        *("-o", "UserKnownHostsFile=/dev/null", "-o", "GlobalKnownHostsFile=/dev/null"),
        *("-o", "StrictHostKeyChecking=yes", "-o", "ConnectTimeout=10"),
    ]
    if key := environment.get(KEY_VARIABLE, "").strip():
        arguments += ["-i", str(Path(key).expanduser()), "-o", "IdentitiesOnly=yes"]
    if jump := environment.get(JUMP_VARIABLE, "").strip():
        arguments += ["-J", jump]
    if command and terminal:
        arguments.append("-t")  # lets the user answer prompts, such as that of `docker swarm unlock`
    arguments += ["-p", str(target.port), f"{target.user}@{target.address}"]
    return [*arguments, *(["--", shlex.join(command)] if command else [])]
