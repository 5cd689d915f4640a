"""The defaults of Docker's daemon.json, and checks for keys that would break a swarm or keep dockerd from starting."""

from __future__ import annotations

import copy
import difflib
from collections.abc import Collection, Iterator, Mapping
from ipaddress import IPv4Network, ip_interface, ip_network
from typing import cast

from proxmox_swarm.settings.daemon import conflicts
from proxmox_swarm.settings.daemon.keys import FORBIDDEN_KEYS, TYPES
from proxmox_swarm.settings.errors import Path, Problem, show

PATH: Path = ("docker", "daemon")

# The storage driver is explicit because Docker 29 changed the default to the containerd image store, so a node that is
# created later would store images differently from the others. Users opt in with features.containerd-snapshotter.
LOG_OPTS = {"max-size": "100m", "max-file": "3"}
DEFAULTS: Mapping[str, object] = {"log-driver": "json-file", "log-opts": LOG_OPTS, "storage-driver": "overlay2"}
_TYPE_NAMES = {bool: "true or false", int: "a whole number", str: "text", list: "a list", dict: "a mapping"}
_VALUE_TYPES = {"log-opts": str, "features": bool}
"""The type of the values in each mapping whose values all have the same type."""


def merged(declared: Mapping[str, object]) -> dict[str, object]:
    """Return the defaults overridden by the declared keys. ``log-opts`` are merged if the log driver supports them."""
    result: dict[str, object] = copy.deepcopy({**DEFAULTS, **declared})
    if conflicts.uses_containerd_images(declared) and "storage-driver" not in declared:
        del result["storage-driver"]  # dockerd does not start with overlay2 and the containerd image store
    own_opts = declared.get("log-opts")
    if result["log-driver"] not in ("json-file", "local"):
        # Other log drivers reject max-size and max-file, so no container would start.
        if own_opts is None:
            del result["log-opts"]
    elif isinstance(own_opts, Mapping):
        result["log-opts"] = {**LOG_OPTS, **own_opts}
    return result


def address_pools(declared: Mapping[str, object]) -> list[tuple[Path, IPv4Network]]:
    """Return the IPv4 subnets that daemon.json assigns to Docker's local networks, each with its settings path."""
    found: list[tuple[Path, IPv4Network]] = []
    pools = declared.get("default-address-pools")
    for index, pool in enumerate(pools if isinstance(pools, list) else []):
        network = _network(pool.get("base")) if isinstance(pool, Mapping) else None
        if network is not None:
            found.append(((*PATH, "default-address-pools", index, "base"), network))
    try:
        bridge = ip_interface(str(declared.get("bip"))).network
    except ValueError:
        return found
    return [*found, ((*PATH, "bip"), bridge)] if isinstance(bridge, IPv4Network) else found


def check(declared: Mapping[str, object], docker_keys: Collection[str] = ()) -> Iterator[Problem]:
    """Yield the problems in the declared keys of daemon.json. ``docker_keys`` are the keys that belong one level up."""
    for name, value in declared.items():
        path: Path = (*PATH, name)
        if name in FORBIDDEN_KEYS:
            yield Problem(path, None, FORBIDDEN_KEYS[name], "settings without this key")
        elif name not in TYPES:
            yield from _check_unknown_key(name, path, docker_keys)
        elif not _has_type(value, TYPES[name]):
            yield Problem(
                path,
                show(value),
                "the value has the wrong type, so dockerd would not start",
                _TYPE_NAMES[TYPES[name]],
                _quoting_hint(value, TYPES[name]),
            )
    for conflict in conflicts.find_conflicts(declared):
        shown = show(declared[conflict.key])
        yield Problem((*PATH, conflict.key), shown, conflict.reason, conflict.accepted)
    yield from _check_value_types(declared)
    yield from _check_pools(declared)


def _check_unknown_key(name: str, path: Path, docker_keys: Collection[str]) -> Iterator[Problem]:
    if name in docker_keys:
        why = "this key belongs under `docker` and is indented too far, so dockerd would not start"
        yield Problem(path, None, why, "the keys of daemon.json", f"Did you mean docker.{name}?")
        return
    folded = name.replace("_", "-").lower()
    close = [folded] if folded in TYPES else difflib.get_close_matches(folded, TYPES, n=1, cutoff=0.88)
    if close:
        yield Problem(
            path,
            None,
            "dockerd does not know this key and would not start",
            "the keys of daemon.json",
            f"Did you mean {close[0]}?",
        )


def _check_value_types(declared: Mapping[str, object]) -> Iterator[Problem]:
    for key, kind in _VALUE_TYPES.items():
        values = declared.get(key)
        for name, value in values.items() if isinstance(values, Mapping) else ():
            if not _has_type(value, kind):
                yield Problem(
                    (*PATH, key, str(name)),
                    show(value),
                    f"dockerd accepts only {_TYPE_NAMES[kind]} here",
                    "text in quotes" if kind is str else _TYPE_NAMES[kind],
                    _quoting_hint(value, kind),
                )


def _check_pools(declared: Mapping[str, object]) -> Iterator[Problem]:
    accepted = "{base: an IPv4 subnet, size: the prefix length of each network, from that of the base to 30}"
    pools = declared.get("default-address-pools")
    for index, pool in enumerate(pools if isinstance(pools, list) else []):
        path: Path = (*PATH, "default-address-pools", index)
        if not isinstance(pool, Mapping) or set(pool) != {"base", "size"}:
            yield Problem(path, show(pool), "not a mapping with base and size", accepted)
            continue
        base, size = _network(pool["base"]), pool["size"]
        if base is None:
            yield Problem((*path, "base"), show(pool["base"]), "not an IPv4 subnet", accepted)
        elif not _has_type(size, int) or not base.prefixlen <= cast(int, size) <= 30:
            yield Problem((*path, "size"), show(size), f"not a valid prefix length for networks in {base}", accepted)


def _network(value: object) -> IPv4Network | None:
    try:
        network = ip_network(value) if isinstance(value, str) else None
    except ValueError:
        return None
    return network if isinstance(network, IPv4Network) else None


def _has_type(value: object, kind: type) -> bool:
    return isinstance(value, kind) and not (kind is int and isinstance(value, bool))


def _quoting_hint(value: object, kind: type) -> str:
    if kind is str and isinstance(value, (bool, int, float)):
        return f'Write it in quotes: "{str(value).lower()}"'
    if kind in (bool, int) and isinstance(value, str):
        return "Write it without quotes"
    return ""
