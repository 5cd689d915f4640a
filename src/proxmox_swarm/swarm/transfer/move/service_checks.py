"""Check, before anything stops, that a move can stop every user of the data and that the target can run them."""

from __future__ import annotations

from collections.abc import Sequence

from proxmox_swarm.common import hints
from proxmox_swarm.swarm.data import homes, locations, mounts, volumes
from proxmox_swarm.swarm.data.home_choice import is_anywhere, is_single
from proxmox_swarm.swarm.data.homes import Home
from proxmox_swarm.swarm.engine import nodes
from proxmox_swarm.swarm.engine.constraint import Constraint
from proxmox_swarm.swarm.engine.node_view import Node
from proxmox_swarm.swarm.engine.service_view import Service, ServiceSpec
from proxmox_swarm.swarm.engine.task_view import Task
from proxmox_swarm.swarm.objects import placement
from proxmox_swarm.swarm.services import image_check
from proxmox_swarm.swarm.transfer.move import users
from proxmox_swarm.swarm.transfer.move.request import Cluster, Request


def unavailable(cluster: Cluster, name: str) -> str:
    """Return why a node accepts no tasks, or ""."""
    node = cluster.nodes.get(name)
    if node is None or not node.is_ready:
        return f"{name} is {'not in the swarm' if node is None else node.state}"
    return "" if node.is_active else f"{name} has the availability {node.availability}"


def require_available(cluster: Cluster, request: Request) -> None:
    """Raise SwarmError unless the target is ready and active."""
    if reason := unavailable(cluster, request.to):
        status = hints.command(request.stack, "status")
        raise request.error(reason, f"Services start only on a node that is ready and active: see `{status}`.")


def affected_nodes(request: Request, group: Sequence[Home]) -> set[str]:
    """Return the nodes on which nothing may use the data during the move."""
    return {home.node for home in group} | (set() if request.mode == "existing" else {request.to})


def require_one_copy(cluster: Cluster, request: Request, home: Home, loose: Sequence[Service]) -> None:
    """Raise SwarmError if a service runs away from its home, unless the user has chosen a copy."""
    for service in () if request.mode == "existing" else loose:
        for node in users.nodes_of(cluster, service) - {home.node}:
            raise request.error(
                f"its home is {home.node}, but {service.name} runs with another copy on {node}",
                f"First choose the copy to use, with {request.command('--existing', to=home.node)} or "
                f"{request.command('--existing', to=node)}. Both copies are kept.",
            )


def require_stoppable(cluster: Cluster, request: Request, group: Sequence[Home], held: Sequence[Service]) -> None:
    """Raise SwarmError if something uses the data, on its home or on the target, that the move cannot stop."""
    on = affected_nodes(request, group)
    running = users.containers(cluster, group, on)
    if running and request.manual:
        hint = f"To stop its services, move it and start them again, run {request.command()}."
        raise request.error(f"it is still used by {', '.join(running)}", hint)
    names = {node.id: name for name, node in cluster.nodes.items() if name in on}
    for service in cluster.before.services:
        for task in users.live_tasks(cluster.before, service):
            if node := names.get(task.node_id):
                if service in held:
                    _require_settled(cluster, request, service, task, node)
                elif used := [mount for mount in mounts.of_service(service.spec) if users.uses(mount, group)]:
                    cause = f"{service.name} uses {used[0]} on {node}, and would not follow the data"
                    raise request.error(cause, _advice(request, service, is_on_target=node == request.to))
    if others := [text for text, service in running.items() if service not in {one.name for one in held}]:
        cause = f"the data is used by a container that would not follow it: {', '.join(others)}"
        raise request.error(cause, "Stop that container, then run this command again.")


def _advice(request: Request, service: Service, *, is_on_target: bool) -> str:
    if service.spec.is_job:
        return "Wait until this job has completed, then run this command again."
    if is_on_target:
        return "Choose another node."
    if is_single(service.spec) and not is_anywhere(service.spec):
        return (
            f"Run `{hints.up(request.stack)}`, or `pulumi up` in the project that declares the service. That ties it to "
            "its data without a restart. If no project declares it, scale it to 0 for the move."
        )
    return (
        "Only a service with one replica, and without the label `proxmox-swarm.volumes: anywhere`, follows its data. "
        f"Stop this service for the move, and pin it to {request.to} before you start it again."
    )


def _require_settled(cluster: Cluster, request: Request, service: Service, task: Task, node: str) -> None:
    name = service.name
    # The updater would count the stopped task as a failure, and might roll the service back.
    if service.update.in_progress and task.is_running:
        previous = service.previous_spec
        if previous is None or not service.spec.template.has_same_container(previous.template):
            raise request.error(f"{name} is being updated", "Wait for the update to end, then run this command again.")
    if service.spec.update_policy.starts_first and cluster.nodes[node].availability == "pause":
        cause = f"Swarm does not stop {name}, whose update order is start-first, while {node} is paused"
        raise request.error(cause, f"Set the availability of {node} to active or drain, then run this command again.")


