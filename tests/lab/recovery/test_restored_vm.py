"""A manager with a data disk is restored and changed in Proxmox VE. The data is read inside its service's container."""

from __future__ import annotations

import json
import re
from urllib.parse import quote

import pytest

from tests.lab.project import ADDRESS, MANAGERS, VM_ID
from tests.lab.support import assert_healthy, until

pytestmark = [pytest.mark.long, pytest.mark.scenario]

NODE = MANAGERS[2]
VM, HOLDER = VM_ID[NODE], VM_ID[NODE] + 500
HOST = "nodes/pve03"
COMPOSE = f"""
services:
  db:
    image: busybox:1.37.0
    command: sleep 99999
    stop_grace_period: 1s
    volumes: [data:/data]
    deploy:
      endpoint_mode: dnsrr
      placement: {{constraints: [node.hostname == {NODE}]}}
volumes:
  data:
"""


@pytest.fixture(scope="module")
def swarm(clusters):
    """Three managers, and a backup of both VMs of the node that is older than its data and its Raft log."""
    project = clusters.project(MANAGERS)
    (project.project / "shop.yaml").write_text(COMPOSE)
    declare(project)
    project.make("up")
    project.api("POST", "storage?storage=backups&type=nfs&content=backup")
    write(project, "backed up")
    for vm_id in (VM, HOLDER):
        task(project, "POST", f"vzdump?vmid={vm_id}&storage=backups&mode=stop")
    write(project, "after the backup")
    return project


def declare(swarm, **node):
    proxmox = {"hosts": {"pve03": {"datastores": ["local-lvm"]}}}
    swarm.declare(proxmox=proxmox, nodes={NODE: {"data": 1, **node}}, stacks={"shop": {"file": "shop.yaml"}})


def task(swarm, method, path):
    upid = json.loads(swarm.api(method, f"{HOST}/{path}"))["data"]
    status = f"{HOST}/tasks/{quote(upid)}/status"
    assert until(lambda: json.loads(swarm.api("GET", status))["data"].get("exitstatus"), 300, path) == "OK"


def stop(swarm):
    task(swarm, "POST", f"qemu/{VM}/status/shutdown")


def restore(swarm, vm_id, options=""):
    backups = json.loads(swarm.api("GET", f"{HOST}/storage/backups/content"))["data"]
    [backup] = [entry for entry in backups if f"-{vm_id}-" in entry["volid"]]
    task(swarm, "POST", f"qemu?vmid={vm_id}&archive={backup['volid']}&force=1{options}")


def in_container(swarm, script):
    command = f"docker exec $(docker ps -qf name=shop_db) sh -c '{script}' >/tmp/output && cat /tmp/output"
    return until(lambda: swarm.ssh(ADDRESS[NODE], command, check=False).strip(), 180, "a running container")


def write(swarm, text):
    in_container(swarm, f"echo {text} >/data/mark && sync && echo written")


def read(swarm):
    return in_container(swarm, "cat /data/mark || echo empty")


def run(swarm, *words, status=0):
    done = swarm.exec("proxmox-swarm", *words, "--stack", "lab", check=False)
    assert done.returncode == status, done.stdout + done.stderr
    return " ".join((done.stdout + done.stderr).split())


def plain_refusal(swarm):
    done = swarm.up(check=False)
    assert done.returncode != 0, done.stdout
    return done.stdout


def next_step(swarm):
    return swarm.exec("proxmox-swarm", "status", "--stack", "lab", check=False).stdout.rpartition("next:")[2]


def follow(swarm, message):
    """Run the repair that a message advises."""
    return run(swarm, *re.search(r"proxmox-swarm (repair --node [\w-]+)", message)[1].split())


def test_a_restored_manager_returns_with_its_restored_data(swarm):
    stop(swarm)
    restore(swarm, VM, "&start=1")
    assert f"data disk of {NODE}: tank:vm-{VM}-disk-1" in run(swarm, "doctor", status=1)
    output = follow(swarm, plain_refusal(swarm))
    assert "swarm.before-" in output
    assert read(swarm) == "backed up"
    assert swarm.configuration(HOLDER)["unused0"] == f"tank:vm-{HOLDER}-disk-0"
    assert_healthy(swarm, MANAGERS)
    run(swarm, "drift")


