"""Translate keys of ``docker compose`` for ``docker stack deploy``, or reject them with their line.

Each rule changes a service or a whole file before the Docker CLI reads it. Keys that the CLI handles are left unchanged.
"""

from __future__ import annotations

import os
from collections.abc import Collection, Mapping, Sequence
from pathlib import Path

from proxmox_swarm.compose import restart, unsupported_keys
from proxmox_swarm.compose.document import Items, Node, Scalar, Table, is_null
from proxmox_swarm.compose.fault_search import NO_IMAGE
from proxmox_swarm.compose.project_files import MAX_SIZE
from proxmox_swarm.compose.report import Report
from proxmox_swarm.compose.value_types import typed
from proxmox_swarm.swarm.engine.service_view import ServiceSpec
from proxmox_swarm.swarm.objects import mounts

#: The label that carries the inline content of a secret or config through the CLI, which interpolates its variables.
CONTENT_LABEL = "proxmox-swarm.content"

#: Service keys that Swarm expects under ``deploy``, each with its new path.
MOVED = {
    "scale": ("deploy", "replicas"),
    "cpus": ("deploy", "resources", "limits", "cpus"),
    "mem_limit": ("deploy", "resources", "limits", "memory"),
    "pids_limit": ("deploy", "resources", "limits", "pids"),
    "mem_reservation": ("deploy", "resources", "reservations", "memory"),
}
#: Service keys that are removed without a warning: they were handled earlier, or matter only to ``docker compose``.
DROPPED = frozenset({"develop", "profiles", "pull_policy", "attach"})
#: Mappings whose keys are chosen by the user, so an ``x-`` key in them is not an extension.
_USER_MAPPINGS = frozenset(
    {"environment", "labels", "options", "driver_opts", "args", "sysctls", "extra_hosts", "networks", "ulimits"}
)


def translate(
    documents: Sequence[Table], profiles: Collection[str], env: Mapping[str, str], base: Path, report: Report
) -> list[Table]:
    """Translate the files of one stack for the Docker CLI.

    A service that has profiles is omitted unless one of them is in ``profiles``. ``base`` is the folder of the first file.
    """
    services = [dict(document.table("services").entries) for document in documents]
    definitions: dict[str, dict[int, Table]] = {}
    for number, of_file in enumerate(services):
        for name, service in of_file.items():
            if isinstance(service, Table):
                definitions.setdefault(name, {})[number] = service
    for name, layers in definitions.items():
        if _is_disabled(list(layers.values()), profiles):
            for number in layers:
                del services[number][name]
        else:
            for number, service in zip(
                layers, _translate_layers(name, list(layers.values()), env, base, report), strict=True
            ):
                services[number][name] = service
    return [
        _translate_document(document, file_services, base, report)
        for document, file_services in zip(documents, services, strict=True)
    ]


def _is_disabled(layers: Sequence[Table], profiles: Collection[str]) -> bool:
    """Return whether a service is disabled because none of its profiles is active."""
    lists = [listed for layer in layers if isinstance(listed := layer.entries.get("profiles"), Items)]
    assigned = {item.text for listed in lists for item in listed.items if isinstance(item, Scalar)}
    return bool(assigned) and assigned.isdisjoint(profiles)


def _translate_layers(
    name: str, layers: Sequence[Table], env: Mapping[str, str], base: Path, report: Report
) -> list[Table]:
    """Translate the definitions of one service, which are given in the order of their files."""
    found = [_translate_service(layer, base, report) for layer in layers]
    if not any("image" in layer.entries for layer in layers):  # Not every version of the CLI rejects this.
        hint = "Add the image key: Swarm cannot build." if "build" in layers[0].entries else "Add the image key."
        report.refuse(layers[0].place, f"service {name} has no image", hint)
        found[0]["image"] = Scalar(NO_IMAGE, layers[0].place)
    for key, value in restart.policy(layers, env, report).items():
        last = max(number for number, layer in enumerate(layers) if "restart" in layer.entries)
        found[last] = _with_default(found[last], ("deploy", "restart_policy", key), value)
    return [Table(entries, layer.place) for entries, layer in zip(found, layers, strict=True)]


def _translate_document(document: Table, services: dict[str, Node], base: Path, report: Report) -> Table:
    # The CLI selects a schema by the version key. Without the key it uses its newest schema, which includes all others.
    top = {key: value for key, value in document.entries.items() if key not in ("version", "name")}
    if isinstance(top.get("services"), Table):
        top["services"] = Table(services, top["services"].place)
    for kind in ("networks", "volumes", "secrets", "configs"):
        if isinstance(declared := top.get(kind), Table):
            top[kind] = Table(
                {name: _translate_object(entry) for name, entry in declared.entries.items()}, declared.place
            )
            for name in declared.entries:
                _check_size(declared.table(name).entries.get("file"), base, report)
    return _table(typed(Table(top, document.place), report))


def _translate_service(service: Table, base: Path, report: Report) -> dict[str, Node]:
    entries = {}
    for key, value in service.entries.items():
        if key in unsupported_keys.REFUSED:
            report.refuse(value.place, f"Swarm does not support {key}", f"Use {unsupported_keys.REFUSED[key]}.")
        elif key in unsupported_keys.IGNORED:
            _warn_ignored(key, value, unsupported_keys.IGNORED[key], report)
        elif key not in DROPPED and not (key == "restart" and isinstance(value, Scalar)):
            entries[key] = value
    for pattern, advice in unsupported_keys.NOT_IN_SPEC.items():
        for value in _values_at(service, pattern):
            _warn_ignored(pattern.rpartition("*.")[2], value, advice, report)
    if isinstance(mounts := entries.get("volumes"), Items):
        for mount in mounts.items:
            source = mount.entries.get("source") if isinstance(mount, Table) else mount
            if isinstance(source, Scalar) and source.text.startswith("~"):
                report.reject(source, "~ is not expanded on the nodes", "Use an absolute path.")
            elif isinstance(source, Scalar) and "\0" in source.text:  # The CLI would truncate the entry at that byte.
                report.reject(source, "the path contains a NUL byte", "Remove the NUL byte.")
    for key, path in MOVED.items():
        if key in entries:
            entries = _with_default(entries, path, entries.pop(key))
    if isinstance(after := entries.get("depends_on"), Table):
        entries["depends_on"] = Items([Scalar(name, e.place) for name, e in after.entries.items()], after.place)
    if isinstance(files := entries.get("env_file"), Items):
        entries["env_file"] = Items([file for item in files.items if (file := _env_file(item, base))], files.place)
    return {key: _without_extensions(key, value) for key, value in entries.items()}


