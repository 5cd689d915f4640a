"""Find the resources on a permanently lost Proxmox VE host, and remove them from a state. These functions do no I/O."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from proxmox_swarm.components.features import BY_TYPE
from proxmox_swarm.state import Kind, Resource, State
from proxmox_swarm.state.machines import RecordedVm

#: The types of our own resources that describe a node's VM, and must be recreated with a new VM.
MACHINE_BOUND_TYPES = (Kind.CLAIM, Kind.HOST_STATE, Kind.VM_FIREWALL, *BY_TYPE, Kind.MEMBER)


@dataclass(frozen=True)
class Lost:
    """The resources on a lost host. ``nodes`` maps each node to its VM id, and ``disks`` to the id of its holder VM."""

    nodes: Mapping[str, int]
    disks: Mapping[str, int]
    files: tuple[str, ...]

    @property
    def vm_ids(self) -> set[int]:
        """All VM ids."""
        return {*self.nodes.values(), *self.disks.values()}

    def __bool__(self) -> bool:
        return bool(self.nodes or self.disks or self.files)


def resources_on(state: State, host: str) -> Lost:
    """Return the resources on a host, including those that a killed run was creating."""
    nodes: dict[str, int] = {}
    disks: dict[str, int] = {}
    files = []
    for resource in _proxmox_resources_on(state, host):
        # A VM that is marked for deletion has a successor, so the node itself may be on another host.
        if not isinstance(resource, RecordedVm) or resource.pending_deletion:
            files.append(resource.name)
            continue
        node = resource.node or resource.name
        (nodes if node == resource.name else disks)[node] = resource.vm_id
    return Lost(nodes, disks, tuple(dict.fromkeys(files)))


def forget(state: State, host: str) -> bool:
    """Remove a host's resources and those of its nodes from a state. Returns whether there were any.

    ``FirstBoot`` resources are kept, so that a node that is recreated on another host keeps its SSH host key.
    """
    lost = resources_on(state, host)
    removed = state.remove(lambda resource: _is_lost(resource, host, lost))
    state.remove_pending(lambda resource: _is_lost(resource, host, lost))
    missing = {r.urn for r in removed} - {r.urn for r in state.resources}
    for resource in state.resources:
        resource.drop_references(missing)
    return bool(lost)


def _is_lost(resource: Resource, host: str, lost: Lost) -> bool:
    if resource.type in MACHINE_BOUND_TYPES:
        return resource.node in lost.nodes
    return resource.is_proxmox and resource.host == host


def _proxmox_resources_on(state: State, host: str) -> Iterator[Resource]:
    return (r for r in [*state.resources, *state.pending] if r.is_proxmox and r.host == host)
