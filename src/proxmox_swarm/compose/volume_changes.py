"""Predict how a change to the declaration affects volumes and folders: which are deleted, are left behind or start empty."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property

from proxmox_swarm.common.effects import Effect, Impact
from proxmox_swarm.swarm.data import mounts, volume_names
from proxmox_swarm.swarm.data.data_survey import Survey
from proxmox_swarm.swarm.data.home_choice import is_anywhere, lasting_data
from proxmox_swarm.swarm.data.locations import Location
from proxmox_swarm.swarm.data.mounts import Mount
from proxmox_swarm.swarm.engine.service_view import ServiceSpec
from proxmox_swarm.swarm.objects.labels import EXTERNAL, REPLICAS


@dataclass(frozen=True)
class StackVolumes:
    """The volumes of one Docker stack.

    ``owned`` contains every volume that the stack declares or has declared; see :func:`volume_names.owned_by`.
    """

    #: the prefix of the stack's volume names
    prefix: str
    remove: bool
    owned: Mapping[str, str]
    services: Sequence[ServiceSpec] = ()
    #: true if the stack's services are declared but not deployed
    down: bool = False


@dataclass(frozen=True)
class Declaration:
    """Stacks and nodes, before or after a change."""

    stacks: Mapping[str, StackVolumes] = field(default_factory=dict)
    #: The nodes that each service's own constraints allow, or its home.
    places: Mapping[str, Collection[str]] = field(default_factory=dict)
    #: The nodes that are drained or paused.
    inactive: Collection[str] = ()
    #: The mount points of the declared network file systems.
    shared: Collection[str] = ()
    #: The nodes whose machines the change deletes. Nothing is left behind on them.
    deleted: Collection[str] = ()

    @cached_property
    def services(self) -> dict[str, ServiceSpec]:
        """The deployed services, by name."""
        return {spec.name: spec for stack in self.stacks.values() if not stack.down for spec in stack.services}

    @cached_property
    def users(self) -> dict[str, dict[str, Mount]]:
        """The mount of each service that uses a named volume or writes to a folder, by the data's key."""
        found: dict[str, dict[str, Mount]] = {}
        for name, spec in self.services.items():
            for mount in mounts.of_service(spec):
                if (mount.kind == "named" and not mount.per_task) or mount in lasting_data(spec, self.shared):
                    found.setdefault(mount.key, {})[name] = mount
        return found

    @cached_property
    def kept(self) -> set[str]:
        """The volumes that the removal of another stack must not delete."""
        mounted = (volume_names.mounted_by(spec) for stack in self.stacks.values() for spec in stack.services)
        return {volume for names in (*mounted, *(stack.owned for stack in self.stacks.values())) for volume in names}

    def nodes_of(self, key: str) -> set[str]:
        """Return the nodes on which a service may use the data."""
        return {node for service in self.users.get(key, ()) for node in self.places.get(service, ())}

    def scheduling(self, service: str) -> tuple[object, ...] | None:
        """Return what decides where a service's tasks run and what they mount, or None if it is not deployed."""
        if (spec := self.services.get(service)) is None:
            return None
        counted = spec.mode == "replicated" and spec.labels.get(REPLICAS) != EXTERNAL
        replicas = spec.replicas if counted else None
        return spec.mode, replicas, {*spec.constraints}, {*mounts.of_service(spec)}, is_anywhere(spec)

    def predecessors(self, name: str, prefix: str, declared: Collection[str]) -> list[StackVolumes]:
        """Return the stacks in this declaration that a newly declared stack continues, under its name or a former one."""
        return [s for old, s in self.stacks.items() if old == name or (old not in declared and s.prefix == prefix)]


def removed_stacks(before: Declaration, after: Declaration) -> dict[str, StackVolumes]:
    """Return the stacks that are no longer declared and were not renamed."""
    prefixes = {stack.prefix for stack in after.stacks.values()}
    return {name: s for name, s in before.stacks.items() if name not in after.stacks and s.prefix not in prefixes}


def effects(before: Declaration, after: Declaration, survey: Survey) -> list[Effect]:
    """Return the effects of a change on volumes and folders. For an unreachable node, ``before`` is the evidence."""
    change = _Change(before, after, survey)
    return [*change.unused(), *(effect for key in sorted(after.users) for effect in change.moved(key))]


