"""One round: declare a change, inject a fault during `up`, repair the fault, run `up` again and check the result."""

from __future__ import annotations

import subprocess
import time
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from random import Random

from tests.chaos import changes, checks, faults, moments, quorum
from tests.chaos.changes import Change
from tests.chaos.declaration import BASE, Declaration
from tests.chaos.faults import Fault
from tests.chaos.moments import Moment
from tests.lab.project import Project
from tests.lab.watch import Probe, QuorumWatch

#: The number of `up` runs that are allowed after the fault is repaired.
MAX_RETRIES = 2
#: Longer than all the deadlines that one `up` of all nodes may meet one after the other.
UP_TIMEOUT = 900.0
#: After a successful `up`, nodes that an election marked unknown send their next heartbeat within this time.
SETTLE_TIMEOUT = 45.0


@dataclass(frozen=True)
class Round:
    """A change, a fault and its moment. The seed and the number determine these and the preceding declaration."""

    number: int
    before: Declaration
    change: Change
    fault: Fault
    moment: Moment

    def __str__(self) -> str:
        return f"{self.change.description} | {self.fault}, {self.moment}"


@dataclass
class Outcome:
    """``seconds`` from the repair until the engines converged, and ``runs`` of `up` in that time."""

    problems: list[str] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    seconds: float = 0.0
    runs: int = 0
    #: the longest time without an acknowledged write of the probe
    gap: float = 0.0
    #: machines that held a certificate of the same node at some time, by its id: docs/troubleshooting.md
    duplicate_node_ids: dict[str, list[str]] = field(default_factory=dict)


def plan(seed: str, count: int) -> Iterator[Round]:
    """Generate the first rounds of a seed, deterministically."""
    current = BASE
    for number in range(1, count + 1):
        rng = Random(f"{seed}/{number}")
        change = changes.draw(rng, current)
        all_nodes = Declaration({**current.nodes, **change.declared.nodes})
        fault = faults.draw(rng, all_nodes, change.nodes)
        yield Round(number, current, change, fault, moments.draw(rng, change.steps))
        current = change.declared


def play(project: Project, probe: Probe, round_: Round, logs: Path) -> Outcome:
    """Play a round on a swarm that is as declared before it. The output of each `up` goes to a file in ``logs``."""
    outcome = Outcome()
    started = time.time()
    # Any worker may be promoted manually, so watch every node that may be a manager.
    with QuorumWatch(
        project, sorted({*round_.before.managers, *round_.change.declared.managers, *_promoted(round_)})
    ) as watch:
        injected_at = _play(project, round_, logs, outcome)
        seen = watch.moments(started)
    victim = round_.fault.victim if round_.fault.kind in faults.NODE_KINDS else ""
    if lost := quorum.describe_loss(seen, victim, injected_at):
        outcome.problems.append(f"quorum was lost: {lost}")
    if not outcome.problems:
        lost_writes = probe.lost()
        outcome.problems += (
            [f"{len(lost_writes)} acknowledged writes are lost: {lost_writes[:3]}"] if lost_writes else []
        )
    outcome.gap = probe.gaps(started)
    if outcome.problems:
        outcome.duplicate_node_ids |= project.duplicate_node_ids()
    return outcome


def _promoted(round_: Round) -> tuple[str, ...]:
    return round_.change.nodes if round_.change.manual_edits else ()


def _play(project: Project, round_: Round, logs: Path, outcome: Outcome) -> float:
    """Run a round without the quorum and write checks. Return the time of the fault."""
    former = checks.ids(project, round_.before)
    all_nodes = Declaration({**round_.before.nodes, **round_.change.declared.nodes})
    project.declare(**round_.change.declared.settings())
    for node, script in round_.change.manual_edits:
        project.ssh(round_.before.nodes[node].address, script)
    injected_at = _up_with_fault(project, round_, all_nodes, logs / f"{round_.number}-up.log", outcome)
    started = time.monotonic()
    faults.repair(round_.fault, project, all_nodes)
    for run in range(1, MAX_RETRIES + 1):
        outcome.runs = run
        code = _wait_for_exit(
            project.start("make", "--silent", "up", log=logs / f"{round_.number}-again-{run}.log"), UP_TIMEOUT
        )
        if code == 0:
            break
        outcome.notes.append(f"`up` number {run} afterwards {_describe_exit(code)}")
    else:
        outcome.problems.append(f"{MAX_RETRIES} runs of `up` did not repair the cluster")
    limit = time.monotonic() + (0 if outcome.problems else SETTLE_TIMEOUT)
    while remaining := checks.problems(project, round_.change.declared, former, round_.change.rejoins):
        if time.monotonic() > limit:
            break
        time.sleep(1)
    outcome.seconds = time.monotonic() - started
    outcome.problems += remaining or checks.recorded(project)
    return injected_at


def _up_with_fault(project: Project, round_: Round, all_nodes: Declaration, log: Path, outcome: Outcome) -> float:
    """Run `up` and inject the fault. Return the time of the fault (``time.time()``)."""
    up = project.start("make", "--silent", "up", log=log)
    if not moments.reached(round_.moment, project, lambda: up.poll() is None):
        outcome.notes.append("`up` ended before the fault")
    started, injected_at = time.monotonic(), time.time()
    note = faults.inject(round_.fault, project, all_nodes, up.pid if up.poll() is None else None)
    if note:
        outcome.notes.append(note)
    if round_.fault.duration is not None:
        time.sleep(max(0.0, round_.fault.duration - (time.monotonic() - started)))
        faults.repair(round_.fault, project, all_nodes)
    code = _wait_for_exit(up, UP_TIMEOUT)
    outcome.notes.append(f"the `up` during the fault {_describe_exit(code)}")
    if code != 0:
        outcome.duplicate_node_ids |= project.duplicate_node_ids()
    if code is None:
        outcome.problems.append(f"`up` did not end in {UP_TIMEOUT:.0f} s")
    return injected_at


def _wait_for_exit(up: subprocess.Popen[bytes], limit: float) -> int | None:
    """The exit status, or None when it had to be killed."""
    try:
        return up.wait(limit)
    except subprocess.TimeoutExpired:
        faults.kill("group", up.pid)
        up.wait()
        return None


def _describe_exit(code: int | None) -> str:
    if code is None:
        return "did not end"
    return "ended well" if code == 0 else f"failed ({code})"
