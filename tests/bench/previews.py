"""What a preview costs: beside an empty program, and with many nodes."""

from __future__ import annotations

import argparse
import shutil
import time

from tests.bench import stack, times
from tests.lab.project import Project

ALLOWED, OVER_EMPTY = 1.2, 1.5
SIZES = {7: None, 30: stack.thirty()}


def main(given: argparse.Namespace) -> None:
    """Preview of a stack of 30 nodes against one of 7.

    Of an empty state, so that every resource is there to be checked and shown, and no machine is needed.
    """
    with times.project() as project:
        project.run("lab", "up")
        # From a folder with no stack file: the CLI would write the salt of its encryption into it.
        bare = project.folder / "bare"
        bare.mkdir()
        shutil.copy(project.project / "Pulumi.yaml", bare)
        project.pulumi("stack", "init", "lab", "--no-select", "--cwd", str(bare))
        found: dict[int, list[float]] = {size: [] for size in SIZES}
        for _ in range(given.rounds):
            for size, nodes in SIZES.items():
                project.declare(**({"nodes": nodes} if nodes else {}))
                found[size].append(_timed(project, size))
    for size, values in found.items():
        print(f"   {size:2} nodes: {times.told(values)}")
    print(times.ratio("30/7", found[30], found[7], ALLOWED))


def unchanged(given: argparse.Namespace) -> None:
    """Preview without changes, of seven nodes that run, against that of a Pulumi program which declares nothing."""
    with times.project() as project:
        project.make("up")
        empty = project.folder / "empty"
        empty.mkdir()
        (empty / "Pulumi.yaml").write_text("name: empty\nruntime: {name: python, options: {virtualenv: .venv}}\n")
        (empty / "__main__.py").write_text("import pulumi\n")
        (empty / ".venv").symlink_to(project.project / ".venv")
        project.pulumi("stack", "init", "lab", "--cwd", str(empty))
        project.up("--cwd", str(empty))
        found: dict[str, list[float]] = {"empty": [], "ours": []}
        for _ in range(given.rounds):
            for name, folder in (("empty", empty), ("ours", project.project)):
                begun = time.monotonic()
                assert project.steps("--cwd", str(folder)) == {}
                found[name].append(time.monotonic() - begun)
    for name, values in found.items():
        print(f"   {name:5}: {times.told(values)}")
    print(times.ratio("ours/empty", found["ours"], found["empty"], OVER_EMPTY))


def _timed(project: Project, size: int) -> float:
    begun = time.monotonic()
    steps = project.steps()
    taken = time.monotonic() - begun
    members = sum(key.startswith("Member ") for key in steps)
    assert members == size, steps
    return taken
