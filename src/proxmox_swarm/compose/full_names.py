"""Refuse a full name that two Docker stacks derive independently.

Docker joins a stack's name and a key with ``_``, which both may contain. ``db_data`` in the stack ``shop`` and ``data`` in
``shop_db`` would be one volume. A name that a Compose file spells out with ``name:`` is shared on purpose.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass
from functools import reduce
from typing import NamedTuple

from proxmox_swarm.common.finding import Finding
from proxmox_swarm.compose.compose import StackSpec
from proxmox_swarm.settings import schema
from proxmox_swarm.swarm.data import volume_names
from proxmox_swarm.swarm.engine.service_view import ServiceSpec


class Name(NamedTuple):
    """The full name of a service, volume, network, secret or config."""

    kind: str
    text: str

    @property
    def identity(self) -> Name:
        """The name as Docker compares it. A swarm ignores case (swarmkit manager/state/store), but volumes are folders."""
        return self if self.kind == "volume" else Name(self.kind, self.text.lower())


@dataclass(frozen=True)
class Derived:
    """The full names that one Docker stack derives from its keys."""

    stack: str
    names: frozenset[Name]

    @staticmethod
    def of(stack: StackSpec, services: Iterable[ServiceSpec] = (), **more: Collection[str]) -> Derived:
        """Return the names of a Compose stack, with the ``services`` and the objects by kind that Python adds."""
        specs = [*stack.service_specs.values(), *services]
        declared: dict[str, Collection[str]] = {
            "service": [spec.name for spec in specs],
            "volume": volume_names.owned_by(specs),
            "network": stack.networks,
            "secret": stack.secrets,
            "config": stack.configs,
        }
        names = {Name(kind, text) for kind, texts in (*declared.items(), *more.items()) for text in texts}
        if file := stack.written:
            names -= {Name(kind, body.text("name")) for kind in declared for _, body in file.tables(f"{kind}s")}
        return Derived(stack.name, frozenset(names))

    def collisions(self, others: Iterable[Derived]) -> Iterator[Finding]:
        """Yield a refusal for each of these names that another stack derives too."""
        for other in (other for other in others if other.stack != self.stack):
            theirs = {name.identity for name in other.names}
            for name in sorted(name for name in self.names if name.identity in theirs):
                yield _refusal(name, *sorted((self.stack, other.stack)))


def among(stacks: Collection[StackSpec], others: Collection[StackSpec] = ()) -> Iterator[Finding]:
    """Yield the refusals between these stacks, and between them and the ``others``."""

    def without_hidden(text: str) -> str:
        return reduce(lambda rest, stack: stack.without_hidden(rest), (*stacks, *others), text)

    earlier = [Derived.of(stack) for stack in others]
    for stack in stacks:
        derived = Derived.of(stack)
        yield from (refusal.masked(without_hidden) for refusal in derived.collisions(earlier))
        earlier.append(derived)


def with_other_projects(
    own: Derived, deployed: Iterable[ServiceSpec], live: Iterable[ServiceSpec], declared: Collection[str]
) -> Iterator[Finding]:
    """Yield the refusals between a stack's new names and the live stacks that this project does not declare.

    ``deployed`` are the project's services before the run. Names that they have already do not block other changes.
    """
    known = {name for spec in deployed for name in _of_live(spec)}
    others: dict[str, set[Name]] = {}
    for spec in live:
        if spec.stack and spec.stack not in declared:
            others.setdefault(spec.stack, set()).update(_of_live(spec))
    new = Derived(own.stack, own.names - known)
    return new.collisions(Derived(stack, frozenset(names)) for stack, names in others.items())


def may_collide(name: str, stacks: Mapping[str, schema.Stack]) -> list[str]:
    """Return the other stacks whose names could collide with those of this stack. Only their files must be read."""

    def starts(stack: str) -> set[str]:
        return {f"{prefix}_".lower() for prefix in (stack, stacks[stack].renamed_from or stack)}

    return [
        other
        for other in stacks
        if other != name and any(a.startswith(b) or b.startswith(a) for a in starts(name) for b in starts(other))
    ]


def _of_live(spec: ServiceSpec) -> set[Name]:
    """Return the names that a service's stack may have derived. A swarm does not record whether they were spelled out."""
    volumes = (name for name, owner in volume_names.owned_by([spec]).items() if name.startswith(f"{owner}_"))
    return {Name("service", spec.name), *(Name("volume", name) for name in volumes)}


def _refusal(name: Name, first: str, second: str) -> Finding:
    fix = f"Rename the {name.kind} in one of them"
    if name.kind == "volume":
        fix += ", where it then starts empty"
    if name.kind != "service":
        fix += f". To share it, declare it in one of them as external, with the name {name.text}"
    return Finding.refusal(
        f"the stacks {first} and {second} both have a {name.kind} whose full name is {name.text}. {fix}"
    )