def test_a_snapshot_blocks_a_rebuild_in_the_plan(swarm):
    task(swarm, "POST", f"qemu/{VM}/snapshot?snapname=before")
    declare(swarm, generation=2)
    assert f"qm delsnapshot {VM} before" in run(swarm, "plan", status=1)
    assert f"qm delsnapshot {VM} before" in plain_refusal(swarm)
    task(swarm, "DELETE", f"qemu/{VM}/snapshot/before")


def test_a_refused_rebuild_can_be_undone(swarm):
    before = swarm.nodes()[NODE]["ID"]
    declare(swarm)
    swarm.make("up")
    assert swarm.nodes()[NODE]["ID"] == before


def test_a_rebuild_keeps_the_restored_data_and_cannot_be_reverted(swarm):
    write(swarm, "after the restore")
    declare(swarm, generation=2)
    swarm.up()
    assert read(swarm) == "after the restore"
    declare(swarm)
    assert "`generation: 2`" in plain_refusal(swarm)
    declare(swarm, generation=2)


def test_a_restored_holder_gets_the_disk_back_without_a_restart(swarm):
    container = in_container(swarm, "hostname")
    restore(swarm, HOLDER)
    follow(swarm, run(swarm, "converge", status=1))
    assert (read(swarm), in_container(swarm, "hostname")) == ("after the restore", container)
    assert "backup=0" in swarm.configuration(HOLDER)["scsi0"]


def test_a_detached_disk_is_attached_again(swarm):
    stop(swarm)
    swarm.api("PUT", f"{HOST}/qemu/{VM}/config?delete=scsi1")
    task(swarm, "POST", f"qemu/{VM}/status/start")
    assert "is not attached" in run(swarm, "converge", status=1)
    until(lambda: "repair --node" in next_step(swarm), 120, "the advice of `status`")
    assert "swarm.before-" not in follow(swarm, next_step(swarm))
    assert read(swarm) == "after the restore"
    run(swarm, "drift")


def test_a_deleted_disk_returns_from_a_backup_of_an_earlier_vm_on_another_storage(swarm):
    stop(swarm)
    task(swarm, "DELETE", f"qemu/{HOLDER}")
    refusal = run(swarm, "converge", status=1)
    assert "all its volumes are gone" in refusal
    restore(swarm, VM, "&storage=local-lvm")
    restore(swarm, HOLDER)
    follow(swarm, refusal)
    assert read(swarm) == "backed up"
    assert swarm.configuration(VM)["scsi0"].startswith("local-lvm:"), "the restored VM was not replaced"
    assert_healthy(swarm, MANAGERS)
    run(swarm, "drift")


def test_a_killed_repair_finishes_and_leaves_the_disk_on_a_newly_declared_storage(swarm):
    write(swarm, "after the second restore")
    stop(swarm)
    restore(swarm, VM, "&storage=local-lvm")
    declare(swarm, generation=2, dataDatastore="local-lvm")
    with swarm.open("proxmox-swarm", "repair", "--node", NODE, "--stack", "lab") as killed:
        reached = any("attached the data disk" in line for line in killed.stdout)
        killed.kill()
    assert reached
    run(swarm, "repair", "--node", NODE)
    assert read(swarm) == "backed up"
    assert swarm.configuration(VM)["scsi1"].startswith(f"local-lvm:vm-{HOLDER}-")


def test_drift_lists_a_data_disk_that_was_grown_in_proxmox(swarm):
    task(swarm, "PUT", f"qemu/{VM}/resize?disk=scsi1&size=2G")
    assert "`data: 2`" in run(swarm, "drift", status=2)


def test_without_a_backup_a_rebuild_announces_the_empty_disk(swarm):
    stop(swarm)
    task(swarm, "DELETE", f"qemu/{HOLDER}")
    declare(swarm, generation=3, dataDatastore="local-lvm")
    assert "gets an empty data disk" in run(swarm, "converge")
    assert read(swarm) == "empty"
