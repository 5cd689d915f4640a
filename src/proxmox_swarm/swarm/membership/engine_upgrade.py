"""Which nodes get another engine, in which order, and what stands against it: found out before the first is drained."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass

from proxmox_swarm.common.errors import CommandFailed, HostError
from proxmox_swarm.host import docker_install
from proxmox_swarm.host.docker_install import Engine
from proxmox_swarm.host.ssh.connection import connect
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.engine import nodes
from proxmox_swarm.swarm.engine.errors import OperationError, SwarmError
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.engine.parallel import as_answered
from proxmox_swarm.swarm.quorum import leadership

CONNECT_TIMEOUT = 5.0
#: For apt's lists to come.
LOOK = 120.0
ELECTION = 15.0
#: From and to which engines number encrypted flows otherwise than all others, which then drop them (moby, buildSPI).
ALONE = (([25, 0, 13], [25, 0, 14]), ([29, 0, 0], [29, 2, 0]))
#: Where a node did not say which engine it has.
UNKNOWN = "unknown"


@dataclass(frozen=True)
class Upgrade:
    """``replaced`` is the engine that is there, by node, where another one takes its place.

    ``managers_last`` come after the workers, the leader last. ``warnings`` say which engines stay as they are, and what does
    not work between old and new ones.
    """

    replaced: Mapping[str, str]
    managers_last: Sequence[str] = ()
    warnings: Sequence[str] = ()


def plan(
    swarm: Swarm, hosts: Sequence[Target], version: str, *, look: Callable[[Target, str], Engine] | None = None
) -> Upgrade:
    """What becomes of the engines of these hosts where they are to have ``version``.

    A host that does not answer counts as one to upgrade: its turn then ends the run. Raises SwarmError where an engine is
    newer already, or where a host's repository has no such version; HostError where a host cannot tell.
    """
    found = dict(as_answered(lambda host: _engine(host, version, look or _look), hosts))
    engines = {host.node: engine for host in hosts if (engine := found[host]) is not None}
    ours = {node: engine for node, engine in engines.items() if engine.from_docker}
    _refuse_downgrade(ours, version)
    due = {node: engine for node, engine in ours.items() if engine.version != version or not engine.whole}
    _refuse_absent(due, version)
    replaced = dict.fromkeys([host.node for host in hosts if host.node not in engines], UNKNOWN)
    replaced |= {node: engine.version or UNKNOWN for node, engine in due.items()}
    turns = _in_turn(swarm) if replaced else ()
    kept = {node: engine for node, engine in engines.items() if node not in ours}
    return Upgrade(replaced, turns, [*_why_kept(kept, version), *_while_mixed(due, version)])


def _look(host: Target, version: str) -> Engine:
    with connect(host, CONNECT_TIMEOUT) as connection:
        return docker_install.look(connection, version, timeout=LOOK)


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
            f"taking engines to docker.version {version}",
            cause=f"newer ones are there ({_listed(newer)}), and an engine is not downgraded: an older one may not read its "
            "data, nor a manager the raft log of the others",
            hint=f"Set docker.version to {newest} or newer. A single node goes back by a higher generation, which rebuilds "
            "it. Nothing was changed.",
        )


def _refuse_absent(engines: Mapping[str, Engine], version: str) -> None:
    without = [node for node, engine in engines.items() if version not in (engine.version, *engine.offered)]
    # Where an installation was cut short there may be no engine, and nobody has looked what there could be.
    if without := [node for node in without if engines[node].version]:
        offered = ", ".join(engines[without[0]].offered[:8]) or "none"
        raise SwarmError(
            f"taking engines to docker.version {version}",
            cause=f"Docker's repository does not have it for {', '.join(without)}; it has {offered}",
            hint="Set docker.version to one of these. Nothing was changed.",
        )


def _listed(versions: Mapping[str, str]) -> str:
    return ", ".join(f"{version} on {node}" for node, version in versions.items())


def _why_kept(engines: Mapping[str, Engine], version: str) -> list[str]:
    """A sentence for each engine that there is, with all nodes that have it."""
    having: dict[Engine, list[str]] = {}
    for node, engine in engines.items():
        having.setdefault(engine, []).append(node)
    return [
        f"{', '.join(those)}: engine {engine.version} is from {engine.package or 'no package'}, not from Docker's "
        f"repository, and stays. For {version} rebuild {'them' if len(those) > 1 else 'it'} (by a new proxmox.image, or a "
        "higher generation) from an image without Docker"
        for engine, those in having.items()
    ]


def _while_mixed(engines: Mapping[str, Engine], version: str) -> list[str]:
    """What is known not to work between the old engines and the new one."""
    if not any(_is_alone(engine.version) != _is_alone(version) for engine in engines.values() if engine.version):
        return []
    return [
        f"encrypted overlays pass nothing between nodes with engine {version} and those that wait for it "
        "(moby/moby#51798), until the last one has it: upgrade when services there may be cut off from each other"
    ]


def _is_alone(version: str) -> bool:
    """Whether an engine numbers encrypted flows in the way of its own that these versions have."""
    return any(first <= _numbers(version) <= last for first, last in ALONE)


def _in_turn(swarm: Swarm) -> Sequence[str]:
    """Those that are at work as managers now, the leader last: each election costs a moment in which nothing can be changed.

    Others keep their place before the workers: a manager that is in trouble is put right first, and a new one joins first.
    """
    limit = swarm.deadline(ELECTION)
    try:
        everyone = nodes.list_nodes(swarm.manager(limit).engine, limit)
    except OperationError:  # nothing is drained then, and a preview can do without
        return ()
    leader = leadership.leader_of(everyone)
    leads = {nodes.address_of(node): node["ID"] == leader for node in everyone if nodes.reachable(node)}
    here = [manager for manager in swarm.managers if manager.address in leads]
    return [manager.node for manager in sorted(here, key=lambda manager: leads[manager.address])]
