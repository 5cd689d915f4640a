"""Kill the first `up` at five points, either the CLI or all its processes. The next `make up` must succeed."""

from __future__ import annotations

import json
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from proxmox_swarm.lab import Lab
from tests.lab.factory import ClusterFactory
from tests.lab.project import MANAGERS, Project
from tests.lab.support import LabShell, assert_healthy, kill, pending, task_runs

pytestmark = pytest.mark.long

TIMEOUT = 120


MOMENTS: dict[str, Callable[[LabShell], bool]] = {
    "a VM's import": lambda site: task_runs(site, "qmcreate"),
    "a VM's start": lambda site: task_runs(site, "qmstart"),
    "init": lambda site: pending(site, "swarm:Cluster", "managers"),
    "the second manager's join": lambda site: pending(site, "swarm:Member", "docker-app-2"),
    "a worker's join": lambda site: pending(site, "swarm:Member", "docker-infra-3"),
}


@pytest.fixture(scope="module")
def project(clusters: ClusterFactory) -> Project:
    """A project with three managers and a worker that are not yet created."""
    return clusters.project([*MANAGERS, "docker-infra-3"])


@pytest.fixture
def empty_project(project: Project) -> Iterator[Project]:
    """A project without resources. They are destroyed after each test."""
    yield project
    project.make("down")


@pytest.fixture(scope="module")
def temp_folder(project: Project) -> Iterator[Path]:
    """The TMPDIR of the project's commands. The path is short because it holds sockets."""
    with tempfile.TemporaryDirectory() as folder:
        project.environment["TMPDIR"] = folder
        yield Path(folder)


@pytest.mark.parametrize("whole_group", [False, True], ids=["the CLI alone", "its whole group"])
@pytest.mark.parametrize("moment", MOMENTS)
def test_up_succeeds_after_a_killed_up(
    empty_project: Project, temp_folder: Path, tmp_path: Path, moment: str, whole_group: bool
) -> None:
    site = empty_project
    site.run("lab", "up")
    for task in ("qmcreate", "qmstart"):  # lab tasks take milliseconds, which is too short to interrupt
        Lab(site.folder).faults.add("slow", task=task, seconds=1, count=99)
    log = tmp_path / "up.log"
    up = site.start("make", "--silent", "up", log=log)
    reached = MOMENTS[moment]
    limit = time.monotonic() + TIMEOUT
    while not reached(site):
        assert up.poll() is None, f"`up` ended before {moment}:\n{log.read_text()}"
        assert time.monotonic() < limit, f"timeout waiting for {moment}:\n{log.read_text()}"
        time.sleep(0.01)
    kill(site, up.pid, whole_group)
    up.wait(timeout=60)
    assert up.returncode != 0, log.read_text()

    Lab(site.folder).faults.clear()
    site.make("up")

    left = [file for file in temp_folder.rglob("*") if file.is_file() and file.stat().st_size]  # a lock is empty
    assert left == [], "first-boot files hold private host keys"
    assert_healthy(site)
    ids = {node["id"] for node in site.outputs()["nodes"]}
    assert ids == {node["ID"] for node in site.nodes().values()}
    swarms = {_cluster_id(site, f"192.168.4.{last}") for last in (30, 31, 32)}
    assert swarms == {site.outputs()["clusterId"]}
    assert site.steps() == {}


def _cluster_id(site: LabShell, address: str) -> Any:
    return json.loads(site.ssh(address, "docker info --format '{{json .Swarm}}'"))["Cluster"]["ID"]
