"""Suggest one command for the most urgent problem in a swarm's status, and the choices for problems with data."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence

from proxmox_swarm.common import hints, manual
from proxmox_swarm.common.plural import form
from proxmox_swarm.common.text import printable
from proxmox_swarm.swarm.quorum.majority import majority
from proxmox_swarm.swarm.services.rollout.data_problem import DataProblem
from proxmox_swarm.swarm.services.rollout.health import ServiceStatus
from proxmox_swarm.swarm.status.report import NodeStatus, Problem, Status

#: The advice for verdicts that `up` cannot fix: what to check on the node, and the page that explains the fix.
MANUAL_CHECKS = {
    "foreign": "shows which other swarm the node is in; `up` does not change it: "
    f"{manual.page('troubleshooting#node-is-in-another-swarm')}",
    "twin": "shows the engine's node id; `up` cannot determine which machine owns that id: "
    f"{manual.page('troubleshooting#two-engines-with-one-node-identity')}",
}
#: Errors of a task whose container ran (moby daemon/cluster/executor/container).
_IN_CONTAINER = ("non-zero exit", "unhealthy container")
#: The panic of a manager that lacks entries which it has confirmed (etcd-io/raft log.go, commitTo).
_STALE_LOG = "tocommit("


def next_step(status: Status, stack: str, *, undeclared: str = "report") -> str:
    """Return the command for the most urgent problem, with the reason.

    ``undeclared`` is the setting cluster.undeclared, which applies to unmanaged nodes: report or remove.
    """
    commands = _Commands(status, stack, undeclared)
    if status.problems:
        problem = status.problems[0]
        step = status.advice(stack, problem.remedy) if problem.remedy else commands.by_kind[problem.kind](problem)
        moved = [node.name for node in status.nodes if node.declared is not None and node.declared.new_address]
        if moved and step.startswith(f"{commands.up}    "):
            return f"{commands.command('plan')}    first: `up` would also change the address of {', '.join(moved)}"
        return step
    if status.warnings:
        return f"{commands.command('plan')}    shows the details of the warnings"
    drained = [node.name for node in status.nodes if node.drain_reason is not None]
    if drained:
        return f"{commands.command('undrain', drained[0])}    when the work on {drained[0]} is done"
    if status.ca_rotation:
        return f"{commands.command('status')}    again in a minute: a CA rotation is in progress"
    if status.uneven:
        return f"{commands.command('rebalance')}    optional; RESTARTS the tasks of {', '.join(status.uneven)}"
    if status.enrolled:
        return f"{commands.command('enroll', 'adopt')}    writes {', '.join(status.enrolled)} into the settings"
    return "no action needed"


def choices(data: DataProblem, stack: str, status: Status | None = None) -> list[tuple[str, str]]:
    """Return the command and the effect of each remedy for a data problem. A ``status`` tells how to repair the home."""
    found = [
        (hints.up(stack) if remedy.arguments == "up" else hints.command(stack, remedy.arguments), remedy.effect)
        for remedy in data.remedies
    ]
    if status is not None and data.cause == "down":
        if repair := _Commands(status, stack, "report").bring_back(data.node):
            found[0] = (repair, f"brings {data.node} back, and the service starts with its data")
        else:
            found[0] = (found[0][0], f"again when {data.node} is back: the service then starts with its data")
    return found


def choice_lines(services: Iterable[ServiceStatus], stack: str, status: Status | None = None) -> list[str]:
    """Return the lines that list the choices for the unhealthy services with a data problem."""
    affected: dict[DataProblem, list[str]] = {}
    for service in services:
        if service.data and not service.healthy:
            affected.setdefault(service.data, []).append(service.name)
    lines = []
    for data, names in affected.items():
        lines.append(f"{'choices':<12}for {', '.join(names)}:")
        lines += [printable(f"{'':<12}{command}    {effect}") for command, effect in choices(data, stack, status)]
    return lines


def data_as_json(data: DataProblem | None, stack: str, status: Status | None = None) -> dict[str, object] | None:
    """Return a service's data problem and its choices as JSON data."""
    if data is None:
        return None
    listed = [{"command": command, "effect": effect} for command, effect in choices(data, stack, status)]
    return {"cause": data.cause, "sources": list(data.keys), "node": data.node, "choices": listed}


