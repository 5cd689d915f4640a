"""A rolling update of every node in one `pulumi up` takes one node offline at a time and causes no downtime.

Two monitors run throughout (tests/lab/watch.py): one polls the managers' engines for reachability, and one writes to a
replicated service on the data disks.
"""

from __future__ import annotations

import json
import time
from collections.abc import Iterator
from typing import Any

import pytest

from proxmox_swarm.lab import Lab
from tests.lab.probe import IMAGE
from tests.lab.project import ADDRESS, MANAGERS, VM_ID, Project
from tests.lab.stream import Stream
from tests.lab.support import ALL_NODES, assert_healthy, until
from tests.lab.watch import Probe, QuorumWatch

pytestmark = pytest.mark.long

DISKS = [name for name in ALL_NODES if "infra" in name]
MARKER_FILE = "/var/lib/data/kept"
#: A global service whose label constraint excludes the nodes with a data disk, which leaves one worker.
UNLABELLED = (
    "docker service create --quiet --detach --no-resolve-image --mode global --stop-signal KILL --name unlabelled"
    " --constraint node.role==worker --constraint node.labels.storage!=ssd"
    f" --mount type=bind,source=/usr,target=/usr,readonly {IMAGE} /usr/bin/sleep infinity"
)
#: Fails while the container's first process is younger than 20 s.
HEALTH_CHECK = (
    "import os; up = float(open('/proc/uptime').read().split()[0]);"
    " begun = int(open('/proc/1/stat').read().rpartition(')')[2].split()[19]) / os.sysconf('SC_CLK_TCK');"
    " raise SystemExit(up - begun < 20)"
)
#: Prints the running services of the stack `members` on one line, twice a second.
MEMBERS = (
    'while :; do echo "x" $(docker service ls --filter label=com.docker.stack.namespace=members'
    ' --format "{{.Name}} {{.Replicas}}" | grep " 1/1" | cut -d" " -f1); sleep 0.5; done'
)
#: A client fails over to another replica within a second. A node takes ten times as long to return.
MAX_WRITE_GAP = 5.0
#: With a longer gap between polls, the monitor could miss a loss of quorum.
MAX_POLL_GAP = 5.0


@pytest.fixture(scope="module")
def monitored(swarm: Project) -> Iterator[tuple[Project, QuorumWatch, Probe]]:
    """The seven nodes with a file on each data disk, and both monitors running."""
    for name in DISKS:
        swarm.ssh(ADDRESS[name], f"echo {name} > {MARKER_FILE} && sync")
    with QuorumWatch(swarm) as quorum, Probe(swarm) as probe:
        swarm.ssh(ADDRESS["docker-app-1"], UNLABELLED)
        until(lambda: unlabelled(swarm) == ["swarmpit-mgmt"], 60, "a task on the worker without the label")
        yield swarm, quorum, probe


def test_all_seven_nodes_are_rebuilt_in_one_run_without_downtime(monitored: tuple[Project, QuorumWatch, Probe]) -> None:
    swarm, quorum, probe = monitored
    before = ids(swarm)
    start_time = time.time()
    swarm.declare(nodes=generation(2, ALL_NODES))
    assert {key for key, op in swarm.steps().items() if "replace" in op and key.startswith("Member")} == {
        f"Member {name}" for name in ALL_NODES
    }

    swarm.up()

    assert not set(ids(swarm).values()) & set(before.values())
    assert restart_order(swarm, start_time, "qmdestroy") == [VM_ID[name] for name in ALL_NODES]
    assert_no_downtime(swarm, quorum, probe, start_time)
    # A node that took tasks before it was labelled would have got one of these.
    until(lambda: unlabelled(swarm) == ["swarmpit-mgmt"], 60, "a task on the worker without the label")
    assert not swarm.placed("unlabelled", ADDRESS["docker-app-1"]) & set(DISKS)


def test_all_seven_nodes_are_power_cycled_in_one_run_without_downtime(
    monitored: tuple[Project, QuorumWatch, Probe],
) -> None:
    swarm, quorum, probe = monitored
    before, booted = ids(swarm), boot_times(swarm)
    start_time = time.time()
    swarm.declare(nodes=generation(2, ALL_NODES), pools={"default": {"cpu": 2}})
    steps = swarm.steps()
    assert steps == {f"{kind} {name}": "update" for kind in ("VmLegacy", "Member") for name in ALL_NODES}, steps

    swarm.up()

    assert ids(swarm) == before
    assert all(booted[name] != now for name, now in boot_times(swarm).items())
    assert restart_order(swarm, start_time, "qmshutdown") == [VM_ID[name] for name in ALL_NODES]
    assert_no_downtime(swarm, quorum, probe, start_time)


