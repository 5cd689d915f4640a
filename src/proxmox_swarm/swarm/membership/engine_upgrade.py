"""Plan a Docker Engine upgrade: which nodes to upgrade and in which order. Problems are found before any drain."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass

from proxmox_swarm.common.errors import CommandFailed, HostError
from proxmox_swarm.common.plural import form
from proxmox_swarm.host import docker_install
from proxmox_swarm.host.docker_install import Engine
from proxmox_swarm.host.ssh.connection import connect
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.engine import nodes
from proxmox_swarm.swarm.engine.errors import OperationError, SwarmError
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.engine.parallel import map_as_completed

CONNECT_TIMEOUT = 5.0
#: Seconds to inspect a node, including the download of apt's package lists.
INSPECT_TIMEOUT = 120.0
#: Seconds to find out which manager is the leader.
LEADER_LOOKUP_TIMEOUT = 15.0
#: Version ranges that compute IPsec SPIs differently, so other versions drop their encrypted traffic (moby, buildSPI).
INCOMPATIBLE_SPI_VERSIONS = (([25, 0, 13], [25, 0, 14]), ([29, 0, 0], [29, 2, 0]))
#: The version shown for a node that did not report one.
UNKNOWN = "unknown"


@dataclass(frozen=True)
class Upgrade:
    """An upgrade plan. ``replaced`` maps each node to upgrade to its installed engine version.

    ``managers_last`` are upgraded after the workers, with the leader last. ``warnings`` name the engines that are not
    upgraded, and known problems between old and new versions.
    """

    replaced: Mapping[str, str]
    managers_last: Sequence[str] = ()
    warnings: Sequence[str] = ()


def plan(
    swarm: Swarm, hosts: Sequence[Target], version: str, *, look: Callable[[Target, str], Engine] | None = None
) -> Upgrade:
    """Plan the upgrade of these nodes' engines to ``version``.

    An unreachable node is included in the plan, so the run fails when its turn comes. Raises SwarmError if an engine is
    already newer or a node's repository lacks the version, and HostError if the inspection fails on a node.
    """
    found = dict(map_as_completed(lambda host: _engine(host, version, look or _inspect), hosts))
    engines = {host.node: engine for host in hosts if (engine := found[host]) is not None}
    managed = {node: engine for node, engine in engines.items() if engine.from_docker}
    _refuse_downgrade(managed, version)
    outdated = {node: engine for node, engine in managed.items() if engine.version != version or not engine.complete}
    _refuse_unavailable(outdated, version)
    replaced = dict.fromkeys([host.node for host in hosts if host.node not in engines], UNKNOWN)
    replaced |= {node: engine.version or UNKNOWN for node, engine in outdated.items()}
    manager_order = _manager_order(swarm) if replaced else ()
    kept = {node: engine for node, engine in engines.items() if node not in managed}
    return Upgrade(
        replaced, manager_order, [*_kept_warnings(kept, version), *_mixed_version_warnings(outdated, version)]
    )


def _inspect(host: Target, version: str) -> Engine:
    with connect(host, CONNECT_TIMEOUT) as connection:
        return docker_install.inspect_engine(connection, version, timeout=INSPECT_TIMEOUT)


def _engine(host: Target, version: str, look: Callable[[Target, str], Engine]) -> Engine | None:
    try:
        return look(host, version)
    except CommandFailed:
        raise
    except HostError:
        return None


def _numbers(version: str) -> list[int]:
    return [int(number) for number in re.findall(r"\d+", version)[:3]]


def _refuse_downgrade(engines: Mapping[str, Engine], version: str) -> None:
    newer = {node: engine.version for node, engine in engines.items() if _numbers(engine.version) > _numbers(version)}
    if newer:
        newest = max(newer.values(), key=_numbers)
        raise SwarmError(
            f"changing engines to docker.version {version}",
            cause=f"a newer version is installed ({_format_versions(newer)}). Downgrades are refused, because an older "
            "engine may be unable to read the node's data or the other managers' Raft log",
            hint=f"Set docker.version to {newest} or newer. To downgrade a single node, raise its generation, which "
            "rebuilds the node. Nothing was changed.",
        )


def _refuse_unavailable(engines: Mapping[str, Engine], version: str) -> None:
    unavailable = [node for node, engine in engines.items() if version not in (engine.version, *engine.offered)]
    # After an interrupted installation a node may have no engine, and then the available versions were not listed.
    if unavailable := [node for node in unavailable if engines[node].version]:
        offered = ", ".join(engines[unavailable[0]].offered[:8]) or "none"
        raise SwarmError(
            f"changing engines to docker.version {version}",
            cause=f"Docker's repository does not have that version for {', '.join(unavailable)}; it has {offered}",
            hint="Set docker.version to one of these versions. Nothing was changed.",
        )


def _format_versions(versions: Mapping[str, str]) -> str:
    return ", ".join(f"{version} on {node}" for node, version in versions.items())


def _kept_warnings(engines: Mapping[str, Engine], version: str) -> list[str]:
    """Return one warning for each distinct engine that is not upgraded, with the nodes that run it."""
    nodes_by_engine: dict[Engine, list[str]] = {}
    for node, engine in engines.items():
        nodes_by_engine.setdefault(engine, []).append(node)
    return [
        f"{', '.join(names)}: engine {engine.version} is from {engine.package or 'an unknown source'}, not from Docker's "
        f"repository, and is not upgraded. To get {version}, rebuild the {form(names, 'node')} from an image without Docker "
        "(set a new proxmox.image, or raise the generation)"
        for engine, names in nodes_by_engine.items()
    ]


def _mixed_version_warnings(engines: Mapping[str, Engine], version: str) -> list[str]:
    """Return warnings about known problems while old and new engines run together."""
    if not any(
        _has_incompatible_spi(engine.version) != _has_incompatible_spi(version)
        for engine in engines.values()
        if engine.version
    ):
        return []
    return [
        f"encrypted overlay networks carry no traffic between nodes with engine {version} and nodes that are not upgraded "
        "yet (moby/moby#51798). Upgrade at a time when services on those networks can be cut off from each other"
    ]


def _has_incompatible_spi(version: str) -> bool:
    """Return whether this engine version computes IPsec SPIs differently from other versions."""
    return any(first <= _numbers(version) <= last for first, last in INCOMPATIBLE_SPI_VERSIONS)


def _manager_order(swarm: Swarm) -> Sequence[str]:
    """Return the names of the working managers, with the leader last, because each election briefly blocks changes.

    Other declared managers stay ahead of the workers, so a broken manager is repaired first and a new one joins first.
    """
    deadline = swarm.deadline(LEADER_LOOKUP_TIMEOUT)
    try:
        all_nodes = nodes.list_nodes(swarm.manager(deadline).engine, deadline)
    except OperationError:  # without a manager nothing is drained, and a preview does not need the order
        return ()
    is_leader = {node.address: node.is_leader for node in all_nodes if node.is_reachable_manager}
    working = [manager for manager in swarm.managers if manager.address in is_leader]
    return [manager.node for manager in sorted(working, key=lambda manager: is_leader[manager.address])]
