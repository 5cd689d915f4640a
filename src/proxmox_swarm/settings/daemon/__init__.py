"""Docker's daemon.json: every node's defaults, and the keys that would break a swarm or keep dockerd from starting."""

from __future__ import annotations

import copy
import difflib
from collections.abc import Iterator, Mapping
from ipaddress import IPv4Network, ip_interface, ip_network
from typing import cast

from proxmox_swarm.settings import schema
from proxmox_swarm.settings.daemon import conflicts
from proxmox_swarm.settings.daemon.keys import OWNED, TYPES
from proxmox_swarm.settings.errors import Path, Problem, show
from proxmox_swarm.settings.translate import aliases

PATH: Path = ("docker", "daemon")

# The storage driver is said although engines have a default: since 29 that is containerd's image store, and a node that is
# made or rebuilt later would keep its images otherwise than the others. Who wants it says features.containerd-snapshotter.
LOG_OPTS = {"max-size": "100m", "max-file": "3"}
DEFAULTS: Mapping[str, object] = {"log-driver": "json-file", "log-opts": LOG_OPTS, "storage-driver": "overlay2"}
_TYPE_NAMES = {bool: "true or false", int: "a whole number", str: "text", list: "a list", dict: "a mapping"}
_VALUES = {"log-opts": str, "features": bool}
"""Mappings whose values have one type."""


def merged(declared: Mapping[str, object]) -> dict[str, object]:
    """The daemon.json to write: what was declared over the defaults. ``log-opts`` are added up where the driver allows."""
    result: dict[str, object] = copy.deepcopy({**DEFAULTS, **declared})
    if conflicts.uses_containerd_images(declared) and "storage-driver" not in declared:
        del result["storage-driver"]  # it is one of the other image store, with which dockerd does not start
    own_opts = declared.get("log-opts")
    if result["log-driver"] not in ("json-file", "local"):
        # max-size and max-file mean nothing to other drivers: they refuse them, and no container would start.
        if own_opts is None:
            del result["log-opts"]
    elif isinstance(own_opts, Mapping):
        result["log-opts"] = {**LOG_OPTS, **own_opts}
    return result


def address_pools(declared: Mapping[str, object]) -> list[tuple[Path, IPv4Network]]:
    """The IPv4 subnets that daemon.json gives to Docker's own networks, each with its place in settings."""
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


def check(declared: Mapping[str, object]) -> Iterator[Problem]:
    """What is wrong with the declared keys of daemon.json."""
    for name, value in declared.items():
        path: Path = (*PATH, name)
        if name in OWNED:
            yield Problem(path, None, OWNED[name], "settings without this key")
        elif name not in TYPES:
            yield from _unknown(name, path)
        elif not _is(value, TYPES[name]):
            yield Problem(
                path,
                show(value),
                "of the wrong type: dockerd would not start",
                _TYPE_NAMES[TYPES[name]],
                _quotes(value, TYPES[name]),
            )
    for conflict in conflicts.found(declared):
        shown = show(declared[conflict.key])
        yield Problem((*PATH, conflict.key), shown, conflict.reason, conflict.accepted)
    yield from _values(declared)
    yield from _pools(declared)


def _unknown(name: str, path: Path) -> Iterator[Problem]:
    if name in aliases(schema.Docker):
        why = "a key of `docker` that is indented too far: dockerd would not start"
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


def _values(declared: Mapping[str, object]) -> Iterator[Problem]:
    for key, kind in _VALUES.items():
        values = declared.get(key)
        for name, value in values.items() if isinstance(values, Mapping) else ():
            if not _is(value, kind):
                yield Problem(
                    (*PATH, key, str(name)),
                    show(value),
                    f"dockerd reads {_TYPE_NAMES[kind]} only here",
                    "text in quotes" if kind is str else _TYPE_NAMES[kind],
                    _quotes(value, kind),
                )


def _pools(declared: Mapping[str, object]) -> Iterator[Problem]:
    accepted = "{base: an IPv4 subnet, size: prefix length of each network, from the base's to 30}"
    pools = declared.get("default-address-pools")
    for index, pool in enumerate(pools if isinstance(pools, list) else []):
        path: Path = (*PATH, "default-address-pools", index)
        if not isinstance(pool, Mapping) or set(pool) != {"base", "size"}:
            yield Problem(path, show(pool), "not a mapping with base and size", accepted)
            continue
        base, size = _network(pool["base"]), pool["size"]
        if base is None:
            yield Problem((*path, "base"), show(pool["base"]), "not an IPv4 subnet", accepted)
        elif not _is(size, int) or not base.prefixlen <= cast(int, size) <= 30:
            yield Problem((*path, "size"), show(size), f"no prefix length within {base}", accepted)


def _network(value: object) -> IPv4Network | None:
    try:
        network = ip_network(value) if isinstance(value, str) else None
    except ValueError:
        return None
    return network if isinstance(network, IPv4Network) else None


def _is(value: object, kind: type) -> bool:
    return isinstance(value, kind) and not (kind is int and isinstance(value, bool))


def _quotes(value: object, kind: type) -> str:
    if kind is str and isinstance(value, (bool, int, float)):
        return f'Write it in quotes: "{str(value).lower()}"'
    if kind in (bool, int) and isinstance(value, str):
        return "Write it without quotes"
    return ""
