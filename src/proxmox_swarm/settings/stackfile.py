"""Read raw settings, either from the strings that Pulumi passes to a program or directly from the stack file."""

from __future__ import annotations

import difflib
import json
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

import yaml

from proxmox_swarm.settings import errors, limits
from proxmox_swarm.settings.errors import ENCRYPTED as ENCRYPTED
from proxmox_swarm.settings.errors import FileError, Problem, did_you_mean, key_name
from proxmox_swarm.settings.parse import SECTIONS, parse
from proxmox_swarm.settings.yaml_file import Unreadable, read_document
from proxmox_swarm.settings.yaml_values import Document, Entries, read_yaml

#: The top-level keys that Pulumi reads in a stack file. It ignores all other keys.
_PULUMI_KEYS = ("config", "environment", "secretsprovider", "encryptedkey", "encryptionsalt")


@dataclass(frozen=True)
class StackFile:
    """``Pulumi.<stack>.yaml``, read as Pulumi reads it."""

    document: Document
    #: The YAML entries of the project's keys, by name without the prefix.
    sections: Entries
    #: The values of those keys, and the values from ``Pulumi.yaml`` for keys that the stack file omits.
    values: dict[str, object]
    #: Keys that ``Pulumi.yaml`` declares for the user's own code. They are not settings.
    own_keys: frozenset[str]


def from_pulumi_config(entries: Mapping[str, object], project: str) -> dict[str, object]:
    """Return the project's top-level keys from a program's configuration (``pulumi.runtime.config.CONFIG``).

    Pulumi passes every value as a string, with mappings and lists as JSON. Keys of other namespaces, such as ``pulumi:``
    or a provider's, are omitted. Unknown keys of the project are kept, so that validation can reject them by name.
    """
    prefix = f"{project}:"
    return {name.removeprefix(prefix): _decode(value) for name, value in entries.items() if name.startswith(prefix)}


def read_stack_file(file: Path, project: str) -> dict[str, object]:
    """Return the project's top-level keys from ``Pulumi.<stack>.yaml``, without Pulumi. Raises like :func:`read`."""
    return read(file, project).values


def read(file: Path, project: str) -> StackFile:
    """Read a stack file. Raises OSError, and FileError for any content that Pulumi would ignore or misread."""
    stack = file.stem.removeprefix("Pulumi.")
    try:
        document = Document(file.name, read_document(file), for_pulumi=True)
        sections = _sections(document, project)
        shared, own_keys = _project_config(file.with_name("Pulumi.yaml"), project, stack)
        values = {
            name: _decode(_mask_encrypted(document.value(node, (name,))))
            for name, (_, node) in sections.items()
            if name not in own_keys
        }
    except Unreadable as error:
        raise FileError([error.problem(file.name)], project=project, stack=stack) from error
    if document.problems:
        raise FileError(sorted(document.problems, key=lambda p: p.line_number), project=project, stack=stack)
    return StackFile(document, sections, shared | values, own_keys)


def encrypted_variables(file: Path, project: str) -> dict[str, frozenset[str]]:
    """Return, for each Docker stack, the ``env`` variables whose values are encrypted in ``Pulumi.<stack>.yaml``.

    Pulumi reports to a program only that some value under ``stacks`` is encrypted. The result is empty if the file does
    not exist. Raises like :func:`read`.
    """
    found: dict[str, frozenset[str]] = {}
    for path in encrypted_paths(read_stack_file(file, project)) if file.exists() else ():
        match path:
            case ("stacks", str(stack), "env", str(variable)):
                found[stack] = found.get(stack, frozenset()) | {variable}
    return found


def encrypted_paths(value: object, path: errors.Path = ()) -> Iterator[errors.Path]:
    """Yield the path of each encrypted value in raw settings."""
    if value == ENCRYPTED:
        yield path
    elif isinstance(value, dict | list):
        for key, item in value.items() if isinstance(value, dict) else enumerate(value):
            yield from encrypted_paths(item, (*path, key))