def warn_dropped_subpaths(documents: Sequence[Table], specs: Mapping[str, ServiceSpec], report: Report) -> None:
    """Warn about each ``volume.subpath`` of a service whose spec has none. A Docker CLI before 28 drops the key."""
    for document in documents:
        for name, service in document.table("services").entries.items():
            spec = specs.get(f"{report.stack}_{name}")
            mounted = mounts.entries(spec.template) if spec else []
            if mounted and not any(entry.subpath for entry in mounted):
                for value in _values_at(service, "volumes.*.volume.subpath"):
                    problem = "volume.subpath is ignored, so the whole volume is mounted"
                    report.warn(value.place, f"{problem}; use Docker CLI 28 or newer on this computer")


def _warn_ignored(key: str, value: Node, advice: str, report: Report) -> None:
    fix = f"use {advice}" if advice else "you can remove it without restarting any task"
    report.warn(value.place, f"Swarm ignores {key}; {fix}")


def _values_at(node: Node, pattern: str) -> list[Node]:
    """Return the values at a dotted path, in which ``*`` is any entry of a list or mapping."""
    if not pattern:
        return [node]
    key, _, rest = pattern.partition(".")
    children = [*node.items] if isinstance(node, Items) and key == "*" else []
    if isinstance(node, Table):
        children = [child for name, child in node.entries.items() if key in ("*", name)]
    return [value for child in children for value in _values_at(child, rest)]


def _check_size(file: Node | None, base: Path, report: Report) -> None:
    """Reject the file of a secret or config if it is too large for the engine, before the CLI reads all of it."""
    if isinstance(file, Scalar) and os.path.isfile(path := base / file.text) and path.stat().st_size >= MAX_SIZE:  # noqa: PTH113
        report.reject(file, f"{file.text} is {MAX_SIZE // 1024} KiB or larger", "Put it in an image or a volume.")


def _with_default(entries: Mapping[str, Node], path: tuple[str, ...], value: Node) -> dict[str, Node]:
    """Return the mapping with a default value at a path."""
    key, *rest = path
    existing = entries.get(key)
    if not rest:
        return {**entries, key: existing or value}
    if existing is not None and not isinstance(existing, Table) and not is_null(existing):
        return {**entries}  # The CLI reports the invalid value.
    child = existing if isinstance(existing, Table) else Table({}, value.place)
    return {**entries, key: Table(_with_default(child.entries, tuple(rest), value), child.place)}


def _env_file(entry: Node, base: Path) -> Node | None:
    """Convert ``{path: x.env, required: false}`` to a plain path. Return None if an optional file is missing."""
    if not isinstance(entry, Table) or not isinstance(path := entry.entries.get("path"), Scalar):
        return entry
    required = entry.entries.get("required")
    optional = isinstance(required, Scalar) and required.text.lower() in ("false", "no", "off")
    # Path.exists raises for a name that is too long.
    return None if optional and "\0" not in path.text and not os.path.exists(base / path.text) else path  # noqa: PTH110


def _translate_object(declared: Node) -> Node:
    """Translate a top-level network, volume, secret or config.

    The CLI reads secrets and configs only from files, so ``content`` and ``environment`` are moved to ``CONTENT_LABEL``.
    """
    if not isinstance(declared, Table):
        return declared
    entries = dict(declared.entries)
    external = entries.get("external")
    if isinstance(external, Table) and "name" in external.entries and "name" not in entries:
        # This is the deprecated syntax, about which the CLI warns unless the file declares an old version.
        entries |= {"external": Scalar("true", external.place, plain=True), "name": external.entries["name"]}
    content, variable = entries.pop("content", None), entries.pop("environment", None)
    if isinstance(variable, Scalar):
        content = Scalar(f"${{{variable.text}}}", variable.place)
    if not isinstance(content, Scalar):
        return Table(entries, declared.place) if external else declared
    if isinstance(labels := entries.get("labels"), Items):
        text = Scalar(f"{CONTENT_LABEL}={content.text}", content.place)
        entries["labels"] = Items([*labels.items, text], labels.place)
    else:
        entries = _with_default(entries, ("labels", CONTENT_LABEL), Scalar(content.text, content.place))
    return Table({**entries, "file": Scalar("/dev/null", content.place)}, declared.place)


def _without_extensions(key: str, node: Node) -> Node:
    """Remove the ``x-…`` keys that are nested inside a service, where the CLI does not accept them."""
    if key in _USER_MAPPINGS or isinstance(node, Scalar):
        return node
    if isinstance(node, Items):
        return Items([_without_extensions("", item) for item in node.items], node.place)
    kept = {name: value for name, value in node.entries.items() if not name.startswith("x-")}
    return Table({name: _without_extensions(name, value) for name, value in kept.items()}, node.place)


def _table(node: Node) -> Table:
    assert isinstance(node, Table)  # noqa: S101 - type conversion keeps a mapping a mapping
    return node