def test_a_database_with_one_member_per_node_never_has_two_members_down(
    monitored: tuple[Project, QuorumWatch, Probe],
) -> None:
    """Each member is pinned to one node and starts slowly."""
    swarm, _, _ = monitored
    (swarm.project / "members.yaml").write_text(json.dumps({"services": {name: member(name) for name in DISKS}}))
    declared = {"nodes": generation(2, ALL_NODES), "stacks": {"members": {"file": "members.yaml"}}}
    swarm.declare(**declared, pools={"default": {"cpu": 2}})
    swarm.up()
    states: list[set[str]] = []
    command = ("ssh", f"ansible@{ADDRESS['docker-app-1']}", f"sudo -n sh -c '{MEMBERS}'")
    stream = Stream(lambda: swarm.open(*command), lambda line: states.append(set(line.split())), pause=0.3)
    try:
        until(lambda: states, 30, "the first sample")
        swarm.declare(**declared, pools={"default": {"cpu": 2}, "infra": {"cpu": 3}})
        swarm.up()
    finally:
        stream.stop()
    offline = {frozenset(DISKS) - {name.removeprefix("members_") for name in state} for state in states}
    assert offline >= {frozenset([name]) for name in DISKS}, offline
    assert max(map(len, offline)) == 1, offline


def member(node: str) -> dict[str, Any]:
    """A service for one node, which is healthy when it has run for some seconds."""
    return {
        "image": IMAGE,
        "command": ["/usr/bin/sleep", "infinity"],
        "stop_signal": "KILL",
        "volumes": ["/usr:/usr:ro"],
        "healthcheck": {
            "test": ["CMD", "/usr/bin/python3", "-S", "-c", HEALTH_CHECK],
            "interval": "2s",
            "start_period": "2m",
            "start_interval": "1s",
        },
        "deploy": {"placement": {"constraints": [f"node.hostname == {node}"]}},
    }


def test_a_manager_that_is_down_is_rebuilt_before_the_healthy_ones(
    monitored: tuple[Project, QuorumWatch, Probe],
) -> None:
    swarm, quorum, probe = monitored
    start_time = time.time()
    swarm.faults.crash(VM_ID["docker-app-3"])
    pools = {"default": {"cpu": 2}, "infra": {"cpu": 3}}  # as in the step before, so that no worker is power cycled
    swarm.declare(nodes={**generation(2, ALL_NODES), **generation(3, MANAGERS)}, pools=pools)

    # In stack file order, a healthy manager would be first. The check against the engines refuses to rebuild it.
    assert "docker-app-3" in swarm.refused()
    assert restart_order(swarm, start_time, "qmdestroy") == []
    swarm.make("up")

    rebuilt = restart_order(swarm, start_time, "qmdestroy")
    assert rebuilt == [VM_ID[name] for name in ("docker-app-3", "docker-app-1", "docker-app-2")]
    assert_no_downtime(swarm, quorum, probe, start_time)


def assert_no_downtime(swarm: Project, quorum: QuorumWatch, probe: Probe, start_time: float) -> None:
    """Assert that at most one manager was offline, the service responded, no data was lost and no change is pending."""
    summary = f"{quorum.summary(start_time)}; {probe.summary(start_time)}"
    print(summary)
    assert quorum.longest_poll_gap(start_time) < MAX_POLL_GAP, summary
    assert len(quorum.fewest(start_time).reachable) >= 2, summary
    assert len(quorum.most_offline(start_time)) <= 1, summary
    assert probe.gaps(start_time) < MAX_WRITE_GAP, summary
    assert_healthy(swarm)
    probe.await_all()
    assert probe.lost() == [], summary
    for name in DISKS:
        assert swarm.ssh(ADDRESS[name], f"cat {MARKER_FILE}").strip() == name
    swarm.up("--expect-no-changes")


def unlabelled(swarm: Project) -> list[str]:
    """Return the nodes that run a task of the service `unlabelled`."""
    return list(swarm.tasks("unlabelled", ADDRESS["docker-app-1"]).values())


def generation(number: int, names: list[str]) -> dict[str, dict[str, int]]:
    """Return settings that give these nodes this generation."""
    return {name: {"generation": number} for name in names}


def ids(swarm: Project) -> dict[str, str]:
    """Return the swarm's node ids, by name."""
    return {name: node["ID"] for name, node in swarm.nodes().items()}


def boot_times(swarm: Project) -> dict[str, str]:
    """When the first process of each machine was started."""
    found: dict[str, str] = {}
    swarm.on_all_nodes(lambda address: found.update({address: swarm.ssh(address, "stat -c %Y /proc/1")}))
    return {name: found[ADDRESS[name]] for name in ALL_NODES}


def restart_order(swarm: Project, since: float, stop_task: str) -> list[int]:
    """Return the VMs that ``stop_task`` stopped, in order. Assert that each was started before the next was stopped."""
    found: list[int] = []
    offline: int | None = None
    for entry in Lab(swarm.folder).record():
        if entry["event"] != "task-start" or entry["time"] < since or entry["type"] not in (stop_task, "qmstart"):
            continue
        vm_id = int(entry["id"])
        if entry["type"] == stop_task:
            assert offline is None, f"{vm_id} went offline while {offline} was offline"
            found.append(vm_id)
            offline = vm_id
        else:
            assert offline == vm_id, f"{vm_id} was started while {offline} was offline"
            offline = None
    assert offline is None, offline
    return found
