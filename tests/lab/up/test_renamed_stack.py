"""A VM and an existing host in a project with another name: declared in YAML, then in Python, and then renamed."""

from __future__ import annotations

import json
import shutil
import subprocess
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.lab.hosts.fleet import Fleet
from tests.lab.support import ROOT, LabShell

NAME, MARKER = "Home.Lab_1", "home.lab_1-first"
MANAGER = "192.168.4.30"
FROM_FILE = """
import pulumi
from proxmox_swarm.components.stack_config import read_settings
from proxmox_swarm.components.swarm_cluster import SwarmCluster

SwarmCluster("cluster", read_settings())
"""
IN_PYTHON = """
import json
from pathlib import Path
import pulumi
import proxmox_swarm as swarm

swarm.SwarmCluster("homelab", swarm.SwarmClusterArgs(**json.loads(Path(f"{pulumi.get_stack()}.json").read_text())))
"""
COMPOSE = """
services:
  page:
    image: nginx:1.30.7-alpine
    environment: {WORD: "${WORD}"}
    volumes: ["files:/files"]
    deploy: {endpoint_mode: dnsrr, placement: {constraints: [node.role == worker]}}
volumes: {files: {}}
"""


class Home(LabShell):
    """The project, and the settings that its program reads."""

    def __init__(self, fleet: Fleet) -> None:
        super().__init__(fleet.site.folder, fleet.project)
        self.fleet = fleet
        lab = yaml.safe_load((ROOT / "src/proxmox_swarm/project/new_project/files/Pulumi.lab.yaml").read_text())[
            "config"
        ]
        self.common = {key.rpartition(":")[2]: value for key, value in lab.items()}
        del self.common["pools"], self.common["stacks"]
        self.settings: dict[str, Any] = {
            **self.common,
            "nodes": {"m": vm(0, role="manager", data=1), "ida": fleet.entry("ida", role="worker")},
            "secrets": {"token": "secret-canary"},
            "stacks": {"web": {"env": {"WORD": "one"}}},
        }

    def name(self, project: str) -> None:
        (self.project / "Pulumi.yaml").write_text(f"name: {project}\nruntime: python\n")

    def declare(self, stack: str, settings: dict[str, Any] | None = None) -> None:
        (self.project / f"{stack}.json").write_text(json.dumps(settings or self.settings))

    def command(self, *words: str, check: bool = True) -> subprocess.CompletedProcess[str]:
        return self.exec("proxmox-swarm", *words, check=check, timeout=900)

    def get(self, path: str) -> Any:
        curl = 'curl -fsS --cacert "$SSL_CERT_FILE" -H "Authorization: PVEAPIToken=$PROXMOX_VE_API_TOKEN"'
        return json.loads(self.exec("sh", "-c", f"{curl} https://192.168.2.11:8006/api2/json/{path}").stdout)["data"]

    def files(self) -> set[str]:
        return {file["volid"].rpartition("/")[2] for file in self.get("nodes/pve01/storage/local/content")}

    def tags(self) -> dict[str, str]:
        return {machine["name"]: machine["tags"] for machine in self.fleet.lab.status()["machines"]}

    def running(self) -> tuple[str, str]:
        """Return what a restart of the VM or of the task would change."""
        return self.ssh(MANAGER, "stat -c %Y /proc/1; cat /etc/machine-id"), self.fleet.ssh("ida", "docker ps -q")


def vm(number: int, **keys: Any) -> dict[str, Any]:
    return {"host": "pve01", "id": 4100 + number, "ip": 30 + number, "memory": 1, **keys}


@pytest.fixture(scope="module")
def home(fleet: Fleet) -> Home:
    fleet.add({"ida": "192.168.4.102"})
    fleet.site.run("lab", "images", "nginx:1.30.7-alpine", timeout=1500)
    (fleet.project / "stacks" / "web").mkdir(parents=True)
    (fleet.project / "stacks" / "web" / "compose.yaml").write_text(COMPOSE)
    (fleet.project / "__main__.py").write_text(FROM_FILE)
    found = Home(fleet)
    found.name(NAME)
    return found


def test_up_works_under_another_project_name(home: Home) -> None:
    config = {f"{NAME}:{key}": value for key, value in home.settings.items()}
    (home.project / "Pulumi.first.yaml").write_text(yaml.safe_dump({"config": config}))
    home.command("up", "--yes", "--stack", "first")
    assert home.tags() == {"m": MARKER, "m-data": MARKER}
    assert "secret-canary" not in json.dumps([r for r in home.state("first")["resources"] if not r["custom"]])


