"""`pulumi preview --refresh` lists the steps of the following `pulumi up --refresh`: nodes and the swarm.

The changes are applied to one swarm in sequence, so the expected steps of each also show that the previous change
converged. Edits that change different resources share a run.
"""

from __future__ import annotations

import copy
import json
import re
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest

from tests.lab.project import ADDRESS, Project
from tests.lab.support import ALL_NODES

pytestmark = [pytest.mark.long, pytest.mark.scenario]

NO_OPS = ("same", "read", "refresh")
REBUILT = {"replace", "create-replacement", "delete-replaced"}
WORKER = "docker-infra-4"

Steps = dict[str, str | set[str]]


@dataclass(frozen=True)
class Change:
    """A change to the stack file or a manual change to the swarm, with the expected steps."""

    declared: dict[str, Any] = field(default_factory=dict)
    #: operations by ``<type's last part> <name>``
    steps: Steps = field(default_factory=dict)
    manual_change: Callable[[Project], None] | None = None
    #: assertions to run against the machines afterwards
    verify: Callable[[Project], None] | None = None


def every(kind: str, names: list[str], operation: str = "update") -> Steps:
    """The same operation on several nodes' resources."""
    return {f"{kind} {name}": operation for name in names}


def node_steps(name: str, operation: str, *, data: bool) -> Steps:
    """Return the same operation for all resources of one node."""
    kinds = ("FirstBoot", "VirtualMachine", "Claim", "FileLegacy", "VmLegacy", "HostState", "Member")
    return {
        **{f"{kind} {name}": operation for kind in kinds},
        **({f"VmLegacy {name}-data": operation} if data else {}),
    }


def edit_nodes_manually(swarm: Project) -> None:
    """Change a label and the availability of two nodes, and make a third leave the swarm."""
    swarm.ssh(
        ADDRESS["docker-app-2"],
        "docker node update --label-add storage=tape docker-infra-2; docker node update --availability pause docker-infra-3",
    )
    swarm.ssh(ADDRESS["swarmpit-mgmt"], "docker swarm leave")


def assert_app_3_is_paused(swarm: Project) -> None:
    """Assert that the engine reports the declared availability."""
    assert swarm.nodes()["docker-app-3"]["Spec"]["Availability"] == "pause"


def on_worker(swarm: Project, script: str) -> str:
    """Run a script on the added node. Record its host key first, because plain `pulumi up` does not."""
    swarm.exec("proxmox-swarm", "known-hosts")
    return swarm.ssh("192.168.4.43", script)


def format_as_xfs(swarm: Project) -> None:
    """Replace the default ext4: growing a mounted ext4 requires CAP_SYS_RESOURCE, which a lab may lack."""
    on_worker(
        swarm,
        "systemctl stop docker.socket docker && systemctl stop var-lib-data.mount &&"
        " mkfs.xfs -q -f -m uuid=$(ls /dev/disk/by-uuid) /dev/disk/by-id/*drive-scsi1 &&"
        " systemctl start docker.socket docker && mountpoint -q /var/lib/data",
    )


def assert_file_system_fills_the_disk(swarm: Project) -> None:
    """The file system has grown with its disk."""
    blocks, size = on_worker(swarm, "stat -f -c '%b %S' /var/lib/data").split()
    assert 11 < int(blocks) * int(size) / (1 << 30) < 12


def assert_new_gateway_and_unchanged_host_settings(swarm: Project) -> None:
    """A new gateway gives the VM a new instance id in Proxmox VE, so cloud-init repeats the first boot."""
    for address in (ADDRESS["docker-app-1"], "192.168.4.43"):
        assert " via 192.168.4.5 " in swarm.ssh(address, "ip -4 route show default") + " "
        assert "max-concurrent-downloads" in swarm.ssh(address, "cat /etc/docker/daemon.json")


#: These resources have the managers' addresses as an input, as does every member.
MANAGER_LIST_STEPS: Steps = {"Cluster managers": "update", "ClusterSettings managers": "update"}

