"""Warn about published ports that cannot work, because the lab's nodes run on a kernel without IPVS."""

from __future__ import annotations

from proxmox_swarm.common import hints
from proxmox_swarm.common.errors import OperationError
from proxmox_swarm.host.ssh.connection import connect
from proxmox_swarm.state import State

TIMEOUT = 5.0


def mesh_warning(stack: str, state: State) -> str | None:
    """Return a warning if a service in the lab uses the routing mesh and the nodes have no IPVS, else None."""
    services = [name for name, service in state.services.items() if service.uses_mesh]
    if not hints.in_lab() or not services:
        return None
    try:  # all nodes of a lab have the same kernel, and dockerd has loaded the IPVS module if it exists
        if connect(state.booted[0], TIMEOUT).run(["test", "-e", "/proc/net/ip_vs"], timeout=TIMEOUT).code == 0:
            return None
    except OperationError:  # the node table already reports an unreachable node
        return None
    lab = hints.lab_program()
    down = [hints.for_lab("down")] if stack == hints.LAB else [hints.command(stack, "destroy"), f"{lab} down"]
    commands = ", ".join(f"`{command}`" for command in (*down, f"{lab} up --kernel full"))
    return (
        f"warning: the published ports of {', '.join(sorted(services))} do not work in this lab: its kernel has no "
        f"IPVS, so there is no routing mesh. Publish them with `mode: host`, or recreate the cluster on a kernel with "
        f"IPVS: run {commands} and then `{hints.up(stack)}`"
    )
