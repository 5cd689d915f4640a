"""Record the new host of the VMs that ``state.renamed_hosts`` finds, once the settings name that host."""

from __future__ import annotations

from collections.abc import Mapping

from proxmox_swarm.runner import machines
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.state import Kind, Resource, State
from proxmox_swarm.state.renamed_hosts import Move, moves


def moved_nodes(settings: Settings, state: State) -> dict[str, Move]:
    """Return the move of each node whose recorded host has left the Proxmox VE cluster.

    Only nodes whose VM is on its declared host are included. Proxmox VE is queried only if the settings and the state
    differ. Raises ProxmoxError.
    """
    declared = machines.declared_hosts(settings)
    others = {
        host for name, hosts in state.hosts_of_nodes.items() for host in hosts if declared.get(name, host) != host
    }
    if not others:
        return {}
    members, located = machines.members_and_locations(settings)
    found = moves(settings, state, others - {*members}, located)
    return {name: move for name, move in found.items() if move.new == declared[name]}


def record_moves(state: State, nodes: Mapping[str, Move]) -> bool:
    """Record the nodes' new hosts in a state. Returns whether there were any."""
    for resource in state.resources:
        if (node := resource.node) in nodes:
            _move_resource(resource, *nodes[str(node)])
    for old, new in set(nodes.values()):
        _move_image(state, old, new)
    return bool(nodes)


def _move_resource(resource: Resource, old: str, new: str) -> None:
    if resource.is_proxmox:
        for values in resource.sides:
            if values.get("nodeName") == old:
                values["nodeName"] = new
        if resource.trigger:
            resource.trigger = resource.trigger.replace(f" host {old} ", f" host {new} ")
    elif resource.type == Kind.HOST_STATE:
        for values in resource.sides:
            if disk := values.get("disk"):
                disk["place"] = str(disk.get("place")).replace(f" on {old},", f" on {new},")


def _move_image(state: State, old: str, new: str) -> None:
    """Rename the old host's image resource, or remove it if the new host has one."""
    images = {resource.name: resource for resource in state.resources if resource.type == Kind.IMAGE}
    image = images.get(f"image-{old}")
    if image is None or any(r.host == old for r in state.resources if r != image):
        return
    if f"image-{new}" in images:
        state.remove(lambda resource: resource == image)
    else:
        _move_resource(image, old, new)
    state.replace_urns({image.urn: image.urn.renamed(f"image-{new}")})
