"""Warn about ports and service names that cannot work, because the lab's nodes run on a kernel without IPVS."""

from __future__ import annotations

from collections.abc import Collection

from proxmox_swarm.common import hints
from proxmox_swarm.common.errors import OperationError
from proxmox_swarm.state import State

TIMEOUT = 5.0


def mesh_warning(stack: str, state: State) -> str | None:
    """Return a warning if a service in the lab uses the routing mesh and the nodes have no IPVS, else None."""
    services = [name for name, service in state.services.items() if service.uses_mesh]
    if not services or not _lacks_ipvs(state):
        return None
    return (
        f"warning: the published ports of {', '.join(sorted(services))} do not work in this lab: its kernel has no "
        f"IPVS, so there is no routing mesh. Publish them with `mode: host`, {_other_kernel(stack)}"
    )


def virtual_ip_warning(stack: str, state: State, failed: Collection[str]) -> str | None:
    """Return a warning if services in the lab cannot reach others of their Docker stack. ``failed`` has their URNs."""
    affected = {service.stack for service in state.services.values() if service.urn in failed}
    services = [
        name
        for name, service in state.services.items()
        if service.stack in affected and service.urn not in failed and service.has_virtual_ip and service.runs_tasks
    ]
    if not services or not _lacks_ipvs(state):
        return None
    return (
        f"warning: other services cannot connect to {', '.join(sorted(services))} in this lab: its kernel has no IPVS, "
        f"so virtual IPs do not work. Set `endpoint_mode: dnsrr` under their `deploy` key, {_other_kernel(stack)}"
    )


def _lacks_ipvs(state: State) -> bool:
    if not hints.in_lab():
        return False
    from proxmox_swarm.host.ssh.connection import connect  # loads the SSH library

    try:  # all nodes of a lab have the same kernel, and dockerd has loaded the IPVS module if it exists
        return connect(state.booted[0], TIMEOUT).run(["test", "-e", "/proc/net/ip_vs"], timeout=TIMEOUT).code != 0
    except OperationError:  # the node table already reports an unreachable node
        return False


def _other_kernel(stack: str) -> str:
    lab = hints.lab_program()
    down = [hints.for_lab("down")] if stack == hints.LAB else [hints.command(stack, "destroy"), f"{lab} down"]
    commands = ", ".join(f"`{command}`" for command in (*down, f"{lab} up --kernel full"))
    return f"or recreate the cluster on a kernel with IPVS: run {commands} and then `{hints.up(stack)}`"
