"""Find the data that is lost when a node is drained, rebuilt or removed, and the services that need it."""

from __future__ import annotations

import shlex
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace

from proxmox_swarm.common import manual
from proxmox_swarm.common.effects import Effect, Impact
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.data import homes, locations, mounts, volume_names
from proxmox_swarm.swarm.data.data_survey import Survey
from proxmox_swarm.swarm.data.home_choice import is_anywhere, is_single, needing_home
from proxmox_swarm.swarm.data.locations import Location, Use
from proxmox_swarm.swarm.data.mounts import Mount, Place
from proxmox_swarm.swarm.data.task_loss import roaming
from proxmox_swarm.swarm.engine.service_view import ServiceSpec
from proxmox_swarm.swarm.objects.placement import is_schedulable, may_run

#: The seconds that a node has for all questions about its data.
TIMEOUT = 60.0
BOOT_DISK = frozenset({Place.BOOT_DISK, Place.UNKNOWN})
ALL_DISKS = BOOT_DISK | {Place.DATA_DISK}


@dataclass(frozen=True)
class Event:
    """What a run does to a node. ``reason`` completes the sentence "The data is lost, because". The default is a drain."""

    reason: str = "the node is drained"
    #: The places that the run deletes, and those that were lost before the run.
    deleted: frozenset[Place] = frozenset()
    missing: frozenset[Place] = frozenset()
    #: Whether the node leaves the swarm permanently.
    removed: bool = False


@dataclass
class Item:
    """One volume or path on a node. ``users`` has the mount point in each service or container that uses this copy."""

    mount: Mount
    location: Location
    users: dict[str, str] = field(default_factory=dict)
    #: The services that must not lose the data.
    needed_by: set[str] = field(default_factory=set)

    @property
    def is_plain_volume(self) -> bool:
        """Whether this is a named volume in Docker's own folder."""
        return self.mount.kind == "named" and self.mount.driver == "local" and not self.mount.options


@dataclass(frozen=True)
class _Answer:
    """What a node says: its volumes, the places of the mounts that it was asked about, and its containers' mounts."""

    volumes: Mapping[Mount, Location]
    located: Mapping[Mount, Location]
    uses: Sequence[Use]


