"""The names of the volumes that services mount. A name may be a template: ``data-{{.Task.Slot}}``.

The engine fills a template in for each task, so only the nodes know the resulting names.
"""

from __future__ import annotations

import re
from collections.abc import Iterable

from proxmox_swarm.swarm.engine.api import Json
from proxmox_swarm.swarm.objects.volumes import declared_in, mounts_of

#: The label that says which stack a volume was created for.
OWNER = "com.docker.stack.namespace"
_TEMPLATE = re.compile(r"\{\{[- ]*(.*?)[- ]*\}\}")
_ID = "[0-9a-z]{25}"
#: What stands for such an expression in a volume's name (swarmkit template/context.go). A global service has no slots.
_VALUES = {".Task.Slot": f"(?:[0-9]+|{_ID})", ".Task.ID": _ID, ".Service.ID": _ID, ".Node.ID": _ID}
_ANYTHING, _NOTHING = "[a-zA-Z0-9_.-]+", "(?!)"


def mounted_by(spec: Json) -> dict[str, Json]:
    """A service's mounts of named volumes, external ones too, by volume name with the service's own name filled in."""

    def filled(found: re.Match[str]) -> str:
        return str(spec["Name"]) if found[1] == ".Service.Name" else found[0]

    # In a program's own services, the name of an external volume may be an output that is not known yet.
    named = (m for m in mounts_of(spec) if m.get("Type") == "volume" and isinstance(m.get("Source"), str))
    return {_TEMPLATE.sub(filled, mount["Source"]): mount for mount in named if mount["Source"]}


def owned_by(specs: Iterable[Json]) -> dict[str, str]:
    """The volumes that these services declare, without external ones, each with its ``OWNER`` label."""
    return {
        name: (mount["VolumeOptions"].get("Labels") or {}).get(OWNER, "")
        for spec in specs
        for name, mount in mounted_by(spec).items()
        if declared_in([mount])
    }


def is_template(name: str) -> bool:
    """Whether a declared name stands for several volumes."""
    return _TEMPLATE.search(name) is not None


def may_be(declared: str, volume: str) -> bool:
    """Whether a volume on a node may be one that is declared by this name."""
    return declared == volume or _pattern(declared, _VALUES, _ANYTHING).fullmatch(volume) is not None


def is_from(declared: str, owner: str, volume: Json, node: str) -> bool:
    """Whether a volume that a node lists is certainly one that the stack ``owner`` declares by this name."""
    name = volume["Name"]
    if not is_template(declared):
        return bool(name == declared)
    label = (volume.get("Labels") or {}).get(OWNER)
    is_owned = bool(owner) and (label == owner or (label is None and name.startswith(f"{owner}_")))
    values = {**_VALUES, ".Node.Hostname": re.escape(node)}
    return is_owned and _pattern(declared, values, _NOTHING).fullmatch(name) is not None


def _pattern(declared: str, values: dict[str, str], other: str) -> re.Pattern[str]:
    """``other`` stands for expressions without known values."""
    parts = _TEMPLATE.split(declared)  # every second one is an expression
    return re.compile("".join(values.get(p, other) if i % 2 else re.escape(p) for i, p in enumerate(parts)))
