"""Decide whether a service may run one more task for a while, so that it keeps responding while a task is replaced."""

from __future__ import annotations

from proxmox_swarm.swarm.data import shared_data
from proxmox_swarm.swarm.engine.node_view import Node
from proxmox_swarm.swarm.engine.service_view import Service, ServiceSpec
from proxmox_swarm.swarm.engine.snapshot import Snapshot
from proxmox_swarm.swarm.objects.labels import without_temporary
from proxmox_swarm.swarm.objects.placement import is_schedulable, room
from proxmox_swarm.swarm.services.rollout import lifetime


def writes_data(spec: ServiceSpec) -> bool:
    """Return whether the service has a writable mount that a second task could corrupt."""
    return bool(shared_data.written(spec.template, spec.name))


def on(snapshot: Snapshot, node: Node) -> dict[str, str]:
    """Return the services that a drain of this node interrupts, each with the reason."""
    found = {}
    for service in sorted(snapshot.services, key=lambda one: one.name):
        places, ports = {task.node_id for task in snapshot.serving(service)}, service.spec.host_ports
        if (
            places == {node.id}
            and service.spec.mode == "replicated"
            and (reason := in_drain(snapshot, service, node.id))
        ):
            found[service.name] = reason
        elif node.id in places and ports:
            found[service.name] = f"only for clients of {', '.join(port.number for port in ports)} on this node"
    return found


def in_drain(snapshot: Snapshot, service: Service, node_id: str) -> str:
    """Return why a replicated service stops if the node with all its tasks is drained, or "" if it keeps running."""
    spec = without_temporary(service.spec)
    others = (node for node in snapshot.nodes if node.id != node_id and is_schedulable(spec, node))
    if not any(room(spec, node, snapshot.tasks_on(node)) for node in others):
        return "no other node can run it"
    if writes_data(spec):
        return "two tasks must not write to its data"
    if spec.template.uses_slot:
        return "its tasks are named by their slot"
    if spec.replicas == 1 and not spec.update_policy.starts_first:
        return "it has one replica, and its update order is stop-first"
    if service.update.in_progress or service.update.is_paused:  # Any write resumes a paused update.
        return "its last update has not finished"
    return "it runs on a schedule" if lifetime.is_scheduled(spec) else ""
