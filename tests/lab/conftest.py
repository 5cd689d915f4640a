from __future__ import annotations

import os
import shutil
import signal
import tempfile
from collections import Counter
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest
from xdist.remote import Producer

from proxmox_swarm.lab import Lab
from tests.lab import standing
from tests.lab.costs import Costs
from tests.lab.project import Project
from tests.lab.support import SEVEN, Site

HERE = Path(__file__).parent

#: Of modules that take many minutes `make test` runs the first so many tests; `make test-long` runs them whole.
SLICES = {
    "test_autolock": 2,
    "test_concurrent_changes": 4,
    "test_disaster_recovery": 2,
    "test_done_in_proxmox": 6,
    "test_engine_upgrade": 3,
    "test_firewall": 7,
    "test_full_kernel": 0,  # without KVM its start alone takes minutes of both processors
    "test_glusterfs": 2,
    "test_hooks": 1,
    "test_import_running_swarm": 1,
    "test_killed_up": 3,
    "test_ldap": 3,
    "test_plan_equals_up": 0,
    "test_postgres": 2,
    "test_preview_equals_up": 3,
    "test_proxmox_host_offline": 1,
    "test_rolling_update": 1,
}
#: The longest first, so that none is left to a single process at the end; the table after each run tells. Of modules
#: that share a lab the first stands for all.
LONGEST_FIRST = (
    "test_concurrent_changes",
    "test_stack_import",
    "test_node_membership",
    "test_full_kernel",
    "test_status",
    "test_stack_deployment",
    "test_first_up",
    "test_virtual_ip",
    "test_preview_equals_up",
    "test_node_removal",
    "test_engine_upgrade",
    "test_done_in_proxmox",
    "test_postgres",
    "test_lemp",
    "test_chaos",
    "test_disaster_recovery",
    "test_node_unreachable",
    "test_killed_up",
    "test_glusterfs",
    "test_monitoring",
    "test_swarm_settings",
    "test_two_swarms",
    "test_image_updates",
    "test_ldap",
    "test_stack_commands",
    "test_import_running_swarm",
    "test_traefik",
    "test_lab_machines",
    "test_disks_in_files",
    "test_hooks",
)
COSTS = Costs()
#: Each lab's folder; after the prefix comes the process that it belongs to.
FOLDERS, PREFIX = Path("/var/tmp"), "proxmox-swarm-test-"


def pytest_configure(config: pytest.Config) -> None:
    config.pluginmanager.register(COSTS)


def pytest_xdist_make_scheduler(config: pytest.Config, log: Producer) -> standing.Scheduling:
    return standing.Scheduling(config, log)


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    ours = [item for item in items if HERE in item.path.parents]
    if ours and os.geteuid() != 0:
        raise pytest.UsageError(
            "tests/lab start real machines and need root: sudo make test, or pytest tests/unit tests/contract"
        )
    seen: Counter[str] = Counter()
    for item in ours:
        module = item.path.stem
        seen[module] += 1
        if module in SLICES:
            item.add_marker("sliced")
        if seen[module] > SLICES.get(module, seen[module]):
            item.add_marker("long")
    items.sort(key=lambda item: _place(item.path.stem) if HERE in item.path.parents else (-1, "", 0))


def _place(module: str) -> tuple[int, str, int]:
    row = standing.row_of(module)
    return [*LONGEST_FIRST, row[0]].index(row[0]), row[0], row.index(module)


def _end_leftovers() -> None:
    """End the labs of test runs that were killed: nobody else would."""
    for folder in FOLDERS.glob(f"{PREFIX}*"):
        if not Path("/proc", folder.name.removeprefix(PREFIX).partition("-")[0]).exists():
            Lab(folder).down()
            _end_processes(f"PROXMOX_SWARM_LAB={folder}\0")
            shutil.rmtree(folder, ignore_errors=True)


def _end_processes(variable: str) -> None:
    """End what was started for a lab, outside of it: Pulumi's plugins outlive a CLI that was killed."""
    for entry in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            if variable.encode() in (entry / "environ").read_bytes():
                os.kill(int(entry.name), signal.SIGKILL)


@pytest.fixture(scope="session")
def standing_labs() -> Iterator[dict[tuple[str, ...], Path]]:
    """Labs between two modules that share them."""
    labs: dict[tuple[str, ...], Path] = {}
    yield labs
    for folder in labs.values():
        _end(folder)


@pytest.fixture(scope="module")
def site(request: pytest.FixtureRequest, standing_labs: dict[tuple[str, ...], Path]) -> Iterator[Site]:
    """A lab that this module has to itself: a new one, or one that the module before has left after passing."""
    _end_leftovers()
    module, session = request.path.stem, request.session
    row, failures = standing.row_of(module), session.testsfailed
    folder = standing_labs.pop(row, None) or Path(tempfile.mkdtemp(prefix=f"{PREFIX}{os.getpid()}-", dir=FOLDERS))
    try:
        yield Site(folder)
        if session.testsfailed == failures and standing.is_wanted_after(module, session.items):
            standing.restore(Site(folder))
            standing_labs[row] = folder
    finally:
        COSTS.count(Lab(folder))
        if row not in standing_labs:
            _end(folder)


def _end(folder: Path) -> None:
    """Nothing of a lab is left."""
    lab, violations = Lab(folder), []
    try:
        if lab.running():
            violations = lab.stats()["violations"]
            for machine in lab.status()["machines"]:
                if machine["status"] == "running":
                    lab.faults.crash(machine["vmid"])  # a shutdown waits for containers, and the disks go anyway
    finally:
        lab.down()
        shutil.rmtree(folder)
    assert violations == []  # every answer of the lab's API was as the official schema has it


@pytest.fixture(scope="module")
def cluster(site: Site) -> Site:
    """The seven nodes, up."""
    site.make("up")
    return site


@pytest.fixture(scope="module")
def swarm(site: Site, tmp_path_factory: pytest.TempPathFactory, request: pytest.FixtureRequest) -> Project:
    """The module's ``NODES``, else all seven, up, from a project folder whose stack file the tests edit.

    With ``KERNEL = "full"`` in the module they have a kernel of their own.
    """
    nodes = getattr(request.module, "NODES", SEVEN)
    kernel = [f"KERNEL={request.module.KERNEL}"] if hasattr(request.module, "KERNEL") else []
    project = Project(site.folder, tmp_path_factory.mktemp("declared") / "project", nodes)
    project.make("up", *kernel)
    return project
