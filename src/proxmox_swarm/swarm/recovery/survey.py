"""Inspect the Raft state on all current and former managers after a quorum loss, and find the newest."""

from __future__ import annotations

from collections.abc import Container, Mapping
from dataclasses import dataclass

from proxmox_swarm.common.plural import form
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.engine.errors import NoManager, OperationError, RecoveryRefused
from proxmox_swarm.swarm.engine.local import LocalSwarm
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.engine.parallel import map_parallel
from proxmox_swarm.swarm.quorum.majority import majority
from proxmox_swarm.swarm.recovery.state_files import SSH_FILES, StateFiles, StateOnDisk

#: The Proxmox VE states that prove that a VM is not running.
OFF = ("stopped", "absent")


@dataclass(frozen=True)
class ManagerObservation:
    """One manager's engine state and on-disk state. ``why`` explains a missing value; ``cluster_id`` is from the disk."""

    target: Target
    place: LocalSwarm | None = None
    disk: StateOnDisk | None = None
    cluster_id: str = ""
    why: str = ""

    @property
    def has_leader(self) -> bool:
        """Whether the node is a manager of any swarm that has a leader."""
        return self.place is not None and self.place.manages

    @property
    def could_vote(self) -> bool:
        """Whether the node takes part in elections, or will once it has started or is unlocked."""
        if self.disk is None or self.disk.position is None or not self.disk.attached or self.place is None:
            return False
        return self.place.state in ("pending", "locked") or (self.place.state == "active" and self.place.control)

    @property
    def recovering(self) -> bool:
        """Whether a recovery was started on this node and is unfinished."""
        return self.disk is not None and self.disk.recovering

    @property
    def root(self) -> str:
        """The data directory of dockerd, or "" if the node is unreachable."""
        return self.disk.root if self.disk is not None else ""

    def __str__(self) -> str:
        engine = f"engine {self.place.state}" if self.place is not None else "engine does not answer"
        if self.disk is None:
            return f"does not answer: {self.why}"
        if self.place is not None and self.place.control and not self.has_leader:
            engine += ", no leader"
        found = str(self.disk.position) if self.disk.position else "no Raft state"
        mark = "; a recovery is in progress on this node" if self.recovering else ""
        return f"{engine}; {found}{mark}{'; locked' if self.disk.locked else ''}"


