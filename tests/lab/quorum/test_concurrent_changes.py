"""Concurrent writers, elections and crashes during `up`, on real engines."""

from __future__ import annotations

import json
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import pytest

from tests.lab.project import ADDRESS, MANAGERS, VM_ID, Project
from tests.lab.support import SETTLE, assert_healthy, pending, until, user_labels
from tests.lab.watch import QuorumWatch

pytestmark = pytest.mark.long

NODES = [*MANAGERS, "docker-infra-1", "docker-infra-2"]
TIMEOUT = 180

#: Simulates a user's script: writes in a loop while a file exists, and records its last successful writes.
WRITER = """
touch /run/writing
while [ -e /run/writing ]; do
  n=$((n + 1))
  docker node update --label-add hand=$n docker-infra-2 >/dev/null 2>&1 && echo $n >/run/label
  docker swarm update --task-history-limit $((n % 50 + 1)) >/dev/null 2>&1 && echo $((n % 50 + 1)) >/run/limit
  sleep 0.1
done
"""

#: A separate process that restarts the managers' engines one at a time, and prints the time of each restart.
RESTARTS = """
import json, sys, time
from proxmox_swarm.host.ssh.connection import connect
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.membership import maintenance
sys.stderr = sys.stdout  # what the test shows should this end badly
given = json.load(sys.stdin)
targets = [Target(**entry) for entry in given["managers"]]
for target in targets:
    def restart():
        begun = time.time()
        ssh = connect(target, 20)
        ssh.check(["systemctl", "reset-failed", "docker"], sudo=True, timeout=60)
        ssh.check(["systemctl", "restart", "docker"], sudo=True, timeout=60)
        print(json.dumps([target.node, begun, time.time()]), flush=True)
    maintenance.restart_engine(target, targets, restart, drain_timeout=60, back_timeout=120)
"""


@pytest.fixture(autouse=True)
def restore_stack_file(swarm: Project) -> Iterator[None]:
    """Restore the default stack file after each test."""
    yield
    swarm.declare()


def declare_managers(swarm: Project, managers: list[str], **more: Any) -> None:
    swarm.declare(nodes={name: {"role": "manager" if name in managers else "worker"} for name in NODES}, **more)


def leader(swarm: Project) -> str:
    return next(row[0] for row in swarm.summary() if row[3] == "Leader")


class BackgroundUp:
    """A `pulumi up` that runs in the background and must succeed without intervention."""

    def __init__(self, swarm: Project, *words: str) -> None:
        self._swarm = swarm
        self._process = swarm.open(
            "pulumi", "up", "--yes", "--skip-preview", "--stack", "lab", "--non-interactive", *words
        )

    def wait_for_operation(self, name: str, kind: str = "swarm:Member", operation: str = "updating") -> None:
        """Wait until the operation is pending for a node."""
        limit = time.monotonic() + TIMEOUT
        while not pending(self._swarm, kind, name, operation):
            assert self._process.poll() is None, f"`up` ended before {name} was {operation}: {self._output()}"
            assert time.monotonic() < limit
            time.sleep(0.05)

    def assert_succeeds(self) -> None:
        output = self._output()
        assert self._process.returncode == 0 or self._swarm.repair_duplicate_nodes(), output

    def _output(self) -> str:
        return self._process.communicate(timeout=600)[0]


@contextmanager
def concurrent_writer(swarm: Project) -> Iterator[dict[str, int]]:
    """Continuously update docker-infra-2 and the swarm settings. On exit, the yielded dict holds the last values."""
    address = ADDRESS["docker-app-3"]
    last: dict[str, int] = {}
    process = swarm.open("ssh", f"ansible@{address}", f"sudo -n sh -c '{WRITER}'")
    try:
        limit = time.monotonic() + 30
        while swarm.ssh(address, "cat /run/limit 2>/dev/null; true").strip() == "":
            assert time.monotonic() < limit
        yield last
    finally:
        swarm.ssh(address, "rm /run/writing")
        process.wait(60)
        for name in ("label", "limit"):
            last[name] = int(swarm.ssh(address, f"cat /run/{name}; rm /run/{name}"))


def test_concurrent_writers_to_a_node_and_the_swarm_lose_no_updates(swarm: Project) -> None:
    with concurrent_writer(swarm) as last_written:
        for snapshots in (5000, 6000):
            swarm.exec("proxmox-swarm", "drain", "docker-infra-2", "--reason", "new fan")
            assert swarm.nodes()["docker-infra-2"]["Spec"]["Availability"] == "drain"
            swarm.declare(cluster={"snapshotInterval": snapshots})
            swarm.up()
            swarm.exec("proxmox-swarm", "undrain", "docker-infra-2")
    assert last_written["label"] > 10, "the concurrent writer made updates"
    node = swarm.nodes()["docker-infra-2"]["Spec"]
    assert (node["Availability"], user_labels(node)) == (
        "active",
        {"storage": "ssd", "hand": str(last_written["label"])},
    )
    spec = json.loads(swarm.ssh(ADDRESS["docker-app-1"], "docker info --format '{{json .Swarm.Cluster.Spec}}'"))
    assert spec["Raft"]["SnapshotInterval"] == 6000
    assert spec["Orchestration"]["TaskHistoryRetentionLimit"] == last_written["limit"]
    swarm.declare()
    swarm.up("--refresh")
    assert user_labels(swarm.nodes()["docker-infra-2"]["Spec"]) == {"storage": "ssd"}