@dataclass
class NodeData:
    """The node-local data of one node. Call :meth:`read` once."""

    node: str
    survey: Survey
    #: The specs of the services that are declared, whether or not they are deployed.
    declared: Sequence[ServiceSpec] = ()
    #: What to assume if the node does not respond: the mount points of its network file systems and of its data disk.
    shared: Collection[str] = ()
    data_disk: str = ""

    #: The data by name: a key, or ``SERVICE:PATH`` for a volume that belongs to a task.
    items: dict[str, Item] = field(default_factory=dict, init=False)
    responded: bool = field(default=False, init=False)
    _runs_tasks: bool = field(default=False, init=False)

    def read(self, host: Target | None) -> NodeData:
        """Ask the node, if it has a login and responds, and complete its answer from the swarm. Return this object."""
        used = self._used_mounts()
        recorded = self._recorded_mounts(used)
        answer = self._ask(host, {*recorded, *(mount for _, mount in used if not mount.per_task)})
        self.responded = answer is not None
        answer = answer or _Answer({}, {}, [])
        self._runs_tasks = any(use.service for use in answer.uses)

        self._add_present(answer)
        for mount in recorded:
            for copy, location in self._copies(mount, answer).items():
                self._add(copy, location)
        for spec, mount in used:
            self._add_declared(spec, mount, answer)
        self._drop_placeholders()
        return self

    def effects(self, event: Event) -> list[Effect]:
        """Return an effect for each volume and path that is deleted, starts empty or is left behind."""
        found = []
        for name, item in sorted(self.items.items()):
            if outcome := self._outcome(item, event):
                users = ", ".join(f"{user} at {target}" for user, target in sorted(item.users.items()))
                text = outcome[1] + (f"; used by {users}" if users and not item.mount.per_task else "")
                if item.location.place in event.missing and not item.mount.per_task:
                    text += f". To restore the data, see {manual.page('backups#restore-data')}"
                found.append(Effect(mounts.kind_of(name), name, outcome[0], text))
        if self.deleted(event):
            found.append(Effect("node", self.node, Impact.DATA, "loses data with its disk"))
        return found

    def deleted(self, event: Event) -> dict[str, Item]:
        """Return the data that the run deletes, or may delete."""
        return {name: item for name, item in sorted(self.items.items()) if _is_deleted(item, event)}

    def guarded(self, event: Event, *, volumes: bool) -> list[str]:
        """Describe the data that a rebuild may delete only with permission. ``volumes`` includes plain named volumes."""
        return [
            f"{item.mount} of {' and '.join(sorted(item.needed_by))}"
            for item in self.deleted(event).values()
            if item.needed_by and (volumes or not item.is_plain_volume)
        ]

    def stranded(self, specs: Iterable[ServiceSpec]) -> dict[str, list[str]]:
        """Return those of these services that cannot run without the node, by the key of the data that holds them."""
        found: dict[str, list[str]] = {}
        for spec in (spec for spec in specs if not spec.is_job):
            keys = {home.key for home in homes.holding(spec, self.survey.homes) if home.node == self.node}
            for mount in needing_home(spec, self.shared):
                home = homes.find(mount.key, spec.name, self.survey.homes)
                # A manually created service has no home yet, and neither has a service from an earlier release.
                ran_here = self.node in self.survey.nodes_using(mount.key, spec.name, or_last=True)
                if home is None:
                    is_held = ran_here and mount.key in self.items and not mount.read_only
                else:
                    is_held = home.node == self.node and (ran_here or not mount.read_only)
                keys |= {mount.key} if is_held else set()
            for key in sorted(keys):
                found.setdefault(key, []).append(spec.name)
        return found

    def _used_mounts(self) -> list[tuple[ServiceSpec, Mount]]:
        """Return the mounts of the live and the declared services."""
        specs = [*self.survey.services.values(), *self.declared]
        # A read-only path belongs to whoever wrote it, but a volume exists only for the containers.
        return [(s, m) for s in specs for m in mounts.of_service(s) if not m.read_only or m.kind == "named"]

    def _recorded_mounts(self, used: Sequence[tuple[ServiceSpec, Mount]]) -> list[Mount]:
        """Return the data whose home is this node, or of which a move has left a copy here."""
        by_key = {mount.key: mount for _, mount in used}
        keys = [home.key for home in self.survey.homes if self.node in (home.node, *home.copies)]
        return [by_key.get(key) or Mount.of_key(key) for key in keys]

    def _ask(self, host: Target | None, lasting: Collection[Mount]) -> _Answer | None:
        access, services = self.survey.access, self.survey.services.values()

        def ask(host: Target) -> _Answer:
            return _Answer(
                locations.volumes_on(host, access=access),
                locations.locate(host, lasting, access=access),
                locations.in_use(host, services, access=access),
            )

        return locations.ask_each([host] if host else [], ask, TIMEOUT).get(self.node)

    def _copies(self, mount: Mount, answer: _Answer) -> dict[Mount, Location]:
        """Return the node's volumes with this name, which may be a template, or else where the data is or would be."""
        listed = {v: at for v, at in answer.volumes.items() if volume_names.may_expand_to(mount.source, v.source)}
        return listed or {mount: answer.located.get(mount) or self._assumed(mount)}

    def _add_present(self, answer: _Answer) -> None:
        """Add what the node's containers mount, and its other volumes."""
        for use in answer.uses:
            spec = self.survey.spec_of(use.service) if use.service else None
            self._add(use.mount, use.location, spec, use.container)
        mounted = {use.mount.source for use in answer.uses}
        for volume, location in answer.volumes.items():
            if volume.source not in mounted:
                self._add(volume, location)

    def _add_declared(self, spec: ServiceSpec, mount: Mount, answer: _Answer) -> None:
        """Add a service's mount if this node has its current data, or an old copy that one of its tasks wrote."""
        if mount.per_task and self.responded:
            return  # The containers have shown these volumes.
        for copy, location in self._copies(mount, answer).items():
            if self._uses(spec, mount, location):
                self._add(replace(copy, target=mount.target), location, spec)
            elif self.responded and not location.empty and self._has_run(spec, mount):
                self._add(copy, location)

    def _drop_placeholders(self) -> None:
        for key in mounts.placeholders(self.survey.services.values()) & self.items.keys():
            if self.items[key].location.empty or not self.responded:
                del self.items[key]

    def _add(self, mount: Mount, location: Location, spec: ServiceSpec | None = None, container: str = "") -> None:
        place = mount.place(self.shared) if location.place is Place.UNKNOWN else location.place
        if not place.may_be_local or (mount.per_task and location.empty):
            return
        if mount.per_task and spec and (is_anywhere(spec) or spec.is_job):
            return
        user = spec.name if spec else container
        name = f"{user}:{mount.target}" if mount.per_task and user else mount.key
        item = self.items.setdefault(name, Item(mount, location))
        if user:
            item.users.setdefault(user, mount.target)
        if spec and not is_anywhere(spec):
            item.needed_by.add(user)

    def _assumed(self, mount: Mount) -> Location:
        place = mount.place(self.shared)
        in_docker = mount.driver == "local" and not mount.options
        on_data_disk = self.data_disk and (mounts.is_within(mount.path, self.data_disk) if mount.path else in_docker)
        return Location(Place.DATA_DISK if on_data_disk and place is Place.UNKNOWN else place)

    def _has_run(self, spec: ServiceSpec, mount: Mount) -> bool:
        return any((t.service, t.node) == (spec.name, self.node) and mount.key in t.keys for t in self.survey.tasks)

    def _uses(self, spec: ServiceSpec, mount: Mount, location: Location) -> bool:
        """Return whether this node's copy is a service's current data, even if no task runs here now."""
        survey, name = self.survey, spec.name
        running = survey.nodes_using(mount.key, name)
        if self.node in running:
            return True
        home = homes.find(mount.key, name, survey.homes)
        if home is not None and (home.node == self.node or is_single(spec)):
            return home.node == self.node
        if running and (is_single(spec) or mount.per_task):
            return False
        if self._has_run(spec, mount):
            return not (location.exists and location.empty)
        # Swarm keeps few old tasks, so any copy on an allowed node may be the service's.
        is_deployed = mount in mounts.of_service(survey.spec_of(name))
        listed = survey.nodes.get(self.node)
        is_allowed = listed is not None and may_run(spec, listed)
        return is_allowed and not location.empty and (is_deployed or self.responded)

    def _outcome(self, item: Item, event: Event) -> tuple[Impact, str] | None:
        location, node, reason = item.location, self.node, event.reason
        if location.place in event.missing:
            home_nodes = {home.node for home in self.survey.homes if home.key == item.mount.key}
            if home_nodes and node not in home_nodes and not item.users:
                return None  # This was an old copy. A restore would replace the live data on its new home.
            # A host that is new in the settings may have its own empty volumes, and may already be a member.
            is_absent = not location.exists or (location.empty and bool(item.users))
            is_lost = not self.responded or (is_absent and not self._runs_tasks)
            return (Impact.DATA, f"starts empty on {node}: {reason}") if is_lost else None
        if _is_deleted(item, event):
            doubt = ", if it is stored there" if location.place is Place.UNKNOWN else ""
            return Impact.DATA, f"deleted on {node}{doubt if self.responded else ', if it exists there'}: {reason}"
        if item.mount.per_task:
            text = f"starts empty: its task on {node} is replaced, because {reason}"
            return (Impact.DATA, text) if item.needed_by else None
        if any(self._roams(name, item) for name in item.needed_by):
            return Impact.DATA, f"may start empty on another node: its data is on {node}, and {reason}"
        if event.removed and location.exists and item.needed_by:
            return Impact.CHANGE, f"left behind on {node}: {reason}"
        return None

    def _roams(self, service: str, item: Item) -> bool:
        """Return whether a drain moves a replica away from this data."""
        survey, spec = self.survey, self.survey.spec_of(service)
        moving = [mount for mount in roaming(spec) if mount.target == item.users[service]]
        runs_here = any(self.node in survey.nodes_using(mount.key, service) for mount in moving)
        return runs_here and any(is_schedulable(spec, n) for name, n in survey.nodes.items() if name != self.node)


