"""A data disk under the device names of Proxmox VE 9 and 8.4."""

from __future__ import annotations

import pytest

from proxmox_swarm.providers.nodes.host_state import BY_UUID
from tests.lab.project import ADDRESS, MANAGERS, VM_ID
from tests.lab.support import until

NODE = "docker-app-1"
NODE_ADDRESS = ADDRESS[NODE]
UNIT = "/etc/systemd/system/var-lib-data.mount"
BY_ID = "/dev/disk/by-id/scsi-0QEMU_QEMU_HARDDISK_"
FILE = "$(docker volume inspect kept --format '{{.Mountpoint}}')/file"
STARTED = "systemctl show docker var-lib-data.mount --property ActiveEnterTimestampMonotonic"


@pytest.fixture(scope="module")
def swarm(clusters):
    project = clusters.up([NODE], nodes={NODE: {"data": 1}})
    project.ssh(NODE_ADDRESS, f"docker volume create kept && echo rows > {FILE}")
    return project


def cold_start(swarm, version, nodes=(NODE,)):
    for node in nodes:
        swarm.power_off(VM_ID[node])
    until(lambda: {swarm.machines()[node] for node in nodes} == {"stopped"}, 120, "the nodes are off")
    swarm.run("lab", "up", "--pve", version)
    for node in nodes:
        swarm.power_on(VM_ID[node])
    for at in (ADDRESS[node] for node in nodes):
        until(lambda at=at: swarm.ssh(at, "systemctl is-system-running --wait", check=False).strip(), 120, "booted")


def revert_to_earlier_release(swarm, nodes=(NODE,)):
    """Revert the mount units and the state to the format of earlier versions."""
    for node in nodes:
        name = f"{BY_ID}data-{VM_ID[node] + 500}"
        swarm.ssh(ADDRESS[node], f"sed -i 's|^What=.*|What={name}|' {UNIT} && systemctl daemon-reload")

    def change(deployment):
        for resource in deployment["resources"]:
            if resource["type"].endswith(":HostState") and resource["outputs"]["node"] in nodes:
                del resource["outputs"][BY_UUID]

    swarm._edit_state(change)


def test_a_new_node_finds_its_disk_under_version_9(swarm):
    assert swarm.ssh(NODE_ADDRESS, "ls /dev/disk/by-id/*").split() == [f"{BY_ID}drive-scsi1"]
    serial, uuid = swarm.ssh(NODE_ADDRESS, "lsblk -dno SERIAL,UUID $(findmnt -no SOURCE /var/lib/data)").split()
    assert serial == "data-4600"
    assert f"What=/dev/disk/by-uuid/{uuid}\n" in swarm.ssh(NODE_ADDRESS, f"cat {UNIT}")


def test_plain_pulumi_up_converts_a_running_node_without_a_restart(swarm):
    cold_start(swarm, "8.4")
    assert swarm.ssh(NODE_ADDRESS, "ls /dev/disk/by-id/*").split() == [f"{BY_ID}data-4600"]
    revert_to_earlier_release(swarm)
    before = swarm.ssh(NODE_ADDRESS, STARTED)
    swarm.up()
    assert "What=/dev/disk/by-uuid/" in swarm.ssh(NODE_ADDRESS, f"cat {UNIT}")
    assert swarm.ssh(NODE_ADDRESS, STARTED) == before
    assert swarm.steps() == {}


def test_up_repairs_a_node_whose_host_was_upgraded_first(swarm):
    revert_to_earlier_release(swarm)
    cold_start(swarm, "9")
    assert swarm.ssh(NODE_ADDRESS, "systemctl is-active docker", check=False).strip() == "inactive"
    swarm.make("up")
    assert swarm.ssh(NODE_ADDRESS, f"cat {FILE}") == "rows\n"
    assert [row[1:3] for row in swarm.summary()] == [("Ready", "Active")]


def test_up_repairs_a_majority_of_the_managers(swarm):
    majority = MANAGERS[:2]
    swarm.names = list(MANAGERS)
    swarm.declare(nodes={node: {"data": 1} for node in majority})
    swarm.make("up")
    revert_to_earlier_release(swarm, majority)
    cold_start(swarm, "9", majority)
    assert swarm.ssh(NODE_ADDRESS, "systemctl is-active docker", check=False).strip() == "inactive"
    swarm.make("up")
    assert swarm.ssh(NODE_ADDRESS, f"cat {FILE}") == "rows\n"
    assert [row[1:3] for row in swarm.summary()] == [("Ready", "Active")] * 3
