"""A stack deployed with `docker stack deploy` is imported, and the next `up` takes it over while it keeps running."""

from __future__ import annotations

import json

import pytest
import yaml

from tests.lab.project import ADDRESS, Project

NODES = ["docker-app-1"]
MANAGER = ADDRESS[NODES[0]]

SLEEPER = {"image": "sleeper", "stop_grace_period": "1s"}
SHOP = {
    "services": {
        "web": {
            **SLEEPER,
            "environment": {"PRICE": "5 $$", "TASK": "{{.Task.Slot}}", "DB_PASSWORD": "hunter2-canary"},
            "networks": ["default", "front"],
            "secrets": ["key"],
            "configs": [{"source": "motd", "target": "/etc/motd"}],
            "volumes": ["data:/data"],
            "deploy": {"replicas": 2, "endpoint_mode": "dnsrr", "resources": {"reservations": {"memory": "32M"}}},
        },
        "each": {**SLEEPER, "deploy": {"mode": "global", "endpoint_mode": "dnsrr"}},
    },
    "networks": {"front": {"attachable": True, "driver_opts": {"com.docker.network.driver.mtu": "1400"}}},
    "volumes": {"data": {}},
    "secrets": {"key": {"file": "./key"}},
    "configs": {"motd": {"file": "./motd"}},
}


def containers(swarm: Project) -> set[str]:
    return set(swarm.ssh(MANAGER, "docker ps -q --no-trunc").split())


@pytest.fixture(scope="module")
def original_containers(swarm: Project) -> set[str]:
    """Deploy an undeclared stack manually, and return its containers."""
    swarm.add_image()
    folder = swarm.project / "by-hand"
    folder.mkdir()
    (folder / "shop.json").write_text(json.dumps(SHOP))
    (folder / "key").write_text("a key")
    (folder / "motd").write_text("a text")
    swarm.exec("docker", "stack", "deploy", "--detach=false", "-c", str(folder / "shop.json"), "shop")
    running = containers(swarm)
    assert len(running) == 3
    return running


def test_a_manually_deployed_stack_is_imported_and_taken_over_without_a_restart(
    swarm: Project, original_containers: set[str]
) -> None:
    output = swarm.exec("proxmox-swarm", "stacks", "import", "shop", "--to", "apps/shop", "--stack", "lab").stdout
    assert "DB_PASSWORD" in output
    assert "hunter2-canary" not in output
    assert "restarts its tasks" not in output
    file = swarm.project / "apps/shop/compose.yaml"
    assert file.stat().st_mode & 0o777 == 0o600
    assert yaml.safe_load(file.read_text())["services"].keys() == {"web", "each"}

    swarm.declare(stacks={"shop": {"file": "apps/shop/compose.yaml"}})
    swarm.up()
    assert containers(swarm) == original_containers
    assert swarm.steps("--refresh") == {}
