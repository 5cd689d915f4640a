"""Resolve a stack by the rules of ``docker compose`` or of ``docker stack deploy``, and compare the two results.

A running application may depend on either: a database keeps the password that it was initialized with, quotes included.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Hashable, Iterator
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from proxmox_swarm.common import manual
from proxmox_swarm.compose import document
from proxmox_swarm.compose.document import Items, Node, Place, Refused, Table, content, is_null, is_text, listed
from proxmox_swarm.compose.limits import MAX_FILES, Budget
from proxmox_swarm.compose.report import Report, Stop
from proxmox_swarm.compose.resolve import commands, environment, layers, merge
from proxmox_swarm.compose.resolve.variables import Variables
from proxmox_swarm.compose.sources import Sources
from proxmox_swarm.compose.unsupported_keys import DROPPED, IGNORED

#: The lists in which order and repetition matter.
_WORDS = ("command", "entrypoint", "test")
_NAME_KEY = re.compile(r"""\bname["']? *:""")
_PROJECT_NAME = "COMPOSE_PROJECT_NAME"


def resolve(sources: Sources, report: Report) -> Table:
    """Return the stack as one file with its enabled services. Unless a reading is chosen, warn where the two differ."""
    parsed: dict[Path, Table] = {}
    tree = _resolve(sources, report, parsed)
    if sources.read_as is None and not report.failed:
        other, found = Report(report.stack), list[tuple[Place, str]]()
        with suppress(Stop):
            found += _differences(tree, _resolve(replace(sources, read_as="compose"), other, parsed), ())
        by_place: dict[Place, list[str]] = {place: [] for place in other.places}
        for place, key in found:
            by_place.setdefault(place, []).append(key)
        for place, keys in by_place.items():
            report.warn(
                place,
                f"docker compose reads {', '.join(dict.fromkeys(keys)) or 'this line'} differently. The result of docker "
                f"stack deploy is kept until you set stacks.{report.stack}.readAs to compose or stack; see "
                + manual.page("compose#two-readings"),
            )
    return tree


def _resolve(sources: Sources, report: Report, parsed: dict[Path, Table]) -> Table:
    values, profiles = dict(sources.env), sources.profiles
    variables = Variables(values, sources.base, sources.as_compose, report, Budget(report))
    if sources.as_compose:
        profiles = profiles or [name.strip() for name in values.get("COMPOSE_PROFILES", "").split(",")]
        values.setdefault(_PROJECT_NAME, _project_name(sources, variables, parsed))
    tree = layers.read(sources.files, variables, parsed)
    services = tree.table("services")
    for _, service in tree.tables("services") if sources.as_compose else ():
        report.reject_invalid(Items(listed(service.entries.get("profiles")), service.place))
    if disabled := [name for name in services.entries if _is_disabled(services.table(name), profiles)]:
        tree = tree.updated({"services": services.without(*disabled)})
        tree = _without_unused(tree, [services.table(name) for name in disabled]) if sources.as_compose else tree
    return tree.map_tables("services", lambda service: _finish(service, variables))


def _project_name(sources: Sources, variables: Variables, parsed: dict[Path, Table]) -> str:
    """Return the last top-level ``name`` in the stack's files, or else the stack's name."""
    name: Node | None = None
    for file in sources.files[:MAX_FILES]:
        with suppress(OSError, Refused):  # The reader reports these.
            if file not in parsed and file.is_file() and _NAME_KEY.search(document.text_of(file)):
                parsed[file] = document.read(file)
        name = parsed[file].entries.get("name", name) if file in parsed else name
    name = variables.value(name) if is_text(name) else None
    return re.sub(r"[^a-z0-9_-]", "", name.text.lower() if is_text(name) else "") or variables.report.stack


def _without_unused(tree: Table, disabled: Collection[Table]) -> Table:
    """Remove the secrets and configs that only disabled services use. Their files may not exist."""
    enabled = [service for _, service in tree.tables("services")]
    for kind in ("secrets", "configs"):
        unused, used = (
            {merge.source_of(item) for service in services for item in listed(service.entries.get(kind))}
            for services in (disabled, enabled)
        )
        tree = tree.updated({kind: tree.table(kind).without(*unused - used)}) if unused - used else tree
    return tree


def _is_disabled(service: Table, profiles: Collection[str]) -> bool:
    assigned = service.entries.get("profiles")
    if not isinstance(assigned, Items) or not assigned.items or "*" in profiles:
        return False
    return not any(is_text(item) and item.text in profiles for item in assigned.items)


def _finish(service: Table, variables: Variables) -> Table:
    if variables.as_compose:
        lists = {key: node for key, node in service.entries.items() if isinstance(node, Items) and key not in _WORDS}
        service = service.updated(
            {key: Items(merge.unique(key, node.items), node.place) for key, node in lists.items()}
        )
        service = environment.with_env_files(service, variables)
    for name, value in service.table("environment").entries.items():
        if is_null(value):
            problem = f"{name} has no value, so it is not set in the container"
            variables.report.warn(value.place, f"{problem}. {variables.hint(name)}")
    return commands.with_words(service, variables.as_compose, variables.report)


def _differences(kept: Node | None, other: Node | None, path: merge.Keys) -> Iterator[tuple[Place, str]]:
    """Yield the location and the key of each value that differs between the stack's reading and Compose's."""
    some = other or kept
    if some is None or (len(path) == 3 and path[2] in {*DROPPED, *IGNORED, "depends_on", "build"}):
        return
    tables = [node.entries if isinstance(node, Table) else None for node in (kept, other)]
    if tables[0] is not None and tables[1] is not None:
        for key in tables[0] | tables[1]:
            yield from _differences(tables[0].get(key), tables[1].get(key), (*path, key))
    elif _comparable(kept, path) != _comparable(other, path):
        # A name that only the CLI finds may be a line of a private key.
        shown = path[:3] if other is None else path
        yield next(iter(listed(some)), some).place if path[-1] == "env_file" else some.place, ".".join(shown)


def _comparable(node: Node | None, path: merge.Keys) -> Hashable:
    if isinstance(node, Items) and path[-1] not in _WORDS:
        return frozenset(map(content, node.items)) or None
    is_empty = node is None or (isinstance(node, Table) and not node.entries)
    return None if node is None or is_empty else content(node)
