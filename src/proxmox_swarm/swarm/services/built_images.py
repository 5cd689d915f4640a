"""Keep the images that were built in the swarm on the nodes that need them. No registry has these images.

Every manager has a copy too, because a joining node is given only the managers' logins.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from functools import partial

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.host import images as on_host
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.data import homes, locations
from proxmox_swarm.swarm.engine import nodes
from proxmox_swarm.swarm.engine.api import EngineApi
from proxmox_swarm.swarm.engine.errors import EngineError, OperationError, SwarmError
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.engine.node_view import Node
from proxmox_swarm.swarm.engine.parallel import map_parallel
from proxmox_swarm.swarm.engine.retry import retry_until
from proxmox_swarm.swarm.engine.service_view import ServiceSpec
from proxmox_swarm.swarm.engine.snapshot import Scope, Snapshot
from proxmox_swarm.swarm.objects.placement import may_run
from proxmox_swarm.swarm.services import previous_version
from proxmox_swarm.swarm.services.images import BUILT, is_built
from proxmox_swarm.swarm.services.rollout.health import compute_statuses
from proxmox_swarm.swarm.services.rollout.watch import MANAGER_TIMEOUT

ASK_TIMEOUT = 20.0
RECOVERY_TIMEOUT = 120.0
#: The services that run each image.
Users = Mapping[str, Sequence[ServiceSpec]]


class Copies:
    """The built images on the nodes that are online. Raises NoManager, EngineError."""

    def __init__(self, swarm: Swarm, hosts: Sequence[Target]) -> None:
        deadline = swarm.deadline(MANAGER_TIMEOUT)
        self._swarm, self._engine = swarm, swarm.manager(deadline).engine
        self._nodes = nodes.by_name(nodes.list_nodes(self._engine, deadline), hosts)
        online = {host.node: host for host in hosts if host.node in self._nodes and not self._nodes[host.node].is_down}
        self._present = _ask(swarm, list(online.values()))
        self._hosts = {name: host for name, host in online.items() if name in self._present}

    def lacking(self, image: str, users: Sequence[ServiceSpec]) -> list[str]:
        """Return the nodes that need an image and do not have it."""
        return [name for name in self._hosts if image not in self._present[name] and _needs(self._nodes[name], users)]

    def offline(self, users: Sequence[ServiceSpec]) -> list[str]:
        """Return the nodes that need the image of these services, and cannot get it now."""
        return [name for name, node in self._nodes.items() if name not in self._hosts and _needs(node, users)]

    def provide(self, image: str, users: Sequence[ServiceSpec], build: Callable[[Target], None]) -> list[str]:
        """Build an image unless a node has it, and copy it. Return the nodes that got a copy. Raises OperationError."""
        source = next((name for name in self._hosts if image in self._present[name]), None)
        if source is None:
            source = self._builder(users)
            build(self._hosts[source])
            self._present[source].add(image)
        origin = self._hosts[source]

        def copy(name: str) -> None:
            try:
                on_host.copy(image, origin, self._hosts[name])
                self._present[name].add(image)
            except OperationError:
                if self._nodes[name].is_active:
                    raise
                del self._hosts[name]  # It may be drained because of this fault, so it counts as offline.

        lacking = self.lacking(image, users)
        map_parallel(copy, lacking)
        return [name for name in lacking if name in self._hosts]

    def await_users(self, images: Collection[str]) -> None:
        """Wait a while for the live services with these images. Their tasks were rejected while a node lacked one."""

        def recovered() -> bool | None:
            now = retry_until(lambda: Snapshot.read(self._engine, users), self._swarm.deadline(MANAGER_TIMEOUT))
            return (
                all(s.healthy or s.unschedulable for s in compute_statuses(now.services, now.tasks, now.nodes)) or None
            )

        if images:
            listed = retry_until(self._engine.services, self._swarm.deadline(MANAGER_TIMEOUT))
            users = Scope.of(*(one.id for one in listed if one.spec.image in images and not one.spec.is_job))
            self._swarm.deadline(RECOVERY_TIMEOUT).poll(recovered, 0.5)

    def restore_previous(self, stack: str) -> None:
        """Copy a stack's images for rollbacks to the nodes that lack them. They cannot be built again."""
        for image, users in in_use(self._engine, self._swarm.deadline(MANAGER_TIMEOUT)).items():
            if users[0].stack == stack and any(image in self._present[name] for name in self._hosts):
                self.provide(image, users, lambda _: None)

    def prune(self, stack: str, declared: Collection[str], *, wait: float = 0) -> None:
        """Remove a stack's images, except those that are declared, deployed, or needed for a rollback.

        An image also stays if a container still uses it after ``wait`` seconds.
        """

        def remove(host: Target, image: str) -> bool | None:
            try:
                self._swarm.access.engine(host).remove("images", image)
            except OperationError as error:
                return None if isinstance(error, EngineError) and error.status == 409 else False
            return True

        deadline = self._swarm.deadline(wait)
        kept = {*declared, *in_use(self._engine, self._swarm.deadline(MANAGER_TIMEOUT))}
        for name, host in self._hosts.items():
            for image in self._present[name] - kept:
                if image.startswith(f"{BUILT}{stack.lower()}:"):
                    deadline.poll(partial(remove, host, image), 0.5)

    def _builder(self, users: Sequence[ServiceSpec]) -> str:
        """Choose the same node each time, for its cache. A worker comes first: a build could slow a manager down."""
        allowed = {name: node for name, node in self._nodes.items() if any(may_run(spec, node) for spec in users)}
        action = f"building the image of {', '.join(spec.name for spec in users)}"
        architectures = {node.architecture for node in allowed.values()}
        if len(architectures) > 1:
            listed = ", ".join(f"{name} ({node.architecture})" for name, node in sorted(allowed.items()))
            raise SwarmError(
                action,
                cause=f"the nodes that may run it have different architectures: {listed}",
                hint="Add platform: linux/amd64 or platform: linux/arm64 to the service. No service was changed.",
            )

        def rank(name: str) -> tuple[object, ...]:
            node = self._nodes[name]
            return name not in allowed, not node.is_active, node.is_manager, -round(node.memory_bytes / 2**30), name

        if not (able := [name for name in self._hosts if architectures <= {self._nodes[name].architecture}]):
            hint = f"Bring one of {', '.join(sorted(allowed or self._nodes))} online, then run this again."
            raise SwarmError(action, cause="no node of its architecture responds", hint=hint)
        return min(able, key=rank)


