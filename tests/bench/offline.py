"""Measure the time that offline workers add to an unchanged `up`."""

from __future__ import annotations

import argparse
import statistics
import time

from tests.bench import times
from tests.lab.hosts.fleet import Fleet
from tests.lab.support import LabShell, until

TARGET = 5.0
MANAGER = "anton"
ADDRESSES = {MANAGER: "192.168.4.101", "berta": "192.168.4.102", "ida": "192.168.4.103"}
WORKERS = [name for name in ADDRESSES if name != MANAGER]


def main(args: argparse.Namespace) -> None:
    """An unchanged `up` with two workers off, against the same with both on.

    One worker is declared by name and one by address. Each series follows a run that is not measured.
    """
    with times.project() as project:
        fleet = Fleet(LabShell(project.folder), project.project.with_name("robots"))
        fleet.add(ADDRESSES)
        workers = {name: fleet.entry(name, by_name=name == "ida", mayBeOffline=True) for name in WORKERS}
        fleet.declare(nodes={MANAGER: fleet.entry(MANAGER, role="manager"), **workers})
        fleet.command("up", "--yes")
        on = _series(fleet, args.rounds)
        for name in WORKERS:
            fleet.hosts.stop(name, cut=True)
        until(lambda: all(fleet.nodes(MANAGER)[n]["Status"]["State"] == "down" for n in WORKERS), 90, "both are down")
        off = _series(fleet, args.rounds)
    print(f"   both on:  {times.summary(on)}")
    print(f"   both off: {times.summary(off)}")
    print(f"off - on {statistics.median(off) - statistics.median(on):.1f} s (aim {TARGET:.0f} s)")


def _series(fleet: Fleet, rounds: int) -> list[float]:
    durations = []
    for _ in range(rounds + 1):
        started = time.monotonic()
        output = fleet.command("up", "--yes").stdout
        durations.append(time.monotonic() - started)
    assert "no change" in output, output
    return durations[1:]
