"""Compare running services with the specs that the Docker CLI creates from their exported Compose file."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from proxmox_swarm.compose.compose import IMAGE_LABEL, StackSpec
from proxmox_swarm.compose.export.compose_file import key_of
from proxmox_swarm.compose.export.running import Fields, Running
from proxmox_swarm.swarm.objects import network_spec
from proxmox_swarm.swarm.objects.labels import BY_HAND, STACK
from proxmox_swarm.swarm.services.images import is_same_tag
from proxmox_swarm.swarm.services.service_spec import fields_of, is_same

#: A new name is reported separately, the platforms come from the image, and manual restarts are not part of the file.
_IGNORED_FIELDS = frozenset({"name", "platforms", "force_update"})
#: Fields whose change restarts no task. Published ports do restart tasks (swarmkit manager/orchestrator/task.go).
_NON_RESTARTING_FIELDS = frozenset(
    {"labels", "replicas", "max_concurrent", "total_completions", "update_config", "rollback_config"}
)
#: Service labels that the Docker CLI or proxmox-swarm adds for bookkeeping. Changing them restarts no task.
_OWNERSHIP_LABELS = frozenset({STACK, IMAGE_LABEL, BY_HAND})


@dataclass(frozen=True)
class Difference:
    """A field of a service that deploying the exported file would change. A mapping has only the entries that differ."""

    service: str
    field: str
    live: Any
    declared: Any

    @property
    def restarts(self) -> bool:
        """Whether the change restarts tasks."""
        return self.field not in _NON_RESTARTING_FIELDS


def of_services(stack: str, names: Sequence[str], spec: StackSpec, running: Running) -> list[Difference]:
    """Return the differences between the running services in ``names`` and their exported specs."""
    return [
        difference
        for name in names
        for difference in _differences(
            name, fields_of(spec.services[name_in(stack, name, spec)]), running.services[name]
        )
    ]


def name_in(stack: str, service: str, spec: StackSpec) -> str:
    """Return the name that a running service gets from the Compose file: its current name, or one with the stack prefix."""
    return service if service in spec.services else f"{stack}_{key_of(stack, service)}"


def of_networks(spec: StackSpec, running: Running) -> dict[str, str]:
    """Return the differences by network. A network cannot be changed, so any difference blocks the deployment."""
    found = {
        name: network_spec.differences(fields, running.networks[name])
        for name, fields in spec.network_fields.items()
        if name in running.networks
    }
    return {name: difference for name, difference in found.items() if difference}


def _differences(name: str, declared: Fields, live: Fields) -> Iterator[Difference]:
    for field in sorted({*declared, *live} - _IGNORED_FIELDS):
        exported, actual = declared.get(field), live.get(field)
        if field == "labels":
            exported, actual = _user_labels(exported), _user_labels(actual)
        if _is_same(field, exported, actual) or (field == "image" and is_same_tag(str(exported), str(actual))):
            continue
        if isinstance(exported, Mapping | None) and isinstance(actual, Mapping | None):
            exported, actual = exported or {}, actual or {}
            keys = [k for k in {**exported, **actual} if not _is_same(field, _only(exported, k), _only(actual, k))]
            exported, actual = ({k: side[k] for k in keys if k in side} for side in (exported, actual))
        yield Difference(name, field, actual, exported)


def _is_same(field: str, exported: Any, actual: Any) -> bool:
    """Compare two values, treating defaults and empty lists as absent."""
    if field == "networks":
        exported, actual = (
            {name: {**one, "aliases": one.get("aliases") or None} for name, one in (side or {}).items()}
            for side in (exported, actual)
        )
    return is_same({field: exported}, {field: actual}) or is_same({field: actual}, {field: exported})


def _only(found: Mapping[str, Any], key: str) -> dict[str, Any]:
    return {key: found[key]} if key in found else {}


def _user_labels(labels: Mapping[str, Any] | None) -> dict[str, Any]:
    return {key: value for key, value in (labels or {}).items() if key not in _OWNERSHIP_LABELS}
