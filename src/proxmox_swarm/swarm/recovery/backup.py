"""Takes a backup of the raft state, from a manager that the quorum can spare for a moment."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.engine import nodes
from proxmox_swarm.swarm.engine.api import EngineApi, Json
from proxmox_swarm.swarm.engine.errors import QuorumAtRisk, SwarmError
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.engine.retry import persist
from proxmox_swarm.swarm.membership.maintenance import with_node_drained
from proxmox_swarm.swarm.quorum.majority import can_pause, quorum_of
from proxmox_swarm.swarm.recovery.backup_file import Manifest
from proxmox_swarm.swarm.recovery.state_files import SSH_FILES, Packed, StateFiles

#: Seconds to wait for an election before the managers count as unavailable.
ELECTION = 30.0
KINDS = ("services", "networks", "secrets", "configs")


@dataclass(frozen=True)
class Backup:
    """The backup, and for how many seconds dockerd was stopped."""

    manifest: Manifest
    content: bytes = field(repr=False)
    down: float


def take(
    swarm: Swarm,
    *,
    node: str = "",
    stop_decisions: bool = False,
    drain_timeout: float,
    back_timeout: float,
    files: StateFiles = SSH_FILES,
) -> Backup:
    """Pack the swarm folder of one manager while its dockerd is stopped, and wait until the manager is back.

    ``node`` names the manager; by default it is one that is not the leader. It is drained for that time, under the cluster's
    lock, and only if the others keep a majority. With one or two managers there is none: ``stop_decisions`` accepts that the
    swarm has no quorum for that time. Raises QuorumAtRisk, NoManager, DrainTimeout, SwarmError, HostError.
    """
    limit = swarm.deadline(ELECTION)
    engine = swarm.manager(limit).engine
    target, found = _choose(swarm.managers, persist(engine.nodes, limit), node, stop_decisions=stop_decisions)
    contents = count(engine, limit)
    packed: list[Packed] = []

    def pack() -> None:
        packed.append(files.save(target, files.look(target).root))

    with_node_drained(swarm, target, pack, drain_timeout=drain_timeout, back_timeout=back_timeout)
    content = packed[0]
    if content.position is None or content.position.node_id != found["ID"]:
        raise SwarmError(
            "packing the raft state",
            target=str(target),
            cause=f"the state on its disk is not that of node {found['ID']}, which the swarm lists at this address",
            hint="Run `proxmox-swarm up`, then take the backup again.",
        )
    return Backup(describe(target, swarm.id, content, found, contents), content.data, content.down)


def describe(target: Target, cluster_id: str, packed: Packed, node: Json, contents: dict[str, int]) -> Manifest:
    """The manifest of a backup. ``node`` is the engine's node object, ``{}`` if no manager can be asked for it."""
    engine = (node.get("Description") or {}).get("Engine") or {}
    return Manifest(
        cluster_id=cluster_id,
        node=target.node,
        address=target.address,
        node_id=packed.position.node_id if packed.position else "",
        engine=str(engine.get("EngineVersion") or ""),
        taken=datetime.now(UTC).isoformat(timespec="seconds"),
        commit=packed.position.commit if packed.position else 0,
        autolock=packed.locked,
        contents=contents,
        sha256=packed.sha256,
    )


def count(engine: EngineApi, limit: Deadline) -> dict[str, int]:
    """The number of the swarm's services, networks, secrets, configs and nodes. Raises EngineError."""
    found = {kind: persist(lambda kind=kind: engine.listing(kind), limit) for kind in KINDS}  # type: ignore[misc]
    counts = {kind: len(listed) for kind, listed in found.items()}
    counts["networks"] = sum(network.get("Scope") == "swarm" for network in found["networks"])
    return {**counts, "nodes": len(persist(engine.nodes, limit))}


def _choose(
    managers: Sequence[Target], all_nodes: Sequence[Json], wanted: str, *, stop_decisions: bool
) -> tuple[Target, Json]:
    """The manager to take it from: the one whose absence disturbs least. Raises QuorumAtRisk."""
    quorum = quorum_of(all_nodes)
    at = {target.address: target for target in managers}
    usable = [n for n in all_nodes if nodes.reachable(n) and nodes.address_of(n) in at]
    if quorum.managers <= 2 and not stop_decisions:
        raise QuorumAtRisk(
            "taking a backup",
            cause=f"{quorum}: while one of them is stopped, the swarm has no quorum and accepts no changes",
            hint="It takes some seconds, and containers keep running. To accept it: --allow-quorum-loss.",
        )
    if quorum.managers > 2:  # stopping the leader would cost an election
        usable = [n for n in usable if not n["ManagerStatus"].get("Leader")]
    usable = [n for n in usable if not wanted or at[nodes.address_of(n)].node == wanted]
    usable.sort(key=lambda n: (nodes.availability_of(n) != "drain", bool(n["ManagerStatus"].get("Leader"))))
    if not usable:
        raise QuorumAtRisk(
            "taking a backup",
            cause=f"{wanted} is the leader, or not a reachable manager ({quorum})"
            if wanted
            else f"no declared manager is reachable, apart from the leader ({quorum})",
            hint="Choose another manager, or leave out --node." if wanted else "Bring the other managers back first.",
        )
    reason = can_pause(quorum, reachable=True)
    if reason is not None:
        raise QuorumAtRisk(
            "taking a backup", cause=reason, hint="Bring the other managers back first. Nothing was changed."
        )
    return at[nodes.address_of(usable[0])], usable[0]
