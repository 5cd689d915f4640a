"""The three tests specified by the robots' authors (requirement C2), with their expected results.

There are three nodes. Operator actions are manual commands, and the service is declared. See test_promotion_demotion.py
for declared role changes, test_token_and_ca_rotation.py for tokens that are refused after a rotation, and
test_disaster_recovery.py for quorum recovery.
"""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from tests.lab.factory import ClusterFactory
from tests.lab.project import ADDRESS, Project
from tests.lab.support import ALL_NODES, ELECTION_ERRORS, until

FIRST, SECOND, THIRD = "docker-app-1", "docker-infra-1", "docker-infra-2"
ONE_PER_NODE = {"max_replicas_per_node": 1}


class Robots(Project):
    """Three robots and one service. The first robot is a drained manager."""

    def __init__(self, lab: Path, project: Path) -> None:
        super().__init__(lab, project)
        self._nodes: dict[str, Any] = dict.fromkeys(name for name in ALL_NODES if name not in (FIRST, SECOND, THIRD))
        self.declare_service("jazzy", nodes={FIRST: {"availability": "drain"}})

    def declare_service(
        self, service: str, nodes: dict[str, Any] | None = None, accept: int | None = None, **deploy: Any
    ) -> None:
        """Declare changes of nodes, and the service with its ``deploy`` part."""
        self._nodes |= nodes or {}
        if accept is not None:
            deploy["labels"] = {"proxmox-swarm.accept": str(accept)}
        body = {
            "image": "busybox:1.37.0",
            "command": ["sleep", "infinity"],
            "stop_signal": "SIGKILL",
            "deploy": {"endpoint_mode": "dnsrr", **deploy},
        }
        (self.project / "robots.yaml").write_text(json.dumps({"services": {service: body}}))
        guards = {"evenManagers": True, "fewerManagers": True}
        self.declare(nodes=self._nodes, stacks={"robots": {"file": "robots.yaml"}}, guards=guards)

    def task_nodes(self, service: str, manager: str = FIRST) -> dict[str, str]:
        """Return the node of each running task."""
        return self.tasks(f"robots_{service}", ADDRESS[manager])

    def containers(self, name: str) -> list[str]:
        """Return the ids of the running containers on a robot."""
        return self.ssh(ADDRESS[name], "docker ps -q").split()

    def docker(self, name: str, words: str) -> str:
        """Run a docker command on a robot, and return its combined output even if it fails."""
        return self.ssh(ADDRESS[name], f"docker {words} 2>&1", check=False)


@pytest.fixture(scope="module")
def robots(clusters: ClusterFactory) -> Robots:
    robots = clusters.project(cls=Robots)
    robots.make("up")
    return robots


def test_1_a_paused_node_keeps_its_task_and_gets_no_new_ones_and_a_replica_limit_spreads_the_load(
    robots: Robots,
) -> None:
    ((task, paused),) = robots.task_nodes("jazzy").items()
    assert paused != FIRST, "the manager is drained"
    other = SECOND if paused == THIRD else THIRD
    robots.declare_service("jazzy", nodes={paused: {"availability": "pause"}}, replicas=3)
    robots.up()
    crowded = robots.task_nodes("jazzy")
    assert crowded[task] == paused
    assert sorted(crowded.values()) == sorted([paused, other, other])

    robots.declare_service("jazzy", replicas=3, placement=ONE_PER_NODE, accept=2)
    robots.up()
    spread = robots.task_nodes("jazzy")
    assert sorted(spread.values()) == sorted([paused, other])
    assert spread.items() < crowded.items(), "the remaining tasks were not restarted"


def test_3_a_second_manager_takes_over_and_the_first_one_leaves_and_comes_back(robots: Robots) -> None:
    token = robots.ssh(ADDRESS[FIRST], "docker swarm join-token -q manager").strip()
    robots.declare_service("jazzy", nodes={SECOND: {"role": "manager"}, THIRD: {}})
    robots.up()
    # The first manager is demoted in the settings before it leaves, so the quorum is never at risk.
    robots.declare_service(
        "lyrical",
        nodes={FIRST: {"availability": "drain", "role": "worker"}},
        accept=2,
        replicas=3,
        placement=ONE_PER_NODE,
    )
    assert "robots_lyrical: 2 of 3 running" in robots.up().stdout
    assert "Node left the swarm" in robots.docker(FIRST, "swarm leave")
    assert sorted(robots.task_nodes("lyrical", SECOND).values()) == [SECOND, THIRD]

    # The token read from the first manager is still valid, because it belongs to the swarm.
    assert "joined a swarm as a manager" in robots.docker(FIRST, f"swarm join --token {token} {ADDRESS[SECOND]}:2377")
    until(lambda: sorted(robots.task_nodes("lyrical", SECOND).values()) == [FIRST, SECOND, THIRD], 60, "3 of 3")

    # With two managers, one that leaves without a demotion breaks the quorum. The engine warns about that first.
    assert "Without a Raft quorum your swarm will be inaccessible" in robots.docker(SECOND, "swarm leave")
    robots.docker(SECOND, "swarm leave --force")
    output = robots.docker(FIRST, "node ls")
    assert any(words in output for words in ELECTION_ERRORS), output
    assert robots.containers(FIRST) and robots.containers(THIRD)


def test_2_containers_keep_running_after_the_only_manager_leaves(robots: Robots) -> None:
    """Runs last, because it leaves the swarm without a manager."""
    robots.docker(FIRST, f"swarm init --force-new-cluster --advertise-addr {ADDRESS[FIRST]}")
    until(lambda: THIRD in robots.task_nodes("lyrical").values(), 60, "a swarm with one manager")
    running = robots.containers(THIRD)

    assert "Removing the last manager erases all current state" in robots.docker(FIRST, "swarm leave")
    robots.docker(FIRST, "swarm leave --force")
    for name in (FIRST, THIRD):
        assert "This node is not a swarm manager" in robots.docker(name, "node ls")
    assert robots.engine(ADDRESS[THIRD])["LocalNodeState"] == "active"
    assert robots.containers(THIRD) == running != []
