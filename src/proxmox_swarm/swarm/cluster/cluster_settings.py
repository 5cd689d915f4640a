"""Read and apply swarm-wide settings. An update replaces the whole spec, so the spec is read and modified first."""

from __future__ import annotations

import copy
from collections.abc import Mapping
from typing import Any

from proxmox_swarm.swarm.engine.errors import OperationError
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.engine.retry import retry_until
from proxmox_swarm.swarm.objects import swarm_labels

TIMEOUT = 90.0
_SECOND = 1_000_000_000

#: Each setting's path in the swarm spec, and the factor to the engine's unit (nanoseconds for durations).
FIELDS: dict[str, tuple[tuple[str, ...], int]] = {
    "election_tick": (("Raft", "ElectionTick"), 1),
    "heartbeat_tick": (("Raft", "HeartbeatTick"), 1),
    "snapshot_interval": (("Raft", "SnapshotInterval"), 1),
    "keep_old_snapshots": (("Raft", "KeepOldSnapshots"), 1),
    "task_history": (("Orchestration", "TaskHistoryRetentionLimit"), 1),
    "certificate_expiry": (("CAConfig", "NodeCertExpiry"), _SECOND),
    "dispatcher_heartbeat": (("Dispatcher", "HeartbeatPeriod"), _SECOND),
}


def apply(swarm: Swarm, declared: Mapping[str, Any]) -> dict[str, Any]:
    """Apply the settings that are not None, and return their resulting values.

    Durations are in seconds, and ``labels`` replaces all labels except our own records. Raises NoManager, EngineError,
    and ValueError for a key that is neither in FIELDS nor ``labels``.
    """
    _check(declared)
    limit = swarm.deadline(TIMEOUT)
    engine = swarm.manager(limit).engine

    def attempt() -> dict[str, Any]:
        inspected = engine.swarm_inspect()
        spec = copy.deepcopy(inspected["Spec"])
        for name, value in declared.items():
            if value is not None:
                _put(spec, name, value)
        if spec != inspected["Spec"]:
            engine.swarm_update(inspected["Version"]["Index"], spec)
        return _pick(spec, declared)

    return retry_until(attempt, limit)


def observe(swarm: Swarm, declared: Mapping[str, Any]) -> dict[str, Any] | None:
    """Return the actual values of the declared settings, or None if no manager responds."""
    _check(declared)
    limit = swarm.deadline(20)
    try:
        engine = swarm.manager(limit).engine
        return _pick(retry_until(engine.swarm_inspect, limit)["Spec"], declared)
    except OperationError:
        return None


def _check(declared: Mapping[str, Any]) -> None:
    unknown = sorted(set(declared) - {*FIELDS, "labels"})
    if unknown:
        raise ValueError(f"unknown swarm settings: {', '.join(unknown)}")


def _put(spec: dict[str, Any], name: str, value: Any) -> None:
    if name == "labels":
        spec["Labels"] = {**value, **swarm_labels.records(spec)}
        return
    (section, key), unit = FIELDS[name]
    spec.setdefault(section, {})[key] = int(value) * unit


def _pick(spec: Mapping[str, Any], declared: Mapping[str, Any]) -> dict[str, Any]:
    found: dict[str, Any] = {}
    for name, value in declared.items():
        if value is None:
            found[name] = None
        elif name == "labels":
            found[name] = swarm_labels.declared(dict(spec))
        else:
            (section, key), unit = FIELDS[name]
            actual = (spec.get(section) or {}).get(key) or 0
            found[name] = actual // unit if actual % unit == 0 else actual / unit
    return found