def in_use(engine: EngineApi, deadline: Deadline) -> Users:
    """Return the built images of the live services and of their previous versions. Raises NoManager, EngineError."""
    found: dict[str, list[ServiceSpec]] = {}
    for service in retry_until(partial(previous_version.services, engine), deadline):
        for spec in (service.spec, service.previous_spec):
            if spec is not None and is_built(spec.image):
                found.setdefault(spec.image, []).append(homes.with_constraints(spec))  # The data may move.
    return found


def supply(swarm: Swarm, engine: EngineApi, node: Node, target: Target) -> None:
    """Copy to a node the images that it may need, before it gets tasks. Raises OperationError."""
    needed = [image for image, users in in_use(engine, swarm.deadline(MANAGER_TIMEOUT)).items() if _needs(node, users)]
    own = swarm.access.engine(target)
    if missing := [image for image in needed if not own.has_image(image)]:
        others = (
            swarm.login_of(one) for one in nodes.list_nodes(engine, swarm.deadline(MANAGER_TIMEOUT)) if one.is_ready
        )
        present = _ask(swarm, hosts := list(filter(None, others)))
        for image in missing:  # An image that none of them has is built again, later in the same run.
            if source := next((host for host in hosts if image in present.get(host.node, ())), None):
                on_host.copy(image, source, target)


def leave_with_managers(swarm: Swarm, engine: EngineApi, target: Target) -> None:
    """Copy a node's images to the managers before its drain, in case a rebuild lost theirs. Raises OperationError."""
    if used := in_use(engine, swarm.deadline(MANAGER_TIMEOUT)).keys():
        present = _ask(swarm, [*swarm.managers, target])
        for manager in (host for host in swarm.managers if host.node in present):
            for image in (used & present.get(target.node, set())) - present[manager.node]:
                on_host.copy(image, target, manager)


def _needs(node: Node, users: Iterable[ServiceSpec]) -> bool:
    return node.is_manager or any(may_run(spec, node) for spec in users)


def _ask(swarm: Swarm, hosts: Sequence[Target]) -> dict[str, set[str]]:
    return locations.ask_each(hosts, lambda host: set(swarm.access.engine(host).image_tags(f"{BUILT}*")), ASK_TIMEOUT)
