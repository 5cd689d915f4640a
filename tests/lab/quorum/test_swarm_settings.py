"""Swarm-wide settings as the engines report them, including settings that cannot be changed."""

from __future__ import annotations

import json
import re
import time
from collections.abc import Iterator
from typing import Any

import pytest

from tests.lab.factory import ClusterFactory
from tests.lab.project import ADDRESS, MANAGERS, Project
from tests.lab.support import applied_steps

LEADER, MANAGER = ADDRESS["docker-app-1"], ADDRESS["docker-app-2"]
SECOND = 10**9
NODES = [*MANAGERS, "docker-infra-1", "docker-infra-2"]
#: Overlay traffic has a network of its own here.
IMMUTABLE = {"dataPath": "storage", "dataPathPort": 7789, "subnetSize": 25}
DECLARED = {
    "electionTick": 20,
    "heartbeatTick": 2,
    "snapshotInterval": 5000,
    "keepOldSnapshots": 2,
    "taskHistory": 3,
    "certificateExpiry": "720h",
    "dispatcherHeartbeat": "4s",
    "labels": {"environment": "lab"},
}
#: Changes undeclared settings manually through the Engine API.
UPDATE_SPEC = """
import http.client, json, socket, sys
class Engine(http.client.HTTPConnection):
    def connect(self):
        self.sock = socket.socket(socket.AF_UNIX)
        self.sock.connect("/run/docker.sock")
def ask(method, path, body=None):
    engine = Engine("engine")
    engine.request(method, path, json.dumps(body) if body else None, {"Content-Type": "application/json"})
    answer = engine.getresponse()
    text = answer.read()
    assert answer.status < 300, text
    return json.loads(text) if text.strip() else None
def merge(into, change):
    for key, value in change.items():
        into[key] = merge(into.get(key) or {}, value) if isinstance(value, dict) else value
    return into
swarm = ask("GET", "/swarm")
change = json.loads(sys.argv[1])
if change:
    ask("POST", "/swarm/update?version=%d" % swarm["Version"]["Index"], merge(swarm["Spec"], change))
print(json.dumps(ask("GET", "/swarm")))
"""


@pytest.fixture(scope="module")
def swarm(clusters: ClusterFactory) -> Project:
    """Nodes whose overlay traffic has a network of its own; the managers run no tasks."""
    project = clusters.project(NODES)
    declare(project)
    project.make("up")
    return project


@pytest.fixture(autouse=True)
def restore_stack_file(swarm: Project) -> Iterator[None]:
    """Restore the module's stack file after each test."""
    yield
    declare(swarm)


def declare(swarm: Project, **cluster: Any) -> None:
    """Write the lab's stack file with drained managers and these swarm settings."""
    swarm.declare(pools={"app": {"availability": "drain"}}, cluster={**IMMUTABLE, **cluster})


def test_every_node_listens_advertises_and_sends_overlay_traffic_as_declared(swarm: Project) -> None:
    for name in NODES:
        address = ADDRESS[name]
        docker_state = json.loads(swarm.ssh(address, "cat /var/lib/docker/swarm/docker-state.json"))
        assert docker_state["DataPathAddr"] == address.replace("192.168.4.", "192.168.12."), name
        assert (
            docker_state["AdvertiseAddr"].partition(":")[0] == docker_state["ListenAddr"].partition(":")[0] == address
        ), name
    cluster = swarm.engine(LEADER)["Cluster"]
    assert (cluster["DefaultAddrPool"], cluster["SubnetSize"], cluster["DataPathPort"]) == (["10.201.0.0/16"], 25, 7789)


def test_packets_between_containers_go_over_the_network_that_is_declared(swarm: Project) -> None:
    swarm.add_image()
    one, other = ADDRESS["docker-infra-1"], ADDRESS["docker-infra-2"]
    swarm.ssh(LEADER, "docker network create --driver overlay --attachable between")
    try:
        for address in (one, other):
            swarm.ssh(address, "docker run -d --name talker --network between --stop-signal KILL sleeper")
        inside = "docker inspect -f '{{(index .NetworkSettings.Networks \"between\").IPAddress}}' talker"
        target = swarm.ssh(other, inside).strip()
        assert target.startswith("10.201."), target
        for network in ("192.168.12", "192.168.4"):
            swarm.ssh(other, f"iptables -I INPUT -d {network}.0/24 -p udp --dport 7789")
        ping = "nsenter -n -t $(docker inspect -f '{{.State.Pid}}' talker) "
        connect = f"python3 -c 'import socket; s = socket.create_connection((\"{target}\", 9), 5)'"
        output = swarm.ssh(one, f"{ping} {connect} 2>&1 || true")
        assert "Connection refused" in output, output  # the refusal comes from the other container
        counted = swarm.ssh(other, "iptables -nvxL INPUT")
        packets = dict(re.findall(r"^\s*(\d+) .* (192\.168\.\d+)\.0/24", counted, re.MULTILINE))
        by_network = {network: int(count) for count, network in packets.items()}
        assert by_network.get("192.168.12", 0) > 0, counted
        assert by_network.get("192.168.4", 0) == 0, counted
    finally:
        for address in (one, other):
            swarm.ssh(address, "docker rm -f talker", check=False)
        swarm.ssh(other, "iptables -F INPUT", check=False)
        swarm.ssh(LEADER, "docker network rm between", check=False)


