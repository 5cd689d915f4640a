"""Bring the keys of an interpolated file that have several syntaxes into one form, so that files can be merged.

Relative paths become absolute. Invalid values are left for the Docker CLI to report.
"""

from __future__ import annotations

import os
import re
from dataclasses import dataclass, replace
from pathlib import Path

from proxmox_swarm.compose.document import OBJECT_KINDS, Invalid, Items, Node, Scalar, Table, is_null, is_text, listed
from proxmox_swarm.compose.resolve.variables import FromVariable, Variables

# A letter and a colon at the start of a section are a Windows drive (docker/cli cli/compose/loader/volume.go).
_MOUNT = re.compile(r"(?:(?![^\W\d_]:)(?P<source>[^:]+):)?(?![^\W\d_]:)(?P<target>[^:]+)(?::(?P<options>[^:]+))?")
_PROPAGATION = re.compile("r?(private|shared|slave)")


@dataclass(frozen=True)
class Pairs(Table):
    """A mapping that Docker Compose stores as a list of ``NAME=value``, because it was written so or has been merged."""


@dataclass(frozen=True)
class ProjectPath(Scalar):
    """The absolute form of a path that was written relative to the project."""


class LongForm:
    """The converter for one file. Its relative paths start at ``folder``, and ``base`` is the stack's folder."""

    def __init__(self, folder: Path, base: Path, variables: Variables) -> None:
        self._folder = folder
        self._base = base
        self._variables = variables

    def file(self, tree: Table) -> Table:
        """Return the file in the long form."""
        for kind in OBJECT_KINDS:
            tree = tree.map_tables(kind, self._object)
        return tree.map_tables("services", self._service)

    def _service(self, service: Table) -> Table:
        return Table({key: self._service_key(key, value) for key, value in service.entries.items()}, service.place)

    def _service_key(self, key: str, value: Node) -> Node:
        match key, value:
            case "environment" | "labels" | "sysctls", _:
                value = _pairs(value)
            case "deploy", Table(entries={"labels": labels}) as deploy:
                value = deploy.updated({"labels": _pairs(labels)})
            case "dns" | "dns_search" | "tmpfs", Scalar() if not is_null(value):
                value = Items([value], value.place)
            case "networks" | "depends_on", Items(items=items) if all(map(is_text, items)):
                value = Table({item.text: self._default(key, item) for item in items if is_text(item)}, value.place)
            case "build", _ if is_text(value) or isinstance(value, Table):
                value = self._build(value if isinstance(value, Table) else Table({"context": value}, value.place))
            case "extra_hosts", Table() as hosts:
                value = _hosts(hosts)
            case "env_file", Scalar() | Items():
                value = Items([self._env_file(entry) for entry in listed(value)], value.place)
            case "volumes", Items(items=items):
                value = Items([self._mount(item) for item in items], value.place)
        return value

    def _build(self, build: Table) -> Table:
        changed = {key: _pairs(build.entries[key]) for key in build.entries.keys() & {"args", "labels"}}
        if isinstance(hosts := build.entries.get("extra_hosts"), Table):
            changed["extra_hosts"] = _hosts(hosts)
        if is_text(context := build.entries.get("context")):
            changed["context"] = self._absolute(context)
        return build.updated(changed)

    def _default(self, key: str, name: Scalar) -> Node:
        if key == "depends_on" and self._variables.as_compose:
            return Table.of(name.place, condition="service_started")
        return Scalar("", name.place, plain=True)

    def _env_file(self, entry: Node) -> Node:
        entry = entry if isinstance(entry, Table) else Table({"path": entry}, entry.place)
        path = entry.entries.get("path")
        return entry.updated({"path": self._absolute(path)}) if is_text(path) else entry

    def _mount(self, entry: Node) -> Node:
        if is_text(entry):
            if "\0" in entry.text:  # The CLI would truncate the entry at that byte.
                return Invalid.at(entry.place, "the path contains a NUL byte", "Remove the NUL byte.")
            entry = _long_mount(entry)
        source = entry.entries.get("source") if isinstance(entry, Table) and entry.text("type") == "bind" else None
        if not isinstance(entry, Table) or not is_text(source) or re.match(r"[a-zA-Z]:|\\\\|$", source.text):
            return entry
        if isinstance(source, FromVariable) and source.has_relative_default:  # No deployed mount has this form.
            source = Scalar(source.text, source.place)
        if source.text.startswith("~"):
            if home := self._variables.values.get("HOME"):
                source = Scalar(home + source.text[1:], source.place)
            else:
                hint = f"Use an absolute path, or set HOME in stacks.{self._variables.report.stack}.env."
                return entry.updated({"source": Invalid.at(source.place, "~ is not expanded on the nodes", hint)})
        return entry.updated({"source": self._absolute(source)})

    def _object(self, declared: Table) -> Table:
        """Convert a top-level network, volume, secret or config."""
        entries = dict(declared.entries)
        if "labels" in entries:
            entries["labels"] = _pairs(entries["labels"])
        if is_text(file := entries.get("file")):
            entries["file"] = self._absolute(file)
        if is_text(variable := entries.get("environment")):
            del entries["environment"]
            entries["content"] = self._variables.value(Scalar(f"${{{variable.text}}}", variable.place))
        external = declared.table("external")
        if "name" in external.entries and "name" not in entries:
            # This is the deprecated syntax, about which the CLI warns unless the file declares an old version.
            entries |= {"external": Scalar("true", external.place), "name": external.entries["name"]}
        return Table(entries, declared.place)

    def _absolute(self, path: Scalar) -> Scalar:
        if path.text.startswith("/"):
            return path
        folder = self._base if isinstance(path, FromVariable) else self._folder
        return ProjectPath(os.path.normpath(folder / path.text), path.place)


def _pairs(node: Node) -> Node:
    if not isinstance(node, Items):
        return node
    entries: dict[str, Node] = {}
    for item in node.items:
        if not isinstance(item, Scalar):
            return Invalid.at(item.place, "expected NAME=value", "Write NAME=value, in quotes if it contains ': '.")
        name, assigned, value = item.text.partition("=")
        if name:
            entries[name] = item if isinstance(item, Invalid) else Scalar(value, item.place, plain=not assigned)
    return Pairs(entries, node.place)


def _hosts(hosts: Table) -> Items:
    """Return ``extra_hosts`` as a list, in the order that the Docker CLI gives to a mapping."""
    found = [
        replace(address, text=f"{name}:{address.text}") if isinstance(address, Scalar) else address
        for name in sorted(hosts.entries, key=lambda name: f"{name}:")
        for address in listed(hosts.entries[name])
    ]
    return Items(found, hosts.place)


def _long_mount(entry: Scalar) -> Node:
    found, place = _MOUNT.fullmatch(entry.text), entry.place
    if found is None:
        return entry
    source = found["source"] or ""
    mount = Table.of(
        place, type="bind" if source.startswith((".", "/", "~", "\\\\")) else "volume", target=found["target"]
    )
    if source:
        mount.entries["source"] = replace(entry, text=source, plain=False)
    for option in (found["options"] or "").split(","):  # Both of Docker's tools ignore unknown options.
        if option in ("ro", "rw"):
            mount.entries["read_only"] = Scalar(str(option == "ro").lower(), place)
        elif option == "nocopy":
            mount.entries["volume"] = Table.of(place, nocopy="true")
        elif _PROPAGATION.fullmatch(option):
            mount.entries["bind"] = Table.of(place, propagation=option)
    return mount
