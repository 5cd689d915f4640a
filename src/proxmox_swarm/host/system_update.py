"""The packages of a node's system, and its reboot."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.common.errors import HostError, Unreachable
from proxmox_swarm.host.script import run_script
from proxmox_swarm.host.ssh.connection import Connection, connect
from proxmox_swarm.host.target import Target

#: Seconds that mirrors and the package manager get for all packages of a node.
TIMEOUT = 3600.0
CONNECT_TIMEOUT = 15.0
#: A second later, so that the command itself still ends in order.
_REBOOT = ("systemd-run", "--on-active=1", "--timer-property=AccuracySec=100ms", "systemctl", "reboot")
_START = "cat /proc/sys/kernel/random/boot_id; sed 's/.*) //' /proc/1/stat | cut -d' ' -f20"


@dataclass(frozen=True)
class Updated:
    """Old and new version of each package; ``reboot`` says that the system waits for one."""

    packages: Mapping[str, tuple[str, str]]
    reboot: bool


def update(conn: Connection, *, install: bool, security: bool) -> Updated:
    """Look for newer packages, with ``install`` have them; those of the engine are left alone. Raises HostError."""
    args = {"install": install, "security": security, "timeout": TIMEOUT}
    found = run_script(conn, "system_update", args, what="updating the system", timeout=TIMEOUT + 60)
    return Updated({name: (old, new) for name, (old, new) in found["packages"].items()}, found["reboot"])


def reboot(target: Target, timeout: float) -> None:
    """Reboot a node and wait until it can be logged in to again. Raises HostError where it does not come back."""
    before = _started(target)
    with connect(target, CONNECT_TIMEOUT) as conn:
        conn.check(_REBOOT, sudo=True, timeout=30)

    def back() -> bool | None:
        try:
            return True if _started(target) != before else None
        except HostError:
            return None

    if Deadline.after(timeout).poll(back, 1) is None:
        raise Unreachable(
            "rebooting",
            target=str(target),
            cause=f"it is not back after {timeout:.0f} s",
            hint="Look at the machine's console. Nodes after it were not touched.",
        )


def _started(target: Target) -> bytes:
    """Another text after each start: a container has its host's boot id, and a first process of its own."""
    with connect(target, CONNECT_TIMEOUT) as conn:
        return conn.check(["sh", "-c", _START], timeout=30)
