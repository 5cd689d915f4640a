"""Timing summaries, and a temporary lab for benchmarks."""

from __future__ import annotations

import shutil
import statistics
import tempfile
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from proxmox_swarm.lab import Lab
from tests.lab.project import Project
from tests.lab.support import ALL_NODES


def summary(values: Sequence[float]) -> str:
    """Median, range and number of runs."""
    return f"median {statistics.median(values):5.1f} s   ({min(values):.1f} to {max(values):.1f}, {len(values)} runs)"


def ratio(label: str, measured: Sequence[float], baseline: Sequence[float], target: float) -> str:
    """Format the ratio of two medians and its target."""
    return f"{label} {statistics.median(measured) / statistics.median(baseline):.2f} (aim {target})"


@contextmanager
def project(nodes: Iterable[str] = ALL_NODES) -> Iterator[Project]:
    """Yield a project with an editable stack file in a temporary lab."""
    work = Path(tempfile.mkdtemp(prefix="proxmox-swarm-bench-", dir="/var/tmp"))
    try:
        yield Project(work / "lab", work / "project", nodes)
    finally:
        Lab(work / "lab").down()
        shutil.rmtree(work)
