"""While a Proxmox VE host is offline, `up` manages the other nodes. The host then returns or is permanently lost."""

from __future__ import annotations

import json
import re
import stat
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from tests.lab.project import ADDRESS, Project
from tests.lab.support import ALL_NODES, assert_healthy
from tests.lab.watch import QuorumWatch

pytestmark = pytest.mark.long

OFFLINE_NODES = ("docker-app-2", "docker-infra-2")
#: Removes a worker that precedes an offline one in the rolling order, adds one on an online host, and changes a label.
OTHER_CHANGES: dict[str, Any] = {
    "docker-infra-1": None,
    "docker-infra-9": {"pool": "infra", "host": "pve03", "id": 4209, "ip": 49},
    "swarmpit-mgmt": {"labels": {"rack": "2"}},
}
NODES_AFTER_CHANGES = sorted({*ALL_NODES, "docker-infra-9"} - {"docker-infra-1"})
#: Two hosts cannot spread three managers.
GUARDS = {"managersOnOneHost": True}
TIMEOUT = 120


def wait_for(reached: Callable[[], bool]) -> None:
    limit = time.monotonic() + TIMEOUT
    while not reached():
        assert time.monotonic() < limit, "timeout waiting for the condition"
        time.sleep(0.5)


def states(swarm: Project) -> dict[str, str]:
    return {name: node["Status"]["State"] for name, node in swarm.nodes().items()}


def ids(swarm: Project) -> dict[str, str]:
    return {name: node["ID"] for name, node in swarm.nodes().items()}


@pytest.fixture(scope="module")
def degraded(swarm: Project) -> Project:
    """The swarm with pve02 powered off. That host has a manager and a worker with a data disk."""
    swarm.up()  # records each node's dependency on the previous node
    swarm.faults.add("host-down", host="pve02")
    wait_for(lambda: all(states(swarm)[name] == "down" for name in OFFLINE_NODES))
    return swarm


def test_up_changes_the_online_nodes_and_reports_the_skipped_ones(degraded: Project) -> None:
    before = ids(degraded)
    degraded.declare(nodes=OTHER_CHANGES)
    shown = json.loads(degraded.run("proxmox-swarm", "around", "--stack", "lab", "preview", "--json").stdout)
    steps = {
        (step["op"], step["urn"].split("::")[-1])
        for step in shown["steps"]
        if step["urn"].endswith(tuple(f"swarm:Member::{name}" for name in NODES_AFTER_CHANGES + ALL_NODES))
        and step["op"] != "same"
    }
    assert steps == {("delete", "docker-infra-1"), ("create", "docker-infra-9"), ("update", "swarmpit-mgmt")}

    output = degraded.make("up").stdout

    assert "pve02 is offline: docker-app-2, docker-infra-2" in output
    assert sorted(states(degraded)) == NODES_AFTER_CHANGES
    assert {name for name, state in states(degraded).items() if state != "ready"} == set(OFFLINE_NODES)
    assert degraded.nodes()["swarmpit-mgmt"]["Spec"]["Labels"]["rack"] == "2"
    assert {name: found for name, found in ids(degraded).items() if name in before} == {
        name: found for name, found in before.items() if name != "docker-infra-1"
    }
    assert "docker-infra-1" not in degraded.machines() and degraded.machines()["docker-infra-9"] == "running"
    assert "no change" in degraded.make("up").stdout


def test_a_manager_is_not_restarted_while_another_is_offline(degraded: Project) -> None:
    degraded.declare(
        nodes=OTHER_CHANGES, docker={"daemon": {"shutdown-timeout": 20, "max-concurrent-downloads": 5, "mtu": 1400}}
    )
    failed = degraded.make("up", check=False)
    assert failed.returncode != 0
    assert "docker-app-1" in failed.stdout and "would have no quorum" in failed.stdout, failed.stdout
    degraded.declare(nodes=OTHER_CHANGES)
    degraded.make("up")
    assert {name for name, state in states(degraded).items() if state != "ready"} == set(OFFLINE_NODES)


def test_removing_a_node_on_an_offline_host_is_refused(degraded: Project) -> None:
    degraded.declare(nodes={**OTHER_CHANGES, "docker-infra-2": None})
    failed = degraded.make("up", check=False)
    assert failed.returncode != 0
    assert all(words in failed.stdout for words in ("docker-infra-2", "on pve02", "offline")), failed.stdout
    assert "proxmox-swarm forget-host pve02" in failed.stdout
    assert sorted(states(degraded)) == NODES_AFTER_CHANGES


def test_forget_host_refuses_an_online_host(degraded: Project) -> None:
    failed = degraded.run("proxmox-swarm", "forget-host", "pve03", "--stack", "lab", "--yes", check=False)
    assert failed.returncode != 0 and "pve03 is online" in failed.stderr


def test_nodes_are_managed_again_without_replacement_when_the_host_returns(degraded: Project) -> None:
    before = ids(degraded)
    degraded.declare(nodes=OTHER_CHANGES)
    degraded.faults.host_up("pve02")
    wait_for(lambda: set(states(degraded).values()) == {"ready"})
    wait_for(lambda: degraded.nodes()["docker-app-2"]["ManagerStatus"]["Reachability"] == "reachable")
    output = degraded.make("up").stdout
    assert "no change" in output and "excluded" not in output
    assert ids(degraded) == before
    assert_healthy(degraded, names=NODES_AFTER_CHANGES)
    assert degraded.steps() == {}


