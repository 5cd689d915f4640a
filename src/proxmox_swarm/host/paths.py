"""Check whether files and directories exist on a host."""

from __future__ import annotations

from collections.abc import Sequence

from proxmox_swarm.common.outage import repeatable
from proxmox_swarm.host.ssh.connection import connect
from proxmox_swarm.host.target import Target

#: Prints one letter for each argument: y if the path exists, otherwise n.
_SCRIPT = 'for path; do if [ -e "$path" ]; then printf y; else printf n; fi; done'


@repeatable
def missing_paths(target: Target, paths: Sequence[str], timeout: float) -> list[str]:
    """Return the paths that do not exist on the host, checked as root. Raises HostError."""
    with connect(target, timeout) as connection:
        letters = connection.check(["sh", "-c", _SCRIPT, "sh", *paths], sudo=True, timeout=timeout)
    return [path for path, letter in zip(paths, letters[-len(paths) :], strict=False) if letter == ord("n")]
