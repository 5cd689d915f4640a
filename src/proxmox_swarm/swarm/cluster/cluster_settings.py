"""Read and apply swarm-wide settings. An update replaces the whole spec, so the spec is read and modified first."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from proxmox_swarm.swarm.engine.errors import OperationError
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.engine.retry import retry_until
from proxmox_swarm.swarm.engine.swarm_view import SETTINGS, SwarmInfo
from proxmox_swarm.swarm.objects import swarm_labels

TIMEOUT = 90.0


def apply(swarm: Swarm, declared: Mapping[str, Any]) -> dict[str, Any]:
    """Apply the settings that are not None, and return their resulting values.

    Durations are in seconds, and ``labels`` replaces all labels except our own records. Raises NoManager, EngineError,
    and ValueError for a key that is neither in SETTINGS nor ``labels``.
    """
    _check(declared)
    deadline = swarm.deadline(TIMEOUT)
    engine = swarm.manager(deadline).engine

    def attempt() -> dict[str, Any]:
        wanted = current = engine.swarm_inspect()
        for name, value in declared.items():
            if value is not None:
                wanted = _with_setting(wanted, name, value)
        if wanted != current:
            engine.swarm_update(current.version, wanted.raw_spec)
        return _pick(wanted, declared)

    return retry_until(attempt, deadline)


def observe(swarm: Swarm, declared: Mapping[str, Any]) -> dict[str, Any] | None:
    """Return the actual values of the declared settings, or None if no manager responds."""
    _check(declared)
    deadline = swarm.deadline(20)
    try:
        engine = swarm.manager(deadline).engine
        return _pick(retry_until(engine.swarm_inspect, deadline), declared)
    except OperationError:
        return None


def _check(declared: Mapping[str, Any]) -> None:
    unknown = sorted(set(declared) - {*SETTINGS, "labels"})
    if unknown:
        raise ValueError(f"unknown swarm settings: {', '.join(unknown)}")


def _with_setting(info: SwarmInfo, name: str, value: Any) -> SwarmInfo:
    if name == "labels":
        return info.with_labels({**value, **swarm_labels.records(info)})
    return info.with_setting(name, int(value))


def _pick(info: SwarmInfo, declared: Mapping[str, Any]) -> dict[str, Any]:
    actual = {"labels": swarm_labels.declared(info), **{name: info.setting(name) for name in SETTINGS}}
    return {name: None if value is None else actual[name] for name, value in declared.items()}