def _sections(document: Document, project: str) -> Entries:
    """Return the project's entries under ``config``, and add misplaced keys to the document's problems."""
    top = document.entries(document.root)
    line, config = top.get("config", (1, None))
    for node in (document.root, config):
        if node is not None and not isinstance(node, yaml.MappingNode) and document.value(node) is not None:
            raise Unreadable(
                line, "expected a mapping under config", f"Write config:, and indent {project}:KEY below it."
            )

    def refuse(line: int, why: str, hint: str) -> None:
        document.problems.append(Problem((), None, why, "", hint, document.name, line))

    used = {id(node) for node in _nodes(config)}
    for key, (line, node) in top.items():
        has_anchor = key.startswith("x-") or any(id(below) in used for below in _nodes(node))
        if key.rpartition(":")[2] in SECTIONS:
            refuse(line, f"{_key(key)} is outside of config, where Pulumi ignores it", "Indent it under config")
        elif not (key in _PULUMI_KEYS or has_anchor):
            hint = (
                did_you_mean(key, _PULUMI_KEYS, cutoff=0.8) or "Indent it under config, or prefix your own key with x-"
            )
            refuse(line, f"{_key(key)} is outside of config, where Pulumi ignores it", hint)
        elif key != "config":
            for inner, line in _nested_sections(node, project):
                refuse(line, f"{inner} is outside of config, where Pulumi ignores it", "Move it under config")

    sections: Entries = {}
    for key, (line, node) in document.entries(config).items():
        namespace, name = _split(key, project)
        if namespace != project:
            if section := _intended_section(namespace, name, node, project):
                why = f"the prefix of {_key(key)} is not the project's name, so the key is ignored"
                refuse(line, why, f"Did you mean {project}:{section}? If it is your own key, rename it")
        elif name in sections:
            refuse(
                line, f"duplicate key {key_name(name)}, first defined on line {sections[name][0]}", "Remove one of them"
            )
        else:
            sections[name] = line, node
        for inner, line in _nested_sections(node, project):
            refuse(line, f"{inner} is nested inside {_key(key)}", "Indent it like the other keys under config")
    return sections


def _split(key: str, project: str) -> tuple[str, str]:
    """Split a key into namespace and name. As in Pulumi, the default is the project, and ``a:config:b`` is ``a:b``."""
    namespace, colon, name = key.partition(":")
    return (namespace, name.removeprefix("config:")) if colon else (project, key)


def _key(key: str) -> str:
    """Format a key for a message. ``password:abc`` is a key and a value without the space, so the value is hidden."""
    return key_name(key) if errors.is_private((key.partition(":")[0],)) else errors.named(key)


def _intended_section(namespace: str, name: str, node: yaml.Node, project: str) -> str | None:
    """Return the section that a key in another namespace was meant to be, or None, as for ``kubernetes:cluster``."""
    close = difflib.get_close_matches(name[:40].lower(), SECTIONS, n=1, cutoff=0.8)
    if not close or isinstance(node, yaml.ScalarNode):
        return None
    if difflib.SequenceMatcher(None, namespace[:40].strip().lower(), project[:40].lower()).ratio() >= 0.75:
        return close[0]
    # With any other prefix, only the content identifies a section. Any mapping of strings would be valid as `secrets`.
    value = _mask_encrypted(Document("", node).value(node))
    if name not in SECTIONS or not value or limits.check({name: value}):
        return None
    if project.lower() in namespace.lower():
        return name
    if name == "include":
        return name if isinstance(value, list) and all(str(v).endswith((".yaml", ".yml")) for v in value) else None
    is_invalid = any(
        problem.path[0] == name and problem.path[-1] != "pool" for problem in parse({name: value}).problems
    )
    return None if is_invalid or name == "secrets" else name


def _nested_sections(node: yaml.Node, project: str) -> Iterator[tuple[str, int]]:
    """Yield each key such as ``swarm:stacks`` that is nested in a YAML node, with its line."""
    names = {f"{project}:{name}" for name in SECTIONS}
    for below in _nodes(node):
        for key, _ in below.value if isinstance(below, yaml.MappingNode) else ():
            if isinstance(key, yaml.ScalarNode) and key.value in names:
                yield key.value, key.start_mark.line + 1


def _nodes(node: yaml.Node | None) -> Iterator[yaml.Node]:
    """Yield a YAML node and all values nested in it."""
    pending = [node] if node is not None else []
    while pending:
        yield (node := pending.pop())
        if isinstance(node, yaml.CollectionNode):
            pending += [item[1] if isinstance(item, tuple) else item for item in node.value]


def _project_config(file: Path, project: str, stack: str) -> tuple[dict[str, object], frozenset[str]]:
    """Read ``Pulumi.yaml``, and return its settings for all stacks and the names of the other keys that it declares."""
    try:
        content = read_yaml(file) if file.exists() else None
    except Unreadable as error:
        raise FileError([error.problem(file.name)], project=project, stack=stack) from error
    config = content.get("config") if isinstance(content, dict) else None
    shared, own_keys = {}, set()
    for key, declared in config.items() if isinstance(config, dict) else ():
        namespace, name = _split(key, project)
        value = declared.get("value", declared.get("default")) if isinstance(declared, dict) else declared
        if namespace == project and name not in SECTIONS:
            own_keys.add(name)
        elif namespace == project and value:
            shared[name] = value
    return shared, frozenset(own_keys)


def _mask_encrypted(value: object) -> object:
    """Replace each ``{secure: …}`` value, which only Pulumi can decrypt, with the ``ENCRYPTED`` placeholder."""
    if isinstance(value, dict):
        return ENCRYPTED if set(value) == {"secure"} else {key: _mask_encrypted(entry) for key, entry in value.items()}
    return [_mask_encrypted(entry) for entry in value] if isinstance(value, list) else value


def _decode(value: object) -> object:
    if not isinstance(value, str) or not value.lstrip().startswith(("{", "[")):
        return value
    try:
        decoded: object = json.loads(value)
    except (ValueError, RecursionError):
        return value
    return decoded