def excluding(spec: ServiceSpec, node: Node) -> list[Constraint]:
    """Return a service's own constraints that the node does not meet."""
    return [constraint for constraint in homes.with_constraints(spec).constraints if not constraint.matches(node)]


def require_runnable(cluster: Cluster, request: Request, group: Sequence[Home], held: Sequence[Service]) -> None:
    """Raise SwarmError if one of the services could not run on the target."""
    node, host = cluster.nodes[request.to], cluster.host(request.to)
    others: list[Task | ServiceSpec] = [*cluster.before.tasks_on(node)]
    for service in held:
        name, spec = service.name, service.spec
        _require_allowed(cluster, request, spec, node)
        spec = spec.with_constraints([f"node.id=={node.id}"])
        if reason := placement.wrong_architecture(spec, [node]):
            raise request.error(f"{name} cannot run on {request.to}: {reason}", "Choose another node.")
        if service.spec.replicas:
            if not placement.room(spec, node, others):
                cause = f"{request.to} lacks the CPU or memory that {name} reserves, or a host port of {name} is in use"
                raise request.error(cause, "Make room on that node, or choose another node.")
            others.append(spec)
        volumes.check(volumes.declared_in(spec), [host], access=cluster.access)
        _require_other_mounts(cluster, request, group, spec)
        try:
            if not cluster.access.engine(host).has_image(spec.image):
                image_check.require(cluster.engine, spec, None, auth="", hosts=[host], access=cluster.access)
        except image_check.ImageUnavailable as error:
            if error.kind != "denied":  # The swarm may have a login for the service, which only a pull uses.
                raise request.error(f"{name}: {error.cause}", "Make the image available to that node.") from None
    if source := cluster.responding(group[0].node):
        for use in locations.in_use(source, [service.spec for service in held], access=cluster.access):
            if use.service in {one.name for one in held} and use.mount.per_task and not use.location.empty:
                cluster.say(
                    f"warning: {use.service}: {use.mount} belongs to its task, and starts empty as in any restart"
                )


def _declaration_of(cluster: Cluster, request: Request, spec: ServiceSpec) -> ServiceSpec:
    """Return a live service's declaration, also under a new name, or its own spec if this project has none."""
    live, keys = {one.name for one in cluster.before.services}, {mount.key for mount in mounts.data_of(spec)}
    new = (declared for name, declared in request.declared.items() if name not in live)
    renamed = (declared for declared in new if any(mount.key in keys for mount in mounts.data_of(declared)))
    return request.declared.get(spec.name) or next(renamed, spec)


def _require_allowed(cluster: Cluster, request: Request, spec: ServiceSpec, node: Node) -> None:
    """Raise SwarmError if a constraint excludes the target, and would still do so after the next `up`."""
    declared = _declaration_of(cluster, request, spec)
    labels = {**node.labels, nodes.NAME_LABEL: request.to, **request.declared_labels}
    if excluding(spec, node) and (unmet := excluding(declared, node.changed(labels=labels))):
        is_ours = declared is not spec
        up = f"`{hints.up(request.stack)}`" if is_ours else "`up` in the project that declares the service"
        raise request.error(
            f"the constraint `{unmet[0]}` of {spec.name} excludes {request.to}",
            f"Remove the constraint and run {up}, which restarts nothing: the service stays with its data. "
            "Then run this command again.",
        )


def _require_other_mounts(cluster: Cluster, request: Request, group: Sequence[Home], spec: ServiceSpec) -> None:
    """Check the mounts of a service that do not move, such as read-only configuration or a network file system."""
    staying = [
        cluster.mount(mount.key, request.to)
        for mount in mounts.of_service(spec)
        if mount.key and not mount.per_task and not any(mounts.is_within(mount.key, home.key) for home in group)
    ]
    staying = [mount for mount in staying if "{{" not in mount.source]
    host, source = cluster.host(request.to), cluster.responding(group[0].node)
    paths = [mount.path for mount in staying if mount.path]
    hint = f"It has no home, so it does not move. Provide it on {request.to}, then run this command again."
    for path, facts in zip(paths, cluster.access.path_facts(host, paths) if paths else (), strict=True):
        if not facts.exists:
            raise request.error(f"{spec.name} also mounts {path}, which is missing on {request.to}", hint)
    there = locations.locate(host, staying, access=cluster.access)
    for mount, here in locations.locate(source, staying, access=cluster.access).items() if source else ():
        if here.path and not here.empty and there[mount].empty and there[mount].place.may_be_local:
            cause = f"{spec.name} also mounts {mount}, which has data on {group[0].node} but is empty on {request.to}"
            if mount.path:
                raise request.error(cause, hint)
            cluster.say(f"warning: {cause}")  # Docker may fill the volume from the image.
