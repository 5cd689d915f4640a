"""A VM keeps its PCI and USB devices and its membership in Proxmox VE backup jobs across a rebuild."""

from __future__ import annotations

import json
import re

import pytest
import yaml

from tests.lab.project import ADDRESS, VM_ID
from tests.lab.support import ROOT, until

pytestmark = [pytest.mark.long, pytest.mark.scenario]

MANAGER, WORKER = NODES = ("docker-app-1", "swarmpit-mgmt")
DEVICES = {"pci": ["gpu"], "usb": ["zigbee"], "labels": {"gpu": "true"}}


@pytest.fixture(scope="module")
def swarm(clusters):
    project = clusters.project(NODES)
    declare(project, {})
    project.make("up")
    project.api("POST", f"cluster/backup?id=nightly&schedule=2:00&vmid={VM_ID[MANAGER]},{VM_ID[WORKER]}")
    return project


def declare(swarm, worker, **other):
    swarm.declare(proxmox={"protect": True}, nodes={WORKER: worker}, **other)


def boot_time(swarm):
    return swarm.ssh(ADDRESS[WORKER], 'cut -d" " -f22 /proc/1/stat')


def engine_id(swarm):
    return swarm.ssh(ADDRESS[WORKER], "docker info --format {{.ID}}")


def active_mappings(swarm):
    """Return the mappings of the running VM, without pending changes."""
    config = json.loads(swarm.api("GET", f"nodes/pve01/qemu/{VM_ID[WORKER]}/config?current=1"))["data"]
    return {key: found[1] for key, value in config.items() if (found := re.search(r"mapping=(\w+)", str(value)))}


def backed_up(swarm):
    return [job["vmid"] for job in json.loads(swarm.api("GET", "cluster/backup"))["data"]]


def test_a_mapping_that_does_not_exist_is_refused_before_the_node_is_stopped(swarm):
    before = boot_time(swarm)
    declare(swarm, DEVICES)
    done = swarm.up(check=False)
    assert done.returncode != 0 and "/mapping/pci/gpu" in done.stdout and "/mapping/usb/zigbee" in done.stdout
    assert (boot_time(swarm), active_mappings(swarm)) == (before, {})


def test_usb_is_plugged_in_without_a_restart(swarm):
    swarm.api("POST", "cluster/mapping/usb?id=zigbee&map=node=pve01,id=10c4:ea60")
    before = boot_time(swarm)
    declare(swarm, {"usb": ["zigbee"]})
    assert "zigbee" in swarm.exec(".venv/bin/proxmox-swarm", "plan", "--stack", "lab").stdout
    swarm.up()
    assert (boot_time(swarm), active_mappings(swarm)) == (before, {"usb0": "zigbee"})


def test_pci_is_attached_by_a_restart(swarm):
    swarm.api("POST", "cluster/mapping/pci?id=gpu&map=node=pve01,path=0000:00:02.0,id=8086:4680")
    before = boot_time(swarm)
    declare(swarm, DEVICES)
    swarm.up()
    assert boot_time(swarm) != before and active_mappings(swarm) == {"hostpci0": "gpu", "usb0": "zigbee"}
    swarm.refresh()
    assert swarm.steps() == {}


def test_the_service_in_the_manual_can_open_a_device(swarm):
    """The lab has neither the two images nor a GPU: Busybox with the node's Docker CLI, and /dev/zero, stand in."""
    text = re.search(r"```yaml\n(services:.*?)```", (ROOT / "docs/devices.md").read_text(), re.DOTALL)[1]
    inner = "--init busybox:1.37.0 sh -c 'head -c 3 /dev/dri | wc -c; exec sleep 999'"
    text = re.sub(r"jellyfin/jellyfin:\S+", inner, text).replace("--device /dev/dri", "--device /dev/zero:/dev/dri")
    compose = yaml.safe_load(text)
    compose["services"]["jellyfin"]["image"] = "busybox:1.37.0"
    cli = ("/usr/bin/docker", "/lib64", "/lib/x86_64-linux-gnu")
    compose["services"]["jellyfin"]["volumes"] += [f"{path}:{path}:ro" for path in cli]
    (swarm.project / "media.yaml").write_text(yaml.safe_dump(compose))
    swarm.run("lab", "images", "busybox:1.37.0")
    declare(swarm, DEVICES, stacks={"media": {"file": "media.yaml"}})
    swarm.up()
    logs = "docker service logs --raw media_jellyfin 2>&1"
    until(lambda: "3" in swarm.ssh(ADDRESS[MANAGER], logs).split(), 60, "three bytes from the device")
    declare(swarm, DEVICES)
    swarm.up()
    until(lambda: not swarm.ssh(ADDRESS[WORKER], "docker ps -q").strip(), 30, "the inner container to stop")


def test_a_replicated_vm_is_refused_before_it_leaves_the_swarm(swarm):
    job = f"{VM_ID[WORKER]}-0"
    swarm.api("POST", f"cluster/replication?id={job}&target=pve03&type=local")
    before = boot_time(swarm)
    declare(swarm, {**DEVICES, "generation": 2})
    done = swarm.up(check=False)
    assert done.returncode != 0 and f"pvesr delete {job}" in done.stdout
    assert boot_time(swarm) == before and [row[1:3] for row in swarm.summary()] == [("Ready", "Active")] * 2
    swarm.api("DELETE", f"cluster/replication/{job}")
    until(lambda: job not in swarm.api("GET", "cluster/replication"), 30, "the removal of the job")


def test_a_rebuilt_vm_has_its_devices_and_is_still_backed_up(swarm):
    before = engine_id(swarm)
    done = swarm.up()
    assert engine_id(swarm) != before
    assert active_mappings(swarm) == {"hostpci0": "gpu", "usb0": "zigbee"} and "qm set" not in done.stdout
    assert backed_up(swarm) == [f"{VM_ID[MANAGER]},{VM_ID[WORKER]}"]


def test_devices_that_are_no_longer_declared_are_detached(swarm):
    declare(swarm, {"generation": 2})
    swarm.up()
    assert active_mappings(swarm) == {}
    swarm.refresh()
    assert swarm.steps() == {}


def test_a_removed_vm_is_removed_from_the_backup_job(swarm):
    declare(swarm, None)
    swarm.exec(".venv/bin/proxmox-swarm", "up", "--stack", "lab", "--remove", WORKER)
    assert backed_up(swarm) == [str(VM_ID[MANAGER])]
    swarm.exec(".venv/bin/proxmox-swarm", "destroy", "--stack", "lab", "--confirm", "lab")
    assert backed_up(swarm) == []
