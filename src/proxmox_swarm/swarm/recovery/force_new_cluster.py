"""Recover a swarm without a quorum from one manager, using `--force-new-cluster`. Each step can be repeated."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.cluster import autolock
from proxmox_swarm.swarm.engine import heartbeat
from proxmox_swarm.swarm.engine.access import SSH, Access, get_local_swarm_info
from proxmox_swarm.swarm.engine.errors import OperationError, RecoveryRefused, SwarmError, SwarmLocked
from proxmox_swarm.swarm.engine.local import with_port
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.engine.ports import MANAGEMENT
from proxmox_swarm.swarm.engine.retry import retry_until
from proxmox_swarm.swarm.recovery import locked_key
from proxmox_swarm.swarm.recovery.backup import count
from proxmox_swarm.swarm.recovery.state_files import SSH_FILES, Packed, StateFiles
from proxmox_swarm.swarm.recovery.survey import ManagerObservation

#: Seconds for a forced init. It normally takes about 20 s, but dockerd may have many containers to start.
FORCE_TIMEOUT = 180.0
#: A forced init ends by overwriting the swarm's spec. With any valid spec, that turns autolock off and rotates a
#: previously rotated root CA again (moby convert/swarm.go, MergeSwarmSpecToGRPC). This spec is deliberately invalid, so
#: the last step fails and the swarm keeps its own spec.
UNUSABLE_SPEC = {"CAConfig": {"ExternalCAs": [{"Protocol": "none: the swarm keeps its spec"}]}}
#: Seconds for a restarting dockerd to come back and have a leader.
RESTART_TIMEOUT = 30.0
#: Seconds for nodes to reconnect, in addition to the heartbeat timeout.
REATTACH_MARGIN = 27.0


@dataclass(frozen=True)
class Outcome:
    """The swarm after a recovery: its object counts, and the names of the ready and the missing nodes."""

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
    """Make the survivor the only manager of its swarm, using the Raft state on its disk.

    First the state is archived with dockerd stopped, and passed to ``keep``. Then dockerd starts without its swarm, so
    that it contacts no other manager, and forces a new cluster. With autolock, one of the unlock ``keys`` must decrypt
    the key file. ``data_path`` is the node's separate address for overlay traffic, if any.
    Raises SwarmLocked, SwarmError, HostError.
    """
    clear = None
    if survivor.disk is not None and survivor.disk.locked:
        clear = decrypt_key(files.read_key(survivor.target, survivor.root), keys, where=str(survivor.target))
    keep(files.save(survivor.target, survivor.root, detach=True))
    init(survivor, cluster_id, clear, data_path=data_path, access=access, files=files)


def require_own_address(survivor: ManagerObservation, *, access: Access = SSH) -> None:
    """Raise RecoveryRefused if the survivor's host no longer has the address that its engine advertises.

    Forcing a cluster at another address succeeds, but the swarm keeps listing the old address and directs its nodes
    there (seen with Docker 29.8.1).
    """
    address = survivor.place.node_address if survivor.place is not None else ""
    if address not in ("", survivor.target.address) and address not in access.addresses(survivor.target):
        raise RecoveryRefused(
            "forcing a new cluster",
            target=str(survivor.target),
            cause=f"the swarm lists this manager at {address}, which its host no longer has",
            hint=f"Assign {address} to the host again and restart Docker on it. Nothing was changed.",
        )


def decrypt_key(key_file: bytes, keys: Sequence[str], *, where: str) -> bytes:
    """Return the decrypted key file. An engine cannot unlock and force in one step (moby#36852). Raises SwarmLocked."""
    clear = locked_key.decrypt_key_file(key_file, keys)
    if clear is None:
        raise SwarmLocked(
            "decrypting the Raft keys",
            target=where,
            cause="the keys are encrypted by autolock, and "
            + ("none of the known unlock keys fits" if keys else "no unlock key is known"),
            hint="Use --key-from-stdin to pass the unlock key that was valid when this Raft state was written. "
            "Nothing was changed.",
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
    """Force a new cluster from the detached Raft state on a node, and verify the result from the engine's state.

    ``clear`` is the decrypted key file, or None without autolock. The engine encrypts it again once it is the leader.
    """
    target = survivor.target
    if clear is not None:
        files.write_key(target, survivor.root, clear)
    deadline = Deadline.after(FORCE_TIMEOUT, access.clock)
    address = with_port(target.address, MANAGEMENT)
    # If the address pool and ports are omitted, the swarm keeps its own (swarmkit manager.go, becomeLeader).
    addresses = {"ListenAddr": address, "AdvertiseAddr": address, "DataPathAddr": data_path}
    body = {**addresses, "ForceNewCluster": True, "Spec": UNUSABLE_SPEC}
    error: OperationError | None = None
    try:
        access.engine(target).swarm_init(body)
    except OperationError as failed:
        error = failed
    forced = _has_started(access, target) and _becomes_working_manager(access, target, cluster_id, (), deadline)
    if not forced:
        raise SwarmError(
            "forcing a new cluster",
            target=str(target),
            cause=error.cause if error else f"no leader after {deadline.seconds:.0f} s",
            hint="Check `journalctl -u docker` on that node, then run this command again. The node's Raft state is "
            "unchanged, and the backup contains a copy.",
        )


def was_forced(manager: ManagerObservation, cluster_id: str, keys: Sequence[str] = (), *, access: Access = SSH) -> bool:
    """Return whether an unfinished recovery has already forced a new cluster. Waits for dockerd if it is restarting."""
    if manager.disk is None or not manager.recovering or not manager.disk.attached:
        return False
    return _becomes_working_manager(
        access, manager.target, cluster_id, keys, Deadline.after(RESTART_TIMEOUT, access.clock)
    )


def finish(
    survivor: ManagerObservation,
    cluster_id: str,
    keys: Sequence[str] = (),
    *,
    access: Access = SSH,
    files: StateFiles = SSH_FILES,
) -> Outcome:
    """Restart dockerd to clear the force flag from memory, wait for the nodes to reconnect, and count the objects.

    With autolock the manager is unlocked with the swarm's current key, or one of ``keys``.
    """
    target = survivor.target
    deadline = Deadline.after(FORCE_TIMEOUT, access.clock)
    key = retry_until(access.engine(target).swarm_unlock_key, deadline)
    files.finish(target, survivor.root)
    if not _becomes_working_manager(access, target, cluster_id, [key, *keys], deadline):
        raise SwarmError(
            "waiting for the recovered swarm",
            target=str(target),
            cause=f"no leader {deadline.seconds:.0f} s after dockerd was restarted",
            hint="Check `journalctl -u docker` on that node, then run this command again.",
        )
    engine = Swarm([target], cluster_id, access).manager(deadline).engine
    contents = count(engine, deadline)

    def settled() -> bool | None:
        expected = [n for n in retry_until(engine.nodes, deadline) if n.role == "worker" or n.in_raft]
        return True if all(node.is_ready for node in expected) else None

    Deadline.after(heartbeat.missed_after(engine) + REATTACH_MARGIN, access.clock).poll(settled, 1.0)
    all_nodes = sorted(retry_until(engine.nodes, deadline), key=lambda node: node.hostname)
    ready = tuple(n.hostname for n in all_nodes if n.is_ready)
    return Outcome(contents, ready, tuple(n.hostname for n in all_nodes if not n.is_ready))


def abort(manager: ManagerObservation, *, files: StateFiles = SSH_FILES) -> str | None:
    """Undo an unfinished recovery on a node whose swarm has a leader again, so it rejoins with its own Raft state.

    Returns the path to which restored backup state was moved, or None if there was none.
    """
    return files.undo(manager.target, manager.root)


def _becomes_working_manager(
    access: Access, target: Target, cluster_id: str, keys: Sequence[str], deadline: Deadline
) -> bool:
    """Return whether the node becomes a working manager of the swarm before the deadline. Unlocks it if necessary."""

    def check() -> bool | None:
        local = get_local_swarm_info(access, target)
        if local is not None and local.state == "locked" and keys:
            _unlock(access, target, keys)
            return None
        return (local is not None and local.control and not local.error and local.cluster_id == cluster_id) or None

    return deadline.poll(check, 0.5) is not None


def _unlock(access: Access, target: Target, keys: Sequence[str]) -> None:
    for key in keys:
        with contextlib.suppress(SwarmLocked):
            autolock.unlock(access, target, key)
            return
    raise SwarmLocked(
        "unlocking the recovered manager",
        target=str(target),
        cause="none of the known unlock keys fits",
        hint="To continue the recovery, run this command again with --key-from-stdin and pass the swarm's unlock key.",
    )


def _has_started(access: Access, target: Target) -> bool:
    """Return whether an init that returned an error may still be running. False if the engine is in no swarm."""
    local = get_local_swarm_info(access, target)
    return local is None or local.state != "inactive"


def require_off(unseen: Sequence[str], *, given_up: bool) -> None:
    """Raise RecoveryRefused while other managers may still be running, unless the operator confirms that they are not."""
    if unseen and not given_up:
        raise RecoveryRefused(
            "forcing a new cluster",
            cause=f"other managers may still be running: {'; '.join(unseen)}. If they are, forcing a new cluster splits "
            "the swarm, and their changes are lost",
            hint="Power off those machines, or bring them back online: with a quorum, no recovery is needed. "
            "If they are powered off or permanently lost, add --confirm-others-offline.",
        )
