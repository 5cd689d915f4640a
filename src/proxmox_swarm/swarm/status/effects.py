"""Judge whether running tasks work: whether they can run, read their secrets, write, and be reached.

A quick round of probes finds suspects. A fault counts only if a second round, with a longer timeout, finds it in the same
task, so that an update in progress or a slow node raises no alarm.
"""

from __future__ import annotations

import errno
import os
import shlex
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field

from proxmox_swarm.common.text import printable
from proxmox_swarm.host.probes import TaskResult
from proxmox_swarm.swarm.engine.service_view import Port
from proxmox_swarm.swarm.engine.snapshot import Snapshot
from proxmox_swarm.swarm.services.rollout import lifetime
from proxmox_swarm.swarm.services.rollout.data_problem import Remedy
from proxmox_swarm.swarm.status.probing import Round, Running
from proxmox_swarm.swarm.status.report import Problem

#: The timeouts in seconds of the first round, of the second, and of both rounds in `doctor`.
QUICK, CONFIRM, THOROUGH = 0.5, 4.0, 8.0
#: The seconds between the rounds, and those that a task without a health check has to open its ports.
PAUSE, START_PERIOD = 1.0, 60.0


@dataclass
class Effects:
    """The confirmed faults. ``lacking_files`` are the services whose tasks only need to be replaced."""

    problems: list[Problem] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    lacking_files: set[str] = field(default_factory=set)


def examine(first: Round, read: Callable[[], Snapshot], data_path_port: int, *, thorough: bool = False) -> Effects:
    """Run the first round and, if necessary, the second. ``read`` reads the swarm again. Raises what that raises."""
    first.run(THOROUGH if thorough else QUICK, names=thorough)
    found = Effects(
        notes=[f"the tasks on {node} were not probed, because it did not answer in time" for node in first.silent]
    )
    suspects, paths = {one.task.id for one in first.running if _of_task(first, one, thorough)}, _broken_paths(first)
    ports = _suspect_ports(first, thorough)
    if not (suspects or paths or ports):
        return found
    first.access.clock.sleep(PAUSE)
    timeout = THOROUGH if thorough else CONFIRM
    second = Round(read(), first.hosts, first.access).run(timeout, data_path_port=data_path_port, names=thorough)
    ports = {key: why for key, why in _suspect_ports(second, thorough).items() if key in ports}
    closed = second.closed_from_outside(list(ports), timeout)
    # A task that is being stopped leaves its networks and closes its ports first.
    stable = {task.id for task in read().tasks if task.is_serving()} & {one.task.id for one in first.running}
    for one in second.running:
        if one.task.id in suspects & stable and (fault := _of_task(second, one, thorough)):
            found.problems.append(
                Problem("service", one.service.name, f"its task on {one.node} {printable(fault[0])}", fault[1])
            )
            found.lacking_files |= {one.service.name} if (second.result(one) or TaskResult()).missing else set()
    both = {ids for ids in _broken_paths(second) & paths if {*ids[:2]} <= stable}
    found.problems += _of_overlays(
        second, [(a, b) for a, b, address in second.paths if (a.task.id, b.task.id, address) in both]
    )
    for node, port in closed:
        if all(one.task.id in stable for one in second.published[node, port]):
            text = f"port {port.number} of {second.published[node, port][0].service.name} accepts no connections"
            if why := ports[node, port]:
                found.problems.append(Problem("network", node, f"{text}: {why}", _restart_docker(node)))
            else:
                found.notes.append(f"{node}: {text} from other nodes or this computer. A firewall may block it")
    return found


def _of_task(probed: Round, one: Running, thorough: bool) -> tuple[str, Remedy] | None:
    if (result := probed.result(one)) is None:
        return None
    node, container = probed.results[one.node], one.task.container_id
    agents = {other.service.name for other in probed.running if other.node == one.node}
    reports = (node.backups[name] for name in agents & node.backups.keys())
    if result.paused and not any(container in one["paused"] and node.now < one["paused_until"] for one in reports):
        return "is paused", Remedy(f"docker unpause {container[:12]}", "resumes it", one.node)
    if result.suspended:
        return "is suspended", Remedy(f"docker kill --signal CONT {container[:12]}", "resumes it", one.node)
    if result.missing:
        return f"cannot read its {', '.join(result.missing)}", _replace(probed, one)
    if result.unwritable and (thorough or result.unwritable[2] != "ETIMEDOUT"):
        reason, remedy = _of_storage(probed, one, *result.unwritable[1:])
        return f"cannot write to {result.unwritable[0]}: {reason}", remedy
    has_started = node.now - (lifetime.changed_at(one.task) or node.now) > START_PERIOD
    if result.listening is not None and has_started and not one.filters_packets:
        targets = sorted({port.target for port in one.ports})
        if {*result.listening}.isdisjoint(targets) and all(port.protocol == "tcp" for port in one.ports):
            text = (
                f"does not listen for other hosts on port {' or '.join(map(str, targets))}, which the service publishes"
            )
            return text, _replace(
                probed, one, "; if that does not help, check its logs, its port and its listen address"
            )
    if result.unresolved:
        names = ", ".join(sorted({*result.unresolved}))
        target = next(other for other in probed.running if other.service.name in result.unresolved)
        return f"cannot resolve {names}", _replace(probed, one if one.service.name in result.unresolved else target)
    return None


