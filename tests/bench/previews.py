"""Measure the duration of a preview with many nodes."""

from __future__ import annotations

import argparse
import shutil
import time

from tests.bench import stack, times
from tests.lab.project import Project

TARGET = 1.2
SIZES = {7: None, 30: stack.thirty()}


def main(args: argparse.Namespace) -> None:
    """Preview of a stack of 30 nodes against one of 7.

    The state is empty, so every resource is checked and shown, and no machine is needed.
    """
    with times.project() as project:
        project.run("lab", "up")
        # From a folder with no stack file: the CLI would write the salt of its encryption into it.
        bare = project.folder / "bare"
        bare.mkdir()
        shutil.copy(project.project / "Pulumi.yaml", bare)
        project.pulumi("stack", "init", "lab", "--no-select", "--cwd", str(bare))
        durations: dict[int, list[float]] = {size: [] for size in SIZES}
        for _ in range(args.rounds):
            for size, nodes in SIZES.items():
                project.declare(**({"nodes": nodes} if nodes else {}))
                durations[size].append(_timed(project, size))
    for size, values in durations.items():
        print(f"   {size:2} nodes: {times.summary(values)}")
    print(times.ratio("30/7", durations[30], durations[7], TARGET))


def _timed(project: Project, size: int) -> float:
    started = time.monotonic()
    steps = project.steps()
    elapsed = time.monotonic() - started
    members = sum(key.startswith("Member ") for key in steps)
    assert members == size, steps
    return elapsed
