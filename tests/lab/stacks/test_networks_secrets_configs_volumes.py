"""Networks, secrets, configs and volumes on real engines, managed by a program with no other resources."""

from __future__ import annotations

import base64
import json
from pathlib import Path
from typing import Any

import pytest

from tests.lab.factory import ClusterFactory
from tests.lab.project import ADDRESS, Project
from tests.lab.support import ALL_NODES, ROOT, LabShell, applied_steps, until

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


class Objects(LabShell):
    """A separate Pulumi project that uses the swarm of the main project."""

    def __init__(self, swarm: Project, folder: Path) -> None:
        super().__init__(swarm.folder, folder)
        self.swarm = swarm
        self.output = ""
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
        """Declare the networks, secrets and configs."""
        self.declared.update(change)
        (self.project / "declared.json").write_text(json.dumps(self.declared))

    def payloads(self, number: int) -> dict[str, dict[str, str]]:
        """Return a secret and a config whose values contain ``number``."""
        data = base64.b64encode(f"site {number}".encode()).decode()
        return {"secrets": {"password": f"{CANARY}-{number}"}, "configs": {"site": data}}

    def up(self, check: bool = True) -> str:
        """Run plain ``pulumi up``, and return its output."""
        done = self.pulumi("up", "--yes", "--skip-preview", "--stack", "lab", check=check)
        assert check or done.returncode != 0, done.stdout
        self.output += done.stdout + done.stderr
        return done.stdout + done.stderr

    def inspect(self, kind: str) -> dict[str, dict[str, Any]]:
        """Return the engine's networks, secrets or configs by name, oldest first."""
        script = f'ids=$(docker {kind} ls -q); [ -z "$ids" ] && echo [] || docker {kind} inspect $ids'
        listed = json.loads(self.ssh(ADDRESS[MANAGER], script))
        listed.sort(key=lambda one: str(one.get("CreatedAt")))
        return {(one.get("Spec") or one)["Name"]: one for one in listed}

    def read_in_container(self, path: str) -> str:
        """Read a file in the container of the service ``shop``, on either node."""
        script = f"cat /proc/$(docker inspect -f '{{{{.State.Pid}}}}' $(docker ps -qf name=shop))/root{path}"
        return "".join(self.ssh(ADDRESS[name], script, check=False) for name in (MANAGER, WORKER))


@pytest.fixture(scope="module")
def objects(clusters: ClusterFactory, tmp_path_factory: pytest.TempPathFactory) -> Objects:
    """One manager and one worker."""
    swarm = clusters.up(nodes=dict.fromkeys(name for name in ALL_NODES if name not in (MANAGER, WORKER)))
    swarm.add_image([ADDRESS[MANAGER], ADDRESS[WORKER]])
    return Objects(swarm, tmp_path_factory.mktemp("objects"))


FULL = {"attachable": True, "subnet": "10.77.0.0/24", "gateway": "10.77.0.9", "mtu": 1450, "labels": {"team": "a"}}
NETWORKS = {"busy": {}, "full": FULL, "inside": {"internal": True}, "ingress": {"ingress": True, "mtu": 1400}}


def test_networks_are_created_as_declared_and_a_refresh_finds_no_change(objects: Objects) -> None:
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
    until(
        lambda: objects.read_in_container("/run/secrets/password") == f"{CANARY}-1", 30, "the secret in the container"
    )

    objects.declare(**objects.payloads(2))
    output = objects.up()
    assert applied_steps(output) == {"Secret password": "replace", "Config site": "replace"}
    assert f"secret '{secret}' is in use by the following service: shop" in output
    assert f"{config} is kept until the next change" in output
    (_, second), (_, other) = objects.inspect("secret"), objects.inspect("config")
    objects.ssh(
        ADDRESS[MANAGER],
        f"docker service update --quiet --detach --secret-rm {secret} --secret-add source={second},target=password"
        f" --config-rm {config} --config-add source={other},target=/site shop",
    )
    until(
        lambda: objects.read_in_container("/run/secrets/password") == f"{CANARY}-2",
        30,
        "the new secret in the container",
    )
    assert objects.read_in_container("/site") == "site 2"


def test_a_refused_network_change_names_the_nodes_or_services_that_block_it(objects: Objects) -> None:
    objects.declare(networks={**NETWORKS, "hidden": {"encrypted": True}})
    output = objects.up(check=False)
    assert "encrypted network hidden" in output and "29.8.2" in output
    assert f"{MANAGER} (" in output

    changed = {**NETWORKS, "busy": {"mtu": 1450}}
    objects.declare(networks=changed)
    output = objects.up(check=False)
    assert "removing network busy" in output
    assert "in use by service shop" in output

    # The service's container is still stopping, so `up` has to wait for it.
    objects.ssh(ADDRESS[MANAGER], "docker service rm shop")
    objects.declare(networks=changed, **objects.payloads(3))
    objects.up()
    assert objects.inspect("network")["busy"]["Options"]["com.docker.network.driver.mtu"] == "1450"
    (third,), (_,) = objects.inspect("secret"), objects.inspect("config")  # the older ones were collected

    objects.ssh(ADDRESS[MANAGER], f"docker secret rm {third}")
    assert objects.steps("--refresh") == {"Secret password": "create"}


def test_destroy_removes_all_objects_and_no_secret_appears_in_plaintext(objects: Objects) -> None:
    objects.pulumi("destroy", "--yes", "--skip-preview", "--stack", "lab")
    assert (objects.inspect("secret"), objects.inspect("config")) == ({}, {})
    assert {"ingress"} == objects.inspect("network").keys() & NETWORKS.keys()

    state = [file for file in (objects.folder / "state").rglob("*") if file.is_file() and "objects" in str(file)]
    assert len(state) > 5
    hidden = (CANARY.encode(), base64.b64encode(CANARY.encode())[:16])
    assert not [file for file in state if any(word in file.read_bytes() for word in hidden)]
    assert objects.output
    assert CANARY not in objects.output


def test_different_volume_options_are_refused_and_a_volume_is_removed_from_its_node(objects: Objects) -> None:
    def run_volumes(verb: str, argument: object) -> str:
        """Call swarm/data/volumes.py for both nodes, and return the output."""
        return objects.exec("python", "-c", VOLUMES, json.dumps(objects.targets), verb, json.dumps(argument)).stdout

    options = {"type": "tmpfs", "device": "tmpfs"}
    flags = " ".join(f"--opt {key}={value}" for key, value in options.items())
    objects.ssh(
        ADDRESS[WORKER], f"docker volume create {flags} data; docker run -d --rm --name holder -v data:/x sleeper"
    )
    assert run_volumes("check", options) == "[]\n"
    output = run_volumes("check", {})
    assert f"volume data on {WORKER} ({ADDRESS[WORKER]}) has driver local, device=tmpfs, type=tmpfs" in output
    objects.ssh(ADDRESS[WORKER], "setsid docker stop -t 3 holder >/dev/null 2>&1 &")
    assert run_volumes("remove", ["data"]) == "[]\n"
    assert objects.ssh(ADDRESS[WORKER], "docker volume ls -q") == ""