CHANGES = {
    "a label, a drain, settings of the swarm, and name servers": Change(
        {
            "nodes": {"docker-infra-1": {"labels": {"rack": "1"}}, "docker-app-3": {"availability": "drain"}},
            "cluster": {"taskHistory": 3, "certificateExpiry": "30d", "labels": {"environment": "lab"}},
            "os": {"dns": {"servers": ["192.168.4.5", "192.168.2.4"]}},
        },
        {
            **every("Member", ["docker-infra-1", "docker-app-3"]),
            "ClusterSettings managers": "update",
            **every("HostState", ALL_NODES),
        },
    ),
    "a label of a pool, a paused node, a new token for workers, and a key of daemon.json": Change(
        {
            "pools": {"infra": {"labels": {"tier": "data"}}},
            "nodes": {"docker-app-3": {"availability": "pause"}},
            "cluster": {"rotate": {"worker": 2}},
            "docker": {"daemon": {"max-concurrent-downloads": 2}},
        },
        {**every("Member", ALL_NODES[2:6]), "TokenRotation worker-token": "update", **every("HostState", ALL_NODES)},
        verify=assert_app_3_is_paused,
    ),
    "manual changes, and a timeout and a limit that change no resource": Change(
        {"deadlines": {"role": "150s"}, "proxmox": {"parallel": 1}},
        every("Member", ["docker-infra-2", "docker-infra-3", "swarmpit-mgmt"]),
        manual_change=edit_nodes_manually,
    ),
    "two promotions": Change(
        {"nodes": {"docker-infra-1": {"role": "manager"}, "docker-infra-2": {"role": "manager"}}},
        {**MANAGER_LIST_STEPS, **every("Member", ALL_NODES)},
    ),
    "two demotions": Change(
        {"nodes": {"docker-infra-2": {"role": "worker"}, "docker-app-1": {"role": "worker"}}},
        {**MANAGER_LIST_STEPS, **every("Member", ALL_NODES), "WorkerPool app": "create"},
    ),
    "a swap of roles": Change(
        {"nodes": {"docker-infra-1": {"role": "worker"}, "swarmpit-mgmt": {"role": "manager"}}},
        {**MANAGER_LIST_STEPS, **every("Member", ALL_NODES), "WorkerPool mgmt": "delete"},
    ),
    "a node in a new pool, a new worker, and a new data disk": Change(
        {
            "pools": {"edge": {"labels": {"edge": "true"}}},
            "nodes": {
                "docker-infra-3": {"pool": "edge"},
                WORKER: {"pool": "infra", "host": "pve02", "id": 4203, "ip": 43, "data": 10},
                "docker-app-1": {"data": 5},
            },
        },
        {
            "WorkerPool edge": "create",
            "Member docker-infra-3": "update",
            **node_steps(WORKER, "create", data=True),
            "Undeclared undeclared": "update",
            "Claim docker-app-1": "update",
            "VmLegacy docker-app-1-data": "create",
            **{f"{kind} docker-app-1": "update" for kind in ("VmLegacy", "HostState")},
        },
    ),
    "a removed data disk, and a larger one": Change(
        {"nodes": {"docker-app-1": {"data": 0}, WORKER: {"data": 12}}},
        {
            **every("Claim", ["docker-app-1", WORKER]),
            "VmLegacy docker-app-1-data": "delete",
            **{f"{kind} docker-app-1": REBUILT for kind in ("VmLegacy", "HostState", "Member")},
            f"VmLegacy {WORKER}-data": "update",
            f"HostState {WORKER}": "update",
        },
        manual_change=format_as_xfs,
        verify=assert_file_system_fills_the_disk,
    ),
    "more CPUs on one node, and a larger boot disk on another": Change(
        {"nodes": {"docker-infra-2": {"cpu": 2}, WORKER: {"boot": 32}}},
        {**every("VmLegacy", ["docker-infra-2", WORKER]), **every("Member", ["docker-infra-2", WORKER])},
    ),
    "a gateway": Change(
        {"networks": {"main": {"gateway": "192.168.4.5"}}},
        {**every("VmLegacy", [*ALL_NODES, WORKER]), **every("Member", [*ALL_NODES, WORKER])},
        verify=assert_new_gateway_and_unchanged_host_settings,
    ),
    "a generation": Change(
        {"nodes": {WORKER: {"generation": 2}}},
        {
            f"FirstBoot {WORKER}": "update",
            **{f"{kind} {WORKER}": REBUILT for kind in ("FileLegacy", "VmLegacy", "HostState", "Member")},
        },
    ),
    "another host, and no data disk there": Change(
        {"nodes": {WORKER: {"host": "pve03", "data": 0}}},
        {
            f"Claim {WORKER}": "update",
            f"VmLegacy {WORKER}-data": "delete",
            **{f"{kind} {WORKER}": REBUILT for kind in ("FileLegacy", "VmLegacy", "HostState", "Member")},
        },
    ),
    "a new data disk there": Change(
        {"nodes": {WORKER: {"data": 12}}},
        {
            f"Claim {WORKER}": "update",
            f"VmLegacy {WORKER}-data": "create",
            **{f"{kind} {WORKER}": "update" for kind in ("VmLegacy", "HostState")},
        },
    ),
    "another address": Change(
        {"nodes": {WORKER: {"ip": 44}}},
        {
            f"Claim {WORKER}": "update",
            "Undeclared undeclared": "update",
            **{f"{kind} {WORKER}": REBUILT for kind in ("VmLegacy", "HostState", "Member")},
        },
    ),
    "a removed worker, and a removed manager whose role another node takes": Change(
        {"nodes": {WORKER: None, "swarmpit-mgmt": None, "docker-app-1": {"role": "manager"}}},
        {
            **MANAGER_LIST_STEPS,
            **node_steps(WORKER, "delete", data=True),
            **node_steps("swarmpit-mgmt", "delete", data=False),
            **every("Member", ALL_NODES[:6]),
            "Undeclared undeclared": "update",
            "WorkerPool app": "delete",
        },
    ),
    "nothing": Change(),
}


