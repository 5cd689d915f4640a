"""Copy the Raft state of a running manager. Nothing is stopped or drained, so this works with a single manager."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field

from proxmox_swarm.common import cluster_time
from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.engine.api import EngineApi
from proxmox_swarm.swarm.engine.errors import NoManager, SwarmError
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.engine.node_view import Node
from proxmox_swarm.swarm.engine.retry import retry_until
from proxmox_swarm.swarm.quorum.majority import quorum_of
from proxmox_swarm.swarm.recovery.backup_file import Manifest
from proxmox_swarm.swarm.recovery.state_files import SSH_FILES, Packed, StateFiles

#: Seconds to wait for an election before the managers count as unavailable.
MANAGER_TIMEOUT = 30.0
#: Seconds for a manager's Raft log to catch up with the leader's.
CATCH_UP_TIMEOUT = 30.0


@dataclass(frozen=True)
class Backup:
    """The archive of a manager's swarm directory, and its manifest."""

    manifest: Manifest
    content: bytes = field(repr=False)


def take(swarm: Swarm, *, node: str = "", files: StateFiles = SSH_FILES) -> Backup:
    """Copy the swarm directory of the manager ``node``, by default of the first reachable manager.

    The copy contains every change that was made before this call. Raises NoManager, SwarmError, HostError.
    """
    deadline = swarm.deadline(MANAGER_TIMEOUT)
    engine = swarm.manager(deadline).engine
    target, found = _choose(swarm.managers, retry_until(engine.nodes, deadline), node)
    contents = count(engine, deadline)
    committed = _flush(engine, found.id, deadline)
    disk = files.look(target)
    if disk.recovering:
        raise _failed(target, "a recovery on this node has not finished", "Run `proxmox-swarm recover` again first.")

    def up_to_date_copy() -> Packed | None:
        packed = files.copy(target, disk.root, mark=False)
        if packed.position is None or packed.position.node_id != found.id:
            raise _failed(
                target,
                f"the Raft state on disk does not belong to node {found.id}, which the swarm lists at this address",
                "Run `proxmox-swarm up`, then take the backup again.",
            )
        return packed if packed.position.commit >= committed else None

    packed = swarm.deadline(CATCH_UP_TIMEOUT).poll(up_to_date_copy, 1.0)
    if packed is None:
        raise _failed(
            target,
            f"the node's Raft log has not reached entry {committed} after {CATCH_UP_TIMEOUT:.0f} s",
            "Check `journalctl -u docker` on that node, or choose another manager with --node.",
        )
    return Backup(describe(target, swarm.id, packed, found, contents), packed.data)


def _flush(engine: EngineApi, node_id: str, deadline: Deadline) -> int:
    """Make the managers write their commit index to disk, with an update that changes nothing. Return that index.

    A restore drops the entries after the commit index, and a running manager writes the index only with the next entry
    (etcd raft, MustSync). An object's version is the commit index at its last update (swarmkit raft.go, GetVersion).
    """

    def attempt() -> int:
        node = engine.node(node_id)
        engine.node_update(node_id, node.version, node.raw_spec)
        return engine.node(node_id).version

    return retry_until(attempt, deadline)


def _failed(target: Target, cause: str, hint: str) -> SwarmError:
    return SwarmError("copying the Raft state", target=str(target), cause=cause, hint=hint)


def describe(target: Target, cluster_id: str, packed: Packed, node: Node | None, contents: dict[str, int]) -> Manifest:
    """Return the manifest of a backup. ``node`` is the manager's node object, or None if there is no quorum."""
    return Manifest(
        cluster_id=cluster_id,
        node=target.node,
        address=target.address,
        node_id=packed.position.node_id if packed.position else "",
        engine=node.engine_version if node else "",
        taken=cluster_time.utc().isoformat(timespec="seconds"),
        commit=packed.position.commit if packed.position else 0,
        autolock=packed.locked,
        contents=contents,
        sha256=packed.sha256,
    )


def count(engine: EngineApi, deadline: Deadline) -> dict[str, int]:
    """Count the swarm's services, networks, secrets, configs and nodes. Raises EngineError."""

    def attempt() -> dict[str, int]:
        return {
            "services": len(engine.services()),
            "networks": sum(network.is_swarm_scoped for network in engine.networks()),
            "secrets": len(engine.stored_files("secrets")),
            "configs": len(engine.stored_files("configs")),
            "nodes": len(engine.nodes()),
        }

    return retry_until(attempt, deadline)


def _choose(managers: Sequence[Target], all_nodes: Sequence[Node], requested: str) -> tuple[Target, Node]:
    """Return the manager to copy from, and its node object. Raises NoManager."""
    reachable = {n.address: n for n in all_nodes if n.is_reachable_manager}
    for target in managers:
        if target.address in reachable and requested in ("", target.node):
            return target, reachable[target.address]
    raise NoManager(
        "taking a backup",
        cause=f"{requested or 'no declared manager'} is {'not ' * bool(requested)}reachable ({quorum_of(all_nodes)})",
        hint="Choose another manager, or omit --node." if requested else "Bring the managers back online first.",
    )
