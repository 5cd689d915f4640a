"""After managers were lost: the raft state that is left on every present and former manager, and which one is newest."""

from __future__ import annotations

from collections.abc import Container, Mapping
from dataclasses import dataclass

from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.engine.errors import NoManager, OperationError, RecoveryRefused
from proxmox_swarm.swarm.engine.local import LocalSwarm, local_swarm
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.engine.parallel import all_answers
from proxmox_swarm.swarm.quorum.majority import majority
from proxmox_swarm.swarm.recovery.state_files import SSH_FILES, StateFiles, StateOnDisk

#: Proxmox VE's states of a machine that is certainly not running.
OFF = ("stopped", "absent")


@dataclass(frozen=True)
class ManagerObservation:
    """One manager: its engine's state and what is on its disk, or ``why`` not. ``cluster_id`` is from the disk."""

    target: Target
    place: LocalSwarm | None = None
    disk: StateOnDisk | None = None
    cluster_id: str = ""
    why: str = ""

    @property
    def leads_somewhere(self) -> bool:
        """Whether it is a manager of a swarm that has a leader."""
        return self.place is not None and self.place.manages

    @property
    def could_vote(self) -> bool:
        """Whether it takes part in elections, or will once it has started or is unlocked."""
        if self.disk is None or self.disk.position is None or not self.disk.attached or self.place is None:
            return False
        return self.place.state in ("pending", "locked") or (self.place.state == "active" and self.place.control)

    @property
    def recovering(self) -> bool:
        """Whether a recovery was started here and is not finished."""
        return self.disk is not None and self.disk.recovering

    @property
    def root(self) -> str:
        """The data folder of dockerd, if the host answered."""
        return self.disk.root if self.disk is not None else ""

    def __str__(self) -> str:
        engine = f"engine {self.place.state}" if self.place is not None else "engine does not answer"
        if self.disk is None:
            return f"does not answer: {self.why}"
        if self.place is not None and self.place.control and not self.leads_somewhere:
            engine += ", no leader"
        found = str(self.disk.position) if self.disk.position else "no raft state"
        mark = "; a recovery is in progress here" if self.recovering else ""
        return f"{engine}; {found}{mark}{'; locked' if self.disk.locked else ''}"


@dataclass(frozen=True)
class Survey:
    """What was found of swarm ``cluster_id`` on its managers. A node that may have one of two addresses is listed twice."""

    cluster_id: str
    sights: tuple[ManagerObservation, ...]

    def of(self, name: str) -> ManagerObservation:
        """What was found on this node, at the address that answered if one did. Raises ValueError for an unknown node."""
        return max((s for s in self.sights if s.target.node == name), key=lambda s: s.disk is not None)

    @property
    def mine(self) -> list[ManagerObservation]:
        """The managers with raft state of this swarm."""
        return [s for s in self.sights if s.disk is not None and s.disk.position and s.cluster_id == self.cluster_id]

    @property
    def working(self) -> ManagerObservation | None:
        """A manager of this swarm that has a leader."""
        return next((s for s in self.mine if s.leads_somewhere), None)

    @property
    def begun(self) -> ManagerObservation | None:
        """The manager on which a recovery was started and is not finished."""
        return next((s for s in self.mine if s.recovering), None)

    @property
    def named(self) -> frozenset[str]:
        """The addresses of all managers that any of them lists."""
        return frozenset(address for s in self.mine if s.place is not None for address in s.place.managers)

    def survivor(self, barred: Container[str] = ()) -> ManagerObservation:
        """The manager with the newest raft state; of several equal ones the first declared.

        ``barred`` names the nodes that may not be managers. Raises NoManager, RecoveryRefused.
        """
        candidates = [s for s in self.mine if s.target.node not in barred]
        if self.mine and not candidates:
            raise RecoveryRefused(
                "forcing a new cluster",
                cause=f"only {', '.join(s.target.node for s in self.mine)} has the swarm's raft state, and its label "
                'CAN_BECOME_MANAGER is "false"',
                hint='Set the label to "true" in the settings and run this again, or restore a backup on a manager.',
            )
        if not candidates:
            raise NoManager(
                f"looking for the raft state of swarm {self.cluster_id}",
                cause="; ".join(f"{s.target}: {s}" for s in self.sights),
                hint="No manager has its raft state any more. Restore a backup: `proxmox-swarm restore FILE --node NODE`.",
            )
        return max(candidates, key=lambda s: s.disk.position)  # type: ignore[union-attr, arg-type, return-value]

    def refuse_while_alive(self) -> None:
        """Raise RecoveryRefused while a majority answers, with or without a leader: forcing would split the swarm."""
        working = self.working
        if working is not None:
            raise RecoveryRefused(
                "forcing a new cluster",
                target=str(working.target),
                cause=f"swarm {self.cluster_id} has a leader, so it has not lost its quorum",
                hint="There is nothing to recover: `proxmox-swarm up` repairs single nodes. If managers failed just now, run "
                "again in a minute: a leader needs some seconds to notice.",
            )
        voters = [s for s in self.mine if s.could_vote]
        # As many managers as the engines list; if none does, as many as an `up` has completed for.
        size = len(self.named) or len({s.target.node for s in self.sights if s.target.host_key})
        if len(voters) >= majority(size):
            locked = [s.target.node for s in voters if s.place is not None and s.place.state == "locked"]
            raise RecoveryRefused(
                "forcing a new cluster",
                cause=f"{', '.join(str(s.target) for s in voters)} answer: a majority, which can elect a leader by itself",
                hint=f"Unlock {', '.join(locked)}: `proxmox-swarm unlock`."
                if locked
                else "Check that port 2377/tcp is open between them, and `journalctl -u docker` on each.",
            )

    def not_shown_off(self, survivor: ManagerObservation, power: Mapping[str, str]) -> list[str]:
        """The other managers that may still be running although they do not answer, each with what is known of it.

        ``power`` is Proxmox VE's state of each node's machine: ``stopped`` and ``absent`` prove that it is off. A node that
        answers at another of its addresses is not among them.
        """
        seen = {s.target.node for s in self.sights if s.disk is not None}
        unseen = [
            f"{s.target} ({s.why}; {power.get(s.target.node, 'state of its machine unknown')})"
            for s in self.sights
            if s.target.node not in {survivor.target.node, *seen} and power.get(s.target.node) not in OFF
        ]
        known = {s.target.address for s in self.sights}
        return unseen + [f"{address} (not managed by this stack)" for address in sorted(self.named - known)]


def survey(swarm: Swarm, *, files: StateFiles = SSH_FILES) -> Survey:
    """Ask every manager's engine and read its disk, in parallel. A host that does not answer is a result too.

    Pass all managers that may be running, declared or not. One without a host key is not asked: no `up` has completed for
    it. Takes up to 20 s after a lost quorum, because an engine looks for a leader that long before it answers.
    """

    def look(target: Target) -> ManagerObservation:
        if not target.host_key:
            return ManagerObservation(target, why="no host key known, because no `up` has completed for it")
        try:
            disk = files.look(target)
            cluster = swarm.access.cluster_on_disk(target, disk.root)
        except OperationError as error:
            return ManagerObservation(target, why=error.cause.partition("\n")[0] or error.action)
        try:
            place = local_swarm(swarm.access.engine(target).info())
        except OperationError as error:
            return ManagerObservation(target, None, disk, cluster, error.cause.partition("\n")[0])
        return ManagerObservation(target, place, disk, cluster)

    return Survey(swarm.id, tuple(all_answers(look, list(swarm.managers))))