def _is_deleted(item: Item, event: Event) -> bool:
    return item.location.exists and item.location.place in event.deleted - event.missing


def rebuild_refusal(guarded: Mapping[str, Sequence[str]]) -> str:
    """Return the error for rebuilds without permission. ``guarded`` has the result of ``NodeData.guarded`` by node."""
    losses = "; ".join(f"rebuilding {node} would delete {', '.join(data)}" for node, data in guarded.items())
    options = " ".join(f"--allow-data-loss {node}" for node in guarded)
    return (
        f"{losses}. To keep the data, undo the change, and see {manual.page('volumes#when-data-is-deleted')}. To delete "
        f"it, run `up` with `{options}`, or with the variable "
        f"`PROXMOX_SWARM_ALLOW_DATA_LOSS={shlex.quote(' '.join(guarded))}`, which plain Pulumi also reads"
    )


def removal_refusal(node: str, stranded: Mapping[str, Sequence[str]], stack: str) -> str:
    """Return the error for the removal of a home. ``stranded`` is the result of ``NodeData.stranded``."""
    data = ", ".join(f"{mounts.describe(key)} of {' and '.join(names)}" for key, names in stranded.items())
    moves = ", ".join(f"`proxmox-swarm volumes move {shlex.quote(key)} --to NODE --stack {stack}`" for key in stranded)
    return (
        f"{node} cannot be removed, because it is the home of {data}. Declare the node again, and move the data first: "
        f"{moves}. To start without the data, add --empty. Or remove the services that use it"
    )
