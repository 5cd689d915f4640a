"""Continues a swarm that has lost its quorum from one manager, with `--force-new-cluster`. Each step can be repeated."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.cluster import autolock
from proxmox_swarm.swarm.engine import heartbeat, nodes
from proxmox_swarm.swarm.engine.access import SSH, Access, get_local_swarm_info
from proxmox_swarm.swarm.engine.errors import OperationError, RecoveryRefused, SwarmError, SwarmLocked
from proxmox_swarm.swarm.engine.local import with_port
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.engine.ports import MANAGEMENT
from proxmox_swarm.swarm.engine.retry import persist
from proxmox_swarm.swarm.recovery import locked_key
from proxmox_swarm.swarm.recovery.backup import count
from proxmox_swarm.swarm.recovery.state_files import SSH_FILES, Packed, StateFiles
from proxmox_swarm.swarm.recovery.survey import ManagerObservation

#: Seconds. An init with force answers after about 20 s; dockerd may have much else to start.
FORCE_TIMEOUT = 180.0
#: After forcing, an init overwrites the swarm's spec. Whatever spec it is given, that turns autolock off, and rotates a root
#: CA again that was rotated before (moby convert/swarm.go, MergeSwarmSpecToGRPC). This spec is invalid on purpose: the init
#: ends with an error, and the swarm keeps its own spec.
UNUSABLE_SPEC = {"CAConfig": {"ExternalCAs": [{"Protocol": "none: the swarm keeps its spec"}]}}
#: Seconds in which a dockerd that is restarting gets back, with a leader.
RESTART = 30.0
#: Seconds for nodes to report again, beyond those after which one that is not heard is down.
REATTACH_MARGIN = 27.0


@dataclass(frozen=True)
class Outcome:
    """The swarm after a recovery: its number of objects, and which nodes are ready or missing."""

    contents: dict[str, int]
    ready: tuple[str, ...]
    missing: tuple[str, ...]


def force(
    survivor: ManagerObservation,
    cluster_id: str,
    keep: Callable[[Packed], None],
    *,
    keys: Sequence[str] = (),
    data_path: str = "",
    access: Access = SSH,
    files: StateFiles = SSH_FILES,
) -> None:
    """Make the survivor the only manager of its swarm, from the raft state on its disk.

    First its state is packed, with dockerd stopped, and passed to ``keep``. Then dockerd starts without its swarm, so that it
    contacts no other manager, and is told to force a new cluster. With autolock one of the unlock ``keys`` decrypts its key
    file for that. ``data_path`` is its address for overlay traffic, if it has a separate one. Raises SwarmLocked, SwarmError,
    HostError.
    """
    clear = None
    if survivor.disk is not None and survivor.disk.locked:
        clear = decrypt_key(files.read_key(survivor.target, survivor.root), keys, where=str(survivor.target))
    keep(files.save(survivor.target, survivor.root, detach=True))
    init(survivor, cluster_id, clear, data_path=data_path, access=access, files=files)


def require_own_address(survivor: ManagerObservation, *, access: Access = SSH) -> None:
    """Raise RecoveryRefused for a survivor whose host has lost the address that its engine advertises.

    A force at another address succeeds, but the swarm goes on listing the manager at the old one, and sends its nodes
    there (seen with Docker 29.8.1).
    """
    address = survivor.place.node_address if survivor.place is not None else ""
    if address not in ("", survivor.target.address) and address not in access.addresses(survivor.target):
        raise RecoveryRefused(
            "forcing a new cluster",
            target=str(survivor.target),
            cause=f"the swarm knows this manager at {address}, which its host no longer has",
            hint=f"Give it {address} again and restart Docker there. Nothing was changed.",
        )


def decrypt_key(key_file: bytes, keys: Sequence[str], *, where: str) -> bytes:
    """The key file, decrypted: an engine cannot unlock and force in one step (moby#36852). Raises SwarmLocked."""
    clear = locked_key.decrypt_key_file(key_file, keys)
    if clear is None:
        raise SwarmLocked(
            "decrypting the raft keys",
            target=where,
            cause="autolock has encrypted them, and "
            + ("none of the known unlock keys fits" if keys else "no unlock key is known"),
            hint="Pass the unlock key of that time on standard input, with --key-from-stdin. Nothing was changed.",
        )
    return clear


def init(
    survivor: ManagerObservation,
    cluster_id: str,
    clear: bytes | None = None,
    *,
    data_path: str = "",
    access: Access = SSH,
    files: StateFiles = SSH_FILES,
) -> None:
    """Force a new cluster from the detached raft state on a node, and check by the engine's state that it worked.

    ``clear`` is its decrypted key file, if it was encrypted; the engine encrypts it again when it is the leader.
    """
    target = survivor.target
    if clear is not None:
        files.write_key(target, survivor.root, clear)
    limit = Deadline.after(FORCE_TIMEOUT, access.clock)
    address = with_port(target.address, MANAGEMENT)
    # Without address pool and ports the swarm keeps its own (swarmkit manager.go, becomeLeader).
    addresses = {"ListenAddr": address, "AdvertiseAddr": address, "DataPathAddr": data_path}
    body = {**addresses, "ForceNewCluster": True, "Spec": UNUSABLE_SPEC}
    error: OperationError | None = None
    try:
        access.engine(target).swarm_init(body)
    except OperationError as failed:
        error = failed
    forced = _has_started(access, target) and _leads(access, target, cluster_id, (), limit)
    if not forced:
        raise SwarmError(
            "forcing a new cluster",
            target=str(target),
            cause=error.cause if error else f"no leader after {limit.seconds:.0f} s",
            hint="Check `journalctl -u docker` on that node, then run again. Its raft state is unchanged, and in the backup.",
        )


def was_forced(begun: ManagerObservation, cluster_id: str, keys: Sequence[str] = (), *, access: Access = SSH) -> bool:
    """Whether an unfinished recovery on a node has already forced a new cluster; its dockerd may be restarting now."""
    if begun.disk is None or not begun.recovering or not begun.disk.attached:
        return False
    return _leads(access, begun.target, cluster_id, keys, Deadline.after(RESTART, access.clock))


def finish(
    survivor: ManagerObservation,
    cluster_id: str,
    keys: Sequence[str] = (),
    *,
    access: Access = SSH,
    files: StateFiles = SSH_FILES,
) -> Outcome:
    """Restart dockerd, which keeps the force flag in memory, wait for the nodes to come back, and count the objects.

    With autolock the manager is unlocked with the swarm's current key, or one of ``keys``.
    """
    target = survivor.target
    limit = Deadline.after(FORCE_TIMEOUT, access.clock)
    key = persist(access.engine(target).swarm_unlock_key, limit)
    files.finish(target, survivor.root)
    if not _leads(access, target, cluster_id, [key, *keys], limit):
        raise SwarmError(
            "waiting for the recovered swarm",
            target=str(target),
            cause=f"no leader {limit.seconds:.0f} s after dockerd was restarted",
            hint="Check `journalctl -u docker` on that node, then run again.",
        )
    engine = Swarm([target], cluster_id, access).manager(limit).engine
    contents = count(engine, limit)

    def settled() -> bool | None:
        waited_for = [n for n in persist(engine.nodes, limit) if nodes.role_of(n) == "worker" or nodes.in_raft(n)]
        return True if all(nodes.is_ready(node) for node in waited_for) else None

    Deadline.after(heartbeat.missed_after(engine) + REATTACH_MARGIN, access.clock).poll(settled, 1.0)
    all_nodes = sorted(persist(engine.nodes, limit), key=nodes.hostname_of)
    ready = tuple(nodes.hostname_of(n) for n in all_nodes if nodes.is_ready(n))
    return Outcome(contents, ready, tuple(nodes.hostname_of(n) for n in all_nodes if not nodes.is_ready(n)))


def give_up(begun: ManagerObservation, *, files: StateFiles = SSH_FILES) -> str | None:
    """Undo an unfinished recovery on a node whose swarm has a leader again: the node rejoins with its own state.

    Returns where state from a backup was moved to, if there was any.
    """
    return files.undo(begun.target, begun.root)


def _leads(access: Access, target: Target, cluster_id: str, keys: Sequence[str], limit: Deadline) -> bool:
    """Whether the node becomes a manager of the swarm, with a leader, before the limit. A locked one is unlocked."""

    def check() -> bool | None:
        place = get_local_swarm_info(access, target)
        if place is not None and place.state == "locked" and keys:
            _unlock(access, target, keys)
            return None
        return (place is not None and place.control and not place.error and place.cluster_id == cluster_id) or None

    return limit.poll(check, 0.5) is not None


def _unlock(access: Access, target: Target, keys: Sequence[str]) -> None:
    for key in keys:
        with contextlib.suppress(SwarmLocked):
            autolock.unlock(access, target, key)
            return
    raise SwarmLocked(
        "unlocking the recovered manager",
        target=str(target),
        cause="none of the known unlock keys fits",
        hint="Run again and pass the swarm's unlock key on standard input, with --key-from-stdin: the recovery continues.",
    )


def _has_started(access: Access, target: Target) -> bool:
    """Whether an init may still be in progress although it failed: not if the engine is in no swarm afterwards."""
    place = get_local_swarm_info(access, target)
    return place is None or place.state != "inactive"


def require_off(unseen: Sequence[str], *, given_up: bool) -> None:
    """Raise RecoveryRefused while other managers may still be running, unless the operator confirms that they are not."""
    if unseen and not given_up:
        raise RecoveryRefused(
            "forcing a new cluster",
            cause=f"other managers may still be running: {'; '.join(unseen)}. If so, forcing splits the swarm, and "
            "their changes are lost",
            hint="Power off those machines, or bring them back: with a majority nothing has to be forced. "
            "If they are off or lost for good: --confirm-others-offline.",
        )
