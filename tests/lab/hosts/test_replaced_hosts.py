"""A first `up` that fails half-way, and a dead manager whose address goes to another computer."""

from __future__ import annotations

import pytest

from tests.lab.hosts.fleet import STACK

pytestmark = pytest.mark.scenario

HOSTS = {"anton": "192.168.4.101", "berta": "192.168.4.102", "carl": "192.168.4.103"}
LEFT = "docker info --format '{{.Swarm.LocalNodeState}}'; ls /var/lib/proxmox-swarm 2>/dev/null; true"
#: `swarm init` waits for all managers and a hook only for its own node, so either can come first.
FAIL_AFTER_INIT = "until docker info --format '{{.Swarm.LocalNodeState}}' | grep -qx active; do sleep 1; done; false"


def managers(fleet, *names):
    return {name: fleet.entry(name, role="manager") for name in names}


def test_a_destroy_cleans_up_after_a_failed_first_up(fleet):
    fleet.add(HOSTS)
    nodes = managers(fleet, *HOSTS)
    nodes["anton"]["hooks"] = {"beforeJoin": FAIL_AFTER_INIT}
    fleet.declare(nodes=nodes)
    assert fleet.command("up", "--yes", check=False).returncode != 0
    assert fleet.ssh("anton", LEFT).startswith("active\n")
    fleet.command("destroy", "--confirm", STACK)
    assert [fleet.ssh(name, LEFT) for name in HOSTS] == ["inactive\n"] * 3


def test_another_computer_replaces_a_dead_manager_at_its_address(fleet):
    fleet.declare(nodes=managers(fleet, *HOSTS))
    fleet.command("up", "--yes")
    fleet.hosts.remove("carl")
    fleet.add({"dora": HOSTS["carl"]})
    fleet.declare(nodes=managers(fleet, "anton", "berta", "dora"))
    fleet.command("up", "--yes")
    reach = {name: node["ManagerStatus"]["Reachability"] for name, node in fleet.nodes("dora").items()}
    assert reach == dict.fromkeys(("anton", "berta", "dora"), "reachable")
