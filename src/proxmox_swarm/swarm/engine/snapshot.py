"""Read the services, nodes and tasks of a swarm together."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property, partial

from proxmox_swarm.swarm.engine.api import EngineApi
from proxmox_swarm.swarm.engine.errors import none_if_missing
from proxmox_swarm.swarm.engine.node_view import Node
from proxmox_swarm.swarm.engine.parallel import together
from proxmox_swarm.swarm.engine.service_view import Service
from proxmox_swarm.swarm.engine.task_view import Task, group_tasks


@dataclass(frozen=True)
class Scope:
    """A selection of services, as one of the engine's filters. Without a ``key``, it selects all services."""

    key: str = ""
    values: frozenset[str] = frozenset()

    @staticmethod
    def of(*ids: str) -> Scope:
        """Return the scope of the services with these IDs."""
        return Scope("id", frozenset(ids))

    @staticmethod
    def named(*prefixes: str) -> Scope:
        """Return the scope of the services whose name starts with any of the prefixes."""
        return Scope("name", frozenset(prefixes))

    @staticmethod
    def labeled(label: str, value: str) -> Scope:
        """Return the scope of the services with this label."""
        return Scope("label", frozenset([f"{label}={value}"]))

    def services(self, engine: EngineApi) -> list[Service]:
        """Return the selected services that exist. Raises EngineError, NoManager."""
        if not self.key:
            return engine.services()
        return engine.services({self.key: sorted(self.values)}) if self.values else []


EVERYTHING = Scope()


@dataclass(frozen=True)
class Snapshot:
    """The services of a :class:`Scope`, their tasks, and all nodes.

    ``at`` is the caller's clock before the first read, if it needs one.
    """

    services: Sequence[Service]
    tasks: Sequence[Task]
    nodes: Sequence[Node]
    at: float = 0.0

    @staticmethod
    def read(engine: EngineApi, scope: Scope = EVERYTHING, *, up_to_date: bool = False, at: float = 0.0) -> Snapshot:
        """Read the swarm from a manager. ``up_to_date`` omits the tasks of earlier specs. Raises EngineError, NoManager.

        The swarm can change between the three requests. Tasks follow from services and nodes, so they are read last:
        a completed update, or a node that is back, is then never judged by the tasks from before. In return, a task may
        belong to a service or a node that is too new to be listed. Only ``EVERYTHING`` has the tasks of removed services.
        """
        filters = {"_up-to-date": ["true"]} if up_to_date else {}
        services, nodes = together(partial(scope.services, engine), engine.nodes)
        if scope == EVERYTHING:
            return Snapshot(services, engine.tasks(filters), nodes, at)
        of_services = {**filters, "service": [service.id for service in services]}
        tasks = none_if_missing(partial(engine.tasks, of_services)) if services else []
        if tasks is None:  # One service was removed just now, which fails the request for all.
            tasks = [task for task in engine.tasks(filters) if task.service_id in of_services["service"]]
        return Snapshot(services, tasks, nodes, at)

    @property
    def down(self) -> set[str]:
        """The ids of the nodes that are down. The states of their tasks are stale."""
        return {node.id for node in self.nodes if node.is_down}

    def service(self, service_id: str) -> Service | None:
        """Return the service with this id, or None."""
        return next((service for service in self.services if service.id == service_id), None)

    def named(self, name: str) -> Service | None:
        """Return the service with this name, or None."""
        return next((service for service in self.services if service.name == name), None)

    def tasks_of(self, service: Service) -> list[Task]:
        """Return the tasks of one service, including those that have ended."""
        return list(self._by_service.get(service.id, ()))

    def serving(self, service: Service) -> list[Task]:
        """Return the tasks of one service that are running and should be."""
        down = self.down
        return [task for task in self.tasks_of(service) if task.is_serving(down)]

    def tasks_on(self, node: Node) -> list[Task]:
        """Return the tasks that are starting or running on a node."""
        return [task for task in self._by_node.get(node.id, ()) if task.is_on_node]

    @cached_property
    def _by_service(self) -> dict[str, list[Task]]:
        return group_tasks(self.tasks, lambda task: task.service_id)

    @cached_property
    def _by_node(self) -> dict[str, list[Task]]:
        return group_tasks(self.tasks, lambda task: task.node_id)