def test_managers_may_be_drained(swarm: Project) -> None:
    rows = {row[0]: row[2:] for row in swarm.summary()}
    assert {rows[name][0] for name in rows if rows[name][1]} == {"Drain"}
    assert {rows[name][0] for name in rows if not rows[name][1]} == {"Active"}
    assert swarm.steps() == {}


def test_declared_settings_are_applied_and_undeclared_settings_are_kept(swarm: Project) -> None:
    foreign = {
        "Labels": {"somebody": "else"},
        "CAConfig": {"ExternalCAs": [{"Protocol": "cfssl", "URL": "https://ca.example.org"}]},
        "EncryptionConfig": {"AutoLockManagers": True},
    }  # the Engine API neither accepts nor returns a default log driver (moby daemon/cluster/convert/swarm.go)
    before = _swarm(swarm, foreign)
    try:
        declare(swarm, **{key: value for key, value in DECLARED.items() if key != "labels"})
        assert applied_steps(swarm.up().stdout) == {"ClusterSettings managers": "update"}
        spec = _swarm(swarm)["Spec"]
        assert spec["Raft"] == {
            **before["Spec"]["Raft"], "ElectionTick": 20, "HeartbeatTick": 2, "SnapshotInterval": 5000, "KeepOldSnapshots": 2,
        }  # fmt: skip
        assert spec["Orchestration"] == {"TaskHistoryRetentionLimit": 3}
        assert spec["CAConfig"] == {**before["Spec"]["CAConfig"], "NodeCertExpiry": 720 * 3600 * SECOND}
        assert spec["Dispatcher"] == {"HeartbeatPeriod": 4 * SECOND}
        assert spec["Labels"] == before["Spec"]["Labels"] == foreign["Labels"]
        assert spec["EncryptionConfig"] == foreign["EncryptionConfig"]
        assert spec["CAConfig"]["ExternalCAs"][0]["URL"] == "https://ca.example.org"
        manager_spec = swarm.engine(MANAGER)["Cluster"]["Spec"]
        assert (
            manager_spec["Raft"]["SnapshotInterval"],
            manager_spec["Orchestration"]["TaskHistoryRetentionLimit"],
        ) == (5000, 3)

        declare(swarm, **DECLARED)
        swarm.up()
        spec = _swarm(swarm)["Spec"]
        assert spec["Labels"] == {"environment": "lab"}, "only the declared labels exist"
        assert spec["EncryptionConfig"] == foreign["EncryptionConfig"]
        assert swarm.steps() == {}
    finally:
        _swarm(swarm, {"CAConfig": {"ExternalCAs": []}, "EncryptionConfig": {"AutoLockManagers": False}})


def test_manual_edits_are_reverted_only_for_declared_settings(
    swarm: Project,
) -> None:
    declare(swarm, **DECLARED)
    swarm.up()
    _swarm(swarm, {"Orchestration": {"TaskHistoryRetentionLimit": 9}, "Raft": {"LogEntriesForSlowFollowers": 600}})
    swarm.refresh()
    assert applied_steps(swarm.up().stdout) == {"ClusterSettings managers": "update"}
    spec = _swarm(swarm)["Spec"]
    assert spec["Orchestration"]["TaskHistoryRetentionLimit"] == 3
    assert spec["Raft"]["LogEntriesForSlowFollowers"] == 600
    swarm.refresh()
    assert swarm.steps() == {}

    # Settings that are no longer declared keep their values.
    declare(swarm)
    swarm.up()
    assert _swarm(swarm)["Spec"] == spec


def test_changes_to_immutable_settings_are_refused_with_instructions_and_not_applied(swarm: Project) -> None:
    before = _swarm(swarm)["Version"], _node_specs(swarm)
    declare(swarm, addressPool="10.99.0.0/16", subnetSize=24, dataPathPort=4789, dataPath="main", taskHistory=7)
    done = swarm.pulumi("preview", "--stack", "lab", check=False)
    assert done.returncode != 0
    output = done.stdout + done.stderr
    for text in (
        "cluster.addressPool is ['10.201.0.0/16'] and cannot become ['10.99.0.0/16']: ",
        "cluster.subnetSize is 25 and cannot become 24: ",
        "cluster.dataPathPort is 7789 and cannot become 4789: ",
        "cluster.dataPath is storage and cannot become main: ",
    ):
        lines = [line for line in output.splitlines() if text in line]
        assert lines, output
        assert all("build a new cluster" in line for line in lines)
    assert "has a problem: cluster.addressPool" in swarm.refused()
    time.sleep(1)  # only a heartbeat or a certificate can change a version
    assert (_swarm(swarm)["Version"], _node_specs(swarm)) == before


def _swarm(swarm: Project, change: dict[str, Any] | None = None) -> dict[str, Any]:
    """Apply a manual change to the swarm's spec, and return ``GET /swarm`` from a manager."""
    text = json.dumps(change or {}).replace('"', '\\"')
    found: dict[str, Any] = json.loads(swarm.ssh(MANAGER, f"python3 - \"{text}\" <<'END'\n{UPDATE_SPEC}\nEND"))
    return found


def _node_specs(swarm: Project) -> dict[str, object]:
    return {name: node["Spec"] for name, node in swarm.nodes().items()}
