"""Match the names of the volumes that services mount. A name may be a template, such as ``data-{{.Task.Slot}}``.

The engine expands a template for each task, so the resulting names are known only on the nodes.
"""

from __future__ import annotations

import re
from collections.abc import Iterable

from proxmox_swarm.swarm.engine.api import Json
from proxmox_swarm.swarm.objects.mounts import expand, mounts_of
from proxmox_swarm.swarm.objects.volumes import declared_in

#: The label that names the Docker stack for which a volume was created.
OWNER = "com.docker.stack.namespace"
_TEMPLATE = re.compile(r"\{\{[- ]*(.*?)[- ]*\}\}")
_ID = "[0-9a-z]{25}"
#: A pattern for the values of each template expression (swarmkit template/context.go). In a global service, the slot is
#: the node's id.
_VALUES = {".Task.Slot": f"(?:[0-9]+|{_ID})", ".Task.ID": _ID, ".Service.ID": _ID, ".Node.ID": _ID}
_ANYTHING, _NOTHING = "[a-zA-Z0-9_.-]+", "(?!)"


def mounted_by(spec: Json) -> dict[str, Json]:
    """Return a service's mounts of named volumes, including external ones, by name with ``.Service.Name`` expanded."""
    # In services that a Pulumi program defines in Python, an external volume's name may be an unknown output.
    named = (m for m in mounts_of(spec) if m.get("Type") == "volume" and isinstance(m.get("Source"), str))
    return {expand(mount["Source"], ".Service.Name", spec.get("Name", "")): mount for mount in named if mount["Source"]}


def owned_by(specs: Iterable[Json]) -> dict[str, str]:
    """Return the non-external volumes that these services declare, each with the value of its ``OWNER`` label."""
    return {
        name: (mount["VolumeOptions"].get("Labels") or {}).get(OWNER, "")
        for spec in specs
        for name, mount in mounted_by(spec).items()
        if declared_in([mount])
    }


def is_template(name: str) -> bool:
    """Return whether a declared name contains a template expression, and so can expand to several volumes."""
    return _TEMPLATE.search(name) is not None


def may_expand_to(declared: str, volume: str) -> bool:
    """Return whether the declared name could expand to the name of this volume."""
    return declared == volume or _pattern(declared, _VALUES, _ANYTHING).fullmatch(volume) is not None


def is_created_from(declared: str, owner: str, volume: Json, node: str) -> bool:
    """Return whether a node's volume was certainly created from a name that the Docker stack ``owner`` declares."""
    name = volume["Name"]
    if not is_template(declared):
        return bool(name == declared)
    label = (volume.get("Labels") or {}).get(OWNER)
    is_owned = bool(owner) and (label == owner or (label is None and name.startswith(f"{owner}_")))
    values = {**_VALUES, ".Node.Hostname": re.escape(node)}
    return is_owned and _pattern(declared, values, _NOTHING).fullmatch(name) is not None


def _pattern(declared: str, values: dict[str, str], other: str) -> re.Pattern[str]:
    """Compile a declared name to a regular expression. Expressions that are not in ``values`` match ``other``."""
    parts = _TEMPLATE.split(declared)  # The parts at odd indexes are template expressions.
    return re.compile("".join(values.get(p, other) if i % 2 else re.escape(p) for i, p in enumerate(parts)))