def test_a_host_whose_api_is_down_is_skipped_too(degraded: Project) -> None:
    """The host is the endpoint recorded in the state. Its VMs keep running."""
    degraded.faults.add("api-down", host="pve01")
    try:
        output = degraded.make("up").stdout
    finally:
        degraded.faults.clear()
    assert re.search("pve01 .*595.*docker-app-1, swarmpit-mgmt", output)
    assert_healthy(degraded, names=NODES_AFTER_CHANGES)
    degraded.make("up")
    assert degraded.steps() == {}


def test_nodes_of_a_permanently_lost_host_are_recreated_on_another_host(degraded: Project) -> None:
    swarm, moved = degraded, {**OTHER_CHANGES, **{name: {"host": "pve03"} for name in OFFLINE_NODES}}
    before = ids(swarm)
    swarm.ssh(ADDRESS["docker-infra-2"], "touch /var/lib/data/lost")
    swarm.faults.add("host-down", host="pve02")
    swarm.declare(nodes=moved, guards=GUARDS)
    refused = swarm.make("up", check=False)
    assert all(words in refused.stdout for words in ("docker-app-2", "on pve03", "on pve02")), refused.stdout

    state = swarm.state()
    wait_for(lambda: all(states(swarm)[name] == "down" for name in OFFLINE_NODES))
    unconfirmed = swarm.run("proxmox-swarm", "forget-host", "pve02", "--stack", "lab", check=False)
    assert unconfirmed.returncode != 0 and swarm.state() == state and ids(swarm) == before
    output = swarm.run("proxmox-swarm", "forget-host", "pve02", "--stack", "lab", "--yes").stdout
    assert "pve02 is offline" in output and "data disk of VM 4701: ITS FILES ARE LOST" in output
    rows = {row[0]: row[3] for row in swarm.summary()}
    assert sorted(rows) == sorted(set(NODES_AFTER_CHANGES) - set(OFFLINE_NODES))
    assert sorted(filter(None, rows.values())) == ["Leader", "Reachable"]
    assert "Proxmox VE still lists VM 4101, 4201, 4701 on pve02" in output and "pvecm delnode pve02" in output
    (saved_state,) = [
        Path(line.rpartition(" ")[2]) for line in output.splitlines() if line.startswith("the previous state")
    ]
    assert stat.S_IMODE(saved_state.stat().st_mode) == 0o600
    assert json.loads(saved_state.read_text())["deployment"]["resources"] == state["resources"]
    assert "nothing to forget" in swarm.run("proxmox-swarm", "forget-host", "pve02", "--stack", "lab", "--yes").stdout

    failed = swarm.make("up", check=False)
    assert failed.returncode != 0
    assert re.search("VM id 4101.* docker-app-2,? .*VM 4101 on pve02: pve02 is offline", failed.stdout), failed.stdout
    assert "`pvecm delnode pve02`" in failed.stdout
    assert "docker-app-2" not in {machine["name"] for machine in swarm.resources() if "name" in machine}

    swarm.faults.add("host-lost", host="pve02")  # simulates the suggested commands
    with QuorumWatch(swarm, ["docker-app-1", "docker-app-3"]) as watch:
        swarm.make("up")
        assert len(watch.fewest().reachable) >= 2, watch.summary()

    assert_healthy(swarm, names=NODES_AFTER_CHANGES)
    found = swarm.engine(ADDRESS["docker-app-1"])
    assert (found["Nodes"], found["Managers"]) == (7, 3)
    after = ids(swarm)
    assert {name for name in NODES_AFTER_CHANGES if after[name] != before[name]} == set(OFFLINE_NODES)
    hosts = {machine["name"]: machine["node"] for machine in swarm.resources()}
    assert {hosts[name] for name in (*OFFLINE_NODES, "docker-infra-2-data")} == {"pve03"}
    assert "lost" not in swarm.ssh(ADDRESS["docker-infra-2"], "ls -A /var/lib/data").split()
    assert swarm.verdicts() == {}
    assert swarm.steps() == {}


def test_nodes_of_a_lost_host_can_be_removed_while_a_worker_is_promoted(degraded: Project) -> None:
    """The lost host has the first endpoint, a manager and a worker. Another worker is promoted as a replacement."""
    swarm, address = degraded, ADDRESS["docker-app-3"]
    swarm.faults.add("host-lost", host="pve01")
    gone = ("docker-app-1", "swarmpit-mgmt")
    swarm.declare(
        nodes={
            **OTHER_CHANGES,
            **{name: {"host": "pve03"} for name in OFFLINE_NODES},
            **dict.fromkeys(gone),
            "docker-infra-3": {"role": "manager"},
        },
        guards=GUARDS,
    )
    wait_for(lambda: swarm.nodes(address)["swarmpit-mgmt"]["Status"]["State"] == "down")
    output = swarm.run("proxmox-swarm", "forget-host", "pve01", "--stack", "lab", "--yes").stdout
    assert re.search("pve01 is no.* member of the Proxmox VE cluster", output) and "still lists" not in output

    swarm.make("up")

    remaining = sorted(set(NODES_AFTER_CHANGES) - set(gone))
    assert_healthy(swarm, names=remaining, address=address)
    found = swarm.engine(address)
    assert (found["Nodes"], found["Managers"]) == (len(remaining), 3)
    assert set(swarm.members()) == set(remaining)
    assert swarm.steps() == {}
