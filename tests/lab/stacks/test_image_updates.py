"""A tag that is pushed again, a rotated registry login, and externally scaled replicas."""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Any

import pytest

from tests.lab.factory import ClusterFactory
from tests.lab.project import ADDRESS, Project
from tests.lab.support import ALL_NODES, applied_steps, until

MANAGER = "docker-app-1"
#: A registry with two accounts: robot and robot2, both letmein.
REGISTRY = "192.168.2.20:5001"
TAG = f"{REGISTRY}/app:stable"
PASSWORD = "$2b$04$wv8jV3zPqlGpMQoZFzlm1eAnlFYOgNzQ9rro2QsMdtiGfFzSWlG32"


class App:
    """One service on one node, whose image is pushed repeatedly under the same tag."""

    def __init__(self, swarm: Project) -> None:
        self.swarm = swarm
        self.labels = {"proxmox-swarm.replicas": "external", "proxmox-swarm.auto-update": "true"}
        self.account = "robot"

    def declare(self, **environment: str) -> None:
        service = {
            "image": TAG,
            "environment": environment,
            "stop_grace_period": "1s",
            "deploy": {"endpoint_mode": "dnsrr", "labels": self.labels, "update_config": {"monitor": "1s"}},
        }
        (self.swarm.project / "app.json").write_text(json.dumps({"services": {"web": service}}))
        self.swarm.declare(
            nodes=NODES,
            docker={"daemon": {"insecure-registries": [REGISTRY]}},
            secrets={"registry_password": "letmein"},
            registries={REGISTRY: {"username": self.account, "password": "registry_password"}},
            stacks={"app": {"file": "app.json", "timeout": "90s"}},
        )

    def push(self, version: str) -> str:
        """Push a new image under the tag, as a build would, and return its digest."""
        files = "usr/bin/sleep lib64/ld-linux-x86-64.so.2 lib/x86_64-linux-gnu/libc.so.6"
        change = f"--change 'CMD [\"/usr/bin/sleep\", \"infinity\"]' --change 'LABEL version={version}'"
        self.on_manager(
            f"echo letmein | docker login -u robot --password-stdin {REGISTRY} && "
            f"tar -C / -ch {files} | docker import {change} - {TAG} && docker push {TAG} && docker logout {REGISTRY}"
        )
        return (
            self.on_manager(f"docker image inspect --format '{{{{index .RepoDigests 0}}}}' {TAG}")
            .strip()
            .partition("@")[2]
        )

    def on_manager(self, script: str) -> str:
        return self.swarm.ssh(ADDRESS[MANAGER], script)

    def spec(self) -> dict[str, Any]:
        found: dict[str, Any] = json.loads(self.on_manager("docker service inspect app_web"))[0]["Spec"]
        return found

    def digest(self) -> str:
        return str(self.spec()["TaskTemplate"]["ContainerSpec"]["Image"]).partition("@")[2]

    def tasks(self) -> dict[str, str]:
        return self.swarm.tasks("app_web", ADDRESS[MANAGER])


NODES = {name: None for name in ALL_NODES if name != MANAGER}


@pytest.fixture(scope="module")
def app(clusters: ClusterFactory) -> Iterator[App]:
    swarm = clusters.up(nodes=NODES, docker={"daemon": {"insecure-registries": [REGISTRY]}})
    folder = swarm.folder / "private"
    folder.mkdir()
    (folder / "accounts").write_text(f"robot:{PASSWORD}\nrobot2:{PASSWORD}\n")
    config = {
        "version": 0.1,
        "storage": {"filesystem": {"rootdirectory": str(folder / "images")}},
        "http": {"addr": REGISTRY},
        "auth": {"htpasswd": {"realm": "lab", "path": str(folder / "accounts")}},
    }
    (folder / "config.yml").write_text(json.dumps(config))
    running = swarm.open("docker-registry", "serve", str(folder / "config.yml"))
    try:
        found = App(swarm)
        until(lambda: swarm.exec("curl", "-s", f"http://{REGISTRY}/v2/", check=False).returncode == 0, 30, "registry")
        found.push("1")
        found.declare()
        swarm.up()
        yield found
    finally:
        running.terminate()
        running.wait()


def test_a_pushed_tag_is_rolled_out_only_by_stacks_update_and_up_keeps_the_running_digest(app: App) -> None:
    old, new = app.digest(), app.push("2")
    assert old != new
    assert applied_steps(app.swarm.up().stdout) == {}
    dry_run = app.swarm.exec("proxmox-swarm", "stacks", "update", "--dry-run").stdout
    assert f"app_web: {TAG} {old[7:19]} → {new[7:19]}" in dry_run
    assert app.digest() == old
    assert "app_web: 1 of 1 running" in app.swarm.exec("proxmox-swarm", "stacks", "update", "--auto").stdout
    assert app.digest() == new
    assert new[7:19] in app.swarm.exec("proxmox-swarm", "stacks").stdout
    app.swarm.refresh()
    assert app.swarm.steps() == {}

    app.on_manager("docker service rollback -q app_web")
    assert app.digest() == old
    app.swarm.refresh()
    assert app.swarm.steps() == {}
    app.declare(COLOUR="blue")
    assert applied_steps(app.swarm.up().stdout) == {"Service app_web": "update"}
    assert app.digest() == old


def test_a_recreated_service_keeps_its_digest(app: App) -> None:
    running = app.digest()
    assert app.push("3") != running
    app.swarm.exec("proxmox-swarm", "stacks", "down", "app", "--yes")
    app.swarm.up()
    assert app.digest() == running
    app.on_manager("docker service rm app_web")
    app.swarm.up("--refresh")
    assert app.digest() == running


def test_up_keeps_externally_scaled_replicas(app: App) -> None:
    app.on_manager("docker service scale app_web=3")
    app.swarm.refresh()
    assert app.swarm.steps() == {}
    app.declare(COLOUR="red")
    assert applied_steps(app.swarm.up().stdout) == {"Service app_web": "update"}
    assert app.spec()["Mode"] == {"Replicated": {"Replicas": 3}}
    assert len(app.tasks()) == 3


def test_a_rotated_login_restarts_no_task(app: App) -> None:
    before = app.tasks()
    app.account = "robot2"
    app.declare(COLOUR="red")
    assert applied_steps(app.swarm.up().stdout) == {"Service app_web": "update"}
    assert app.tasks() == before
    assert app.swarm.steps() == {}