def test_a_leader_restart_keeps_the_quorum_and_causes_no_change(swarm: Project) -> None:
    former = leader(swarm)
    with QuorumWatch(swarm) as watch:
        start_time = time.time()
        swarm.restart_engines(former)
        limit = time.monotonic() + 60
        while (now := _leader_after_restart(swarm, former)) is None and time.monotonic() < limit:
            time.sleep(0.5)
        assert now is not None
        assert "no change" in swarm.make("up").stdout
        assert len(watch.fewest(start_time).reachable) >= 2, watch.summary(start_time)
    assert_healthy(swarm)


def _leader_after_restart(swarm: Project, former: str) -> str | None:
    """Return the leader as seen by a manager other than ``former``, or None until all managers are reachable."""
    other = next(name for name in MANAGERS if name != former)
    rows = swarm.summary(ADDRESS[other])
    if sorted(row[3] for row in rows if row[3]) != ["Leader", "Reachable", "Reachable"]:
        return None
    return next(row[0] for row in rows if row[3] == "Leader")


def test_promotions_and_demotions_survive_a_leader_restart(swarm: Project) -> None:
    ids = {name: node["ID"] for name, node in swarm.nodes().items()}
    for managers in (NODES, MANAGERS):
        declare_managers(swarm, managers)
        current_leader = leader(swarm)
        up = BackgroundUp(swarm)
        up.wait_for_operation("docker-infra-1")
        swarm.restart_engines(current_leader)
        up.assert_succeeds()
        assert_healthy(swarm, managers=len(managers))
    assert {name: node["ID"] for name, node in swarm.nodes().items()} == ids
    swarm.declare()
    swarm.up("--refresh")
    assert swarm.steps() == {}


def test_a_drain_and_a_join_survive_a_leader_restart(swarm: Project) -> None:
    swarm.ssh(ADDRESS["docker-infra-2"], "docker swarm leave")
    swarm.declare(nodes={"docker-infra-1": {"availability": "drain"}})
    up = BackgroundUp(swarm, "--refresh")
    up.wait_for_operation("docker-infra-1")
    swarm.restart_engines(leader(swarm))
    up.assert_succeeds()
    # Nodes are unknown to a new leader until they register with it.
    until(lambda: {row[1] for row in swarm.summary()} == {"Ready"}, SETTLE, "all ready")
    rows = {row[0]: row[1:] for row in swarm.summary()}
    assert rows["docker-infra-1"] == ("Ready", "Drain", "")
    assert rows["docker-infra-2"] == ("Ready", "Active", "")
    assert len(rows) == len(NODES)
    swarm.declare()
    swarm.up()
    assert_healthy(swarm)


def test_a_manager_joins_although_another_crashes(swarm: Project) -> None:
    declare_managers(swarm, NODES)
    swarm.make("up")
    swarm.ssh(ADDRESS["docker-app-3"], "docker swarm leave --force")
    up = BackgroundUp(swarm, "--refresh")
    up.wait_for_operation("docker-app-3")
    swarm.faults.crash(VM_ID["docker-app-2"])
    up.assert_succeeds()
    rows = {row[0]: row[3] for row in swarm.summary()}
    assert rows["docker-app-3"] == "Reachable" and len(rows) == len(NODES), rows
    swarm.power_on(VM_ID["docker-app-2"])
    swarm.make("up")
    assert_healthy(swarm, managers=5)
    swarm.declare()
    swarm.make("up")
    assert_healthy(swarm)


def test_a_hanging_join_is_aborted_and_retried_by_the_next_up(swarm: Project) -> None:
    """The port accepts connections, but only the small handshake packets get through."""
    name = "docker-infra-2"
    address = ADDRESS[name]
    token = swarm.ssh(ADDRESS["docker-app-1"], "docker swarm join-token -q worker").strip()
    swarm.ssh(address, "docker swarm leave")
    dropped = f"INPUT -s {address} -p tcp --dport 2377 -m length --length 100:65535 -j DROP"
    swarm.declare(deadlines={"join": "25s"})
    with swarm.rules({ADDRESS[manager]: [dropped] for manager in MANAGERS}):
        manual_join = swarm.ssh(
            address, f"docker swarm join --token {token} {ADDRESS['docker-app-1']}:2377 2>&1", check=False
        )
        assert "Timeout was reached" in manual_join
        assert swarm.engine(address)["LocalNodeState"] == "pending"
        output = swarm.refused("--refresh")
        assert name in output and " 25 s" in output, output
        assert token not in output
        assert swarm.engine(address)["LocalNodeState"] == "inactive", "the engine left, so it stops retrying"
    swarm.up("--refresh")
    assert_healthy(swarm)
    swarm.declare()
    swarm.make("up")


def test_two_processes_never_restart_two_managers_at_the_same_time(swarm: Project) -> None:
    """`up` restarts every engine while another process restarts the managers. At most one is down at a time."""
    outputs = swarm.outputs()
    inputs = {
        "managers": [
            {"node": name, "address": ADDRESS[name], "user": "ansible", "host_key": outputs["sshHostKeys"][name]}
            for name in MANAGERS
        ]
    }
    swarm.declare(docker={"daemon": {"default-shm-size": "96M"}})
    with QuorumWatch(swarm) as watch:
        start_time = time.time()
        other = swarm.open(
            sys.executable, "-c", f"import io, sys; sys.stdin = io.StringIO({json.dumps(inputs)!r}){RESTARTS}"
        )
        up = BackgroundUp(swarm)
        up.assert_succeeds()
        output = other.communicate(timeout=600)[0]
        assert other.returncode == 0, output
        assert len(watch.fewest(start_time).reachable) >= 2, watch.summary(start_time)
    assert [json.loads(line)[0] for line in output.splitlines()] == MANAGERS
    assert_healthy(swarm)
    swarm.declare()
    swarm.make("up")
    assert_healthy(swarm)