@dataclass(frozen=True)
class _Use:
    """How the declared services use one volume or folder after the change."""

    key: str
    #: Their names, for messages.
    services: str
    #: The nodes on which they may run, and whether one of them runs on all of those.
    places: set[str]
    everywhere: bool
    #: Whether all of them may start without the data.
    is_cache: bool

    @property
    def impact_of_loss(self) -> Impact:
        return Impact.NEW if self.is_cache else Impact.DATA


@dataclass(frozen=True)
class _Change:
    before: Declaration
    after: Declaration
    survey: Survey

    @cached_property
    def removed(self) -> dict[str, StackVolumes]:
        return removed_stacks(self.before, self.after)

    def unused(self) -> Iterator[Effect]:
        """Yield the effects on the volumes of removed stacks, and on data that no service mounts any more."""
        of_removed = {volume for stack in self.removed.values() for volume in stack.owned}
        for key in sorted({*of_removed, *self.before.users} - self.after.users.keys()):
            stacks = [name for name, stack in self.removed.items() if key in stack.owned]
            deleting = [name for name in stacks if self.removed[name].remove]
            copies = self._copies(key).difference(self.after.deleted)
            if deleting and not any(volume_names.may_expand_to(kept, key) for kept in self.after.kept):
                yield _effect(
                    key, Impact.DATA, f"deleted{_on(copies)}: stack {deleting[0]} is removed and has removeVolumes"
                )
            elif (copies or not self._all_responded(key)) and (mounts.kind_of(key) == "volume" or self._is_local(key)):
                reason = "no service mounts it any more"
                if stacks:
                    reason = f"stack {stacks[0]} is removed{', but another stack also uses it' if deleting else ''}"
                yield _effect(key, Impact.CHANGE, f"left behind{_on(copies)}: {reason}")

    def moved(self, key: str) -> Iterator[Effect]:
        """Yield the effects on data that may be mounted on nodes that do not have it after the change."""
        use = self._use_of(key)
        if self._keeps_its_nodes(use):
            return
        replaced = self._describe_replaced(key)
        if not self._is_local(key):
            if replaced:
                yield _effect(key, use.impact_of_loss, f"may start empty for {use.services}{replaced}")
            return
        copies = self._copies(key)
        in_use, expected = copies & {*self.survey.nodes_using(key)}, copies & self.before.nodes_of(key)
        current = in_use or expected or copies
        yield from self._left_behind(use, copies, current)
        if empty := self._nodes_without_copy(use, copies, is_replacement=bool(replaced)):
            yield self._empty_start(use, empty, current, replaced)
        elif replaced:
            yield _effect(key, use.impact_of_loss, f"is mounted with its existing content for {use.services}{replaced}")

    def _use_of(self, key: str) -> _Use:
        after = self.after
        specs, allowed = [after.services[name] for name in after.users[key]], after.nodes_of(key)
        return _Use(
            key,
            services=", ".join(sorted(after.users[key])),
            places=allowed.difference(after.inactive) or allowed,  # A service whose only node is drained waits for it.
            everywhere=any(spec.is_global for spec in specs),
            is_cache=all(map(is_anywhere, specs)),
        )

    def _keeps_its_nodes(self, use: _Use) -> bool:
        """Return whether the same services go on using the data on the same nodes."""
        before, after, old_places = self.before, self.after, self.before.nodes_of(use.key)
        if any(before.scheduling(name) != after.scheduling(name) for name in after.users[use.key]):
            return False
        loses_a_node = bool(old_places.difference(before.inactive) - use.places)
        starts_on_a_new_node = use.everywhere and bool(use.places - old_places)
        return not loses_a_node and not starts_on_a_new_node

    def _left_behind(self, use: _Use, copies: set[str], current: set[str]) -> Iterator[Effect]:
        """Yield the effect on the ``current`` copies whose nodes the services cannot use any more."""
        left, usable = current.difference(use.places, self.after.deleted), copies & use.places
        is_new_and_has_a_copy = use.key not in self.before.users and bool(usable)
        if not left or is_new_and_has_a_copy:
            return
        text = f"left behind{_on(left)}: {use.services} cannot run there"
        if outdated := usable - current:
            text += f", and will use another copy{_on(outdated)}"
        has_only_outdated = bool(outdated) and usable == outdated
        yield _effect(use.key, Impact.DATA if has_only_outdated and not use.is_cache else Impact.CHANGE, text)

    def _nodes_without_copy(self, use: _Use, copies: set[str], *, is_replacement: bool) -> set[str]:
        """Return the nodes on which the services would start without the data, as far as that is known."""
        key = use.key
        if key in self.before.users or is_replacement:
            return use.places - copies
        was_down = bool(self._homes_of(key)) or any(key in stack.owned for stack in self.before.stacks.values())
        if was_down or mounts.kind_of(key) == "path":
            # The state does not record where such data is, so a node that does not respond may have it.
            return (use.places - copies) & self._located(key).keys()
        return use.places - copies

    def _empty_start(self, use: _Use, empty: set[str], current: set[str], replaced: str) -> Effect:
        leaves_its_home = bool(self._homes_of(use.key) - use.places)
        only_adds_copies = use.everywhere and bool(current & use.places)
        loses_data = bool(replaced) or leaves_its_home or (bool(current) and not only_adds_copies)
        outcome = "starts empty" if use.everywhere or empty == use.places else "may start empty"
        where = _on(empty, "and" if use.everywhere else "or")
        detail = replaced or (f"; its data is{_on(current)}" if current else "")
        impact = use.impact_of_loss if loses_data else Impact.NEW
        return _effect(use.key, impact, f"{outcome}{where} for {use.services}{detail}")

    def _homes_of(self, key: str) -> set[str]:
        return {home.node for home in self.survey.homes if home.key == key}

    def _describe_replaced(self, key: str) -> str:
        """Describe the old data that new data replaces, at the same mount path or in a renamed stack; else ""."""
        for service, mount in self.after.users[key].items():
            for old, users in self.before.users.items():
                same_path = old != key and service in users and users[service].target == mount.target
                if same_path and not self._swaps_placeholder(service, old):
                    return f", in place of {old}"
        for name, stack in self.after.stacks.items():
            if name not in self.before.stacks and key in stack.owned:
                for removed_stack in self.removed.values():
                    if (old := removed_stack.prefix + key.removeprefix(stack.prefix)) in removed_stack.owned:
                        return f". To keep the data of {old}, set stacks.{name}.renamedFrom: {removed_stack.prefix}"
        return ""

    def _swaps_placeholder(self, service: str, old: str) -> bool:
        """Return whether a job that is switched on or off, such as ``backup_restore``, can give up a volume without loss.

        A job that was off can if no node has the volume. A job that will be off can if another service mounts it.
        """
        if _is_job_off(self.before.services[service]) and self._all_responded(old) and not self._copies(old):
            return True
        others = (spec for stack in self.after.stacks.values() for spec in stack.services if spec.name != service)
        return _is_job_off(self.after.services[service]) and any(
            old in volume_names.mounted_by(spec) for spec in others
        )

    def _mount(self, key: str) -> Mount:
        return next(iter((self.after.users.get(key) or self.before.users.get(key) or {}).values()), Mount("named", key))

    def _located(self, key: str) -> dict[str, Location]:
        return self.survey.locate(self._mount(key))

    def _is_local(self, key: str) -> bool:
        if not self._mount(key).place(self.after.shared).may_be_local:
            return False
        existing = [found for found in self._located(key).values() if found.exists]
        return not existing or any(found.place.may_be_local for found in existing)

    def _copies(self, key: str) -> set[str]:
        """Return the nodes that have the data. A folder that was only prepared for it does not count."""
        located, is_folder = self._located(key), mounts.kind_of(key) == "path"
        found = {node for node, one in located.items() if one.exists and not (is_folder and one.empty)}
        return found | (self.before.nodes_of(key) - located.keys())

    def _all_responded(self, key: str) -> bool:
        return bool(self.survey.nodes) and self.survey.nodes.keys() <= self._located(key).keys()


def _is_job_off(spec: ServiceSpec) -> bool:
    return spec.is_job and spec.total_completions == 0


def _effect(key: str, impact: Impact, text: str) -> Effect:
    return Effect(mounts.kind_of(key), key, impact, text)


def _on(nodes: Collection[str], conjunction: str = "and") -> str:
    if not nodes:
        return " on any node that has it"
    *others, last = sorted(nodes)
    return f" on {', '.join(others)} {conjunction} {last}" if others else f" on {last}"
