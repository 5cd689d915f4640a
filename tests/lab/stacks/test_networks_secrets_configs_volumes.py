"""Networks, secrets, configs and volumes as the engines have them, made by a program of nothing else."""

from __future__ import annotations

import base64
import json
from pathlib import Path
from typing import Any

import pytest

from tests.lab.project import ADDRESS, Project
from tests.lab.support import ROOT, SEVEN, Site, taken, until

MANAGER, WORKER = "docker-app-1", "docker-infra-1"
CANARY = "hunter2-canary"

MAIN = """
import json
from pathlib import Path

import pulumi

from proxmox_swarm.providers.workloads.config import Config
from proxmox_swarm.providers.workloads.generated import Generated
from proxmox_swarm.providers.workloads.network import Network
from proxmox_swarm.providers.workloads.secret import Secret
from proxmox_swarm.swarm.objects.versioned_names import config_version, secret_version

declared = json.loads(Path("declared.json").read_text())
where = declared["where"]
for name, body in declared["networks"].items():
    Network(name, network_name=name, body=body, **where)
key = Generated("key", length=32, number=1).value
for name, value in declared["secrets"].items():
    version = pulumi.Output.all(key, value).apply(lambda both: secret_version(*both))
    Secret(name, secret_name=name, version=version, value=value, labels={}, **where)
for name, data in declared["configs"].items():
    version = config_version(data.encode())
    Config(name, config_name=name, version=version, data=data, templating=None, labels={"team": "a"}, **where)
"""
VOLUMES = """
import json, sys
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.objects import volumes
from proxmox_swarm.swarm.engine.errors import SwarmError
nodes = [Target(**entry) for entry in json.loads(sys.argv[1])]
try:
    if sys.argv[2] == "check":
        away = volumes.check({"data": volumes.Driver("local", json.loads(sys.argv[3]))}, nodes)
    else:
        away = volumes.remove(json.loads(sys.argv[3]), nodes)
    print([node.node for node in away])
except SwarmError as error:
    print(error)
"""


class Objects(Site):
    """The program, beside the project whose swarm it uses."""

    def __init__(self, swarm: Project, folder: Path) -> None:
        super().__init__(swarm.folder, folder)
        self.swarm = swarm
        self.said = ""
        members = swarm.members()
        self.targets = [
            {key: members[name][key] for key in ("node", "address", "user", "host_key")} for name in (MANAGER, WORKER)
        ]
        self.declared: dict[str, Any] = {
            "where": {"managers": self.targets[:1], "cluster_id": swarm.outputs()["clusterId"]}
        }
        runtime = {"name": "python", "options": {"virtualenv": str(ROOT / ".venv")}}
        (folder / "Pulumi.yaml").write_text(json.dumps({"name": "objects", "runtime": runtime}))
        (folder / "__main__.py").write_text(MAIN)
        self.pulumi("stack", "init", "lab")

    def declare(self, **change: dict[str, Any]) -> None:
        """Write what there shall be: networks, secrets, configs."""
        self.declared.update(change)
        (self.project / "declared.json").write_text(json.dumps(self.declared))

    def payloads(self, number: int) -> dict[str, dict[str, str]]:
        """A secret and a config with such a number in them."""
        data = base64.b64encode(f"site {number}".encode()).decode()
        return {"secrets": {"password": f"{CANARY}-{number}"}, "configs": {"site": data}}

    def up(self, check: bool = True) -> str:
        """Plain ``pulumi up``; what it said."""
        done = self.pulumi("up", "--yes", "--skip-preview", "--stack", "lab", check=check)
        assert check or done.returncode != 0, done.stdout
        self.said += done.stdout + done.stderr
        return done.stdout + done.stderr

    def inspect(self, kind: str) -> dict[str, dict[str, Any]]:
        """All networks, secrets or configs as the engine has them, by name; the oldest first."""
        script = f'ids=$(docker {kind} ls -q); [ -z "$ids" ] && echo [] || docker {kind} inspect $ids'
        listed = json.loads(self.ssh(ADDRESS[MANAGER], script))
        listed.sort(key=lambda one: str(one.get("CreatedAt")))
        return {(one.get("Spec") or one)["Name"]: one for one in listed}

    def inside(self, path: str) -> str:
        """A file in the container of service ``shop``, wherever that is."""
        script = f"cat /proc/$(docker inspect -f '{{{{.State.Pid}}}}' $(docker ps -qf name=shop))/root{path}"
        return "".join(self.ssh(ADDRESS[name], script, check=False) for name in (MANAGER, WORKER))


@pytest.fixture(scope="module")
def objects(site: Site, tmp_path_factory: pytest.TempPathFactory) -> Objects:
    """One manager and one worker."""
    swarm = Project(site.folder, tmp_path_factory.mktemp("declared") / "project")
    swarm.declare(nodes=dict.fromkeys(name for name in SEVEN if name not in (MANAGER, WORKER)))
    swarm.make("up")
    swarm.add_image([ADDRESS[MANAGER], ADDRESS[WORKER]])
    return Objects(swarm, tmp_path_factory.mktemp("objects"))


FULL = {"attachable": True, "subnet": "10.77.0.0/24", "gateway": "10.77.0.9", "mtu": 1450, "labels": {"team": "a"}}
NETWORKS = {"busy": {}, "full": FULL, "inside": {"internal": True}, "ingress": {"ingress": True, "mtu": 1400}}


