"""Convert between the engine's ServiceSpec and flat fields named as in Compose files, so that a diff names one field.

Lists whose entries have a name (variables, mounts, secrets, ports) become mappings by that name. Durations are in seconds.
An unknown field is named by its path in the engine's spec (``TaskTemplate.Resources.SwapBytes``), so nothing is lost.

These fields are a service's inputs in Pulumi's state, so changing a field's name or format would update every service.
The Pulumi program uses this module, so it imports neither Docker nor SSH libraries.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping
from typing import Any

from proxmox_swarm.swarm.engine.service_view import MODES
from proxmox_swarm.swarm.engine.view import Json

_SECOND = 1_000_000_000

#: Each field's path in the engine's ServiceSpec (moby api/types/swarm/service.go).
_PATHS = {
    "name": "Name",
    "labels": "Labels",
    "replicas": "Mode.Replicated.Replicas",
    "max_concurrent": "Mode.ReplicatedJob.MaxConcurrent",
    "total_completions": "Mode.ReplicatedJob.TotalCompletions",
    "update_config": "UpdateConfig",
    "rollback_config": "RollbackConfig",
    "endpoint_mode": "EndpointSpec.Mode",
    "ports": "EndpointSpec.Ports",
    "networks": "TaskTemplate.Networks",
    "restart_policy": "TaskTemplate.RestartPolicy",
    "limits": "TaskTemplate.Resources.Limits",
    "reservations": "TaskTemplate.Resources.Reservations",
    "constraints": "TaskTemplate.Placement.Constraints",
    "preferences": "TaskTemplate.Placement.Preferences",
    "max_replicas_per_node": "TaskTemplate.Placement.MaxReplicas",
    "platforms": "TaskTemplate.Placement.Platforms",
    "logging": "TaskTemplate.LogDriver",
    "force_update": "TaskTemplate.ForceUpdate",
    "runtime": "TaskTemplate.Runtime",
    "image": "TaskTemplate.ContainerSpec.Image",
    "container_labels": "TaskTemplate.ContainerSpec.Labels",
    "entrypoint": "TaskTemplate.ContainerSpec.Command",
    "command": "TaskTemplate.ContainerSpec.Args",
    "hostname": "TaskTemplate.ContainerSpec.Hostname",
    "env": "TaskTemplate.ContainerSpec.Env",
    "working_dir": "TaskTemplate.ContainerSpec.Dir",
    "user": "TaskTemplate.ContainerSpec.User",
    "groups": "TaskTemplate.ContainerSpec.Groups",
    "privileges": "TaskTemplate.ContainerSpec.Privileges",
    "init": "TaskTemplate.ContainerSpec.Init",
    "stop_signal": "TaskTemplate.ContainerSpec.StopSignal",
    "stop_grace_period": "TaskTemplate.ContainerSpec.StopGracePeriod",
    "tty": "TaskTemplate.ContainerSpec.TTY",
    "stdin_open": "TaskTemplate.ContainerSpec.OpenStdin",
    "read_only": "TaskTemplate.ContainerSpec.ReadOnly",
    "mounts": "TaskTemplate.ContainerSpec.Mounts",
    "healthcheck": "TaskTemplate.ContainerSpec.Healthcheck",
    "extra_hosts": "TaskTemplate.ContainerSpec.Hosts",
    "dns": "TaskTemplate.ContainerSpec.DNSConfig",
    "secrets": "TaskTemplate.ContainerSpec.Secrets",
    "configs": "TaskTemplate.ContainerSpec.Configs",
    "isolation": "TaskTemplate.ContainerSpec.Isolation",
    "sysctls": "TaskTemplate.ContainerSpec.Sysctls",
    "cap_add": "TaskTemplate.ContainerSpec.CapabilityAdd",
    "cap_drop": "TaskTemplate.ContainerSpec.CapabilityDrop",
    "ulimits": "TaskTemplate.ContainerSpec.Ulimits",
    "oom_score_adj": "TaskTemplate.ContainerSpec.OomScoreAdj",
}
#: Fields that can change without restarting tasks. A task keeps running if its node satisfies the new placement.
IN_PLACE = {
    *("replicas", "labels", "update_config", "rollback_config"),
    *("constraints", "preferences", "max_replicas_per_node", "platforms"),
}
_FIELDS = {path: field for field, path in _PATHS.items()}
#: Paths that contain other fields and are not fields themselves.
_BRANCHES = {
    *(path[: dot.start()] for path in _PATHS.values() for dot in re.finditer(r"\.", path)),
    *(f"Mode.{mode}" for mode in MODES),
}

_RENAMED = """
Type Source Target ReadOnly Consistency BindOptions VolumeOptions TmpfsOptions ImageOptions ClusterOptions Propagation
NonRecursive CreateMountpoint NoCopy Subpath DriverConfig SizeBytes Mode
Test Interval Timeout StartPeriod StartInterval Retries
Parallelism Delay FailureAction Monitor MaxFailureRatio Order Condition MaxAttempts Window
NanoCPUs=cpus MemoryBytes=memory Pids GenericResources
Nameservers Search Name Options Aliases DriverOpts SecretName ConfigName File Runtime UID GID
PublishedPort=published PublishMode Soft Hard Spread SpreadDescriptor OS Architecture Labels
"""
#: The engine's keys inside fields, renamed to snake case or to what is given after "=".
_KEYS = {
    key: name or re.sub(r"(?<=[a-z])(?=[A-Z])", "_", key).lower()
    for key, _, name in (word.partition("=") for word in _RENAMED.split())
}
_ENGINE_KEYS = {name: key for key, name in _KEYS.items()}
#: Keys whose values the engine stores in billionths: nanoseconds, or billionths of a CPU.
_NANO = {"Interval", "Timeout", "StartPeriod", "StartInterval", "Delay", "Monitor", "Window", "NanoCPUs"}
#: Mappings whose keys are chosen by the user, so they are never renamed.
_USER_KEYS = {"Options", "Labels", "DriverOpts"}
_USER_FIELDS = {"labels", "container_labels", "sysctls"}
#: The defaults that the engine fills in for undeclared values (moby daemon/cluster/convert).
_DEFAULTS = {
    "runtime": "container",
    "isolation": "default",
    "endpoint_mode": "vip",
    "publish_mode": "ingress",
    "replicas": 1,
    "total_completions": 1,
    "max_concurrent": 1,
    "condition": "any",
    "max_attempts": 0,
    "parallelism": 0,
    "max_failure_ratio": 0,
    "failure_action": "pause",
    "order": "stop-first",
}


def fields_of(spec: Json) -> dict[str, Any]:
    """Return the fields of a declared or live spec. Secrets and configs are identified by name, without their ids."""
    fields: dict[str, Any] = {}
    for path, value in _leaves(spec, ""):
        field = _FIELDS.get(path, path)
        if field in _NAMED:
            fields[field] = _by_name(field, value)
        elif field == "stop_grace_period":
            fields[field] = value / _SECOND
        else:
            fields[field] = value if field in _USER_FIELDS or field == path else _from_engine(value)
    if mode := next((MODES[key] for key in spec.get("Mode") or {} if key in MODES), None):
        fields["mode"] = mode
    normalized: dict[str, Any] = _normalized(fields)
    return normalized


def spec_of(fields: Mapping[str, Any]) -> Json:
    """Return the spec for these fields. This is the inverse of :func:`fields_of`, but named entries are sorted."""
    spec: Json = {}
    for field, value in fields.items():
        if field == "mode":
            key = next(key for key, mode in MODES.items() if mode == value)
            spec.setdefault("Mode", {}).setdefault(key, {})
            continue
        if field in _NAMED:
            value = _to_list(field, value)
        elif field == "stop_grace_period":
            value = round(value * _SECOND)
        elif field in _PATHS and field not in _USER_FIELDS:
            value = _to_engine(value)
        *branches, leaf = _PATHS.get(field, field).split(".")
        at = spec
        for branch in branches:
            at = at.setdefault(branch, {})
        at[leaf] = value
    return spec


def is_field(key: str) -> bool:
    """Return whether an input or output key of a service resource is a field of the spec."""
    return key in _PATHS or key == "mode" or key[:1].isupper()


def is_same(declared: Mapping[str, Any], live: Mapping[str, Any]) -> bool:
    """Return whether a live service has the declared fields, apart from defaults that the engine fills in.

    Networks must be keyed by name on both sides.
    """
    return all(_is_same_field(field, declared.get(field), live.get(field)) for field in {*declared, *live})


def _is_same_field(field: str, declared: Any, live: Any) -> bool:
    if field in _USER_FIELDS or field == "env":  # In these fields, an empty value is explicit and not a default.
        return bool((declared or {}) == (live or {}))
    if field not in _NAMED:
        return _is_same_value(field, declared, live)
    declared, live = declared or {}, live or {}
    return declared.keys() == live.keys() and all(_is_same_value("", declared[name], live[name]) for name in declared)


def _is_same_value(key: str, declared: Any, live: Any) -> bool:
    if isinstance(declared, Mapping | None) and isinstance(live, Mapping | None) and declared is not live:
        declared, live = declared or {}, live or {}
        return all(_is_same_value(key, declared.get(key), live.get(key)) for key in {*declared, *live})
    return bool(declared == live) or (declared in (None, "") and live in (None, "", _DEFAULTS.get(key)))


def _leaves(spec: Json, prefix: str) -> Iterator[tuple[str, Any]]:
    for key, value in spec.items():
        path = f"{prefix}{key}"
        if path in _BRANCHES and isinstance(value, Mapping | None):
            yield from _leaves(dict(value or {}), f"{path}.")
        elif value is not None:
            yield path, value


def _from_engine(value: Any) -> Any:
    """Rename the engine's keys to their Compose names, and convert billionths to whole units."""
    if isinstance(value, list):
        return [_from_engine(entry) for entry in value]
    if not isinstance(value, Mapping):
        return value
    return {
        _KEYS.get(key, key): entry
        if key in _USER_KEYS
        else entry / _SECOND
        if key in _NANO and entry
        else _from_engine(entry)
        for key, entry in value.items()
    }


