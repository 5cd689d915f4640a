"""The data disk of a host: found by serial number, formatted only when blank, mounted by UUID before dockerd starts.

Docker's local volumes are on it, and so outlive the machine.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from proxmox_swarm.common.errors import DiskAbsent
from proxmox_swarm.host.script import run_script
from proxmox_swarm.host.ssh.connection import Connection

#: For volumes to be copied from the boot disk, when a machine in use gets a data disk.
COPYING = 4 * 3600.0


def ensure(
    conn: Connection,
    disk: Mapping[str, Any],
    former: str | None,
    *,
    timeout: float = 30,
    around_stop: Callable[[Callable[[], None]], None] | None = None,
) -> None:
    """Have the disk (``serial``, ``mount``, ``size`` in GiB) mounted, now and at each boot, with Docker's volumes on it.

    ``former`` is where it was mounted before. A disk that holds anything but ext4 or xfs is not touched. The file system
    grows with the disk. dockerd is stopped for a moment where the volumes are elsewhere: on a node of a swarm within
    ``around_stop``, which is called with the rest as its argument and drains the node around it; without it at once. Raises
    HostError; DiskAbsent where the disk does not show within ``timeout`` seconds, or is smaller.
    """
    what = f"mounting the data disk {disk['serial']}"

    def place(*, may_stop: bool) -> bool:
        args = {"disk": disk, "former": former, "timeout": timeout, "may_stop": may_stop}
        result = run_script(conn, "data_disk", args, what=what, timeout=timeout + (COPYING if may_stop else 330))
        if absent := result.get("absent"):
            raise DiskAbsent(
                what,
                target=str(conn.target),
                cause=absent,
                hint="Check the machine's disks in Proxmox VE: pending changes take effect at its next start.",
            )
        return not result.get("in_use")

    def place_now() -> None:
        place(may_stop=True)

    if around_stop is None:
        place_now()
    elif not place(may_stop=False):
        around_stop(place_now)


def rescue(conn: Connection) -> bool:
    """Start dockerd if it is down only because a host upgrade renamed the data disk; whether it was. Raises HostError."""
    what = "mounting the data disk under its new name"
    return bool(run_script(conn, "data_disk", {"rescue": True}, what=what, timeout=330)["rescued"])
