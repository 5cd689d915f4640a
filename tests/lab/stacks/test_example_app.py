"""examples/app: a second project deploys a service of each mode, using only the installed package (C3, F4)."""

from __future__ import annotations

import json
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.lab.factory import ClusterFactory
from tests.lab.project import ADDRESS
from tests.lab.support import ALL_NODES, ROOT, LabShell
from tests.wheel import build, install

MANAGER, WORKER = "docker-app-1", "docker-infra-1"
BOTH = sorted((MANAGER, WORKER))
STACK = "demo"  # `lab exec` makes the files of stacks named lab read-only


class App(LabShell):
    """The example's folder, without the repository around it."""

    def __init__(self, lab: Path, folder: Path, package: Path) -> None:
        super().__init__(lab, folder)
        self._package = package
        shutil.copytree(ROOT / "examples" / "app", folder)

    def exec(self, *argv: str, check: bool = True, timeout: float = 600) -> subprocess.CompletedProcess[str]:
        return super().exec("env", f"PYTHONPATH={self._package}", *argv, check=check, timeout=timeout)

    def services(self) -> dict[str, tuple[str, str]]:
        """Return the mode and task count of each service, as the engine reports them."""
        listed = self.ssh(ADDRESS[MANAGER], "docker service ls --format '{{.Name}}|{{.Mode}}|{{.Replicas}}'")
        rows = (line.split("|") for line in listed.splitlines())
        # For jobs, use only the completed count, because the number of desired tasks depends on timing.
        return {
            name: (mode, tasks.partition("(")[2].rstrip(")") if "job" in mode else tasks) for name, mode, tasks in rows
        }


@pytest.fixture(scope="module")
def app(site: LabShell, clusters: ClusterFactory, tmp_path_factory: pytest.TempPathFactory) -> Iterator[App]:
    swarm = clusters.up(nodes=dict.fromkeys(name for name in ALL_NODES if name not in BOTH))
    swarm.run("lab", "images", "busybox:1.37.0")
    package = install(build(tmp_path_factory.mktemp("wheel")), tmp_path_factory.mktemp("installed"))
    app = App(site.folder, tmp_path_factory.mktemp("app") / "app", package)
    app.pulumi("stack", "init", STACK)
    app.pulumi("config", "set", "cluster", "organization/swarm/lab")
    app.pulumi("config", "set", "--secret", "greeting", "hello")
    yield app


def test_another_project_deploys_services_of_each_mode_and_every_node_answers(app: App) -> None:
    module_path = app.exec("python", "-c", "import proxmox_swarm.components.stack as m; print(m.__file__)").stdout
    assert not module_path.startswith(str(ROOT))
    planned = app.steps(stack=STACK)
    assert {key for key in planned if key.startswith(("Service", "Network"))} == {
        "Network app-front",
        *(f"Service app_{name}" for name in ("web", "watch", "check", "prepare")),
    }
    app.pulumi("up", "--yes", "--skip-preview", "--stack", STACK)
    assert app.services() == {
        "app_web": ("global", "2/2"),
        "app_watch": ("replicated", "2/2 (max 1 per node)"),
        "app_check": ("replicated job", "4/4 completed"),
        "app_prepare": ("global job", "2/2 completed"),
    }
    urls = app.outputs(STACK)["urls"]
    assert urls == [f"http://{ADDRESS[name]}:8088/" for name in BOTH]
    for url in urls:
        assert app.exec("curl", "-fsS", url).stdout.endswith("hello")
    assert app.steps(stack=STACK) == {}


def test_a_changed_value_updates_one_service_and_destroy_removes_the_stack(app: App) -> None:
    volumes = "docker volume inspect app_data --format '{{json .Labels}}'"
    assert json.loads(app.ssh(ADDRESS[WORKER], volumes))["of"] == "app"
    program = app.project / "__main__.py"
    program.write_text(program.read_text().replace("interval=10", "interval=11"))
    assert app.steps(stack=STACK) == {"Service app_watch": "update"}
    app.pulumi("destroy", "--yes", "--skip-preview", "--stack", STACK)
    assert app.services() == {}
    left = app.ssh(ADDRESS[MANAGER], "docker network ls --format '{{.Name}}'; docker secret ls -q; docker config ls -q")
    assert set(left.split()) <= {"bridge", "host", "none", "docker_gwbridge", "ingress"}
