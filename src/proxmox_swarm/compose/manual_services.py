"""Adopt services that were created with ``docker service create`` and that a Compose file now declares.

``docker stack deploy`` adds several things to a service: the stack's name as a prefix, a container label, an alias on each
network, a default network and an empty privileges section. Each of these would restart the tasks. They are omitted for a
service whose deploy label ``proxmox-swarm.made-by-hand`` contains its original name.
"""

from __future__ import annotations

from collections.abc import Mapping

from proxmox_swarm.swarm.engine.api import Json
from proxmox_swarm.swarm.objects.labels import BY_HAND, STACK


def keep_manual_specs(stack: str, services: Mapping[str, Json]) -> dict[str, Json]:
    """Return the service specs by name, with the Docker CLI's additions removed from manually created services."""
    found = {}
    for name, spec in services.items():
        result = (
            _without_stack_additions(stack, name.removeprefix(f"{stack}_"), spec)
            if (spec.get("Labels") or {}).get(BY_HAND)
            else spec
        )
        found[result["Name"]] = result
    return dict(sorted(found.items()))


def _without_stack_additions(stack: str, key: str, spec: Json) -> Json:
    template = spec["TaskTemplate"]
    container = template["ContainerSpec"]
    if STACK not in (container.get("Labels") or {}):  # The additions have already been removed.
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
    """Return the aliases without the last one, if that is the alias that the Docker CLI added."""
    return aliases[:-1] if aliases[-1:] == [alias] else aliases
