"""Find out where the services' data is now: from the homes, from the tasks, and by asking the nodes."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.data import homes as records
from proxmox_swarm.swarm.data import locations, mounts
from proxmox_swarm.swarm.data.homes import Home
from proxmox_swarm.swarm.data.locations import Location
from proxmox_swarm.swarm.data.mounts import Mount
from proxmox_swarm.swarm.engine import nodes as swarm_nodes
from proxmox_swarm.swarm.engine.access import SSH, Access
from proxmox_swarm.swarm.engine.api import EngineApi
from proxmox_swarm.swarm.engine.node_view import Node
from proxmox_swarm.swarm.engine.retry import retry_until
from proxmox_swarm.swarm.engine.service_view import ServiceSpec
from proxmox_swarm.swarm.engine.snapshot import EVERYTHING, Scope, Snapshot
from proxmox_swarm.swarm.engine.task_view import Task


@dataclass(frozen=True)
class PlacedTask:
    """A task that was assigned to a node. ``node`` is the name in the settings, or "" for an unmanaged node."""

    service: str
    node: str
    #: The keys of the data that the task mounts.
    keys: frozenset[str]
    #: Whether the task runs, or is about to. Otherwise it ran earlier.
    current: bool
    task: Task


@dataclass
class Survey:
    """The swarm at one moment. The default is a swarm that does not exist yet, or that cannot be reached."""

    #: The live specs, by service name.
    services: Mapping[str, ServiceSpec] = field(default_factory=dict)
    #: The tasks, newest first.
    tasks: Sequence[PlacedTask] = ()
    #: The managed nodes, by name.
    nodes: Mapping[str, Node] = field(default_factory=dict)
    homes: Sequence[Home] = ()
    #: The nodes that can be asked.
    hosts: Sequence[Target] = ()
    access: Access = SSH
    #: The mounts to include in the first question to a node, which saves further round trips.
    expected: Sequence[Mount] = ()
    #: The names of the networks by ID, if the caller needs them.
    networks: Mapping[str, str] = field(default_factory=dict)
    _answers: dict[str, dict[Mount, Location]] = field(default_factory=dict)

    @staticmethod
    def read(
        engine: EngineApi, hosts: Sequence[Target], access: Access, deadline: Deadline, scope: Scope = EVERYTHING
    ) -> Survey:
        """Read the swarm from a manager. Nodes are asked later, and only if needed. Raises SwarmError."""
        snapshot = retry_until(lambda: Snapshot.read(engine, scope), deadline)
        return Survey.of(snapshot, records.read(engine, deadline), hosts, access)

    @staticmethod
    def of_tasks(engine: EngineApi, name: str, hosts: Sequence[Target], access: Access, deadline: Deadline) -> Survey:
        """Read only where one service's tasks are, without homes and other users of its data. Raises SwarmError."""
        return Survey.of(retry_until(lambda: Snapshot.read(engine, Scope.named(name)), deadline), (), hosts, access)

    @staticmethod
    def of(snapshot: Snapshot, homes: Sequence[Home], hosts: Sequence[Target], access: Access) -> Survey:
        """Return the survey for a snapshot of the swarm."""
        service_names = {service.id: service.name for service in snapshot.services}
        node_names = {node.id: swarm_nodes.name_of(node, hosts) for node in snapshot.nodes}
        found = []
        for task in sorted(snapshot.tasks, key=lambda task: task.created_at, reverse=True):
            current = task.desired_state == "running" and task.is_on_node
            has_run = task.state in ("running", "complete", "failed", "shutdown", "orphaned")
            if task.node_id in node_names and (current or has_run):
                name = service_names.get(task.service_id, "")
                keys = frozenset(mount.key for mount in mounts.of_template(task.template, name))
                found.append(PlacedTask(name, node_names[task.node_id], keys, current, task))
        named = swarm_nodes.by_name(snapshot.nodes, hosts)
        down = {name for name, node in named.items() if node.is_down}
        specs = {service.name: service.spec for service in snapshot.services}
        return Survey(specs, found, named, homes, [h for h in hosts if h.node not in down], access)

    def after_renames(self) -> Survey:
        """Return the survey with the names in ``hosts``, for a plan. The swarm gets a node's new name during the run."""
        machines = {old: swarm_nodes.target_of(node, self.hosts) for old, node in self.nodes.items()}
        names = {old: host.node for old, host in machines.items() if host and host.node not in self.nodes}
        return replace(
            self,
            tasks=[replace(task, node=names.get(task.node, task.node)) for task in self.tasks],
            nodes={names.get(name, name): node for name, node in self.nodes.items()},
            homes=[home.renamed(names) for home in self.homes],
        )

    def spec_of(self, service: str) -> ServiceSpec:
        """Return a service's live spec, or a spec with only its name if it is not deployed."""
        return self.services.get(service) or ServiceSpec({"Name": service})

    def nodes_running(self, service: str) -> set[str]:
        """Return the nodes that have a current task of a service, with "" for unmanaged nodes."""
        return {task.node for task in self.tasks if task.current and task.service == service}

    def locate(self, mount: Mount, on: Iterable[str] | None = None) -> dict[str, Location]:
        """Return the mount's data on these nodes, or on all nodes. Nodes that do not respond are omitted."""
        names = {host.node for host in self.hosts} if on is None else set(on)
        unasked = [h for h in self.hosts if h.node in names and mount not in self._answers.get(h.node, {})]
        wanted = {mount, *self.expected}
        answers = locations.ask_each(unasked, lambda host: locations.locate(host, wanted, access=self.access))
        for node, located in answers.items():
            self._answers.setdefault(node, {}).update(located)
        self.hosts = [host for host in self.hosts if host not in unasked or host.node in answers]
        return {node: found[mount] for node, found in self._answers.items() if node in names and mount in found}

    def copies(self, mount: Mount) -> list[str]:
        """Return the nodes that are known to have node-local content for the mount."""
        return sorted(
            node for node, found in self.locate(mount).items() if found.place.may_be_local and not found.empty
        )

    def nodes_using(self, key: str, service: str | None = None, *, or_last: bool = False) -> list[str]:
        """Return the nodes on which a service, or any service, runs with this data, starting with the oldest task.

        With ``or_last``, return the node of the last such task if none is running.
        """
        tasks = [task for task in self.tasks if key in task.keys and service in (None, task.service)]
        # A task that is only being prepared may still be rejected, for example for a missing bind source.
        started = [placed for placed in tasks if not placed.current or placed.task.state in ("starting", "running")]
        running = [task.node for task in reversed(started) if task.current]
        return running or [task.node for task in started[:1] if or_last]