@pytest.fixture(scope="module")
def declared() -> dict[str, Any]:
    """The stack file's changes so far."""
    return {}


def test_a_preview_refuses_to_move_a_data_disk(swarm: Project) -> None:
    changes: list[dict[str, Any]] = [{"host": "pve02"}, {"dataDatastore": "local-lvm"}, {"dataId": 4790}]
    for change in changes:
        swarm.declare(
            nodes={"docker-infra-1": change},
            proxmox={"hosts": {"pve01": {"datastore": "tank", "datastores": ["local-lvm"]}}},
        )
        shown = swarm.pulumi("preview", "--stack", "lab", check=False)
        assert shown.returncode != 0
        assert re.search("data disk.* in tank on pve01, VM 4700", shown.stdout), shown.stdout
    swarm.declare()


@pytest.mark.parametrize("name", CHANGES)
def test_up_takes_the_steps_that_preview_shows(
    swarm: Project, declared: dict[str, Any], name: str, tmp_path: Path
) -> None:
    assert_preview_equals_up(swarm, declared, CHANGES[name], tmp_path)


def assert_preview_equals_up(swarm: Project, declared: dict[str, Any], change: Change, folder: Path) -> None:
    merge_change(declared, change.declared)
    swarm.declare(**declared)
    if change.manual_change:
        change.manual_change(swarm)

    planned = steps_of(swarm, folder / "preview", "preview")
    taken = steps_of(swarm, folder / "up", "up", "--yes", "--skip-preview")

    assert (sorted((planned - taken).elements()), sorted((taken - planned).elements())) == ([], [])
    assert operations_by_resource(planned) == {
        key: {op} if isinstance(op, str) else op for key, op in change.steps.items()
    }
    assert swarm.verdicts() == {}
    assert swarm.orphans() == []
    if change.verify:
        change.verify(swarm)


def merge_change(to: dict[str, Any], change: dict[str, Any]) -> None:
    """Deep-merge a change into the earlier changes. Keep None, which removes a key from the lab's stack file."""
    for key, value in change.items():
        if isinstance(value, dict) and isinstance(to.get(key), dict):
            merge_change(to[key], value)
        else:
            to[key] = copy.deepcopy(value)


def steps_of(swarm: Project, log: Path, *command: str) -> Counter[tuple[str, str]]:
    """Operation and URN of each step of a Pulumi command that changes something, from the engine's own events."""
    swarm.exec(
        "env", "PULUMI_DEBUG_COMMANDS=1", "pulumi", *command, "--refresh", "--stack", "lab",
        "--non-interactive", "--event-log", str(log), timeout=900,
    )  # fmt: skip
    events = [json.loads(line) for line in log.read_text().splitlines()]
    steps = [event["resourcePreEvent"]["metadata"] for event in events if "resourcePreEvent" in event]
    assert any(step["op"] == "refresh" for step in steps)
    return Counter((step["op"], step["urn"]) for step in steps if step["op"] not in NO_OPS)


def operations_by_resource(steps: Counter[tuple[str, str]]) -> dict[str, set[str]]:
    """The operations on each resource, by ``<type's last part> <name>``.

    Without the stack's own outputs, and the default provider of dynamic resources, which holds a copy of the settings.
    """
    found: dict[str, set[str]] = {}
    for op, urn in steps:
        kind, name = urn.split("$")[-1].split("::")[-2].split(":")[-1], urn.split("::")[-1]
        if kind not in ("Stack", "pulumi-python"):
            found.setdefault(f"{kind} {name}", set()).add(op)
    return found
