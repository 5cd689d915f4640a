"""Decide the home node of the services' node-local data.

The program decides for all declared services, so that a preview can list new homes and refuse a change. The provider
decides again for one service, with the program's result as a proposal: the same run may have added nodes or folders.
"""

from __future__ import annotations

import shlex
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace

from proxmox_swarm.swarm.data import homes, mounts
from proxmox_swarm.swarm.data.data_survey import Survey
from proxmox_swarm.swarm.data.homes import Home
from proxmox_swarm.swarm.data.locations import Location
from proxmox_swarm.swarm.data.mounts import Mount, Place
from proxmox_swarm.swarm.engine import offline_label
from proxmox_swarm.swarm.engine.node_view import Node
from proxmox_swarm.swarm.engine.service_view import ServiceSpec
from proxmox_swarm.swarm.objects import placement
from proxmox_swarm.swarm.objects.labels import ANYWHERE, EXTERNAL, REPLICAS, VOLUMES


def is_anywhere(spec: ServiceSpec) -> bool:
    """Return whether a service may start without its node-local data."""
    return spec.labels.get(VOLUMES) == ANYWHERE


def is_single(spec: ServiceSpec) -> bool:
    """Return whether a service or job is declared with at most one task."""
    if spec.mode == "replicated-job":
        return (spec.total_completions or spec.max_concurrent) in (0, 1)
    return spec.mode == "replicated" and spec.replicas in (0, 1)


def lasting_data(spec: ServiceSpec, shared: Collection[str] = ()) -> list[Mount]:
    """Return a service's writable mounts that may be node-local, and whose data outlives a task."""
    return [mount for mount in mounts.data_of(spec, shared) if not mount.per_task]


def needing_home(spec: ServiceSpec, shared: Collection[str] = ()) -> list[Mount]:
    """Return the mounts that can keep a service on one node. A read-only mount does so if another service writes to it."""
    if not is_single(spec) or is_anywhere(spec):
        return []
    found = [mount for mount in mounts.of_service(spec) if mount.place(shared).may_be_local and not mount.per_task]
    return list({mount.key: mount for mount in sorted(found, key=lambda mount: not mount.read_only)}.values())


@dataclass(frozen=True)
class Conflict:
    """The reason why a service cannot run with its data.

    The data is ``on`` a node that the service cannot use, or on several nodes with no sign of which copy is current.
    ``to`` is a node that would resolve the conflict, and ``beside`` names the service's other data if that is there.
    """

    service: str
    key: str
    on: tuple[str, ...]
    to: str
    beside: str = ""

    def describe(self, stack: str = "") -> str:
        """Return the problem and its solutions. ``stack`` is the cluster's Pulumi stack, if it is known."""
        data = mounts.describe(self.key)
        move = f"proxmox-swarm volumes move {shlex.quote(self.key)} --to {'NODE' if self.on[1:] else self.to}"
        move += f" --stack {stack}" if stack else ""
        if self.on[1:]:
            return (
                f"{self.service}: {data} exists on {', '.join(self.on)}, and no task shows which copy is current. "
                f"Choose one with `{move} --existing`"
            )
        obstacle = f"its {mounts.describe(self.beside)} is on {self.to}" if self.beside else "it may not run there"
        return (
            f"{self.service} would start without its data: {data} is on {self.on[0]}, but {obstacle}. Undo the change, "
            f"or move the data with `{move}`. To start with no data instead, add --empty to that command"
        )


