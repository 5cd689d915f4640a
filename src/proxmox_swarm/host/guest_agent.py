"""The QEMU guest agent. cloud-init tries to install it once, before ``os.dns`` and ``os.aptCache`` are in force."""

from __future__ import annotations

from proxmox_swarm.host.script import run_script
from proxmox_swarm.host.ssh.connection import Connection


def ensure(conn: Connection, *, timeout: float) -> bool:
    """Install and start the agent if it is missing; returns whether it was. Raises HostError."""
    what = "installing the guest agent"
    return bool(run_script(conn, "guest_agent", {"timeout": timeout}, what=what, timeout=timeout + 30)["installed"])