def test_the_commands_work_as_soon_as_the_cluster_is_declared_in_python(home: Home) -> None:
    file = home.project / "Pulumi.first.yaml"
    file.write_text(yaml.safe_dump({**yaml.safe_load(file.read_text()), "config": {f"{NAME}:nodes": 2}}))
    (home.project / "__main__.py").write_text(IN_PYTHON)
    home.declare("first")
    assert home.steps(stack="first") == {}

    shown = home.command("status")  # on the stack that is selected in Pulumi
    assert "HEALTHY" in shown.stdout and "cannot read" not in shown.stdout + shown.stderr
    stack = ("--stack", "first")
    assert home.command("shell", "web_page", *stack, "--", "sh", "-c", "echo $WORD").stdout.strip() == "one"
    assert "web_files" in home.command("volumes", *stack).stdout
    assert "token" in home.command("secret", "list", *stack).stdout
    home.command("logs", "web", *stack)
    home.command("drain", "m", *stack)
    assert home.nodes()["m"]["Spec"]["Availability"] == "drain"
    home.command("undrain", "m", *stack)
    assert MANAGER in Path(home.command("known-hosts", *stack).stdout.strip()).read_text()
    assert home.command("connect", "m", *stack, "--", "hostname").stdout.strip() == "m"
    assert "settings of stack first" in home.command("doctor", *stack, check=False).stdout
    home.command("backup", *stack)
    home.command("refresh", *stack)
    home.command("drift", *stack)
    assert "PULUMI_STACK=first" in home.command("env", *stack).stdout
    refused = home.command("stacks", "add", "traefik", *stack, check=False)
    assert refused.returncode == 1 and "declared in Python" in refused.stderr


def test_plan_deploy_and_up_follow_the_program_and_not_the_last_up(home: Home) -> None:
    stack = ("--stack", "first")
    shutil.copytree(home.project / "stacks" / "web", home.project / "stacks" / "new")
    home.settings["stacks"]["new"] = {"env": {"WORD": "two"}}
    nodes = home.settings["nodes"]
    nodes["boss"] = {**nodes.pop("m"), "renamedFrom": "m"}
    home.declare("first")
    planned = home.command("plan", *stack).stdout
    assert "boss" in planned and "new_page" in planned
    home.command("up", "--yes", *stack)
    assert home.tags() == {"boss": MARKER, "boss-data": MARKER}

    home.settings["stacks"]["third"] = {"file": "stacks/web/compose.yaml", "env": {"WORD": "three"}}
    home.declare("first")
    home.command("deploy", "third", "--yes", *stack)
    assert "third_page" in home.command("stacks", "status", "third", *stack).stdout


def test_a_rename_to_another_project_replaces_nothing(home: Home) -> None:
    before = home.running(), home.files()
    home.pulumi("stack", "rename", "organization/other/second", "--stack", "first")
    home.name("other")
    home.declare("second")
    assert home.steps(stack="second") == {"Claim boss": "update", "HostClaim ida": "update"}
    assert "already running" in home.command("start", "boss", "--stack", "second").stdout

    home.command("up", "--yes", "--stack", "second")
    assert (home.running(), home.files()) == before
    assert "project=other stack=second" in home.get("nodes/pve01/qemu/4100/config")["description"]
    assert home.fleet.ssh("ida", "cat /var/lib/proxmox-swarm/stack") == "other-second\n"
    assert home.steps("--refresh", stack="second") == {}


def test_a_new_stack_with_the_old_name_leaves_the_renamed_one_alone(home: Home) -> None:
    before = home.running(), home.files(), home.tags()
    key = home.outputs("second")["sshHostKeys"]["boss"]
    home.name(NAME)
    home.pulumi("stack", "init", "first")
    imported = vm(0, role="manager", hostKey=key, data=0)
    for nodes, owner in (
        ({"boss": vm(0, role="manager")}, "other/second"),
        ({"boss": imported}, "other/second"),
        ({"ida": home.fleet.entry("ida", role="manager")}, "other-second"),
    ):
        home.declare("first", {**home.common, "nodes": nodes})
        refused = home.pulumi("up", "--yes", "--skip-preview", "--stack", "first", check=False)
        assert refused.returncode != 0 and owner in refused.stdout + refused.stderr

    home.declare("first", {**home.common, "nodes": {"own": vm(5, role="manager")}})
    home.command("up", "--yes", "--stack", "first")
    assert home.tags()["own"] == f"{MARKER}-2"
    home.command("destroy", "--stack", "first", "--confirm", "first")
    home.name("other")
    assert (home.running(), home.files(), home.tags()) == before


def test_the_renamed_stack_gets_a_node_rebuilds_it_and_is_destroyed(home: Home) -> None:
    for generation in (1, 2):
        home.settings["nodes"]["w"] = vm(1, role="worker", generation=generation, availability="drain")
        home.declare("second")
        home.command("up", "--yes", "--stack", "second")
    assert set(home.tags().values()) == {MARKER} and len(home.nodes()) == 3
    home.command("destroy", "--stack", "second", "--confirm", "second")
    assert home.tags() == {} and not [file for file in home.files() if file.startswith(MARKER)]
