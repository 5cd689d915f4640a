"""Measure the overhead of a rolling rebuild, excluding boot times."""

from __future__ import annotations

import argparse
import statistics
import threading
import time

from proxmox_swarm.lab import Lab
from tests.bench import times
from tests.lab.project import ADDRESS, VM_ID, Project
from tests.lab.support import ALL_NODES

TIMEOUT = 300.0


def main(args: argparse.Namespace) -> None:
    """Seven nodes are rebuilt in one run: the time a node takes beyond its machine's own boot.

    A boot lasts from the start task in Proxmox VE until the engine responds over SSH. Background threads poll for
    both during the run.
    """
    overhead: list[float] = []
    with times.project() as project:
        project.make("up")
        for number in range(2, args.rounds + 2):
            project.declare(nodes={name: {"generation": number} for name in ALL_NODES})
            timer = _BootTimer(project)
            started = time.monotonic()
            project.up()
            elapsed = time.monotonic() - started
            boots = timer.durations()
            overhead.append((elapsed - sum(boots)) / len(ALL_NODES))
            print(f"   {elapsed:.1f} s for {len(ALL_NODES)} nodes, boots {times.summary(boots)}", flush=True)
    print(
        f"time per node, excluding its boot: {statistics.median(overhead):.1f} s ({min(overhead):.1f} to {max(overhead):.1f})"
    )


class _BootTimer:
    """Measures the time from each machine's start until its engine responds."""

    def __init__(self, project: Project) -> None:
        self._project = project
        self._since = time.time()
        self._found: dict[str, float] = {}
        self._threads = [threading.Thread(target=self._follow, args=(name,), daemon=True) for name in ALL_NODES]
        for thread in self._threads:
            thread.start()

    def _follow(self, name: str) -> None:
        deadline = time.monotonic() + TIMEOUT
        while (started := self._started(name)) is None:
            if time.monotonic() > deadline:
                return
            time.sleep(0.5)
        command = ("ssh", "-o", "ConnectTimeout=1", f"ansible@{ADDRESS[name]}", "sudo", "-n", "docker", "version")
        while self._project.exec(*command, check=False).returncode != 0:
            time.sleep(0.1)
        self._found[name] = time.time() - started

    def _started(self, name: str) -> float | None:
        for entry in Lab(self._project.folder).record():
            is_start = (
                entry.get("event") == "task-start" and entry["type"] == "qmstart" and entry["id"] == str(VM_ID[name])
            )
            if is_start and entry["time"] >= self._since:
                return float(entry["time"])
        return None

    def durations(self) -> list[float]:
        """Return the seconds of each boot. Asserts that every machine was started."""
        for thread in self._threads:
            thread.join(TIMEOUT)
        assert set(self._found) == set(ALL_NODES), self._found
        return list(self._found.values())
