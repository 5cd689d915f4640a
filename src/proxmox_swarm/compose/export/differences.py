"""Compare running services with what the Docker CLI makes of their exported Compose file."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from proxmox_swarm.compose.compose import IMAGE_LABEL, StackSpec
from proxmox_swarm.compose.export.compose_file import key_of
from proxmox_swarm.compose.export.running import Fields, Running
from proxmox_swarm.swarm.objects import network_spec
from proxmox_swarm.swarm.services.images import is_same_tag
from proxmox_swarm.swarm.services.labels import BY_HAND, STACK
from proxmox_swarm.swarm.services.service_spec import fields_of, is_same

#: The name is told by itself, platforms come with the image, and a restart by hand is none of the file's business.
_BESIDE = frozenset({"name", "platforms", "force_update"})
#: Fields about which no task hears; published ports are not among them (swarmkit manager/orchestrator/task.go).
_OF_THE_SERVICE = frozenset(
    {"labels", "replicas", "max_concurrent", "total_completions", "update_config", "rollback_config"}
)
#: Labels of a service that say whose it is; no task starts anew for them.
_OURS = frozenset({STACK, IMAGE_LABEL, BY_HAND})


@dataclass(frozen=True)
class Difference:
    """A field of a service that will change. For a mapping, only the entries that differ.

    ``restarts``: its tasks start anew for it.
    """

    service: str
    field: str
    live: Any
    declared: Any

    @property
    def restarts(self) -> bool:
        """Whether the change restarts tasks."""
        return self.field not in _OF_THE_SERVICE


def of_services(stack: str, names: Sequence[str], spec: StackSpec, running: Running) -> list[Difference]:
    """The differences of services by the names that they have in the swarm."""
    return [
        difference
        for name in names
        for difference in _differences(
            name, fields_of(spec.services[name_in(stack, name, spec)]), running.services[name]
        )
    ]


def name_in(stack: str, service: str, spec: StackSpec) -> str:
    """The name that the file gives a running service: its own, or a new one."""
    return service if service in spec.services else f"{stack}_{key_of(stack, service)}"


def of_networks(spec: StackSpec, running: Running) -> dict[str, str]:
    """The differences by network. A network cannot be changed, so any difference blocks the deployment."""
    found = {
        name: network_spec.differences(network_spec.read(body), running.networks[name])
        for name, body in spec.networks.items()
        if name in running.networks
    }
    return {name: difference for name, difference in found.items() if difference}


def _differences(name: str, declared: Fields, live: Fields) -> Iterator[Difference]:
    for field in sorted({*declared, *live} - _BESIDE):
        mine, theirs = declared.get(field), live.get(field)
        if field == "labels":
            mine, theirs = _of_people(mine), _of_people(theirs)
        if _is_same(field, mine, theirs) or (field == "image" and is_same_tag(str(mine), str(theirs))):
            continue
        if isinstance(mine, Mapping | None) and isinstance(theirs, Mapping | None):
            mine, theirs = mine or {}, theirs or {}
            keys = [k for k in {**mine, **theirs} if not _is_same(field, _only(mine, k), _only(theirs, k))]
            mine, theirs = ({k: side[k] for k in keys if k in side} for side in (mine, theirs))
        yield Difference(name, field, theirs, mine)


def _is_same(field: str, mine: Any, theirs: Any) -> bool:
    """Compare two values, treating defaults and empty lists as absent."""
    if field == "networks":
        mine, theirs = (
            {name: {**one, "aliases": one.get("aliases") or None} for name, one in (side or {}).items()}
            for side in (mine, theirs)
        )
    return is_same({field: mine}, {field: theirs}) or is_same({field: theirs}, {field: mine})


def _only(found: Mapping[str, Any], key: str) -> dict[str, Any]:
    return {key: found[key]} if key in found else {}


def _of_people(labels: Mapping[str, Any] | None) -> dict[str, Any]:
    return {key: value for key, value in (labels or {}).items() if key not in _OURS}
