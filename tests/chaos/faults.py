"""Inject faults, and repair them afterwards as an operator would."""

from __future__ import annotations

import contextlib
import os
import signal
from dataclasses import dataclass
from pathlib import Path
from random import Random

from proxmox_swarm.lab.control import ControlError
from tests.chaos.declaration import Declaration
from tests.lab.project import Project

HOSTS = ("pve01", "pve02", "pve03")
#: Faults of the `up` processes, the nodes and Proxmox VE, with their weights.
KINDS = {"cli": 2, "group": 2, "terminal": 1, "machine": 4, "dockerd": 3, "link": 3, "api": 2, "all-apis": 1}
NODE_KINDS = ("machine", "dockerd", "link")


@dataclass(frozen=True)
class Fault:
    """``victim`` is a node or a Proxmox VE host. ``duration`` is in seconds; None means until ``up`` ends.

    ``stays_off``: the machine is not powered on again, so ``up`` must start it.
    """

    kind: str
    victim: str = ""
    duration: float | None = None
    stays_off: bool = False

    def __str__(self) -> str:
        until = "" if self.duration is None else f" for {self.duration:.0f} s"
        return {
            "cli": "pulumi killed",
            "group": "everything of `up` killed",
            "terminal": "`make up` killed, Pulumi keeps running",
            "machine": f"{self.victim} loses power{' permanently' if self.stays_off else ''}",
            "dockerd": f"dockerd of {self.victim} killed",
            "link": f"{self.victim} is disconnected{until}",
            "api": f"the API of {self.victim} is down{until}",
            "all-apis": f"the API of every host is down{until}",
        }[self.kind]


def draw(rng: Random, current: Declaration, nodes: tuple[str, ...]) -> Fault:
    """Draw a fault. Half of the node faults target a node that the change affects (``nodes``)."""
    kind = rng.choices(list(KINDS), list(KINDS.values()))[0]
    duration = rng.choice((None, round(rng.uniform(3, 20))))
    if kind in NODE_KINDS:
        affected = sorted(name for name in nodes if name in current.nodes)
        victim = rng.choice(affected if affected and rng.random() < 0.5 else sorted(current.nodes))
        return Fault(
            kind, victim, duration if kind == "link" else None, stays_off=kind == "machine" and rng.random() < 0.4
        )
    if kind in ("api", "all-apis"):
        return Fault(kind, rng.choice(HOSTS) if kind == "api" else "", duration)
    return Fault(kind)


def inject(fault: Fault, project: Project, declared: Declaration, up: int | None) -> str:
    """Inject a fault, or return why that failed. ``up`` is the PID of `make up` while it runs."""
    if fault.kind in ("cli", "group", "terminal"):
        return kill(fault.kind, up) if up is not None else "`up` had ended"
    if fault.kind in ("api", "all-apis"):
        for host in (fault.victim,) if fault.victim else HOSTS:
            project.faults.add("api-down", host=host)
        return ""
    node = declared.nodes[fault.victim]
    if fault.kind == "dockerd":
        script = "kill -9 $(systemctl show -p MainPID --value docker)"
        argv = ("ssh", "-o", "ConnectTimeout=3", f"ansible@{node.address}", "sudo", "-n", "sh", "-c", f"'{script}'")
        done = project.exec(*argv, check=False, timeout=20)
        return "" if done.returncode == 0 else f"the node did not respond: {done.stderr.strip()}"
    try:
        if fault.kind == "machine":
            project.faults.crash(node.id)
        else:
            project.faults.cut(node.id)
    except ControlError as error:
        return f"there was no such machine at that moment ({error})"
    return ""


def repair(fault: Fault, project: Project, declared: Declaration) -> None:
    """Restore the API, the network links and the machine's power, unless ``up`` must start the machine."""
    project.faults.clear()
    if fault.kind != "machine" or fault.stays_off:
        return
    if project.machines().get(fault.victim) == "stopped":
        project.power_on(declared.nodes[fault.victim].id)


def kill(kind: str, up: int) -> str:
    """Kill processes of `make up`. They are listed first, because killing a parent reparents its children."""
    descendants = _descendants(up)
    pulumi = [pid for pid in descendants if _name(pid) == "pulumi"]
    if kind == "cli":
        victims = pulumi[:1]
    elif kind == "terminal":
        pulumi_tree = {pid for top in pulumi for pid in (top, *_descendants(top))}
        victims = [pid for pid in (up, *descendants) if pid not in pulumi_tree]
    else:
        victims = [up, *descendants]
    for pid in victims:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)
    return "" if victims else "no pulumi was running at that moment"


def _descendants(root: int) -> list[int]:
    """Return a process's descendants, nearest first."""
    children: dict[int, list[int]] = {}
    for entry in Path("/proc").glob("[0-9]*/stat"):
        with contextlib.suppress(OSError):
            parent = int(entry.read_text().rpartition(")")[2].split()[1])
            children.setdefault(parent, []).append(int(entry.parent.name))
    found, level = [], [root]
    while level:
        level = sorted(child for parent in level for child in children.get(parent, []))
        found += level
    return found


def _name(pid: int) -> str:
    try:
        return Path(f"/proc/{pid}/comm").read_text().strip()
    except OSError:
        return ""
