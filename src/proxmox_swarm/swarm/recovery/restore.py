"""Restores the raft state of a backup on its node, and continues the swarm from there. Each step can be repeated."""

from __future__ import annotations

from collections.abc import Sequence

from proxmox_swarm.swarm.engine.access import SSH, Access
from proxmox_swarm.swarm.engine.errors import BackupUnusable, ForeignSwarm, HostError, RecoveryRefused
from proxmox_swarm.swarm.recovery import force_new_cluster
from proxmox_swarm.swarm.recovery.backup_file import Manifest
from proxmox_swarm.swarm.recovery.state_files import SSH_FILES, Packed, StateFiles, key_in
from proxmox_swarm.swarm.recovery.survey import ManagerObservation, Survey


def check(manifest: Manifest, cluster_id: str, node: str) -> None:
    """Raise BackupUnusable unless the backup is of this swarm and of this node."""
    action = f"restoring the backup of {manifest.taken}"
    if manifest.cluster_id != cluster_id:
        raise BackupUnusable(
            action,
            cause=f"it was taken from swarm {manifest.cluster_id}, and this stack's swarm is {cluster_id}",
            hint="Select the stack of that swarm with --stack. Nothing was changed.",
        )
    if manifest.node != node:
        raise BackupUnusable(
            f"{action} on {node}",
            cause=f"it was taken on {manifest.node}, and its node id and certificate are valid for that node only",
            hint=f"Restore it with --node {manifest.node}; that machine may be a new one. Nothing was changed.",
        )


def refuse(
    found: Survey, sight: ManagerObservation, manifest: Manifest, *, discard_newer: bool, make_machine: str
) -> None:
    """Raise unless the backup may be restored on this node now: the swarm is lost, and no newer state is left.

    ``make_machine`` is the command that creates the node's machine, for the hint if there is none; "" for an existing host.
    Raises RecoveryRefused, HostError, ForeignSwarm.
    """
    found.refuse_while_alive()
    if sight.disk is None:
        raise HostError(
            "restoring raft state",
            target=str(sight.target),
            cause=sight.why,
            hint=f"Create its machine first: `{make_machine}`. It is expected to end with the error `looking for a manager`. "
            "Then restore again."
            if make_machine
            else "Switch the host on. If it was reinstalled, install Docker there and put its new hostKey into the settings. "
            "Then restore again.",
        )
    if sight.cluster_id not in ("", found.cluster_id):
        raise ForeignSwarm(
            "restoring raft state",
            target=str(sight.target),
            cause=f"the node is in another swarm, {sight.cluster_id}",
            hint="Remove it from that swarm first. Nothing was changed.",
        )
    newer = [s for s in found.mine if s.disk and s.disk.position and s.disk.position.commit > manifest.commit]
    if newer and not discard_newer:
        raise RecoveryRefused(
            "restoring raft state",
            cause=f"managers have newer state than the backup, which ends at entry {manifest.commit}: "
            + ", ".join(f"{s.target}: {s}" for s in newer),
            hint="`proxmox-swarm recover` continues from the newest state. To go back to the backup anyway: --discard-newer.",
        )


def put(
    sight: ManagerObservation,
    cluster_id: str,
    manifest: Manifest,
    content: bytes,
    clear: bytes | None,
    *,
    data_path: str = "",
    access: Access = SSH,
    files: StateFiles = SSH_FILES,
) -> str | None:
    """Put the state in place and force a new cluster from it. Returns where the previous state was moved to.

    ``clear`` is the backup's decrypted key file, if it was encrypted. ``data_path`` is the node's address for overlay
    traffic, if it has a separate one. Raises SwarmError, HostError.
    """
    aside = files.put(sight.target, sight.root, Packed(content, manifest.sha256))
    force_new_cluster.init(sight, cluster_id, clear, data_path=data_path, access=access, files=files)
    return aside


def clear_key(manifest: Manifest, content: bytes, keys: Sequence[str]) -> bytes | None:
    """The backup's key file, decrypted; None if it is not encrypted. Raises SwarmLocked."""
    if not manifest.autolock:
        return None
    return force_new_cluster.decrypt_key(key_in(content), keys, where=f"the backup of {manifest.taken}")
