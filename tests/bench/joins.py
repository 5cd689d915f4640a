"""Measure how long it takes many workers to join."""

from __future__ import annotations

import argparse
import json
import time
from pathlib import Path
from typing import Any

from tests.bench import stack, times
from tests.lab.project import ADDRESS, MANAGERS, Project
from tests.lab.support import ALL_NODES

TARGET = 1.3
BASELINE_SCRIPT = Path(__file__).with_name("join.sh")
LEADER = ADDRESS[MANAGERS[0]]


def main(args: argparse.Namespace) -> None:
    """Twenty-five workers join a swarm of three managers, against the shortest shell script on the same machines.

    The join time runs from the first to the last event of a worker's `Member`, with the resource graph of a first `up`.
    Starting Pulumi and comparing the machines takes additional time, which is reported separately.
    """
    with times.project() as project:
        workers = stack.workers(args.workers)
        project.declare(nodes={**dict.fromkeys(ALL_NODES[len(MANAGERS) :]), **workers})
        project.make("up")
        join_times, up_times, baseline_times = [], [], []
        for _ in range(args.rounds):
            _leave(project, list(workers))
            join_seconds, up_seconds = _join(project, list(workers))
            join_times.append(join_seconds)
            up_times.append(up_seconds)
            _leave(project, list(workers))
            baseline_times.append(_time_baseline(project, list(workers)))
    print(f"   ours           {times.summary(join_times)}")
    print(f"   all of `up`    {times.summary(up_times)}")
    print(f"   shell script   {times.summary(baseline_times)}")
    print(times.ratio(f"{args.workers} joins, ours/shell", join_times, baseline_times, TARGET))


def _leave(project: Project, workers: list[str]) -> None:
    """Make the workers leave the swarm, and remove them from the node list and from Pulumi's state."""
    project.on_all_nodes(
        lambda address: project.ssh(address, "docker swarm leave >/dev/null 2>&1 || true"),
        [stack.address(name) for name in workers],
    )
    project.ssh(LEADER, 'ids=$(docker node ls -q --filter role=worker) && [ -z "$ids" ] || docker node rm --force $ids')
    project.forget("Member", workers)


def _join(project: Project, workers: list[str]) -> tuple[float, float]:
    """Seconds of all joins, and of the whole run."""
    log = project.folder / "events"
    log.unlink(missing_ok=True)
    started = time.monotonic()
    up = project.open(
        "env", "PROXMOX_SWARM_ESTABLISHED=0", "PULUMI_DEBUG_COMMANDS=1",
        "pulumi", "up", "--yes", "--skip-preview", "--stack", "lab", "--non-interactive", "--event-log", str(log),
    )  # fmt: skip
    first, last, joined, position = 0.0, 0.0, 0, 0
    while joined < len(workers):
        assert up.poll() in (None, 0), up.communicate()[0]
        time.sleep(0.02)
        if not log.exists():
            continue
        with log.open("rb") as events:
            events.seek(position)
            lines = events.readlines()
        for line in lines:
            if not line.endswith(b"\n"):
                break
            position += len(line)
            event: dict[str, Any] = json.loads(line)
            if _is_join(event.get("resourcePreEvent")):
                first = first or time.monotonic()
            if _is_join(event.get("resOutputsEvent")):
                joined, last = joined + 1, time.monotonic()
    up.communicate()
    return last - first, time.monotonic() - started


def _is_join(event: dict[str, Any] | None) -> bool:
    return (
        event is not None and event["metadata"]["op"] == "create" and event["metadata"]["type"].endswith("swarm:Member")
    )


def _time_baseline(project: Project, workers: list[str]) -> float:
    started = time.monotonic()
    addresses = " ".join(stack.address(name) for name in workers)
    project.exec("sh", str(BASELINE_SCRIPT), LEADER, addresses, str(len(MANAGERS) + len(workers)))
    return time.monotonic() - started