def _of_storage(probed: Round, one: Running, source: str, error: str) -> tuple[str, Remedy]:
    path, disk = shlex.quote(source), '"$(stat -c %m "$0")"'

    def on_disk(script: str, effect: str) -> Remedy:
        return Remedy(f"sudo sh -c {shlex.quote(script)} {path}", effect, one.node)

    if error in ("ENOSPC", "inodes"):
        usage = f"du -xSh{' --inodes' * (error == 'inodes')} {disk} | sort -h | tail"
        reason = "the disk has no free inodes" if error == "inodes" else "the disk is full"
        return reason, on_disk(usage, "shows what fills the disk: delete it, or grow the disk")
    if error == "ENOENT":
        return f"{source} was deleted or replaced", _replace(probed, one, f", once {source} exists again")
    if error == "EPERM":
        return f"{source} is immutable", Remedy(f"sudo chattr -i {path}", "allows changes again", one.node)
    if error == "EROFS":
        effect = "makes it writable, unless `dmesg` shows a damaged disk. If the service only reads, mount it with :ro"
        return "the file system is read-only", on_disk(f"mount -o remount,rw {disk}", effect)
    return os.strerror(getattr(errno, error)).lower(), _replace(probed, one, f", once the storage of {source} works")


def _broken_paths(probed: Round) -> set[tuple[str, str, str]]:
    return {
        (source.task.id, other.task.id, address)
        for source, other, address in probed.paths
        if (result := probed.result(source)) and probed.result(other) and address in result.unreachable
    }


def _of_overlays(probed: Round, broken: Sequence[tuple[Running, Running]]) -> Iterator[Problem]:
    """Blame as few tasks and nodes as possible for the broken paths."""
    while broken:
        tasks = Counter(one.task.id for path in broken for one in path)
        nodes = Counter(one.node for path in broken for one in path)
        rules = {name: probed.results[name].blocking_rule for name in nodes}
        node = max(nodes, key=lambda name: (bool(rules[name]), nodes[name], not probed.nodes[name].is_manager))
        worst = max((one for path in broken for one in path), key=lambda one: tasks[one.task.id])
        peers = [one for path in broken if worst in path for one in path if one is not worst]
        # The task is at fault if the way between the nodes is not involved, or if it works for other tasks.
        working = (
            {a.node, b.node}
            for a, b, _ in probed.paths
            if (a, b) not in broken and probed.result(a) and probed.result(b)
        )
        if any(peer.node == worst.node for peer in peers) or {worst.node, peers[0].node} in working:
            text = f"its task on {worst.node} is cut off from {', '.join(sorted({one.service.name for one in peers}))}"
            yield Problem("service", worst.service.name, f"{text} on their overlay network", _replace(probed, worst))
            broken = [path for path in broken if worst not in path]
            continue
        own = [path for path in broken if node in (path[0].node, path[1].node)]
        others = ", ".join(sorted({one.node for path in own for one in path} - {node}))
        remedy = _restart_docker(node, "; first run `proxmox-swarm doctor`, which finds ports that a firewall blocks")
        if rule := rules[node]:
            remedy = Remedy(
                shlex.join(["sudo", "iptables", "-D", *shlex.split(rule)[1:]]), "removes the rule that blocks it", node
            )
        yield Problem("network", node, f"no overlay traffic passes between its tasks and those on {others}", remedy)
        broken = [path for path in broken if path not in own]


def _suspect_ports(probed: Round, thorough: bool) -> dict[tuple[str, Port], str]:
    """Return the ports to test from outside, each with the evidence that no firewall explains, if there is any."""
    found = {}
    for (name, port), tasks in probed.published.items():
        node, results = probed.results.get(name), map(probed.result, tasks)
        listens = all(result and port.target in (result.listening or ()) for result in results)
        if node and listens and probed.nodes[name].address and (port.on_host or node.has_mesh):
            local = "not even from the node itself" if probed.endpoint(name, port) in node.closed else ""
            if (why := node.forwarding_fault or local) or thorough:
                found[name, port] = why
    return found


def _replace(probed: Round, one: Running, more: str = "") -> Remedy:
    manager = max(probed.nodes, key=lambda name: probed.nodes[name].is_reachable_manager)
    return Remedy(f"docker service update --force --quiet {one.service.name}", f"replaces its tasks{more}", manager)


def _restart_docker(node: str, more: str = "") -> Remedy:
    return Remedy("sudo systemctl restart docker", f"rebuilds the node's networks, and RESTARTS its tasks{more}", node)
