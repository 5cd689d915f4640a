"""The plan for a VM that is imported, enlarged in Proxmox VE, and rebuilt."""

import json

import pytest
import yaml

from tests.lab.nodes import manual_cluster
from tests.lab.project import ADDRESS, VM_ID
from tests.lab.support import until

pytestmark = [pytest.mark.long, pytest.mark.scenario]

NODE = "docker-app-1"
VM = f"nodes/pve01/qemu/{VM_ID[NODE]}"


@pytest.fixture(scope="module")
def swarm(clusters):
    swarm = clusters.project([NODE])
    swarm.run("lab", "up")
    manual_cluster.create(swarm, [manual_cluster.Machine(NODE, "pve01", VM_ID[NODE], ADDRESS[NODE])])
    swarm.ssh(ADDRESS[NODE], f"docker swarm init --advertise-addr {ADDRESS[NODE]}")
    swarm.found = yaml.safe_load(swarm.run("proxmox-swarm", "adoption", ADDRESS[NODE]).stdout)["swarm:nodes"][NODE]
    declare(swarm)
    return swarm


def declare(swarm, **keys):
    swarm.declare(nodes={NODE: {**swarm.found, **keys}})


def plan(swarm):
    done = swarm.exec("proxmox-swarm", "plan", "--format", "json", check=False)
    print(done.stdout, done.stderr)
    return {change["kind"]: change for change in json.loads(done.stdout)["changes"]}


def up(swarm):
    printed = swarm.exec("proxmox-swarm", "up", "--yes").stdout
    print(printed)
    return printed


def memory(swarm):
    options = json.loads(swarm.api("GET", f"{VM}/pending"))["data"]
    return next((option["value"], option.get("pending")) for option in options if option["key"] == "memory")


def test_an_imported_vm_and_its_swarm_are_taken_over(swarm):
    changes = plan(swarm)
    assert changes["node"]["impact"] == changes["swarm"]["impact"] == "change"
    assert changes["node"]["words"].startswith("taken over as a manager")
    assert changes["swarm"]["words"].startswith("taken over:")
    assert f"{NODE}: taken over" in up(swarm)


def test_memory_that_was_raised_in_proxmox_is_restored_with_a_restart(swarm):
    swarm.power_off(VM_ID[NODE])
    until(lambda: swarm.machines()[NODE] == "stopped", 120, "the VM is off")
    swarm.api("PUT", f"{VM}/config?memory=2048")
    swarm.power_on(VM_ID[NODE])
    until(lambda: swarm.exec("proxmox-swarm", "status", check=False).returncode == 0, 180, "the swarm is healthy")
    change = plan(swarm)["node"]
    assert change["impact"] == "restart"
    assert {"path": "hardware.memory", "old": "2", "new": "1"} in change["fields"]
    up(swarm)
    assert memory(swarm) == ("1024", None)


def test_a_rebuild_has_a_reason_and_is_no_takeover(swarm):
    declare(swarm, generation=2)
    assert plan(swarm)["node"]["words"].startswith("rebuilt because generation changes to 2")
    assert "taken over" not in up(swarm)
    assert plan(swarm) == {}


def test_a_vm_option_that_was_changed_in_proxmox_is_shown_with_its_values(swarm):
    swarm.api("PUT", f"{VM}/config?onboot=0")
    assert plan(swarm)["node"]["fields"] == [{"path": "vm.onBoot", "old": "false", "new": "true"}]
