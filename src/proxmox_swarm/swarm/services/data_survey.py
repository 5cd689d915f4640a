"""Find out where the services' data is now: from the homes, from the tasks, and by asking the nodes."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.engine import nodes as swarm_nodes
from proxmox_swarm.swarm.engine.access import SSH, Access
from proxmox_swarm.swarm.engine.api import EngineApi, Json
from proxmox_swarm.swarm.engine.retry import retry_until
from proxmox_swarm.swarm.engine.tasks import is_on_node, state_of
from proxmox_swarm.swarm.objects import homes as records
from proxmox_swarm.swarm.objects import locations, mounts
from proxmox_swarm.swarm.objects.homes import Home
from proxmox_swarm.swarm.objects.locations import Location
from proxmox_swarm.swarm.objects.mounts import Mount


@dataclass(frozen=True)
class Task:
    """A task that was assigned to a node. ``node`` is the name in the settings, or "" for an unmanaged node."""

    service: str
    node: str
    #: The keys of the data that the task mounts.
    keys: frozenset[str]
    #: Whether the task runs, or is about to. Otherwise it ran earlier.
    current: bool
    raw: Json


@dataclass
class Survey:
    """The swarm at one moment. The default is a swarm that does not exist yet, or that cannot be reached."""

    #: The live specs, by service name.
    services: Mapping[str, Json] = field(default_factory=dict)
    #: The tasks, newest first.
    tasks: Sequence[Task] = ()
    #: The managed nodes, by name.
    nodes: Mapping[str, Json] = field(default_factory=dict)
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
    def read(engine: EngineApi, hosts: Sequence[Target], access: Access, limit: Deadline) -> Survey:
        """Read the swarm from a manager. Nodes are asked later, and only if needed. Raises SwarmError."""
        services, listed, tasks = retry_until(lambda: (engine.services(), engine.nodes(), engine.tasks({})), limit)
        return Survey.of(services, listed, tasks, records.read(engine, limit), hosts, access)

    @staticmethod
    def of(
        services: Sequence[Json],
        listed: Sequence[Json],
        tasks: Sequence[Json],
        homes: Sequence[Home],
        hosts: Sequence[Target],
        access: Access,
    ) -> Survey:
        """Return the survey for a manager's lists of services, nodes and tasks."""
        service_names = {service["ID"]: service["Spec"]["Name"] for service in services}
        node_names = {node["ID"]: swarm_nodes.name_of(node, hosts) for node in listed}
        found = []
        for task in sorted(tasks, key=lambda task: task.get("CreatedAt") or "", reverse=True):
            current = task.get("DesiredState") == "running" and is_on_node(task)
            has_run = state_of(task) in ("running", "complete", "failed", "shutdown", "orphaned")
            if task.get("NodeID") in node_names and (current or has_run):
                name = service_names.get(task.get("ServiceID"), "")
                keys = frozenset(m.key for m in mounts.of_service({"Name": name, "TaskTemplate": task.get("Spec")}))
                found.append(Task(name, node_names[task["NodeID"]], keys, current, task))
        named = swarm_nodes.by_name(listed, hosts)
        down = {name for name, node in named.items() if swarm_nodes.state_of(node) == "down"}
        specs = {service["Spec"]["Name"]: service["Spec"] for service in services}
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
        started = [task for task in tasks if not task.current or state_of(task.raw) in ("starting", "running")]
        running = [task.node for task in reversed(started) if task.current]
        return running or [task.node for task in started[:1] if or_last]
