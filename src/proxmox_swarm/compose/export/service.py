"""Convert a service's fields (:mod:`proxmox_swarm.swarm.services.service_spec`) to a Compose service.

Default values are omitted. So are settings that Compose cannot express; :mod:`differences` reports those.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from decimal import Decimal
from typing import Any

from proxmox_swarm.compose.compose import BUILT_IN, IMAGE_LABEL
from proxmox_swarm.compose.export.declared import Declared, Kind
from proxmox_swarm.compose.export.running import Fields, stack_of
from proxmox_swarm.swarm.engine.object_views import Network
from proxmox_swarm.swarm.objects import network_spec
from proxmox_swarm.swarm.objects.labels import BY_HAND, STACK

_NANO = 1_000_000_000
#: The units of Go durations, in nanoseconds.
_PARTS = {"h": 3600 * _NANO, "m": 60 * _NANO, "s": _NANO, "ms": 1_000_000, "us": 1000, "ns": 1}
_DURATIONS = {"interval", "timeout", "start_period", "start_interval", "delay", "monitor", "window"}
#: Fields that Compose has under the same name, with the same value.
_SAME_IN_COMPOSE = (
    *("hostname", "entrypoint", "command", "user", "working_dir", "init", "read_only", "tty", "stdin_open"),
    *("stop_signal", "cap_add", "cap_drop", "sysctls", "oom_score_adj"),
)
#: Default values that are omitted. ``parallelism`` is always written: its default is 1 in the CLI but 0 in the engine.
_DEFAULTS = {
    "condition": "any",
    "max_attempts": 0,
    "failure_action": "pause",
    "max_failure_ratio": 0,
    "order": "stop-first",
}
#: Paths that are unambiguous in the short syntax of a mount.
_PLAIN = re.compile(r"[\w./@+-]+", re.ASCII)


class FileMode(int):
    """A number that is written in octal."""


def to_compose(key: str, fields: Fields, networks: Mapping[str, Fields], declared: Declared) -> dict[str, Any]:
    """Return the Compose service for this key, and add the top-level objects that it uses to ``declared``."""
    health = _without_defaults(fields.get("healthcheck"))
    if health.get("test") == ["NONE"]:
        health = {"disable": True}
    logging = fields.get("logging") or {}
    dns = fields.get("dns") or {}
    found = {
        "image": image(fields),
        **{name: fields[name] for name in _SAME_IN_COMPOSE if fields.get(name) not in (None, "", False, [], {})},
        **({"init": False} if fields.get("init") is False else {}),
        "isolation": None if fields.get("isolation") == "default" else fields.get("isolation"),
        "environment": {k: _last(value) for k, value in (fields.get("env") or {}).items() if _last(value) is not False},
        "labels": _labels(fields.get("container_labels")),
        "stop_grace_period": duration(fields["stop_grace_period"]) if "stop_grace_period" in fields else None,
        "healthcheck": health,
        "logging": {"driver": logging.get("name"), "options": logging.get("options")},
        "extra_hosts": [
            f"{host}:{ip}" for ip, _, host in (one.partition(" ") for one in fields.get("extra_hosts") or ())
        ],
        "dns": dns.get("nameservers"),
        "dns_search": dns.get("search"),
        "ulimits": {name: _ulimit(_last(limit)) for name, limit in (fields.get("ulimits") or {}).items()},
        "ports": [_port(*one) for one in _entries(fields.get("ports"))],
        "volumes": [_mount(target, mount, declared) for target, mount in _entries(fields.get("mounts"))],
        "secrets": list(_files("secrets", "secret_name", fields, declared)),
        "configs": list(_files("configs", "config_name", fields, declared)),
    }
    if is_manually_created(fields, declared.stack):
        fields = {**fields, "labels": {**(fields.get("labels") or {}), BY_HAND: fields["name"]}}
    joined, deploy = _networks(key, fields, networks, declared), _deploy(fields)
    return {
        **_without_empty(found),
        **({"networks": joined} if joined else {}),
        **({"deploy": deploy} if deploy else {}),
    }


def image(fields: Mapping[str, Any]) -> str:
    """Return the image without the digest that the engine resolved, unless the original Compose file had the digest."""
    live = str(fields["image"])
    typed = str((fields.get("labels") or {}).get(IMAGE_LABEL) or "")
    tag, _, digest = live.partition("@")
    if typed and typed in (live, tag, tag.removesuffix(":latest")):
        return typed
    return tag if ":" in tag.rpartition("/")[2] or not digest else live


def duration(seconds: float) -> str:
    """Format seconds as a Go duration, such as ``1m30s``, exact to the nanosecond."""
    remaining, found = round(seconds * _NANO), ""
    for unit, length in _PARTS.items():
        count, remaining = divmod(remaining, length)
        found += f"{count}{unit}" if count else ""
    return found or "0s"


def size(count: int) -> str:
    """Format a number of bytes in the largest unit that divides it exactly."""
    for unit, length in (("G", 2**30), ("M", 2**20), ("K", 2**10)):
        if count and not count % length:
            return f"{count // length}{unit}"
    return str(count)


def _deploy(fields: Fields) -> dict[str, Any]:
    mode = fields.get("mode", "replicated")
    replicas = fields.get("replicas" if mode == "replicated" else "total_completions")
    generic = [
        {"discrete_resource_spec": {"kind": one["Kind"], "value": one["Value"]}}
        for entry in (fields.get("reservations") or {}).get("generic_resources") or ()
        if (one := entry.get("DiscreteResourceSpec"))
    ]
    spread = [entry["spread"]["spread_descriptor"] for entry in fields.get("preferences") or () if entry.get("spread")]
    return _without_empty(
        {
            "mode": None if mode == "replicated" else mode,
            "replicas": None if replicas == 1 else replicas,
            "endpoint_mode": None if fields.get("endpoint_mode") == "vip" else fields.get("endpoint_mode"),
            "labels": _labels(fields.get("labels")),
            "placement": {
                "constraints": fields.get("constraints"),
                "preferences": [{"spread": one} for one in spread],
                "max_replicas_per_node": fields.get("max_replicas_per_node") or None,
            },
            "resources": {
                "limits": _resources(fields.get("limits")),
                "reservations": {**_resources(fields.get("reservations")), "generic_resources": generic},
            },
            "restart_policy": _without_defaults(fields.get("restart_policy")),
            "update_config": _without_defaults(fields.get("update_config")),
            "rollback_config": _without_defaults(fields.get("rollback_config")),
        }
    )


def _without_defaults(policy: Mapping[str, Any] | None) -> dict[str, Any]:
    """Return a policy or health check without its default values, and with its durations formatted."""
    return {
        key: duration(value) if key in _DURATIONS else value
        for key, value in (policy or {}).items()
        if value not in (None, "") and (key not in _DEFAULTS or value != _DEFAULTS[key])
    }


def _resources(found: Mapping[str, Any] | None) -> dict[str, Any]:
    found = found or {}
    cpus = Decimal(round((found.get("cpus") or 0) * _NANO)) / _NANO
    return {
        "cpus": f"{cpus:f}" if cpus else None,
        "memory": size(found["memory"]) if found.get("memory") else None,
        "pids": found.get("pids") or None,
    }


def _labels(found: Mapping[str, Any] | None) -> dict[str, Any]:
    """Return the labels that were set explicitly, without those that the Docker CLI adds."""
    return {name: value for name, value in (found or {}).items() if name not in (STACK, IMAGE_LABEL)}


def is_manually_created(fields: Mapping[str, Any], stack: str) -> bool:
    """Return whether the service lacks what ``docker stack deploy`` adds to a service of this stack.

    The result is false for a service attached only to the stack's default network, because it would lose that network.
    """
    has_all = (fields.get("container_labels") or {}).get(STACK) == stack and fields["name"].startswith(f"{stack}_")
    return not has_all and {*(fields.get("networks") or ())} != {f"{stack}_default"}


def _ulimit(limit: Mapping[str, int]) -> Any:
    soft, hard = limit.get("soft", 0), limit.get("hard", 0)
    return soft if soft == hard != 0 else {"soft": soft, "hard": hard}


def _port(name: str, port: Mapping[str, Any]) -> Any:
    target, _, protocol = name.partition("/")
    published, mode = port.get("published") or 0, port.get("publish_mode") or "ingress"
    if published and mode == "ingress":
        return f"{published}:{target}" + (f"/{protocol}" if protocol != "tcp" else "")
    outside = {"published": published} if published else {}
    return {"target": int(target), **outside, "protocol": protocol, "mode": mode}


def _mount(target: str, mount: Mapping[str, Any], declared: Declared) -> Any:
    kind, source = mount.get("type") or "volume", mount.get("source") or ""
    options = mount.get("volume_options") or {}
    if source and (kind == "volume" or (kind == "cluster" and not source.startswith("group:"))):
        source = _volume(source, options, declared)
    found = _without_empty(
        {
            "type": kind,
            "source": source or None,
            "target": target,
            "read_only": mount.get("read_only") or None,
            "consistency": mount.get("consistency"),
            "bind": {"propagation": (mount.get("bind_options") or {}).get("propagation")},
            "volume": {"nocopy": options.get("no_copy") or None, "subpath": options.get("subpath")},
            "tmpfs": {"size": (mount.get("tmpfs_options") or {}).get("size_bytes") or None},
            "image": {"subpath": (mount.get("image_options") or {}).get("subpath")},
        }
    )
    is_simple = found.keys() <= {"type", "source", "target", "read_only"} and kind in ("volume", "bind")
    if is_simple and source and _PLAIN.fullmatch(source) and _PLAIN.fullmatch(target):
        return f"{source}:{target}" + (":ro" if found.get("read_only") else "")
    return found


def _volume(name: str, options: Mapping[str, Any], declared: Declared) -> str:
    """Declare a volume and return its key. A mount without a driver or labels refers to an external volume."""
    driver = options.get("driver_config") or {}
    if not driver and not options.get("labels"):
        return declared.external("volumes", name)
    body = {
        "driver": driver.get("name") or None,
        "driver_opts": driver.get("options"),
        "labels": _labels(options.get("labels")),
    }
    return declared.own("volumes", name, _without_empty(body))


def _files(kind: Kind, named: str, fields: Fields, declared: Declared) -> Iterator[Any]:
    """Yield a service's secrets or configs. They are declared as external, because the engine never returns a secret."""
    for target, entry in _entries(fields.get(kind)):
        if not target:  # This config is used by the engine, and is not a file in the container.
            continue
        key, file = declared.external(kind, entry[named]), entry.get("file") or {}
        options = {
            "target": target if target != key else None,
            "uid": file.get("uid") if file.get("uid") != "0" else None,
            "gid": file.get("gid") if file.get("gid") != "0" else None,
            "mode": FileMode(file.get("mode", 0)) if file.get("mode", 0) != 0o444 else None,
        }
        options = {name: value for name, value in options.items() if value is not None}
        yield {"source": key, **options} if options else key


