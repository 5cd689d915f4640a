"""Resolve an alias of ``~/.ssh/config``. OpenSSH reads the file, so that ``Include`` and ``Match`` work as usual."""

from __future__ import annotations

import shutil
import subprocess
from dataclasses import dataclass
from pathlib import Path

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.host.ssh.credentials import JUMP_VARIABLE, jump_host

TIMEOUT = 10.0


@dataclass(frozen=True)
class Alias:
    """The login that ``ssh`` would use for an alias."""

    host: str
    port: int
    user: str


def resolve(name: str) -> Alias | None:
    """Return the login for a name that has another ``HostName``, else None. Raises CommandError."""
    config = Path.home() / ".ssh" / "config"
    if not config.is_file() or shutil.which("ssh") is None:
        return None
    command = ["ssh", "-G", "-T", "-F", str(config), "--", name]
    failure = f"`ssh -G` could not look up {name!r} in {config}. Correct that file, or give the host's IP address"
    try:
        result = subprocess.run(command, capture_output=True, text=True, errors="replace", timeout=TIMEOUT, check=True)
    except subprocess.CalledProcessError as error:
        raise CommandError(failure, error.stderr) from None
    except subprocess.TimeoutExpired:
        raise CommandError(failure, f"no result after {TIMEOUT:.0f} s") from None
    options = dict(line.partition(" ")[::2] for line in result.stdout.splitlines())
    if options["hostname"].lower() == name.lower():
        return None
    # Without the proxy, the same address may belong to another computer.
    if options.keys() & {"proxyjump", "proxycommand"} and jump_host() is None:
        raise CommandError(
            f"{config} reaches {name} through a proxy, which `up` does not read from that file. "
            f"Set {JUMP_VARIABLE}=USER@HOST to the jump host, or give the host's IP address"
        )
    return Alias(options["hostname"], int(options["port"]), options["user"])