@dataclass
class Choice:
    """The decision for some services. Call :meth:`decide` once."""

    specs: Sequence[ServiceSpec]
    #: The nodes that each service's own constraints allow, by service name.
    allowed: Mapping[str, Collection[str]]
    #: All nodes that exist after this run, by name.
    candidates: Mapping[str, Node]
    survey: Survey
    proposed: Sequence[Home] = ()
    #: The mount points of the declared network file systems, and the nodes that are declared with a data disk.
    shared: Collection[str] = ()
    data_disks: Collection[str] = ()
    #: The live services that this run removes.
    removed: Collection[str] = ()

    #: The homes of each service. They are all on one node.
    held: dict[str, list[Home]] = field(default_factory=dict, init=False)
    conflicts: list[Conflict] = field(default_factory=list, init=False)

    def __post_init__(self) -> None:
        self._known = {home.label: home for home in self.survey.homes}
        self._mounts = {
            spec.name: [] if self._is_scaled(spec) else needing_home(spec, self.shared) for spec in self.specs
        }

    def decide(self) -> Choice:
        """Fill in ``held`` and ``conflicts``, and return this object."""

        def freedom(spec: ServiceSpec) -> tuple[object, ...]:
            name, used = spec.name, self._mounts[spec.name]
            runs = any(self.survey.nodes_using(mount.key, name) for mount in used)
            at_home = any(home.node in self.allowed[name] for mount in used if (home := self._home(mount, name)))
            return all(_follows(spec, m) for m in used), not runs, not at_home, len(self.allowed[name]), name

        for spec in sorted(self.specs, key=freedom):
            self.held[spec.name] = found = self._decide(spec)
            self._known |= {home.label: home for home in found}
        return self

    def _is_scaled(self, spec: ServiceSpec) -> bool:
        """Return whether a user or an autoscaler has given the service several replicas, and it has no home."""
        live = self.survey.services.get(spec.name)
        is_external = spec.labels.get(REPLICAS) == EXTERNAL
        return is_external and live is not None and not is_single(live) and not homes.holding(live, self.survey.homes)

    def _decide(self, spec: ServiceSpec) -> list[Home]:
        name, found = spec.name, list[Home]()
        allowed = set(self.allowed[name])
        used = [mount for mount in self._mounts[name] if self._has_local_data(name, mount)]
        # The data that the service writes, and already uses, decides the node.
        for mount in sorted(used, key=lambda m: (_follows(spec, m), not self.survey.nodes_using(m.key, name))):
            home = self._present_home(spec, mount, allowed)
            if home is not None and home.node and home.node not in allowed and not home.moving_to:
                home = self._away_from(home, spec, mount, allowed, next((one.key for one in found if one.node), ""))
            if home is not None:
                found.append(home)
                allowed = {home.node} if home.node else allowed
        node = self._best_node(spec, allowed) if any(not home.node for home in found) else ""
        return [replace(home, node=home.node or node) for home in found if home.node or node]

    def _home(self, mount: Mount, service: str) -> Home | None:
        proposal = homes.find(mount.key, service, self.proposed)
        if proposal is not None and proposal.service:
            return self._known.get(proposal.label)
        return homes.find(mount.key, service, self._known.values())

    def _has_local_data(self, name: str, mount: Mount) -> bool:
        if home := self._home(mount, name):  # A folder may have become the mount point of a network file system.
            return not mount.path or self._at(mount, home.node).place.may_be_local
        users = [(spec, m) for spec in self.specs for m in self._mounts[spec.name] if m.key == mount.key]
        is_data = any(not m.read_only for _, m in users) and any(not spec.is_job for spec, _ in users)
        if not is_data and homes.find(mount.key, name, self.proposed) is None:
            return False
        using = set(self.survey.nodes_using(mount.key, name, or_last=True))
        answers = self.survey.locate(mount, {*self.allowed[name], *using})
        unasked = using - answers.keys()
        return bool(unasked) or not answers or any(found.place.may_be_local for found in answers.values())

    def _present_home(self, spec: ServiceSpec, mount: Mount, allowed: Collection[str]) -> Home | None:
        """Return where the service's copy of the data is. New data has no node. None leaves the service without a home."""
        running = self.survey.nodes_using(mount.key, spec.name)
        if running and not any(running):  # An unmanaged node has no name, so it cannot be a home.
            return None
        home = self._home(mount, spec.name)
        if home is None:
            return self._first_home(spec, mount, allowed)
        is_away = bool(running) and home.node not in running
        is_held = bool(home.moving_to or homes.holding(self.survey.spec_of(spec.name), [home]))
        if is_away and not is_held:
            return self._home_of_stray(home, spec, mount, allowed)
        return home

    def _home_of_stray(self, home: Home, spec: ServiceSpec, mount: Mount, allowed: Collection[str]) -> Home | None:
        """Return the home of a service that runs on another node than the recorded home, without its constraint."""
        name = spec.name
        if _follows(spec, mount):
            return None
        node = self._preferred(self.survey.nodes_using(mount.key, name), mount, name, allowed)
        if self._others_stay(home, name):  # The service keeps the copy that it has, for itself.
            return Home(mount.key, node, name)
        # If it has only lost its constraint, it returns to its data. Otherwise the copy in use is the current one.
        may_return = bool(needing_home(self.survey.spec_of(name))) and home.node in allowed
        if may_return and not self._at(mount, home.node).empty:
            return home
        return Home(mount.key, node, home.service)

    def _first_home(self, spec: ServiceSpec, mount: Mount, allowed: Collection[str]) -> Home:
        """Return the home of data that has no record: where it is used, was last used, or exists. New data has no node."""
        name = spec.name
        proposal = homes.find(mount.key, name, self.proposed)
        found = (
            self.survey.nodes_using(mount.key, name)
            or self._last_used_on(mount, name)
            or self._unused_copies(mount, name, allowed, is_decided=proposal is not None)
        )
        node = self._preferred(found, mount, name, allowed) if found else ""
        return Home(mount.key, node, proposal.service if proposal else "")

    def _last_used_on(self, mount: Mount, name: str) -> list[str]:
        """Return the nodes that still have the data, and on which this service, or else another one, last used it."""
        own = self.survey.nodes_using(mount.key, name, or_last=True)
        others = [node for node in self.survey.nodes_using(mount.key, or_last=True) if node in self.allowed[name]]
        return [node for node in own or others if node and self._at(mount, node).exists]

    def _unused_copies(self, mount: Mount, name: str, allowed: Collection[str], *, is_decided: bool) -> list[str]:
        """Return the nodes whose copy may be the data, although no task shows it. Several copies are a conflict."""
        copies = [node for node in self.survey.copies(mount) if node in self.allowed[name]]
        copies = [node for node in copies if node in allowed] or copies
        if len(copies) <= 1:
            return copies
        if mount.path:  # Hooks often create the same folder on every node, but only a task fills a volume.
            return []
        if not is_decided:
            self.conflicts.append(Conflict(name, mount.key, tuple(copies), ""))
        return copies

    def _preferred(self, found: Sequence[str], mount: Mount, name: str, allowed: Collection[str]) -> str:
        """Return the first of these nodes that is allowed and proposed, or else allowed, or else proposed."""
        proposal = homes.find(mount.key, name, self.proposed)
        return max(found, key=lambda node: (node in allowed, proposal is not None and node == proposal.node))

    def _away_from(
        self, home: Home, spec: ServiceSpec, mount: Mount, allowed: Collection[str], beside: str
    ) -> Home | None:
        """Return the new home of a service that cannot run where the data is, or record a conflict."""
        name = spec.name
        uses_it = bool(homes.holding(self.survey.spec_of(name), [home]))
        uses_it = uses_it or home.node in self.survey.nodes_using(home.key, name, or_last=True)
        if not allowed:  # The service has no node at all, which is reported when it is deployed.
            return home
        if _follows(spec, mount) and (spec.is_job or not uses_it):
            return None
        proposal = homes.find(home.key, name, self.proposed)
        is_shared = self._others_stay(home, name) and not (proposal and proposal.node != home.node)
        is_gone = home.node not in self.candidates and home.node not in self.survey.nodes
        pinned_apart = is_shared and home.node not in self.allowed[name]
        if (not uses_it and (pinned_apart or is_gone)) or self._at(mount, home.node).empty:
            return Home(home.key, "", name if is_shared else home.service)
        beside = beside if home.node in self.allowed[name] else ""
        self.conflicts.append(Conflict(name, home.key, (home.node,), self._best_node(spec, allowed), beside))
        return None

    def _others_stay(self, home: Home, name: str) -> bool:
        """Return whether another service uses the data on this home after the run."""
        decided = any(home in held for held in self.held.values())
        live = {
            task.service
            for task in self.survey.tasks
            if task.current and task.node == home.node and home.key in task.keys
        }
        live |= {other for other, spec in self.survey.services.items() if homes.holding(spec, [home])}
        return decided or any(
            other not in self._mounts
            or (home.node in self.allowed[other] and any(mount.key == home.key for mount in self._mounts[other]))
            for other in live - {name, "", *self.removed}
        )

    def _best_node(self, spec: ServiceSpec, allowed: Collection[str]) -> str:
        """Return the node for new data, or "" if no node is allowed."""
        group, survey = self._sharing_with(spec), self.survey
        data = [mount for member in group for mount in self._mounts[member.name]]
        folders = [m for member in group for m in mounts.of_service(member) if m.path]
        written = [mount for mount in data if not mount.read_only]

        def rank(name: str) -> tuple[object, ...]:
            node = self.candidates[name]
            homes_here = [home for home in self._known.values() if home.node == name]
            return (
                all(self._at(mount, name, allowed).exists for mount in folders),
                sum(name in self.allowed[member.name] for member in group),
                _overlap(data, (home.key for home in homes_here)),
                sum(name in survey.copies(mount) for mount in written),
                survey.nodes.get(name, node).is_ready and node.availability == "active",
                self._has_room(group, name),
                any(home.node == name for home in self.proposed),
                offline_label.LABEL not in survey.nodes.get(name, node).labels,
                name in self.data_disks or any(self._at(m, name, allowed).place is Place.DATA_DISK for m in written),
                -len(homes_here),
                node.role == "worker",
            )

        return max(sorted(allowed), key=rank) if len(allowed) > 1 else next(iter(allowed), "")

    def _sharing_with(self, spec: ServiceSpec) -> list[ServiceSpec]:
        """Return the service and all services that must be on its node, also through other services."""
        written = [mount.key for used in self._mounts.values() for mount in used if not mount.read_only]
        group = [spec]
        for member in group:
            keys = [mount.key for mount in self._mounts[member.name] if _overlap([mount], written)]
            group += [other for other in self.specs if other not in group and _overlap(self._mounts[other.name], keys)]
        return group

    def _has_room(self, group: Sequence[ServiceSpec], node: str) -> bool:
        """Return whether the reservations and host ports of these services fit beside what runs, or must run, on a node."""
        bound = [
            spec
            for spec in self.specs
            if {*self.allowed[spec.name]} == {node} or any(h.node == node for h in self.held.get(spec.name, ()))
        ]
        counted = {*self.removed, *(spec.name for spec in (*bound, *group))}
        tasks = [
            one.task for one in self.survey.tasks if one.current and one.node == node and one.service not in counted
        ]
        planned = [*(spec for spec in bound if spec not in group), *group[1:]]
        return placement.room(group[0], self.candidates[node], [*tasks, *planned]) > 0

    def _at(self, mount: Mount, node: str, also_ask: Iterable[str] = ()) -> Location:
        return self.survey.locate(mount, {node, *also_ask}).get(node, Location())


def _follows(spec: ServiceSpec, mount: Mount) -> bool:
    """Return whether a service only goes where other services keep this data, if its constraints allow that."""
    return mount.read_only or spec.is_job


def _overlap(used: Sequence[Mount], keys: Iterable[str]) -> bool:
    return any(mounts.overlap(m.key, key) for key in keys for m in used)