def _to_engine(value: Any) -> Any:
    """Restore the engine's keys and units. This is the inverse of :func:`_from_engine`."""
    if isinstance(value, list):
        return [_to_engine(entry) for entry in value]
    if not isinstance(value, Mapping):
        return value
    named = {_ENGINE_KEYS.get(key, key): entry for key, entry in value.items()}
    return {
        key: entry if key in _USER_KEYS else round(entry * _SECOND) if key in _NANO else _to_engine(entry)
        for key, entry in named.items()
    }


def _normalized(value: Any) -> Any:
    """Return a value in the form that Pulumi's state returns: no nulls in mappings, and whole numbers as integers."""
    if isinstance(value, float) and value.is_integer():
        return int(value)
    if isinstance(value, Mapping):
        return {key: _normalized(entry) for key, entry in value.items() if entry is not None}
    return [_normalized(entry) for entry in value] if isinstance(value, list) else value


# Each list of named entries has one function that splits an entry into its name and the rest, and one that joins them.


def _variable(entry: str) -> tuple[str, Any]:
    name, equals, value = entry.partition("=")
    return name, value if equals else False  # a name without a value unsets the image's variable


def _keyed(*path: str) -> Callable[[Json], tuple[str, Any]]:
    def split(entry: Json) -> tuple[str, Any]:
        rest = {key: value for key, value in entry.items() if key not in ("SecretID", "ConfigID")}
        if len(path) == 1:
            return str(rest.pop(path[0], "")), rest
        inner = dict(rest.get(path[0]) or {})
        name = str(inner.pop(path[1], ""))
        return name, {**rest, path[0]: inner} if name else rest

    return split


