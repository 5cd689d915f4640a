"""A VM as the manager, and a host whose host name is not its key: stacks, status, drain and the firewall."""

from __future__ import annotations

import json

import pytest

from tests.lab.project import ADDRESS
from tests.lab.support import IMAGE_BUILD_TIMEOUT, until

pytestmark = pytest.mark.scenario

(MANAGER,) = NODES = ("docker-app-1",)
IDA, IMAGE = "192.168.4.102", "nginx:1.30.7-alpine"
PAGE_PORT, STANDALONE_PORT = 8080, 8081


@pytest.fixture(scope="module")
def declare(swarm, fleet):
    fleet.add({"ida": IDA})
    fleet.ssh("ida", "hostnamectl set-hostname raspberrypi")
    swarm.run("lab", "images", IMAGE, timeout=IMAGE_BUILD_TIMEOUT)

    def write(*constraints, **sections):
        service = {
            "image": IMAGE,
            "ports": [{"target": 80, "published": PAGE_PORT, "mode": "host"}],
            "volumes": ["data:/data"],
            "deploy": {"endpoint_mode": "dnsrr", "placement": {"constraints": constraints}},
        }
        (swarm.project / "page.json").write_text(json.dumps({"services": {"web": service}, "volumes": {"data": {}}}))
        swarm.declare(nodes={"ida": fleet.entry("ida")}, stacks={"page": {"file": "page.json"}}, **sections)

    return write


def cli(swarm, *words, check=True):
    return swarm.exec("proxmox-swarm", *words, check=check)


def responds(swarm, port):
    return swarm.exec("curl", "-sf", "--max-time", "2", f"http://{IDA}:{port}/", check=False).returncode == 0


def test_a_placement_constraint_uses_the_host_name_and_not_the_key(swarm, declare):
    declare("node.hostname == raspberrypi")
    cli(swarm, "up", "--yes")
    assert responds(swarm, PAGE_PORT)
    declare("node.hostname == ida")
    refused = swarm.pulumi("preview", "--stack", "lab", check=False)
    assert refused.returncode != 0 and "raspberrypi" in refused.stdout
    declare("node.hostname == raspberrypi")


def test_commands_identify_the_host_by_its_key(swarm):
    nodes = {node["name"]: node for node in json.loads(cli(swarm, "status", "--json").stdout)["nodes"]}
    assert [nodes["ida"][key] for key in ("verdict", "hostname", "host")] == ["ok", "raspberrypi", None]
    assert nodes[MANAGER]["host"] == "pve01"
    for words in (("stacks", "status"), ("volumes",), ("logs", "page")):
        assert "ida" in cli(swarm, *words).stdout
    assert cli(swarm, "connect", "ida", "--", "hostname").stdout == "raspberrypi\n"
    assert "nginx.conf" in cli(swarm, "shell", "web", "--", "ls", "/etc/nginx").stdout
    assert "ida" in cli(swarm, "update", "ida", "--dry-run").stdout


def test_a_drain_stops_the_task_and_keeps_a_standalone_container(swarm, fleet):
    fleet.ssh("ida", f"docker run -d --restart always --name own -p {STANDALONE_PORT}:80 {IMAGE}")
    cli(swarm, "drain", "ida", "--reason", "new disk")
    assert swarm.nodes(ADDRESS[MANAGER])["raspberrypi"]["Spec"]["Availability"] == "drain"
    assert fleet.ssh("ida", "docker ps --format {{.Names}}") == "own\n"
    cli(swarm, "undrain", "ida")
    until(lambda: responds(swarm, PAGE_PORT), 60, "the task is back")


def test_the_firewall_does_not_block_a_standalone_container(swarm, fleet, declare):
    declare("node.hostname == raspberrypi", os={"firewall": {}})
    refused = cli(swarm, "up", "--yes", check=False)
    assert refused.returncode != 0 and f"{STANDALONE_PORT}/tcp" in refused.stdout + refused.stderr
    assert responds(swarm, STANDALONE_PORT)
    declare("node.hostname == raspberrypi", os={"firewall": {"allow": [{"ports": [STANDALONE_PORT]}]}})
    cli(swarm, "up", "--yes")
    assert (responds(swarm, STANDALONE_PORT), responds(swarm, PAGE_PORT)) == (True, False)
    assert swarm.nodes(ADDRESS[MANAGER])["raspberrypi"]["Status"]["State"] == "ready"


def test_an_offline_host_can_be_excluded(swarm, fleet):
    fleet.hosts.stop("ida")
    swarm.declare(
        nodes={"ida": fleet.entry("ida"), MANAGER: {"labels": {"a": "1"}}},
        os={"firewall": {"allow": [{"ports": [STANDALONE_PORT]}]}},
    )
    cli(swarm, "up", "--yes", "--exclude", "ida")
    assert swarm.nodes(ADDRESS[MANAGER])[MANAGER]["Spec"]["Labels"]["a"] == "1"
