"""Match the names of the volumes that services mount. A name may be a template, such as ``data-{{.Task.Slot}}``.

The engine expands a template for each task, so the resulting names are known only on the nodes.
"""

from __future__ import annotations

import re
from collections.abc import Iterable

from proxmox_swarm.swarm.data.mounts import MountEntry, entries
from proxmox_swarm.swarm.engine.object_views import Volume
from proxmox_swarm.swarm.engine.service_view import STACK, ServiceSpec

_TEMPLATE = re.compile(r"\{\{[- ]*(.*?)[- ]*\}\}")
_ID = "[0-9a-z]{25}"
#: A pattern for the values of each template expression (swarmkit template/context.go). In a global service, the slot is
#: the node's id.
_VALUES = {".Task.Slot": f"(?:[0-9]+|{_ID})", ".Task.ID": _ID, ".Service.ID": _ID, ".Node.ID": _ID}
_ANYTHING, _NOTHING = "[a-zA-Z0-9_.-]+", "(?!)"


def mounted_by(spec: ServiceSpec) -> set[str]:
    """Return the names of the volumes that a service mounts, including external ones, with ``.Service.Name`` expanded."""
    return set(_by_name(spec))


def owned_by(specs: Iterable[ServiceSpec]) -> dict[str, str]:
    """Return the non-external volumes that these services declare, each with the Docker stack in its label."""
    return {name: entry.stack for spec in specs for name, entry in _by_name(spec).items() if entry.defines_volume}


def is_template(name: str) -> bool:
    """Return whether a declared name contains a template expression, and so can expand to several volumes."""
    return _TEMPLATE.search(name) is not None


def may_expand_to(declared: str, volume: str) -> bool:
    """Return whether the declared name could expand to the name of this volume."""
    return declared == volume or _pattern(declared, _VALUES, _ANYTHING).fullmatch(volume) is not None


def is_created_from(declared: str, owner: str, volume: Volume, node: str) -> bool:
    """Return whether a node's volume was certainly created from a name that the Docker stack ``owner`` declares."""
    name = volume.name
    if not is_template(declared):
        return name == declared
    is_owned = bool(owner) and volume.labels.get(STACK) == owner
    values = {**_VALUES, ".Node.Hostname": re.escape(node)}
    return is_owned and _pattern(declared, values, _NOTHING).fullmatch(name) is not None


def _by_name(spec: ServiceSpec) -> dict[str, MountEntry]:
    return {entry.for_service(spec.name).source: entry for entry in entries(spec.template) if entry.is_named_volume}


def _pattern(declared: str, values: dict[str, str], other: str) -> re.Pattern[str]:
    """Compile a declared name to a regular expression. Expressions that are not in ``values`` match ``other``."""
    parts = _TEMPLATE.split(declared)  # The parts at odd indexes are template expressions.
    return re.compile("".join(values.get(p, other) if i % 2 else re.escape(p) for i, p in enumerate(parts)))
