"""Merge Compose files in the long form. Override files, ``include`` and ``extends`` all use these rules.

Source: compose-spec/compose-go, override/merge.go, override/uncity.go and loader/reset.go.
"""

from __future__ import annotations

import posixpath
from collections import defaultdict
from collections.abc import Hashable, Iterator, Sequence
from dataclasses import replace

from proxmox_swarm.compose.document import OBJECT_KINDS, Items, Node, Scalar, Table, content, is_null
from proxmox_swarm.compose.ports import PortEntry
from proxmox_swarm.compose.report import Report
from proxmox_swarm.compose.resolve.long_form import Pairs
from proxmox_swarm.compose.unsupported_keys import MOVED

Keys = tuple[str, ...]
#: The keys of a service in which the stack's rules let an empty value replace an earlier one.
_MAY_BE_EMPTIED = frozenset({"restart", "environment", "labels", "sysctls", "options"})


class Merger:
    """The merge rules. Without ``as_compose``, :func:`_as_stack` has precedence."""

    def __init__(self, as_compose: bool, report: Report) -> None:
        self._as_compose = as_compose
        self._report = report
        #: Since the last file was merged: each entry by its ID, as the last of the values that it has had.
        self._history: dict[int, tuple[Node, ...]] = {}

    def merge_file(self, base: Table, file: Table) -> Table:
        """Return the earlier files with the next one merged into them."""
        merged = self.merge(base, file)
        self._history.clear()
        return merged

    def merge(self, base: Table, over: Table, path: Keys = ()) -> Table:
        """Return two mappings as one. ``path`` is their position in a file."""
        if len(path) == 2 and path[0] == "services":
            for key in MOVED.keys() & over.entries.keys():  # Both spellings set the same value, so the later one wins.
                base = _without(base, MOVED[key])
        entries = dict(base.entries)
        for key, value in over.entries.items():
            entries[key] = self._value(entries[key], value, (*path, key)) if key in entries else value
        return (Pairs if _has_pairs(path) else Table)(entries, over.place)

    def reset(self, base: Table, tagged: Table, path: Keys = ()) -> Table:
        """Return ``base`` without the keys that have the tag ``!reset`` or ``!override`` in the parsed file ``tagged``."""
        entries = dict(base.entries)
        for key in sorted(tagged.replaced.keys() & entries.keys()):
            if not self._as_compose and (*path[2:], key) in (("environment",), ("env_file",)):
                continue  # A running service keeps its variables.
            if isinstance(base, Pairs) and key not in tagged.entries:
                self._report.warn(
                    tagged.replaced[key],
                    f"!reset removes {key} from {path[-1]}, but docker compose keeps an entry that comes from a list or "
                    f"from several files. For the same result in both, write {path[-1]}: !override with the other entries",
                )
            del entries[key]
        for key, child in tagged.entries.items():
            if isinstance(child, Table) and isinstance(earlier := entries.get(key), Table):
                entries[key] = self.reset(earlier, child, (*path, key))
        return replace(base, entries=entries)

    def _value(self, base: Node, over: Node, path: Keys) -> Node:
        key = path[2:] if path[0] == "services" else ()
        if not self._as_compose and (kept := _as_stack(base, over, path)) is not None:
            return kept
        if key in (("command",), ("entrypoint",), ("healthcheck", "test")):
            return over
        if _has_pairs(path[:-1]):
            return self._replacing(base, over, f"{path[-1]} in {path[-2]}")
        if isinstance(base, Table) and isinstance(over, Table):
            other_driver = key == ("logging",) and len({base.text("driver"), over.text("driver")} - {""}) > 1
            return over if other_driver else self.merge(base, over, path)
        if isinstance(base, Items) and isinstance(over, Items) and path[2:] != ("ipam", "config"):
            items = [*base.items, *over.items]
            # Removing a harmless duplicate from another list would restart a running service.
            keyed = self._as_compose or key in (("volumes",), ("secrets",), ("configs",))
            return Items(self._unique(path[-1], items) if keyed else items, over.place)
        return base if is_null(over) else over

    def _unique(self, key: str, items: Sequence[Node]) -> list[Node]:
        found: dict[Hashable, Node] = {}
        for item in items:
            identity = _identity(key, item)
            name = f"{identity if isinstance(identity, str) else 'this entry'} in {key}"
            if self._as_compose and key == "ports" and _changes_mode(found.get(identity), item):
                self._report.warn(
                    item.place,
                    "ports also has this port without mode: host, which docker compose may prefer; remove one",
                )
            found[identity] = self._replacing(found[identity], item, name) if identity in found else item
        return list(found.values())

    def _replacing(self, earlier: Node, later: Node, name: str) -> Node:
        """Return the later of two entries for one thing, and warn if it goes back to an even earlier value.

        The specification lets the last entry win. Within one file's merge, Compose first drops those that it has seen
        (``appendWithoutDuplicates``), but only if they are written in the same syntax.
        """
        if not self._as_compose:
            return later
        distinct: dict[Hashable, Node] = {}
        for node in (*self._history.get(id(earlier), (earlier,)), *self._history.get(id(later), (later,))):
            distinct.setdefault(content(node), node)
        if (other := next(reversed(distinct))) != content(later):
            place = distinct[other].place
            self._report.warn(
                later.place,
                f"{name} returns to an earlier value, which is used. docker compose may keep the value from "
                f"{place.file.name}, line {place.line}. For the same result in both, remove one of these entries",
            )
        later = replace(later)  # Other services may inherit the same entry.
        self._history[id(later)] = (*distinct.values(), later)
        return later


