"""Suggest one command for the most urgent problem in a swarm's status."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from proxmox_swarm.common import hints, manual
from proxmox_swarm.swarm.quorum.majority import majority
from proxmox_swarm.swarm.status.report import NodeStatus, Problem, Status

#: What `up` refuses or cannot see: who is to look at the node, and where it is written what to do then.
BY_HAND = {
    "foreign": f"whose swarm is it? `up` leaves it alone: {manual.page('troubleshooting#node-is-in-another-swarm')}",
    "twin": "which node does it say it is? `up` cannot tell whose that is: "
    f"{manual.page('troubleshooting#two-engines-with-one-node-identity')}",
}
#: Errors of a task whose container ran (moby daemon/cluster/executor/container).
_IN_CONTAINER = ("non-zero exit", "unhealthy container")


def next_step(status: Status, stack: str, *, undeclared: str = "report") -> str:
    """Return the command for the most urgent problem, with the reason.

    ``undeclared`` is what is declared for members that this stack does not manage: report or remove.
    """
    commands = _Commands(status, stack, undeclared)
    if status.problems:
        problem = status.problems[0]
        step = commands.of[problem.kind](problem)
        moved = [node.name for node in status.nodes if node.declared is not None and node.declared.new_address]
        if moved and step.startswith(f"{commands.up}    "):
            return f"{commands.ours('plan')}    first: `up` would also change the address of {', '.join(moved)}"
        return step
    if status.warnings:
        return f"{commands.ours('plan')}    shows in full what cannot be read"
    drained = [node.name for node in status.nodes if node.drain_reason is not None]
    if drained:
        return f"{commands.ours('undrain', drained[0])}    when the work on {drained[0]} is done"
    if status.ca_rotation:
        return f"{commands.ours('status')}    in a minute: the CA rotation has to end"
    if status.uneven:
        return (
            f"{commands.ours('rebalance')}    RESTARTS the tasks of {', '.join(status.uneven)}, if that is worth it now"
        )
    if status.enrolled:
        return f"{commands.ours('enroll', 'adopt')}    writes {', '.join(status.enrolled)} into the settings"
    return "nothing needs doing"


class _Commands:
    """The commands by kind of problem."""

    def __init__(self, status: Status, stack: str, undeclared: str) -> None:
        self.status = status
        self.removes = undeclared == "remove"
        self.stack = stack
        self.up = hints.up(stack)
        self.of: dict[str, Callable[[Problem], str]] = {
            "quorum": self._quorum,
            "machine": lambda p: self._machine([n for n in self.status.silent if n.name == p.subject]),
            "engine": lambda p: self._engine(next(n for n in self.status.nodes if n.name == p.subject)),
            "locked": lambda _: self._unlock(),
            "member": self._member,
            "drifted": self._drifted,
            "certificate": lambda p: self.on(p.subject, "sudo journalctl -u docker -g certificate"),
            "disk": self._disk,
            "service": self._service,
            "enrolled": self._enrolled,
            "undeclared": self._undeclared,
        }

    def ours(self, *words: str) -> str:
        """A ``proxmox-swarm`` command for this stack."""
        return hints.command(self.stack, *words)

    def on(self, node: str, command: str) -> str:
        """A command on a node."""
        return f"{self.ours('connect', node)} -- {command}"

    def _drifted(self, problem: Problem) -> str:
        return f"{self.up}    puts {problem.subject} back to what is declared"

    def _service(self, _: Problem) -> str:
        """First what `up` repairs, since other services may fail for it; then the service with the fewest tasks left."""
        wrong = [service for service in self.status.services or () if not service.whole]
        if undone := [service.name for service in wrong if service.needs_up and service.rolled_back]:
            return f"{self.ours('plan')}    first: `up` may undo the rollback of {', '.join(undone)}"
        if names := [service.name for service in wrong if service.needs_up]:
            return f"{self.up}    runs {', '.join(names)} as declared"
        drifted = next((problem for problem in self.status.problems if problem.kind == "drifted"), None)
        if drifted is not None and any(service.no_place for service in wrong):
            return self._drifted(drifted)
        worst = min(wrong, key=lambda service: service.running / max(service.wanted, 1))
        if worst.stuck and not worst.rolled_back:
            back = self.ours("stacks", "rollback", worst.name)
            return f"{back}    ends the update; then fix its cause and run {self.up}"
        if any(text in worst.reason for text in _IN_CONTAINER):
            return f"{self.ours('logs', '--tail', '50', worst.name)}    shows why it fails"
        if worst.no_place:
            return f"{self.on(self._manager(), 'docker node ls')}    no node suits {worst.name}: check its placement"
        return self.on(self._manager(), f"docker service ps --no-trunc {worst.name}")

    def _unlock(self) -> str:
        return f"{self.ours('unlock')}    gives the locked managers their key"

    def _manager(self) -> str:
        """A reachable manager, preferably the leader. The leader may be an undeclared node."""
        managers = [n for n in self.status.nodes if n.declared is not None and n.role == "manager"]
        return max(managers, key=lambda n: (n.engine == "active", n.entry is not None and n.entry.leader)).name

    def _quorum(self, _: Problem) -> str:
        managers = [n for n in self.status.nodes if n.declared is not None and n.role == "manager"]
        if any(n.verdict == "locked" for n in managers):
            return self._unlock()
        silent = [n for n in managers if n in self.status.silent]
        if not any(n.answers for n in self.status.nodes) and not any(n.power for n in silent):
            return f"{self.ours('connect', managers[0].name)}    no node answers at all: is it the way from here?"
        restore = self.ours("restore", "BACKUP", "--node", managers[0].name if len(managers) == 1 else "NODE")
        if silent and len(managers) == 1:
            return f"{self._machine(silent)}; if it is gone for good: {restore}"
        if silent:
            return f"{self._machine(silent)}; if a majority is gone for good: {self.ours('recover')}"
        if len(others := self.status.other_managers) >= len(managers):
            gone = f"only if the managers at {', '.join(others)} are gone for good"
            return f"{self.ours('recover')}    {gone}; else switch them on"
        # A restart does not give an engine its swarm back.
        members = [n for n in managers if n.engine != "inactive"]
        if not members:
            return f"{self.up}    finishes an interrupted rebuild; else no manager has the swarm's state: {restore}"
        if len(members) < majority(len(managers)):
            return f"{self.ours('recover')}    a majority of the managers is in no swarm"
        return self._engine(next((n for n in members if n.verdict == "unreachable"), members[0]))

    def _engine(self, node: NodeStatus) -> str:
        """The command for a dockerd that does not answer. Restarting does not help one that crashes at startup."""
        if node.unit != "failed" and not node.dockerd_said:
            return self.on(node.name, "sudo systemctl restart docker")
        # The only manager's settings are applied before anything that needs a quorum.
        managers = [n for n in self.status.nodes if n.declared is not None and n.role == "manager"]
        up_works = self.status.verdict != "no-quorum" or managers == [node]
        if up_works and "daemon.json" in node.dockerd_said:
            return f"{self.up}    puts back the daemon.json of {node.name}"
        why = self.on(node.name, "sudo journalctl --no-pager -n 40 -u docker")
        hint = f"; {self.up} puts back a daemon.json that was edited by hand"
        return f"{why}    why it does not start{hint if up_works else ''}"

    def _machine(self, nodes: Sequence[NodeStatus]) -> str:
        """The command for unreachable machines. Unlike `up`, starting them needs no quorum."""
        stopped = [node.name for node in nodes if node.power == "stopped"]
        if stopped:
            return f"{self.ours('start', *stopped)}    Proxmox VE says that {_are(stopped)} off"
        running = [node for node in nodes if node.power == "running"]
        if running:
            told = ", ".join(f"{n.declared.vm_id} on {n.declared.host}" for n in running if n.declared is not None)
            return f"{self.ours('status')}    again in a minute if they are booting; else the console of machine {told}"
        if hosts := [node.name for node in nodes if node.declared is not None and node.declared.vm_id is None]:
            return f"{self.ours('status')}    again after you have checked the power and network of {', '.join(hosts)}"
        return f"{self.up}    starts {', '.join(node.name for node in nodes)} if off, makes what is gone"

    def _member(self, problem: Problem) -> str:
        node = next(n for n in self.status.nodes if n.name == problem.subject and n.verdict != "ok")
        if node.verdict in BY_HAND:
            return f"{self.on(problem.subject, 'docker info')}    {BY_HAND[node.verdict]}"
        if node.verdict == "absent" and node.entry is not None:
            return (
                f"{self.ours('plan')}    {node.name} has the address of {node.entry.hostname}: see what `up` would do"
            )
        if node.verdict == "not_ready" and node.entry is not None and node.entry.state == "unknown":
            return f"{self.ours('status')}    in half a minute: a new leader waits for the nodes' heartbeats"
        return f"{self.up}    puts {problem.subject} right in the swarm"

    def _disk(self, problem: Problem) -> str:
        node = next(n for n in self.status.nodes if n.name == problem.subject)
        if any(not disk.mounted for disk in node.disks):
            return self.on(problem.subject, "systemctl --failed --type mount")
        return self.on(problem.subject, "docker system df")

    def _enrolled(self, problem: Problem) -> str:
        entries = (n.entry for n in self.status.nodes if n.name == problem.subject and n.verdict == "enrolled")
        node_id = next(entry.node_id for entry in entries if entry and entry.reachability not in ("", "reachable"))
        demote = self.on(self._manager(), f"docker node demote {node_id}")
        return f"{demote}    if {problem.subject} is gone for good; else switch it on"

    def _undeclared(self, problem: Problem) -> str:
        node = next(n for n in self.status.nodes if n.name == problem.subject and n.verdict == "undeclared")
        # A node whose address the swarm does not know could be anybody's: `up` leaves it.
        if self.removes and node.address:
            return f"{self.up}    removes {problem.subject}, as cluster.undeclared says; or declare it before that"
        identity = node.entry.node_id if node.entry is not None else problem.subject
        raft = node.entry is not None and node.entry.reachability
        command = f"docker node demote {identity}" if raft else f"docker node rm --force {identity}"
        return f"{self.on(self._manager(), command)}    or declare it in Pulumi.{self.stack}.yaml"


def _are(names: Sequence[str]) -> str:
    return f"{', '.join(names)} {'is' if len(names) == 1 else 'are'}"
