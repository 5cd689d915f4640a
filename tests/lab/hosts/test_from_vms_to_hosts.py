"""A swarm with autolock moves from a VM to existing hosts, which are promoted and demoted on the way."""

from __future__ import annotations

import pytest

from tests.lab.support import until

pytestmark = pytest.mark.scenario

(VM,) = NODES = ("docker-app-1",)
HOSTS = {"anton": "192.168.4.101", "ida": "192.168.4.102"}
STATE = "docker info --format '{{.Swarm.LocalNodeState}}'"


def up(swarm, fleet, *words, anton="manager", ida="manager", vm=True):
    nodes = {"anton": fleet.entry("anton", role=anton), "ida": fleet.entry("ida", by_name=True, role=ida)}
    guards = {"fewerManagers": True}
    swarm.declare(nodes=nodes if vm else {**nodes, VM: None}, cluster={"autolock": True}, guards=guards)
    swarm.exec("proxmox-swarm", "up", "--yes", *words)


def roles(fleet):
    return {name: (node["Spec"]["Role"], node["Status"]["State"]) for name, node in fleet.nodes("anton").items()}


def lock(fleet, name):
    fleet.ssh(name, "systemctl restart docker")
    until(lambda: fleet.ssh(name, STATE) == "locked\n", 60, f"{name} is locked")


def test_hosts_are_promoted(swarm, fleet):
    fleet.add(HOSTS)
    up(swarm, fleet, anton="worker", ida="worker")
    up(swarm, fleet)
    assert roles(fleet) == dict.fromkeys([VM, *HOSTS], ("manager", "ready"))


def test_the_last_vm_is_removed_and_a_locked_host_is_demoted(swarm, fleet):
    lock(fleet, "ida")
    up(swarm, fleet, "--remove", VM, ida="worker", vm=False)
    assert roles(fleet) == {"anton": ("manager", "ready"), "ida": ("worker", "ready")}
    assert not [one["urn"] for one in swarm.state()["resources"] if one["type"].startswith("proxmoxve:")]


def test_another_stack_cannot_adopt_the_swarm(fleet):
    cluster_id = fleet.ssh("anton", "docker info --format '{{.Swarm.Cluster.ID}}'").strip()
    fleet.declare(nodes={"anton": fleet.entry("anton", role="manager")}, cluster={"adopt": cluster_id})
    refused = fleet.command("up", "--yes", check=False)
    assert refused.returncode != 0 and "swarm-lab" in refused.stdout + refused.stderr


def test_a_locked_swarm_is_destroyed(swarm, fleet):
    lock(fleet, "anton")
    swarm.exec("proxmox-swarm", "destroy", "--confirm", "lab")
    for name in HOSTS:
        assert fleet.ssh(name, f"{STATE}; ls /var/lib/proxmox-swarm 2>/dev/null; true") == "inactive\n"