def _join(*path: str) -> Callable[[str, Any], Json]:
    def join(name: str, rest: Any) -> Json:
        if not name:
            return dict(rest)
        return {**rest, path[0]: name} if len(path) == 1 else {**rest, path[0]: {**rest[path[0]], path[1]: name}}

    return join


def _port(entry: Json) -> tuple[str, Any]:
    rest = dict(entry)
    return f"{rest.pop('TargetPort', 0)}/{rest.pop('Protocol', None) or 'tcp'}", rest


def _port_entry(name: str, rest: Any) -> Json:
    port, _, protocol = name.partition("/")
    return {"Protocol": protocol, "TargetPort": int(port), **rest}


_NAMED: dict[str, tuple[Callable[[Any], tuple[str, Any]], Callable[[str, Any], Any]]] = {
    "env": (_variable, lambda name, value: name if value is False else f"{name}={value}"),
    "mounts": (_keyed("Target"), _join("Target")),
    "secrets": (_keyed("File", "Name"), _join("File", "Name")),
    "configs": (_keyed("File", "Name"), _join("File", "Name")),
    "networks": (_keyed("Target"), _join("Target")),
    "ulimits": (_keyed("Name"), _join("Name")),
    "ports": (_port, _port_entry),
}


def _by_name(field: str, entries: list[Any]) -> dict[str, Any]:
    """Return a list's entries by name. Entries that share a name are collected in a list."""
    found: dict[str, list[Any]] = {}
    for entry in entries:
        name, rest = _NAMED[field][0](entry)
        found.setdefault(name, []).append(_from_engine(rest))
    return {name: same[0] if len(same) == 1 else same for name, same in found.items()}


def _to_list(field: str, entries: Mapping[str, Any]) -> list[Any]:
    join = _NAMED[field][1]
    return [
        join(name, _to_engine(rest))
        for name, same in sorted(entries.items())
        for rest in (same if isinstance(same, list) else [same])
    ]
