from __future__ import annotations

import os
import shutil
import signal
import tempfile
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest

from proxmox_swarm.lab import Lab
from tests.lab import logs
from tests.lab.costs import Costs
from tests.lab.factory import ClusterFactory
from tests.lab.hosts.fleet import Fleet
from tests.lab.project import Project
from tests.lab.support import ALL_NODES, LabShell

HERE = Path(__file__).parent

#: Seconds for one test with its fixtures. On a new machine the first one also builds the images of its stacks.
TIMEOUT = 1800
#: Without KVM a real VM's first boot takes many minutes.
VM_TIMEOUT = 3 * 3600
COSTS = Costs()
#: The location of the lab folders. The prefix is followed by the id of the owning process.
FOLDERS, PREFIX = Path("/var/tmp"), "proxmox-swarm-test-"


def pytest_configure(config: pytest.Config) -> None:
    config.pluginmanager.register(COSTS)


def pytest_itemcollected(item: pytest.Item) -> None:
    if "site" in item.fixturenames:  # the tests of a module share a lab, so each depends on the previous one
        item.add_marker("scenario")
    if not item.get_closest_marker("timeout"):
        item.add_marker(pytest.mark.timeout(VM_TIMEOUT if item.get_closest_marker("vms") else TIMEOUT))


def pytest_collection_finish(session: pytest.Session) -> None:
    if os.geteuid() != 0 and any(HERE in item.path.parents for item in session.items):
        raise pytest.UsageError(
            "tests/lab start real machines and need root: sudo make test, or pytest tests/unit tests/contract"
        )


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Iterator[None]:
    report = yield
    if report.failed:
        for lab in [folder for folder in logs.TRANSCRIPTS if folder.exists()]:
            report.sections.append(("logs of the lab", str(logs.save(lab, item.nodeid))))
    return report


def _remove_leftover_labs() -> None:
    """Remove the labs of killed test runs, which nothing else cleans up."""
    for folder in FOLDERS.glob(f"{PREFIX}*"):
        if not Path("/proc", folder.name.removeprefix(PREFIX).partition("-")[0]).exists():
            Lab(folder).down()
            _kill_processes(f"PROXMOX_SWARM_LAB={folder}\0")
            shutil.rmtree(folder, ignore_errors=True)


def _kill_processes(variable: str) -> None:
    """Kill a lab's processes that run outside of it. Pulumi's plugins outlive a killed CLI."""
    for entry in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            if variable.encode() in (entry / "environ").read_bytes():
                os.kill(int(entry.name), signal.SIGKILL)


@pytest.fixture(scope="module")
def site() -> Iterator[LabShell]:
    """A new lab that only this module uses."""
    _remove_leftover_labs()
    folder = Path(tempfile.mkdtemp(prefix=f"{PREFIX}{os.getpid()}-", dir=FOLDERS))
    try:
        yield LabShell(folder)
    finally:
        COSTS.count(Lab(folder))
        logs.TRANSCRIPTS.pop(folder, None)
        _remove_lab(folder)


def _remove_lab(folder: Path) -> None:
    """Stop a lab and delete its folder."""
    lab, violations = Lab(folder), []
    try:
        if lab.running():
            violations = lab.stats()["violations"]
            for machine in lab.status()["machines"]:
                if machine["status"] == "running":
                    lab.faults.crash(machine["vmid"])  # a shutdown waits for containers; the disks are deleted anyway
            for host in lab.status().get("bareHosts", []):
                lab.bare_hosts.stop(host["name"], cut=True)
    finally:
        lab.down()
        shutil.rmtree(folder)
    assert violations == []  # every response of the lab's API matched the official schema


@pytest.fixture(scope="module")
def cluster(site: LabShell) -> LabShell:
    """A running cluster of seven nodes."""
    site.make("up")
    return site


@pytest.fixture(scope="module")
def fleet(site: LabShell, tmp_path_factory: pytest.TempPathFactory) -> Fleet:
    """A running lab for bare hosts, and a project folder that does not exist yet."""
    return Fleet(site, tmp_path_factory.mktemp("fleet") / "project")


@pytest.fixture(scope="module")
def clusters(site: LabShell, tmp_path_factory: pytest.TempPathFactory) -> ClusterFactory:
    """The factory for a module that needs other settings or steps than `swarm` has."""
    return ClusterFactory(site.folder, tmp_path_factory)


@pytest.fixture(scope="module")
def swarm(clusters: ClusterFactory, request: pytest.FixtureRequest) -> Project:
    """A running swarm of the module's ``NODES`` (default: all seven), with a stack file that the tests can edit.

    If the module sets ``KERNEL = "full"``, the nodes run on a separate kernel.
    """
    nodes = getattr(request.module, "NODES", ALL_NODES)
    kernel = [f"KERNEL={request.module.KERNEL}"] if hasattr(request.module, "KERNEL") else []
    project = clusters.project(nodes)
    project.make("up", *kernel)
    return project