class _Commands:
    """The suggested command for each kind of problem."""

    def __init__(self, status: Status, stack: str, undeclared: str) -> None:
        self.status = status
        self.removes = undeclared == "remove"
        self.stack = stack
        self.up = hints.up(stack)
        self.by_kind: dict[str, Callable[[Problem], str]] = {
            "quorum": self._quorum,
            "machine": lambda p: self._machine([n for n in self.status.silent if n.name == p.subject]),
            "engine": lambda p: self._engine(next(n for n in self.status.nodes if n.name == p.subject)),
            "locked": lambda _: self._unlock(),
            "member": self._member,
            "drifted": self._drifted,
            "certificate": lambda p: self.on_node(p.subject, "sudo journalctl -u docker -g certificate"),
            "disk": self._disk,
            "service": self._service,
            "enrolled": self._enrolled,
            "undeclared": self._undeclared,
        }

    def command(self, *words: str) -> str:
        """Return a ``proxmox-swarm`` command for this stack."""
        return hints.command(self.stack, *words)

    def on_node(self, node: str, command: str) -> str:
        """Return the ``connect`` command that runs ``command`` on a node."""
        return self.status.on_node(self.stack, node, command)

    def bring_back(self, name: str) -> str:
        """Return the command that brings back a node that is down, or "" if no single command is known to do that."""
        node = next((node for node in self.status.nodes if node.name == name and node.declared is not None), None)
        if node is None or self._data_disk(node):
            return ""
        if node.power == "stopped":
            return self.command("start", name)
        if node.verdict == "unreachable" and node.answers and node.unit != "failed" and not node.dockerd_said:
            return self._engine(node)
        return self.command("unlock") if node.verdict == "locked" else ""

    def _drifted(self, problem: Problem) -> str:
        return f"{self.up}    restores {problem.subject} to its declared settings"

    def _service(self, _: Problem) -> str:
        """Suggest `up` if it repairs a service, as others may depend on that. Else inspect the least available service."""
        unhealthy = [service for service in self.status.services or () if not service.healthy]
        if data := next((service.data for service in unhealthy if service.data), None):
            return "    ".join(choices(data, self.stack, self.status)[0])
        if remedy := next((service.remedy for service in unhealthy if service.remedy), None):
            return self.status.advice(self.stack, remedy)
        if rolled_back := [service.name for service in unhealthy if service.needs_up and service.rolled_back]:
            return f"{self.command('plan')}    first: `up` may undo the rollback of {', '.join(rolled_back)}"
        if names := [service.name for service in unhealthy if service.needs_up]:
            return f"{self.up}    runs {', '.join(names)} as declared"
        drifted = next((problem for problem in self.status.problems if problem.kind == "drifted"), None)
        if drifted is not None and any(service.unschedulable for service in unhealthy):
            return self._drifted(drifted)
        worst = min(unhealthy, key=lambda service: service.running / max(service.wanted, 1))
        if worst.stuck and not worst.rolled_back:
            rollback = self.command("stacks", "rollback", worst.name)
            return f"{rollback}    ends the update; then fix its cause and run {self.up}"
        if any(text in worst.reason for text in _IN_CONTAINER):
            return f"{self.command('logs', '--tail', '50', worst.name)}    shows why it fails"
        if worst.unschedulable:
            list_nodes = self.on_node(self._manager(), "docker node ls")
            return f"{list_nodes}    no node is suitable for {worst.name}: check its placement"
        return self.on_node(self._manager(), f"docker service ps --no-trunc {worst.name}")

    def _unlock(self) -> str:
        return f"{self.command('unlock')}    unlocks the locked managers"

    def _manager(self) -> str:
        """Return a reachable declared manager, preferably the leader. The leader itself may be undeclared."""
        managers = [n for n in self.status.nodes if n.declared is not None and n.role == "manager"]
        return max(managers, key=lambda n: (n.engine == "active", n.entry is not None and n.entry.is_leader)).name

    def _quorum(self, _: Problem) -> str:
        managers = [n for n in self.status.nodes if n.declared is not None and n.role == "manager"]
        if any(n.verdict == "locked" for n in managers):
            return self._unlock()
        unreachable = [n for n in managers if n in self.status.silent]
        if not any(n.answers for n in self.status.nodes) and not any(n.power for n in unreachable):
            return f"{self.command('connect', managers[0].name)}    no node is reachable: check your own connection"
        restore = self.command("restore", "BACKUP", "--node", managers[0].name if len(managers) == 1 else "NODE")
        if unreachable and len(managers) == 1:
            return f"{self._machine(unreachable)}; if the manager is permanently lost: {restore}"
        if unreachable:
            return f"{self._machine(unreachable)}; if a majority is permanently lost: {self.command('recover')}"
        if len(others := self.status.other_managers) >= len(managers):
            condition = f"only if the managers at {', '.join(others)} are permanently lost"
            return f"{self.command('recover')}    {condition}; otherwise power them on"
        # Restarting does not help an engine that is not in a swarm.
        members = [n for n in managers if n.engine != "inactive"]
        if not members:
            return f"{self.up}    finishes an interrupted rebuild; otherwise no manager has the Raft log: {restore}"
        if len(members) < majority(len(managers)):
            return f"{self.command('recover')}    a majority of the managers are not in a swarm"
        return self._engine(next((n for n in members if n.verdict == "unreachable"), members[0]))

    def _engine(self, node: NodeStatus) -> str:
        """Return the command for an unresponsive dockerd. A restart is not suggested if dockerd crashes at startup."""
        if repair := self._data_disk(node):
            return repair
        if node.unit != "failed" and not node.dockerd_said:
            return self.on_node(node.name, "sudo systemctl restart docker")
        if _STALE_LOG in node.dockerd_said and self.status.verdict != "no-quorum":
            cause = "its Raft log is behind, as after the rollback of a snapshot"
            return f"{self.command('repair', '--node', node.name)}    joins {node.name} again: {cause}"
        # The only manager's settings are applied before anything that needs a quorum.
        managers = [n for n in self.status.nodes if n.declared is not None and n.role == "manager"]
        up_works = self.status.verdict != "no-quorum" or managers == [node]
        if up_works and "daemon.json" in node.dockerd_said:
            return f"{self.up}    restores the daemon.json of {node.name}"
        journal = self.on_node(node.name, "sudo journalctl --no-pager -n 40 -u docker")
        hint = f"; {self.up} restores a daemon.json that was edited manually"
        return f"{journal}    shows why dockerd does not start{hint if up_works else ''}"

    def _data_disk(self, node: NodeStatus) -> str:
        """Return the command for a data disk that is not mounted, or "". dockerd does not start without that disk."""
        if all(disk.mounted for disk in node.disks):
            return ""
        if node.declared is None or node.declared.vm_id is None or node.engine:
            return self.on_node(node.name, "systemctl --failed --type mount")
        return f"{self.command('repair', '--node', node.name)}    attaches a detached or restored data disk"

    def _machine(self, nodes: Sequence[NodeStatus]) -> str:
        """Return the command for unreachable machines. `start` is preferred to `up`, because it needs no quorum."""
        stopped = [node.name for node in nodes if node.power == "stopped"]
        if stopped:
            names = f"{', '.join(stopped)} {form(stopped, 'is', 'are')}"
            return f"{self.command('start', *stopped)}    Proxmox VE reports that {names} powered off"
        running = [node for node in nodes if node.power == "running"]
        if running:
            vms = ", ".join(f"{n.declared.vm_id} on {n.declared.host}" for n in running if n.declared is not None)
            return f"{self.command('status')}    again in a minute if booting; otherwise check the console of VM {vms}"
        if hosts := [node.name for node in nodes if node.declared is not None and node.declared.vm_id is None]:
            return (
                f"{self.command('status')}    again after you have checked the power and network of {', '.join(hosts)}"
            )
        return f"{self.up}    starts {', '.join(node.name for node in nodes)} if powered off, and recreates deleted VMs"

    def _member(self, problem: Problem) -> str:
        node = next(n for n in self.status.nodes if n.name == problem.subject and n.verdict != "ok")
        if node.verdict in MANUAL_CHECKS:
            return f"{self.on_node(problem.subject, 'docker info')}    {MANUAL_CHECKS[node.verdict]}"
        if node.verdict == "absent" and node.entry is not None:
            return f"{self.command('plan')}    {node.name} has the address of {node.entry.hostname}: see what `up` would do"
        if node.verdict == "not_ready" and node.entry is not None and node.entry.state == "unknown":
            return f"{self.command('status')}    in half a minute: a new leader waits for the nodes' heartbeats"
        return f"{self.up}    repairs the swarm membership of {problem.subject}"

    def _disk(self, problem: Problem) -> str:
        node = next(n for n in self.status.nodes if n.name == problem.subject)
        if repair := self._data_disk(node):
            return repair
        # The probe of a task that cannot write knows the folder.
        remedy = next((one.remedy for one in self.status.probed if one.remedy and one.remedy.node == node.name), None)
        return self.status.advice(self.stack, remedy) if remedy else self.on_node(node.name, "docker system df")

    def _enrolled(self, problem: Problem) -> str:
        entries = (n.entry for n in self.status.nodes if n.name == problem.subject and n.verdict == "enrolled")
        node_id = next(entry.id for entry in entries if entry and entry.reachability not in ("", "reachable"))
        demote = self.on_node(self._manager(), f"docker node demote {node_id}")
        return f"{demote}    if {problem.subject} is permanently lost; otherwise power it on"

    def _undeclared(self, problem: Problem) -> str:
        node = next(n for n in self.status.nodes if n.name == problem.subject and n.verdict == "undeclared")
        # `up` does not remove a node without a known address, because it cannot tell which machine that is.
        if self.removes and node.address:
            return (
                f"{self.up}    removes {problem.subject} (cluster.undeclared is remove); to keep it, declare it first"
            )
        identity = node.entry.id if node.entry is not None else problem.subject
        raft = node.entry is not None and node.entry.reachability
        command = f"docker node demote {identity}" if raft else f"docker node rm --force {identity}"
        return f"{self.on_node(self._manager(), command)}    or declare it in the settings"