def _networks(key: str, fields: Fields, networks: Mapping[str, Fields], declared: Declared) -> Any:
    """Return the service's ``networks`` value, or None if it uses only Compose's default network."""
    found: dict[str, dict[str, Any]] = {}
    for name, joined in _entries(fields.get("networks")):
        live = networks.get(name)
        own = live is not None and name not in BUILT_IN and stack_of(live) == declared.stack
        network = (
            declared.own("networks", name, _network(live)) if own and live else declared.external("networks", name)
        )
        aliases = list(joined.get("aliases") or ())
        if aliases[-1:] == [key] and not is_manually_created(fields, declared.stack):  # the Docker CLI adds it
            aliases.pop()
        found[network] = _without_empty({"aliases": aliases, "driver_opts": joined.get("driver_opts")})
    if found == {"default": {}}:
        return None
    return found if any(found.values()) else list(found)


def _network(fields: Fields) -> dict[str, Any]:
    return _without_empty(
        {
            "driver": fields["driver"] if fields["driver"] != "overlay" else None,
            "attachable": fields["attachable"] or None,
            "internal": fields["internal"] or None,
            "driver_opts": Network(network_spec.request_body("", fields)).options,
            "labels": _labels(fields["labels"]),
            "ipam": {
                "driver": fields.get("ipam_driver"),
                "config": [{"subnet": subnet} for subnet in fields["subnets"]],
            },
        }
    )


def _entries(found: Mapping[str, Any] | None) -> Iterable[tuple[str, Mapping[str, Any]]]:
    """Yield each entry with its name, flattening the lists of entries that share a name."""
    for name, entry in (found or {}).items():
        for one in entry if isinstance(entry, list) else [entry]:
            yield name, one


def _last(value: Any) -> Any:
    return value[-1] if isinstance(value, list) else value


def _without_empty(found: Mapping[str, Any]) -> dict[str, Any]:
    """Recursively remove None and empty strings, lists and mappings."""
    kept = {key: _without_empty(value) if isinstance(value, Mapping) else value for key, value in found.items()}
    return {key: value for key, value in kept.items() if value is not None and value not in ([], {})}
