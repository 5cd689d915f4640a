"""Secrets from `secret set` and from a command, as a container reads them."""

from __future__ import annotations

import base64
import json

import pytest

from tests.lab.project import ADDRESS, Project

pytestmark = pytest.mark.scenario

NODES = ["docker-app-1"]
MANAGER = ADDRESS[NODES[0]]
BINARY = b"\xff\x00key\n"
API = {
    "services": {
        "api": {
            "image": "sleeper",
            "stop_grace_period": "1s",
            "deploy": {"endpoint_mode": "dnsrr"},
            "secrets": ["typed", "fetched"],
        }
    },
    "secrets": {"typed": {"external": True}, "fetched": {"external": True}},
}
WITHOUT_CREDENTIALS = ("env", "-u", "PROXMOX_VE_API_TOKEN")


def read_secret(swarm: Project, secret: str) -> bytes:
    process = "$(docker inspect -f '{{.State.Pid}}' $(docker ps -qf name=api_api))"
    return base64.b64decode(swarm.ssh(MANAGER, f"base64 /proc/{process}/root/run/secrets/{secret}"))


def runs(swarm: Project) -> int:
    """How often the command has run since the last call."""
    count = len((swarm.project / "runs").read_text())
    (swarm.project / "runs").write_text("")
    return count


def plan(swarm: Project, *prefix: str) -> dict:
    return json.loads(swarm.exec(*prefix, "proxmox-swarm", "plan", "--stack", "lab", "--format", "json").stdout)


def test_up_runs_the_command_once_and_shows_its_value_nowhere(swarm: Project) -> None:
    swarm.add_image()
    for name, content in (("api.json", json.dumps(API)), ("store", "first-value\n"), ("runs", "")):
        (swarm.project / name).write_text(content)
    (swarm.project / "binary").write_bytes(BINARY)
    command = ["sh", "-c", "echo >> runs; cat store >&2; cat store"]
    swarm.declare(stacks={"api": {"file": "api.json"}}, secrets={"fetched": {"command": command}})
    assert any("secret set typed" in warning for warning in plan(swarm)["warnings"])
    assert runs(swarm) == 0, "a preview runs no new command"

    swarm.run("proxmox-swarm", "secret", "set", "typed", "--file", "binary", "--stack", "lab")
    done = swarm.run("proxmox-swarm", "up", "--stack", "lab")
    swarm.run("proxmox-swarm", "status", "--stack", "lab")
    assert (read_secret(swarm, "typed"), read_secret(swarm, "fetched"), runs(swarm)) == (BINARY, b"first-value", 1)
    stored = [file for folder in ("state", "pulumi-home", "log") for file in (swarm.folder / folder).rglob("*")]
    written = b"".join(file.read_bytes() for file in stored if file.is_file() and not file.is_symlink())
    assert b"first-value" not in written + (done.stdout + done.stderr).encode()


def test_only_a_preview_with_credentials_sees_a_new_value(swarm: Project) -> None:
    (swarm.project / "store").write_text("second-value\n")
    offline = plan(swarm, *WITHOUT_CREDENTIALS)
    assert (offline["changes"], runs(swarm)) == ([], 0)
    assert any("fetched" in warning for warning in offline["warnings"])
    assert swarm.steps()["Service api_api"] == "update"
    assert runs(swarm) == 1


def test_plain_pulumi_rotates_a_secret_from_a_command(swarm: Project) -> None:
    before = swarm.ssh(MANAGER, "docker secret ls -q -f name=fetched").split()
    swarm.up()
    assert (read_secret(swarm, "fetched"), runs(swarm)) == (b"second-value", 1)
    assert set(swarm.ssh(MANAGER, "docker secret ls -q -f name=fetched").split()) - set(before)


def test_keep_secrets_lets_up_run_while_the_secret_store_is_down(swarm: Project) -> None:
    (swarm.project / "store").unlink()
    tasks = swarm.ssh(MANAGER, "docker service ps -q api_api")
    assert "fetched" in swarm.refused()
    swarm.run("env", "PROXMOX_SWARM_KEEP_SECRETS=1", "proxmox-swarm", "up", "--stack", "lab")
    assert (swarm.ssh(MANAGER, "docker service ps -q api_api"), runs(swarm)) == (tasks, 1)
