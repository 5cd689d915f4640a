"""Adopt services that were created with ``docker service create`` and that a Compose file now declares.

``docker stack deploy`` gives each service the stack's name in front of its own, a label on its containers, an alias on each
network, a network where it names none, and privileges that are none. Each of these would start the tasks anew. A service
whose deploy label ``proxmox-swarm.made-by-hand`` says its name goes without them.
"""

from __future__ import annotations

from collections.abc import Mapping

from proxmox_swarm.swarm.engine.api import Json
from proxmox_swarm.swarm.services.labels import BY_HAND, STACK


def keep_manual_specs(stack: str, services: Mapping[str, Json]) -> dict[str, Json]:
    """The service specs by name. Those created manually do not get what the Docker CLI adds for a stack."""
    found = {}
    for name, spec in services.items():
        made = (
            _as_made(stack, name.removeprefix(f"{stack}_"), spec) if (spec.get("Labels") or {}).get(BY_HAND) else spec
        )
        found[made["Name"]] = made
    return dict(sorted(found.items()))


def _as_made(stack: str, key: str, spec: Json) -> Json:
    template = spec["TaskTemplate"]
    container = template["ContainerSpec"]
    if STACK not in (container.get("Labels") or {}):  # it is as it was made
        return spec
    networks = [
        {**one, "Aliases": _without_last(key, one.get("Aliases") or [])} for one in template.get("Networks") or ()
    ]
    if networks == [{"Target": f"{stack}_default", "Aliases": []}]:
        networks = []
    labels = {name: value for name, value in (container.get("Labels") or {}).items() if name != STACK}
    container = {key: value for key, value in container.items() if key != "Privileges" or any(value.values())}
    template = {**template, "ContainerSpec": {**container, "Labels": labels}, "Networks": networks}
    return {**spec, "Name": spec["Labels"][BY_HAND], "TaskTemplate": template}


def _without_last(alias: str, aliases: list[str]) -> list[str]:
    """Remove the last entry, which the Docker CLI added."""
    return aliases[:-1] if aliases[-1:] == [alias] else aliases
