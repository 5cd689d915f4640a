"""Translate keys of ``docker compose`` for ``docker stack deploy``, or reject them with their line.

Keys that the Docker CLI handles are left unchanged.
"""

from __future__ import annotations

import hashlib
import os
import re
from collections.abc import Mapping
from pathlib import Path

from proxmox_swarm.common import manual
from proxmox_swarm.compose import unsupported_keys
from proxmox_swarm.compose.document import OBJECT_KINDS, Items, Node, Scalar, Table, content, is_null, is_text, listed
from proxmox_swarm.compose.fault_search import NO_IMAGE
from proxmox_swarm.compose.project_files import MAX_SIZE
from proxmox_swarm.compose.report import Report
from proxmox_swarm.compose.sources import Sources
from proxmox_swarm.compose.translate import builds, data_folders, migrations, networking, restart, tmpfs
from proxmox_swarm.compose.translate.translation import Translation
from proxmox_swarm.compose.translate.value_types import typed
from proxmox_swarm.compose.unsupported_keys import DROPPED, IGNORED, MOVED, NEEDS_COMPOSE, REFUSED
from proxmox_swarm.swarm.data import mounts
from proxmox_swarm.swarm.engine.service_view import ServiceSpec

#: The label that carries the inline content of a secret or config through the CLI.
CONTENT_LABEL = "proxmox-swarm.content"

#: The extension that adds a digest of a volume's ``driver_opts`` to its ``name``, which interpolation cannot do.
NAME_BY_OPTIONS = "x-name-by-options"

#: Mappings whose keys are chosen by the user, so an ``x-`` key in them is not an extension.
_USER_MAPPINGS = frozenset({"environment", "labels", "options", "driver_opts", "sysctls", "networks", "ulimits"})
#: The name that a node reports for each ``platform``.
_ARCHITECTURES = {"amd64": "x86_64", "x86_64": "x86_64", "arm64": "aarch64", "arm64/v8": "aarch64"}
#: A template that was written for a swarm: it names one of its objects, or escapes a text.
_SWARM_TEMPLATE = re.compile(r"""\{\{(?:[`"]|[^{}]*\.(?:Service|Node|Task)\b)""")


def translate(resolved: Table, sources: Sources, report: Report) -> tuple[Table, Translation]:
    """Return the file for the Docker CLI, and the results of the translation that such a file cannot express."""
    work = Translation(sources, report)
    _reject_invalid(resolved, work)
    tree = resolved
    for step in (builds.translate, migrations.translate, networking.translate, data_folders.translate):
        tree = step(tree, work)
    tree = tree.with_tables("services", {name: _service(name, body, work) for name, body in tree.tables("services")})
    for kind in OBJECT_KINDS:
        tree = tree.map_tables(kind, lambda declared: _object(declared, report))
    return typed(tree.map_tables("volumes", _named_by_options), report), work


def as_literal(text: str) -> str:
    """Escape a variable's value, which a swarm would otherwise expand as a Go template."""
    return text.replace("{{", '{{"{{"}}')


def warn_dropped_subpaths(tree: Table, specs: Mapping[str, ServiceSpec], report: Report) -> None:
    """Warn about each ``volume.subpath`` of a service whose spec has none. A Docker CLI before 28 drops the key."""
    for name, service in tree.tables("services"):
        spec = specs.get(f"{report.stack}_{name}")
        mounted = mounts.entries(spec.template) if spec else []
        if mounted and not any(entry.subpath for entry in mounted):
            for value in _values_at(service, "volumes.*.volume.subpath"):
                problem = "volume.subpath is ignored, so the whole volume is mounted"
                report.warn(value.place, f"{problem}; use Docker CLI 28 or newer on this computer")


def _reject_invalid(tree: Table, work: Translation) -> None:
    """Report the values that could not be resolved, unless their key has no effect."""
    unused = {*DROPPED, *IGNORED, *REFUSED, "restart", "build", *(() if work.sources.as_compose else NEEDS_COMPOSE)}
    work.report.reject_invalid(tree.map_tables("services", lambda body: _without_extensions(body.without(*unused))))


def _service(name: str, service: Table, work: Translation) -> Table:
    report = work.report
    if "image" not in service.entries:  # Not every version of the CLI rejects this.
        report.refuse(service.place, f"service {name} has no image", "Add the image key, or build.")
        service = service.with_default(("image",), Scalar(NO_IMAGE, service.place))
    for key, value in restart.policy(service, report).items():
        service = service.with_default(("deploy", "restart_policy", key), value)
    if isinstance(service.entries.get("restart"), Scalar):
        service = service.without("restart")
    for key, path in MOVED.items():
        if key in service.entries:
            report.note(service.entries[key].place, f"{name}: {key} becomes {'.'.join(path)}")
            service = service.without(key).with_default(path, service.entries[key])
    service = _engine_options(name, _platform(name, tmpfs.translate(name, service, work), report), work)
    service = _without_repetitions(name, service, work)
    _warn_variables_in_labels(service, report)
    if work.sources.as_compose:
        service = _with_literal_variables(service)
        _warn_traefik_labels(name, service, report)
    if service.table("healthcheck").flag("disable"):  # The CLI rejects a test beside it, as from an earlier file.
        service = service.updated({"healthcheck": service.table("healthcheck").without("test")})
    if isinstance(service.entries.get("depends_on"), Table):  # Only `up` uses it; see start_order.
        service = service.without("depends_on")
    service = service.without(*(key for key in ("command", "entrypoint") if is_null(service.entries.get(key))))
    return _without_extensions(_without_unsupported(service, report))