def test_the_engines_have_what_is_declared_and_another_look_finds_no_change(objects: Objects) -> None:
    objects.declare(networks=NETWORKS, **objects.payloads(1))
    objects.up()
    found = objects.inspect("network")
    assert {found[name]["Driver"] for name in NETWORKS} == {"overlay"}
    assert [found[name]["Attachable"] for name in ("busy", "full")] == [False, True]
    assert [found[name]["Internal"] for name in ("busy", "inside")] == [False, True]
    assert found["full"]["IPAM"]["Config"] == [{"Subnet": "10.77.0.0/24", "Gateway": "10.77.0.9"}]
    assert found["full"]["Options"]["com.docker.network.driver.mtu"] == "1450"
    assert found["full"]["Labels"]["team"] == "a"
    assert found["ingress"]["Ingress"]
    assert found["ingress"]["Options"]["com.docker.network.driver.mtu"] == "1400"
    assert objects.steps("--refresh") == {}


def test_a_secret_and_a_config_are_replaced_while_a_service_uses_them(objects: Objects) -> None:
    (secret,), (config,) = objects.inspect("secret"), objects.inspect("config")
    objects.ssh(
        ADDRESS[MANAGER],
        "docker service create --quiet --detach --no-resolve-image --stop-grace-period 2s --name shop --network busy"
        f" --secret source={secret},target=password --config source={config},target=/site sleeper",
    )
    until(lambda: objects.inside("/run/secrets/password") == f"{CANARY}-1", 30, "the secret in the container")

    objects.declare(**objects.payloads(2))
    said = objects.up()
    assert taken(said) == {"Secret password": "replace", "Config site": "replace"}
    assert f"secret '{secret}' is in use by the following service: shop" in said
    assert f"{config} is kept until the next change" in said
    (_, second), (_, other) = objects.inspect("secret"), objects.inspect("config")
    objects.ssh(
        ADDRESS[MANAGER],
        f"docker service update --quiet --detach --secret-rm {secret} --secret-add source={second},target=password"
        f" --config-rm {config} --config-add source={other},target=/site shop",
    )
    until(lambda: objects.inside("/run/secrets/password") == f"{CANARY}-2", 30, "the new secret in the container")
    assert objects.inside("/site") == "site 2"


def test_what_cannot_be_is_refused_with_the_nodes_or_services_in_the_way(objects: Objects) -> None:
    objects.declare(networks={**NETWORKS, "hidden": {"encrypted": True}})
    said = objects.up(check=False)
    assert "encrypted network hidden" in said and "29.8.2" in said
    assert f"{MANAGER} (" in said

    changed = {**NETWORKS, "busy": {"mtu": 1450}}
    objects.declare(networks=changed)
    said = objects.up(check=False)
    assert "removing network busy" in said
    assert "in use by service shop" in said

    # Its container is about to end, and is waited for.
    objects.ssh(ADDRESS[MANAGER], "docker service rm shop")
    objects.declare(networks=changed, **objects.payloads(3))
    objects.up()
    assert objects.inspect("network")["busy"]["Options"]["com.docker.network.driver.mtu"] == "1450"
    (third,), (_,) = objects.inspect("secret"), objects.inspect("config")  # the older ones were collected

    objects.ssh(ADDRESS[MANAGER], f"docker secret rm {third}")
    assert objects.steps("--refresh") == {"Secret password": "create"}


def test_no_value_of_a_secret_is_anywhere_in_clear_and_nothing_is_left(objects: Objects) -> None:
    objects.pulumi("destroy", "--yes", "--skip-preview", "--stack", "lab")
    assert (objects.inspect("secret"), objects.inspect("config")) == ({}, {})
    assert {"ingress"} == objects.inspect("network").keys() & NETWORKS.keys()

    state = [file for file in (objects.folder / "state").rglob("*") if file.is_file() and "objects" in str(file)]
    assert len(state) > 5
    hidden = (CANARY.encode(), base64.b64encode(CANARY.encode())[:16])
    assert not [file for file in state if any(word in file.read_bytes() for word in hidden)]
    assert objects.said
    assert CANARY not in objects.said


def test_a_volume_is_never_changed_and_goes_from_the_node_that_has_it(objects: Objects) -> None:
    def ask(verb: str, what: object) -> str:
        """What swarm/objects/volumes.py says of both nodes."""
        return objects.exec("python", "-c", VOLUMES, json.dumps(objects.targets), verb, json.dumps(what)).stdout

    options = {"type": "tmpfs", "device": "tmpfs"}
    flags = " ".join(f"--opt {key}={value}" for key, value in options.items())
    objects.ssh(
        ADDRESS[WORKER], f"docker volume create {flags} data; docker run -d --rm --name holder -v data:/x sleeper"
    )
    assert ask("check", options) == "[]\n"
    said = ask("check", {})
    assert f"volume data on {WORKER} ({ADDRESS[WORKER]}) has driver local, device=tmpfs, type=tmpfs" in said
    objects.ssh(ADDRESS[WORKER], "setsid docker stop -t 3 holder >/dev/null 2>&1 &")
    assert ask("remove", ["data"]) == "[]\n"
    assert objects.ssh(ADDRESS[WORKER], "docker volume ls -q") == ""
