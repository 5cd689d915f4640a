"""Match the names of the volumes that services mount. A name may be a template, such as ``data-{{.Task.Slot}}``.

The engine expands a template for each task, so the resulting names are known only on the nodes.
"""

from __future__ import annotations

import re
from collections.abc import Iterable

from proxmox_swarm.swarm.data import templates
from proxmox_swarm.swarm.data.mounts import MountEntry, entries
from proxmox_swarm.swarm.data.templates import is_template as is_template
from proxmox_swarm.swarm.data.templates import may_expand_to as may_expand_to
from proxmox_swarm.swarm.engine.object_views import Volume
from proxmox_swarm.swarm.engine.service_view import STACK, ServiceSpec

_NOTHING = "(?!)"


def mounted_by(spec: ServiceSpec) -> set[str]:
    """Return the names of the volumes that a service mounts, including external ones, with ``.Service.Name`` expanded."""
    return set(_by_name(spec))


def owned_by(specs: Iterable[ServiceSpec]) -> dict[str, str]:
    """Return the non-external volumes that these services declare, each with the Docker stack in its label."""
    return {name: entry.stack for spec in specs for name, entry in _by_name(spec).items() if entry.defines_volume}


def is_created_from(declared: str, owner: str, volume: Volume, node: str) -> bool:
    """Return whether a node's volume was certainly created from a name that the Docker stack ``owner`` declares."""
    name = volume.name
    if not is_template(declared):
        return name == declared
    is_owned = bool(owner) and volume.labels.get(STACK) == owner
    values = {**templates.VALUES, ".Node.Hostname": re.escape(node)}
    return is_owned and templates.pattern(declared, values, _NOTHING).fullmatch(name) is not None


def _by_name(spec: ServiceSpec) -> dict[str, MountEntry]:
    return {entry.for_service(spec.name).source: entry for entry in entries(spec.template) if entry.is_named_volume}
