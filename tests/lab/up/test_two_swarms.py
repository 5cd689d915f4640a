"""Two stacks in one Proxmox VE cluster, the second managed with `proxmox-swarm --stack`; and `make down`."""

from __future__ import annotations

import json
import re
import subprocess
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest

from proxmox_swarm.lab import Lab
from proxmox_swarm.lab.control import Client
from tests.lab.factory import ClusterFactory
from tests.lab.project import Project
from tests.lab.support import ALL_NODES, LabShell, assert_healthy, stack_file, until

HOSTS = ["pve01", "pve02", "pve03"]
MANAGERS = [f"other-{i}" for i in range(1, 6)]
WORKERS = ["other-worker-1"]


def second_settings(**change: Any) -> dict[str, Any]:
    """Five managers and a worker with names, ids and addresses of their own."""
    nodes: dict[str, Any] = dict.fromkeys(ALL_NODES)
    for index, name in enumerate(MANAGERS):
        nodes[name] = {"pool": "app", "host": HOSTS[index % 3], "id": 5100 + index, "ip": 130 + index, "boot": 30}
    for index, name in enumerate(WORKERS):
        nodes[name] = {"pool": "infra", "host": HOSTS[index], "id": 5200 + index, "ip": 140 + index}
    return {"nodes": nodes, **change}


@pytest.fixture(scope="module")
def two_swarms(clusters: ClusterFactory) -> Project:
    """The lab's default stack with a manager and a worker, and a second running stack."""
    first = clusters.up(["docker-app-1", "docker-infra-1"])
    stack_file(second_settings(), first.project / "Pulumi.second.yaml")
    first.exec("proxmox-swarm", "up", "--stack", "second", "--yes", timeout=900)
    return first


def test_two_swarms_run_in_one_proxmox_cluster(two_swarms: Project) -> None:
    assert_healthy(two_swarms, managers=1)
    assert_healthy(two_swarms, names=MANAGERS + WORKERS, managers=5, address="192.168.4.130")
    assert two_swarms.outputs()["clusterId"] != two_swarms.outputs("second")["clusterId"]
    assert two_swarms.steps() == {}
    assert two_swarms.steps(stack="second") == {}


@pytest.mark.parametrize(
    ("change", "words"),
    [
        ({"id": 4200, "ip": 150}, ["VM id 4200", "docker-infra-1", "stack swarm/lab"]),
        ({"id": 5300, "ip": 40}, ["address 192.168.4.40", "docker-infra-1", "stack swarm/lab"]),
    ],
    ids=["an id", "an address"],
)
def test_reusing_a_vm_id_or_address_of_another_stack_is_refused(
    two_swarms: Project, tmp_path: Path, change: dict[str, Any], words: list[str]
) -> None:
    before = _first_machine(two_swarms)
    settings = second_settings()
    settings["nodes"]["thief"] = {"pool": "infra", "host": "pve01", **change}
    conflicting = stack_file(settings, tmp_path / "thief.yaml")
    refused = two_swarms.pulumi(
        "up", "--yes", "--skip-preview", "--stack", "second", "--config-file", str(conflicting), check=False
    )
    assert refused.returncode != 0
    output = refused.stdout + refused.stderr
    assert all(word in output for word in words), output
    assert _first_machine(two_swarms) == before
    assert_healthy(two_swarms, managers=1)
    two_swarms.pulumi("up", "--yes", "--skip-preview", "--stack", "second")


def test_refresh_detects_a_manual_change_and_up_reverts_it(two_swarms: Project) -> None:
    two_swarms.ssh("192.168.4.130", "docker node update --availability pause other-worker-1")
    output = two_swarms.exec("proxmox-swarm", "refresh", "--stack", "second").stdout
    assert "other-worker-1" in output
    assert two_swarms.steps(stack="second") != {}
    two_swarms.exec("proxmox-swarm", "up", "--stack", "second", "--yes", timeout=900)
    assert_healthy(two_swarms, names=MANAGERS + WORKERS, managers=5, address="192.168.4.130")