def unique(key: str, items: Sequence[Node]) -> list[Node]:
    """Return a list in which a later entry has replaced an earlier one for the same thing, such as the same target."""
    return list({_identity(key, item): item for item in items}.values())


def _changes_mode(earlier: Node | None, later: Node) -> bool:
    """Return whether a host port follows the same port's short syntax in one file. Compose expands that syntax last."""
    is_host = isinstance(later, Table) and later.text("mode") == "host"
    return is_host and isinstance(earlier, Scalar) and earlier.place.file == later.place.file


def _identity(key: str, item: Node) -> Hashable:
    entry = item if isinstance(item, Table) else Table({"source": item}, item.place)
    match key:
        case "volumes" if entry.text("target"):
            return posixpath.normpath(entry.text("target"))
        case "secrets" | "configs":
            return posixpath.join("/run/secrets" if key == "secrets" else "/", entry.text("target") or source_of(item))
        case "ports" if port := PortEntry.parse(item):
            return port.address, port.published, port.target, port.protocol
        case "tmpfs" if source_of(item):
            return posixpath.normpath(source_of(item).partition(":")[0])
        case "env_file":
            return entry.text("path")
    return content(item)


def _as_stack(base: Node, over: Node, path: Keys) -> Node | None:
    """Return the result of ``docker stack deploy`` where a running stack may rely on it, and otherwise None.

    Source: docker/cli cli/compose/loader/merge.go. Its plain losses, such as one of two protocols on a port, are not kept.
    """
    kept: Node | None = None
    match path, base, over:
        case (kind, _), _, _ if kind in OBJECT_KINDS:
            kept = over
        case ("services", _, "networks", _), Table() as earlier, Table() as later:
            kept = earlier.without("aliases").updated(later.entries)
        case ("services", _, "environment", _), Scalar(text=text), Scalar() if (
            text and not is_null(base) and not content(over)
        ):
            kept = base
        case ("services", _, *keys), _, Scalar(text="") | Items(items=[]) if _MAY_BE_EMPTIED.isdisjoint(keys):
            kept = base
        case ("services", _, "secrets" | "configs" as key), Items(items=old), Items(items=new):
            sources = set(map(source_of, new))
            kept = Items(unique(key, [*(item for item in old if source_of(item) not in sources), *new]), over.place)
        case ("services", _, "ports"), Items(items=old), Items(items=new):
            kept = Items([*_other_ports(old, new), *new], over.place)
    return kept


def _other_ports(old: Sequence[Node], new: Sequence[Node]) -> Iterator[Node]:
    """Yield the old ports that no new entry publishes with the same number and protocol."""
    taken: dict[str, set[int]] = defaultdict(set)
    for later in filter(None, map(PortEntry.parse, new)):
        taken[later.protocol].update(filter(None, later.published))
    for item in old:
        entry = PortEntry.parse(item)
        if entry is None or taken[entry.protocol].isdisjoint(entry.published):
            yield item
        else:
            yield from (
                entry.single(*pair, entry.address) for pair in entry.pairs() if pair[0] not in taken[entry.protocol]
            )


def source_of(item: Node) -> str:
    """Return the name in an entry of a service's ``secrets`` or ``configs``."""
    return item.text("source") if isinstance(item, Table) else item.text if isinstance(item, Scalar) else ""


def _has_pairs(path: Keys) -> bool:
    return path[2:] in (("environment",), ("labels",), ("sysctls",), ("deploy", "labels"))


def _without(table: Table, path: Keys) -> Table:
    if len(path) == 1:
        return table.without(*path)
    child = table.entries.get(path[0])
    return table.updated({path[0]: _without(child, path[1:])}) if isinstance(child, Table) else table