def _without_unsupported(service: Table, report: Report) -> Table:
    for key, value in service.entries.items():
        if key in REFUSED:
            report.refuse(value.place, f"Swarm does not support {key}", f"Use {REFUSED[key]}.")
        elif key in IGNORED and listed(value) and service.flag(key, default=True):
            _warn_ignored(key, value, IGNORED[key], report)
    for pattern, advice in unsupported_keys.NOT_IN_SPEC.items():
        for value in _values_at(service, pattern):
            _warn_ignored(pattern.rpartition("*.")[2], value, advice, report)
    return service.without(*REFUSED, *IGNORED, *DROPPED)


def _platform(name: str, service: Table, report: Report) -> Table:
    if (platform := service.entries.get("platform")) is None:
        return service
    architecture = _ARCHITECTURES.get(service.text("platform").removeprefix("linux/"))
    service, place = service.without("platform"), platform.place
    if architecture is None:
        hint = "Use linux/amd64 or linux/arm64, or a placement constraint on node.platform.arch."
        report.refuse(place, "Swarm does not support this platform", hint)
        return service
    constraint = f"node.platform.arch == {architecture}"
    report.note(place, f"{name}: platform becomes the constraint {constraint}")
    return service.with_item(("deploy", "placement", "constraints"), Scalar(constraint, place))


def _engine_options(name: str, service: Table, work: Translation) -> Table:
    """Take the keys that the engine supports for a service, but that the Docker CLI does not send."""
    options = work.options[name]
    for key, values in (("group_add", options.groups), ("dns_opt", options.dns_options)):
        values.extend(item.text for item in listed(service.entries.get(key)) if is_text(item))
    for item in listed(service.entries.get("security_opt")):
        found = re.fullmatch("no-new-privileges(?:[:=](true|false))?", item.text) if is_text(item) else None
        if found is None:
            _warn_ignored("this entry of security_opt", item, "", work.report)
        elif found[1] != "false" and work.may_translate("security_opt", item):
            options.no_new_privileges = True
    return service.without("group_add", "dns_opt", "security_opt")


def _without_repetitions(name: str, service: Table, work: Translation) -> Table:
    """Remove the repeated list entries that the CLI rejects. The spec gets them back, or a running service would restart."""
    for key in ("cap_add", "cap_drop", "dns", "dns_search", "extra_hosts"):
        items = listed(service.entries.get(key))
        if len(distinct := {content(item): item for item in items}) < len(items):
            positions = {value: position for position, value in enumerate(distinct)}
            work.options[name].repeated[key] = [positions[content(item)] for item in items]
            service = service.updated({key: Items(list(distinct.values()), service.entries[key].place)})
    return service


def _warn_variables_in_labels(service: Table, report: Report) -> None:
    for labels in (service.table("labels"), service.table("deploy").table("labels")):
        for key, value in labels.entries.items():
            if "${" in key:
                advice = "Write the labels as a list of NAME=value"
                report.warn(value.place, f"variables are not replaced in a mapping's key, such as {key}. {advice}")


def _warn_traefik_labels(name: str, service: Table, report: Report) -> None:
    labels = [label for key, label in service.table("labels").entries.items() if key.startswith("traefik.")]
    routed = any(key.startswith("traefik.") for key in service.table("deploy").table("labels").entries)
    if labels and not routed and service.table("labels").flag("traefik.enable", default=True):
        report.warn(
            labels[0].place,
            f"Traefik's Swarm provider reads only the deploy section, so it routes nothing to {name}. Move the traefik.* "
            f"entries to deploy.labels; see {manual.page('from-compose#what-you-must-change')}",
        )


def _with_literal_variables(service: Table) -> Table:
    escaped: dict[str, Node] = {
        name: Scalar(as_literal(value.text), value.place)
        for name, value in service.table("environment").entries.items()
        if is_text(value) and "{{" in value.text and not _SWARM_TEMPLATE.search(value.text)
    }
    return service.with_tables("environment", escaped)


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


def _object(declared: Table, report: Report) -> Table:
    """Translate a top-level object. The CLI reads secrets and configs only from files, so ``content`` becomes a label."""
    file, text = declared.entries.get("file"), declared.entries.get("content")
    # Reject a large file before the CLI reads all of it.
    if is_text(file) and os.path.isfile(file.text) and Path(file.text).stat().st_size >= MAX_SIZE:  # noqa: PTH113
        report.reject(file, f"{file.text} is {MAX_SIZE // 1024} KiB or larger", "Put it in an image or a volume.")
    if not isinstance(text, Scalar):
        return declared
    declared = declared.with_default(("labels", CONTENT_LABEL), Scalar(text.text, text.place))
    return declared.without("content").updated({"file": Scalar("/dev/null", text.place)})


def _named_by_options(volume: Table) -> Table:
    options, name = volume.table("driver_opts"), volume.entries.get("name")
    texts = [f"{key}={options.text(key)}" for key in sorted(options.entries) if options.text(key)]
    if not (volume.flag(NAME_BY_OPTIONS) and texts and is_text(name)):
        return volume
    digest = hashlib.sha256("\0".join(texts).encode()).hexdigest()[:8]
    return volume.updated({"name": Scalar(f"{name.text}_{digest}", name.place)})


def _without_extensions(table: Table) -> Table:
    """Remove the ``x-…`` keys that are nested inside a service, where the CLI does not accept them."""

    def clean(node: Node) -> Node:
        if isinstance(node, Items):
            return Items([clean(item) for item in node.items], node.place)
        return _without_extensions(node) if isinstance(node, Table) else node

    kept = {key: value for key, value in table.entries.items() if not key.startswith("x-")}
    return Table({key: value if key in _USER_MAPPINGS else clean(value) for key, value in kept.items()}, table.place)
