"""Back up with the timer's command, then restore after losing the only manager, the backend and the project."""

from __future__ import annotations

import json
import os
import shlex
import shutil
import subprocess
from pathlib import Path

import pytest

from tests.lab.factory import ClusterFactory
from tests.lab.project import ADDRESS, STACK_FILE, VM_ID, Project
from tests.lab.support import assert_healthy, until

pytestmark = [pytest.mark.long, pytest.mark.scenario]

MANAGER, WORKER = "docker-app-1", "docker-infra-1"
NODE_ADDRESS = ADDRESS[MANAGER]
SHOP = {
    "services": {
        "web": {
            "image": "busybox:1.37.0",
            "command": "sleep 100000",
            "stop_signal": "KILL",
            "volumes": ["./page.txt:/page.txt:ro"],
            "secrets": ["word"],
            "deploy": {"mode": "global"},
        }
    },
    "secrets": {"word": {"external": True}},
}
IDENTITY = """
docker info --format '{{.Swarm.Cluster.ID}}'; docker swarm ca; docker node ls -q | sort; docker service ls -q
docker secret ls -q; docker config ls --format '{{.ID}} {{.Name}}' | grep -v last-backup | sort
"""
RUNNING_IDS = "systemctl show -p InvocationID docker; docker ps -q"


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("nas") / "swarm backups"


@pytest.fixture(scope="module")
def swarm(clusters: ClusterFactory, folder: Path) -> Project:
    project = clusters.project([MANAGER, WORKER])
    (project.project / "shop").mkdir()
    (project.project / "shop" / "compose.json").write_text(json.dumps(SHOP))
    (project.project / "shop" / "page.txt").write_text("open")
    project.declare(
        proxmox={"protect": True},
        cluster={"autolock": True, "backup": {"folder": str(folder), "keep": 1}},
        nodes={MANAGER: {"boot": 10}, WORKER: {"data": 1}},
        secrets={"word": {"generate": 1}},
        stacks={"shop": {"file": "shop/compose.json"}},
    )
    project.make("up")
    return project


def run_unit(swarm: Project, units: Path) -> None:
    """Run the service's command as systemd would: in its folder, with its variables and nothing of the shell."""
    [service] = units.glob("*.service")
    entries = [line.split("=", 1) for line in service.read_text().splitlines() if "=" in line]
    unit_variables = dict(shlex.split(value)[0].split("=", 1) for key, value in entries if key == "Environment")
    environment = {"PATH": "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "HOME": os.environ["HOME"]}
    done = subprocess.run(
        shlex.split(dict(entries)["ExecStart"]),
        cwd=dict(entries)["WorkingDirectory"],
        env=environment | unit_variables,
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=600,
        check=False,
    )
    print(done.stdout)
    assert done.returncode == 0, done.stdout + done.stderr


def warnings_of_status(swarm: Project) -> list[str]:
    return json.loads(swarm.exec("proxmox-swarm", "status", "--json").stdout)["warnings"]


def served(swarm: Project, node: str) -> str:
    """Return the page and the secret from the node's container."""
    container = until(lambda: swarm.ssh(ADDRESS[node], "docker ps -q -f name=shop_web").split(), 120, f"web on {node}")
    return swarm.ssh(ADDRESS[node], f"docker exec {container[0]} cat /page.txt /run/secrets/word")


def test_the_timer_command_rotates_backups_without_a_restart(swarm: Project, folder: Path, tmp_path: Path) -> None:
    [warning] = warnings_of_status(swarm)
    assert "backup-timer" in warning
    swarm.run("proxmox-swarm", "backup-timer", "--stack", "lab", "--to", str(tmp_path))
    before = swarm.ssh(NODE_ADDRESS, RUNNING_IDS)

    run_unit(swarm, tmp_path)
    [first] = folder.iterdir()
    swarm.ssh(NODE_ADDRESS, "echo x | docker config create last-change -")  # no later entry writes its commit index
    run_unit(swarm, tmp_path)

    [second] = folder.iterdir()
    assert second != first and second.stat().st_mode & 0o777 == 0o600
    assert swarm.ssh(NODE_ADDRESS, RUNNING_IDS) == before
    assert len(swarm.ssh(NODE_ADDRESS, "docker config ls -q -f name=proxmox-swarm-last-backup").split()) == 1
    assert warnings_of_status(swarm) == []
    swarm.exec("proxmox-swarm", "drift")


def test_the_backup_is_restored_into_an_empty_folder_and_backend(swarm: Project, folder: Path, tmp_path: Path) -> None:
    [file] = folder.iterdir()
    identity, content = swarm.ssh(NODE_ADDRESS, IDENTITY), served(swarm, MANAGER)
    settings = (swarm.project / STACK_FILE).read_text()
    assert "last-change" in identity and content.startswith("open") and len(content) > 20
    swarm.destroy_machine(VM_ID[MANAGER])
    shutil.rmtree(swarm.folder / "state" / ".pulumi")
    shutil.rmtree(swarm.project)
    swarm.project = tmp_path / "new workstation"
    swarm.project.mkdir()

    first = swarm.exec("proxmox-swarm", "restore", str(file), "--yes", check=False)
    command = f"PROXMOX_SWARM_FIRST={MANAGER} pulumi up --refresh -s lab"
    assert first.returncode == 1 and command in first.stderr, first.stdout + first.stderr
    assert (swarm.project / STACK_FILE).read_text() == settings
    assert any(resource.get("protect") for resource in swarm.state()["resources"])
    up = swarm.exec("env", *command.split(), "--yes", "--skip-preview", "--non-interactive", check=False)
    assert swarm.machines().get(MANAGER) == "running", up.stdout + up.stderr
    print(first.stdout, swarm.exec("proxmox-swarm", "restore", str(file), "--yes").stdout)

    assert swarm.ssh(NODE_ADDRESS, IDENTITY) == identity
    assert [served(swarm, node) for node in (MANAGER, WORKER)] == [content, content]

    swarm.exec("proxmox-swarm", "up", "--yes")
    assert_healthy(swarm, managers=1)
    assert swarm.ssh(NODE_ADDRESS, IDENTITY) == identity
    assert sorted(swarm.tasks("shop_web", NODE_ADDRESS).values()) == [MANAGER, WORKER]
    assert json.loads(swarm.exec("proxmox-swarm", "plan", "--format", "json").stdout)["changes"] == []
