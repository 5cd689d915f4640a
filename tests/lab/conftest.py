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

from proxmox_swarm.lab import Lab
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
    "test_preview_equals_up": 6,
    "test_proxmox_host_offline": 1,
    "test_rolling_update": 1,
}
#: The longest first, so that none is left to a single process at the end; the table after each run tells.
LONGEST_FIRST = (
    "test_node_membership",
    "test_promotion_demotion",
    "test_first_up",
    "test_stack_deployment",
    "test_full_kernel",
    "test_status",
    "test_chaos",
    "test_killed_up",
    "test_node_removal",
    "test_engine_upgrade",
    "test_token_and_ca_rotation",
    "test_concurrent_changes",
    "test_firewall",
    "test_done_in_proxmox",
    "test_preview_equals_up",
    "test_glusterfs",
    "test_lemp",
    "test_rolling_update",
    "test_postgres",
    "test_monitoring",
    "test_swarm_settings",
    "test_two_swarms",
    "test_ldap",
    "test_stack_commands",
    "test_robots",
    "test_virtual_ip",
    "test_traefik",
    "test_import_running_swarm",
    "test_proxmox_host_offline",
    "test_service_convergence",
    "test_image_updates",
)
COSTS = Costs()
#: Each lab's folder; after the prefix comes the process that it belongs to.
FOLDERS, PREFIX = Path("/var/tmp"), "proxmox-swarm-test-"


def pytest_configure(config: pytest.Config) -> None:
    config.pluginmanager.register(COSTS)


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
    rank = {module: place for place, module in enumerate(LONGEST_FIRST)}
    items.sort(key=lambda item: rank.get(item.path.stem, len(rank)) if HERE in item.path.parents else -1)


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


@pytest.fixture(scope="module")
def site() -> Iterator[Site]:
    """A lab of this module's own: nothing of it is left afterwards, and one that is up already is not disturbed."""
    _end_leftovers()
    folder = Path(tempfile.mkdtemp(prefix=f"{PREFIX}{os.getpid()}-", dir=FOLDERS))
    try:
        yield Site(folder)
    finally:
        lab = Lab(folder)
        COSTS.lab_ends(lab)
        violations = lab.stats()["violations"] if lab.running() else []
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