def test_down_is_refused_while_another_stack_has_machines(two_swarms: Project) -> None:
    refused = two_swarms.make("down", check=False)
    assert refused.returncode != 0
    assert "swarm-second" in refused.stderr
    assert_healthy(two_swarms, managers=1)


def test_down_refuses_production(two_swarms: Project) -> None:
    refused = two_swarms.make("down", "STACK=prod", check=False)
    assert refused.returncode != 0
    assert "destroy --stack prod" in refused.stderr
    assert_healthy(two_swarms, managers=1)


def test_down_leaves_nothing_whichever_stack_is_selected(two_swarms: Project) -> None:
    unconfirmed = two_swarms.exec("proxmox-swarm", "destroy", "--stack", "second", check=False)
    assert unconfirmed.returncode != 0
    assert "--yes" in unconfirmed.stderr
    two_swarms.exec("proxmox-swarm", "destroy", "--stack", "second", "--yes", timeout=900)
    two_swarms.pulumi("stack", "select", "second")
    assert_healthy(two_swarms, managers=1)
    images = _image_devices(two_swarms)
    assert images
    until(lambda: not [*(two_swarms.folder / "run").glob("192.*")], 30, "the end of the tests' own SSH connections")
    two_swarms.make("down")
    assert _leftovers(two_swarms) == {}
    assert images & _attached_loop_devices() == set()
    two_swarms.make("down")  # a second run is harmless
    # The state and credentials are kept, so that the stack can be inspected and created again.
    state = json.loads((two_swarms.folder / "state/.pulumi/stacks/swarm/lab.json").read_text())
    assert not state["checkpoint"]["latest"].get("resources")


def _first_machine(site: LabShell) -> dict[str, Any]:
    """Return the VM configuration, boot time and node id of docker-infra-1."""
    booted = site.ssh("192.168.4.40", "cat /proc/sys/kernel/random/boot_id; stat -c %Y /proc/1").strip()
    config = site.exec(
        "sh",
        "-c",
        'curl -fsS --cacert "$SSL_CERT_FILE" -H "Authorization: PVEAPIToken=$PROXMOX_VE_API_TOKEN" '
        "https://192.168.2.11:8006/api2/json/nodes/pve01/qemu/4200/config",
    ).stdout
    return {"booted": booted, "config": json.loads(config), "node": site.nodes()["docker-infra-1"]["ID"]}


def _attached_loop_devices() -> set[tuple[str, str]]:
    """Return the loop devices in use, each with its disk sequence number, which increases when a device is reused."""
    found = set()
    for file in Path("/sys/block").glob("loop*/loop/backing_file"):
        with suppress(OSError):  # another lab may be detaching this device
            found.add((file.parts[3], (file.parents[1] / "diskseq").read_text()))
    return found


def _image_devices(site: LabShell) -> set[tuple[str, str]]:
    """Return the loop devices of a lab's images. If the cache is on another disk, other labs use the same file name."""
    mounts = Path(f"/proc/{Client(Lab(site.folder).paths.control).pid()}/mountinfo").read_text()
    names = set(re.findall(r" /dev/(loop\d+) ", mounts))
    return {(name, number) for name, number in _attached_loop_devices() if name in names}


def _leftovers(site: LabShell) -> dict[str, list[str]]:
    """Return a lab's remaining processes, mounts, loop devices, network namespaces and VMs."""
    folder = str(site.folder)
    found = {
        "processes": [
            line
            for line in subprocess.run(
                ["ps", "-eo", "pid,args"], capture_output=True, text=True, check=True
            ).stdout.splitlines()
            if folder in line and "pytest" not in line
        ],
        "mounts": [line for line in Path("/proc/self/mountinfo").read_text().splitlines() if folder in line],
        "loop devices": [
            line
            for line in subprocess.run(
                ["losetup", "-nlO", "BACK-FILE"], capture_output=True, text=True, check=True
            ).stdout.splitlines()
            if folder in line
        ],
        "network namespaces": [path.name for path in Path("/run/netns").glob("*") if "vm" in path.name],
        "machines": [path.name for path in (site.folder / "pve" / "vms").glob("*")],
    }
    return {key: value for key, value in found.items() if value}
