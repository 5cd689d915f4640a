"""Ask the nodes what their running tasks can do. :mod:`effects` judges the answers."""

from __future__ import annotations

import posixpath
from collections.abc import Sequence
from dataclasses import dataclass

from proxmox_swarm.host.probes import Endpoint, Probes, Results, TaskProbe, TaskResult
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.data import locations, mounts
from proxmox_swarm.swarm.data.mounts import Place
from proxmox_swarm.swarm.engine import nodes
from proxmox_swarm.swarm.engine.access import Access
from proxmox_swarm.swarm.engine.service_view import Port, Service
from proxmox_swarm.swarm.engine.snapshot import Snapshot
from proxmox_swarm.swarm.engine.task_view import Task
from proxmox_swarm.swarm.objects.labels import LIFETIME, ONE_SHOT
from proxmox_swarm.swarm.services.rollout import lifetime

#: The seconds that a node has to answer, in addition to the time of its probes.
ANSWER_TIMEOUT = 10.0


@dataclass(frozen=True)
class Running:
    """A task that serves on a managed node."""

    service: Service
    task: Task
    node: str

    @property
    def ports(self) -> list[Port]:
        """The ports that the task publishes on its node or through the routing mesh."""
        return [*self.task.host_ports, *(port for port in self.service.allocated_ports if not port.on_host)]

    @property
    def filters_packets(self) -> bool:
        """Whether the container may have a firewall of its own, as a VPN client does."""
        return any(name.endswith(("NET_ADMIN", "ALL")) for name in self.task.template.added_capabilities)


class Round:
    """One round of probes on all nodes that are ready. Call :meth:`run` once."""

    def __init__(self, snapshot: Snapshot, hosts: Sequence[Target], access: Access) -> None:
        self.snapshot, self.access = snapshot, access
        named = nodes.by_name(snapshot.nodes, hosts)
        self.hosts = [host for host in hosts if host.node in named and named[host.node].is_ready]
        self.nodes = {host.node: named[host.node] for host in self.hosts}
        names = {node.id: name for name, node in self.nodes.items()}
        found = (
            Running(service, task, names[task.node_id])
            for service in snapshot.services
            if not (
                service.spec.is_job
                or service.spec.labels.get(LIFETIME) == ONE_SHOT
                or lifetime.is_scheduled(service.spec)
            )
            for task in snapshot.serving(service)
            if task.node_id in names and task.container_id
        )
        self.running = sorted(found, key=lambda one: one.task.created_at)
        #: Each path across an overlay network that is tested: from a task, to a task at its address.
        self.paths: list[tuple[Running, Running, str]] = []
        #: The tasks behind each published TCP port of each node.
        self.published: dict[tuple[str, Port], list[Running]] = {}
        self.results: dict[str, Results] = {}
        self.silent: list[str] = []

    def endpoint(self, node: str, port: Port) -> Endpoint:
        """Return the address at which a node publishes a port."""
        return self.nodes[node].address, port.published

    def result(self, one: Running) -> TaskResult | None:
        """Return a task's result, or None if its node did not answer or its container has exited."""
        return self.results.get(one.node, Results()).tasks.get(one.task.container_id)

    def run(self, timeout: float, *, data_path_port: int = 0, names: bool = False) -> Round:
        """Ask the nodes, and return this object. With ``names``, also test Docker's name server."""
        wanted = {name: Probes(timeout, data_path_port) for name in self.nodes}
        probes = {one.task.id: _probe(one) for one in self.running}
        networks: dict[str, list[tuple[Running, str]]] = {}
        for one in self.running:
            wanted[one.node].tasks.append(probes[one.task.id])
            for network, address in () if one.filters_packets else one.task.overlay_addresses.items():
                networks.setdefault(network, []).append((one, address))
            for port in (port for port in one.ports if port.protocol == "tcp" and not one.filters_packets):
                for node in [one.node] if port.on_host else [name for name, n in self.nodes.items() if n.is_active]:
                    self.published.setdefault((node, port), []).append(one)
        for members in networks.values():
            for node in self.nodes:
                # Two tasks of a node tell a fault of the node from a fault of one task.
                for source in [one for one, _ in members if one.node == node][:2]:
                    self.paths += [(source, other, address) for other, address in members if other is not source]
            for one, _ in members if names else ():
                probes[one.task.id].names.extend({other.service.name for other, _ in members})
        for source, _, address in self.paths:
            probes[source.task.id].peers.append(address)
        for node, port in self.published:
            wanted[node].ports.extend([self.endpoint(node, port)] if self.nodes[node].address else [])
        self.results = self._ask(wanted, timeout)
        self.silent = [name for name, one in wanted.items() if one.tasks and name not in self.results]
        return self

    def closed_from_outside(self, ports: Sequence[tuple[str, Port]], timeout: float) -> list[tuple[str, Port]]:
        """Return those of these ports that neither another node nor this computer can connect to."""
        wanted = {
            name: Probes(timeout, ports=[self.endpoint(*one) for one in ports if one[0] != name])
            for name in self.results
        }
        reached = {
            one
            for name, found in self._ask(wanted, timeout).items()
            for one in wanted[name].ports
            if one not in found.closed
        }
        rest = [self.endpoint(*one) for one in ports if self.endpoint(*one) not in reached]
        closed = self.access.closed_from_here(rest, timeout) if rest else []
        return [one for one in ports if self.endpoint(*one) in closed]

    def _ask(self, wanted: dict[str, Probes], timeout: float) -> dict[str, Results]:
        asked = [host for host in self.hosts if (one := wanted.get(host.node)) and (one.tasks or one.ports)]
        return locations.ask_each(
            asked, lambda host: self.access.probe(host, wanted[host.node]), ANSWER_TIMEOUT + 2 * timeout
        )


def _probe(one: Running) -> TaskProbe:
    template = one.task.template
    files = {used.id: f"{used.kind} {used.file}" for used in template.references if used.file}
    writable = (
        mount for mount in mounts.of_template(template) if not mount.read_only and mount.place() is not Place.SYSTEM
    )
    return TaskProbe(one.task.container_id, files, [posixpath.normpath(m.target) for m in writable], bool(one.ports))