@dataclass(frozen=True)
class Survey:
    """The observations of all managers of swarm ``cluster_id``. A node with two possible addresses is listed twice."""

    cluster_id: str
    observations: tuple[ManagerObservation, ...]

    def of(self, name: str) -> ManagerObservation:
        """Return a node's observation, preferring the address that responded. Raises ValueError for an unknown node."""
        return max((s for s in self.observations if s.target.node == name), key=lambda s: s.disk is not None)

    @property
    def with_raft_state(self) -> list[ManagerObservation]:
        """The managers that have Raft state of this swarm."""
        return [
            s for s in self.observations if s.disk is not None and s.disk.position and s.cluster_id == self.cluster_id
        ]

    @property
    def working(self) -> ManagerObservation | None:
        """A manager of this swarm that has a leader, or None."""
        return next((s for s in self.with_raft_state if s.has_leader), None)

    @property
    def unfinished(self) -> ManagerObservation | None:
        """The manager with an unfinished recovery, or None."""
        return next((s for s in self.with_raft_state if s.recovering), None)

    @property
    def named(self) -> frozenset[str]:
        """The manager addresses that any of this swarm's managers reports."""
        return frozenset(address for s in self.with_raft_state if s.place is not None for address in s.place.managers)

    def survivor(self, barred: Container[str] = ()) -> ManagerObservation:
        """Return the manager with the newest Raft state. In a tie, the first declared manager wins.

        ``barred`` names the nodes that are not allowed to be managers. Raises NoManager, RecoveryRefused.
        """
        candidates = [s for s in self.with_raft_state if s.target.node not in barred]
        if self.with_raft_state and not candidates:
            raise RecoveryRefused(
                "forcing a new cluster",
                cause=f"only {', '.join(s.target.node for s in self.with_raft_state)} "
                f"{form(self.with_raft_state, 'has', 'have')} the swarm's "
                f'Raft state, and {form(self.with_raft_state, "its", "their")} label CAN_BECOME_MANAGER is "false"',
                hint='Set the label to "true" in the settings and run this command again, or restore a backup on a manager.',
            )
        if not candidates:
            raise NoManager(
                f"looking for the Raft state of swarm {self.cluster_id}",
                cause="; ".join(f"{s.target}: {s}" for s in self.observations),
                hint="No reachable manager has this swarm's Raft state. Restore a backup: "
                "`proxmox-swarm restore FILE --node NODE`.",
            )
        return max(candidates, key=lambda s: s.disk.position)  # type: ignore[union-attr, arg-type, return-value]

    def require_quorum_lost(self) -> None:
        """Raise RecoveryRefused if a majority responds, with or without a leader: forcing would split the swarm."""
        working = self.working
        if working is not None:
            raise RecoveryRefused(
                "forcing a new cluster",
                target=str(working.target),
                cause=f"swarm {self.cluster_id} has a leader, so it has not lost its quorum",
                hint="There is nothing to recover; `proxmox-swarm up` repairs individual nodes. If managers have only just "
                "failed, run this command again in a minute, because the leader takes some seconds to notice.",
            )
        voters = [s for s in self.with_raft_state if s.could_vote]
        # Count the managers that the engines list. If they list none, count those for which an `up` has completed.
        size = len(self.named) or len({s.target.node for s in self.observations if s.target.host_key})
        if len(voters) >= majority(size):
            locked = [s.target.node for s in voters if s.place is not None and s.place.state == "locked"]
            raise RecoveryRefused(
                "forcing a new cluster",
                cause="a majority of the managers responds, and can elect a leader without a recovery: "
                + ", ".join(str(s.target) for s in voters),
                hint=f"Unlock {', '.join(locked)}: `proxmox-swarm unlock`."
                if locked
                else "Check that port 2377/tcp is open between the managers, and check `journalctl -u docker` on each.",
            )

    def possibly_running(self, survivor: ManagerObservation, power: Mapping[str, str]) -> list[str]:
        """Describe the other managers that do not respond but may still be running.

        ``power`` maps node names to the Proxmox VE state of their VMs; ``stopped`` and ``absent`` prove that a VM is
        off. A node that responds at another of its addresses is omitted.
        """
        responding = {s.target.node for s in self.observations if s.disk is not None}
        unconfirmed = [
            f"{s.target} ({s.why}; {power.get(s.target.node, 'power state unknown')})"
            for s in self.observations
            if s.target.node not in {survivor.target.node, *responding} and power.get(s.target.node) not in OFF
        ]
        known = {s.target.address for s in self.observations}
        return unconfirmed + [f"{address} (not managed by this stack)" for address in sorted(self.named - known)]


def survey(swarm: Swarm, *, files: StateFiles = SSH_FILES) -> Survey:
    """Query every manager's engine and disk in parallel. An unreachable manager is recorded, not raised as an error.

    Pass all managers that may be running, declared or not. A manager without a host key is skipped, because no `up` has
    completed for it. Takes up to 20 s after a quorum loss, because an engine waits that long for a leader.
    """

    def inspect(target: Target) -> ManagerObservation:
        if not target.host_key:
            return ManagerObservation(target, why="no host key known, because no `up` has completed for this node")
        try:
            disk = files.look(target)
            cluster = swarm.access.cluster_on_disk(target, disk.root)
        except OperationError as error:
            return ManagerObservation(target, why=error.cause.partition("\n")[0] or error.action)
        try:
            local = swarm.access.engine(target).info()
        except OperationError as error:
            return ManagerObservation(target, None, disk, cluster, error.cause.partition("\n")[0])
        return ManagerObservation(target, local, disk, cluster)

    return Survey(swarm.id, tuple(map_parallel(inspect, list(swarm.managers))))
