"""A whole Compose file as text, from services that run."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Any

import yaml

from proxmox_swarm.compose.document import WORDS
from proxmox_swarm.compose.export import service as one
from proxmox_swarm.compose.export.declared import Declared
from proxmox_swarm.compose.export.running import Running

#: Texts that some reader of YAML takes for a number, a date or a time.
_LIKE_A_NUMBER = re.compile(r"(?=.*\d|_+$)[-+._\d][-+._:,\da-fxotz ]*|[-+]?\.(inf|nan)", re.IGNORECASE)
# Line breaks to YAML alone: only double quotes keep them.
_BREAKS = re.compile("[\x85\u2028\u2029]")


def key_of(stack: str, service: str) -> str:
    """What a service is called in its stack's file."""
    return service.removeprefix(f"{stack}_")


def text(stack: str, services: Sequence[str], running: Running) -> str:
    """The Compose file for these services. :mod:`differences` checks how exact it is."""
    declared = Declared(stack)
    written: dict[str, Any] = {}
    for name in services:
        key = key_of(stack, name)
        written[key] = one.to_compose(key, running.services[name], running.networks, declared)
    default = declared.found["networks"].get("default")
    if default is not None and not default:  # it is there anyway
        del declared.found["networks"]["default"]
    document: dict[str, Any] = {"services": written, **{kind: found for kind, found in declared.found.items() if found}}
    dumped: str = yaml.dump(
        _literal(document), Dumper=_Dumper, sort_keys=False, allow_unicode=True, default_flow_style=False, width=1000
    )
    return dumped


def _literal(value: Any) -> Any:
    """Double the dollar signs in values, so that Docker does not take them for variables."""
    if isinstance(value, Mapping):
        return {key: _literal(entry) for key, entry in value.items()}
    if isinstance(value, list):
        return [_literal(entry) for entry in value]
    return value.replace("$", "$$") if isinstance(value, str) else value


class _Dumper(yaml.SafeDumper):
    """Writes no aliases, uses block style for several lines, and quotes ambiguous strings."""

    def ignore_aliases(self, _data: Any) -> bool:
        return True

    def increase_indent(self, flow: bool = False, indentless: bool = False) -> None:
        """Indent list entries below their key."""
        super().increase_indent(flow, indentless=False)


def _text(dumper: yaml.SafeDumper, value: str) -> yaml.Node:
    quoted = _LIKE_A_NUMBER.fullmatch(value) or value.lower() in WORDS
    style = '"' if _BREAKS.search(value) else "|" if "\n" in value else "'" if quoted else None
    return dumper.represent_scalar("tag:yaml.org,2002:str", value, style=style)


def _file_mode(dumper: yaml.SafeDumper, value: one.FileMode) -> yaml.Node:
    return dumper.represent_scalar("tag:yaml.org,2002:int", f"0{value:03o}")


_Dumper.add_representer(str, _text)
_Dumper.add_representer(one.FileMode, _file_mode)
