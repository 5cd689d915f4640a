"""The three tests that the robots' authors wrote down (requirement C2), with the results they expect.

Three nodes; what people do to them is done by hand, what they want of the service is declared. Roles that change by
declaration are in test_promotion_demotion.py, tokens that are refused after a rotation in test_token_and_ca_rotation.py, a
quorum that is got back in test_disaster_recovery.py.
"""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from tests.lab.project import ADDRESS, Project
from tests.lab.support import IN_AN_ELECTION, SEVEN, Site, until

FIRST, SECOND, THIRD = "docker-app-1", "docker-infra-1", "docker-infra-2"
ONE_EACH = {"max_replicas_per_node": 1}


class Robots(Project):
    """Three robots, the first a manager without tasks of its own, and one service."""

    def __init__(self, lab: Path, project: Path) -> None:
        super().__init__(lab, project)
        self._nodes: dict[str, Any] = dict.fromkeys(name for name in SEVEN if name not in (FIRST, SECOND, THIRD))
        self.want("jazzy", nodes={FIRST: {"availability": "drain"}})

    def want(self, service: str, nodes: dict[str, Any] | None = None, accept: int | None = None, **deploy: Any) -> None:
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

    def where(self, service: str, manager: str = FIRST) -> dict[str, str]:
        """Which robot each running task is on."""
        return self.tasks(f"robots_{service}", ADDRESS[manager])

    def containers(self, name: str) -> list[str]:
        """What runs on a robot, as its own engine has it."""
        return self.ssh(ADDRESS[name], "docker ps -q").split()

    def docker(self, name: str, words: str) -> str:
        """A docker command on a robot, and all it says, well or not."""
        return self.ssh(ADDRESS[name], f"docker {words} 2>&1", check=False)


@pytest.fixture(scope="module")
def robots(site: Site, tmp_path_factory: pytest.TempPathFactory) -> Robots:
    robots = Robots(site.folder, tmp_path_factory.mktemp("robots") / "project")
    robots.make("up")
    return robots


def test_1_a_pause_starts_nothing_new_and_stops_nothing_and_then_the_load_is_spread(robots: Robots) -> None:
    ((task, paused),) = robots.where("jazzy").items()
    assert paused != FIRST, "the manager is drained"
    other = SECOND if paused == THIRD else THIRD
    robots.want("jazzy", nodes={paused: {"availability": "pause"}}, replicas=3)
    robots.up()
    crowded = robots.where("jazzy")
    assert crowded[task] == paused
    assert sorted(crowded.values()) == sorted([paused, other, other])

    robots.want("jazzy", replicas=3, placement=ONE_EACH, accept=2)
    robots.up()
    spread = robots.where("jazzy")
    assert sorted(spread.values()) == sorted([paused, other])
    assert spread.items() < crowded.items(), "those that may stay go on"


def test_3_a_second_manager_takes_over_and_the_first_one_leaves_and_comes_back(robots: Robots) -> None:
    token = robots.ssh(ADDRESS[FIRST], "docker swarm join-token -q manager").strip()
    robots.want("jazzy", nodes={SECOND: {"role": "manager"}, THIRD: {}})
    robots.up()
    # Demoted first, by declaration: the quorum is never in danger.
    robots.want(
        "lyrical", nodes={FIRST: {"availability": "drain", "role": "worker"}}, accept=2, replicas=3, placement=ONE_EACH
    )
    assert "robots_lyrical: 2 of 3 running" in robots.up().stdout
    assert "Node left the swarm" in robots.docker(FIRST, "swarm leave")
    assert sorted(robots.where("lyrical", SECOND).values()) == [SECOND, THIRD]

    # What the first one remembers is the swarm's token, not its own.
    assert "joined a swarm as a manager" in robots.docker(FIRST, f"swarm join --token {token} {ADDRESS[SECOND]}:2377")
    until(lambda: sorted(robots.where("lyrical", SECOND).values()) == [FIRST, SECOND, THIRD], 60, "3 of 3")

    # Now two manage, and one that leaves undemoted takes the quorum with it. The engine says so first.
    assert "Without a Raft quorum your swarm will be inaccessible" in robots.docker(SECOND, "swarm leave")
    robots.docker(SECOND, "swarm leave --force")
    said = robots.docker(FIRST, "node ls")
    assert any(words in said for words in IN_AN_ELECTION), said
    assert robots.containers(FIRST) and robots.containers(THIRD)


def test_2_the_only_manager_leaves_and_the_others_work_on_unmanaged(robots: Robots) -> None:
    """Last: nothing is left to manage afterwards."""
    robots.docker(FIRST, f"swarm init --force-new-cluster --advertise-addr {ADDRESS[FIRST]}")
    until(lambda: THIRD in robots.where("lyrical").values(), 60, "a swarm with one manager")
    running = robots.containers(THIRD)

    assert "Removing the last manager erases all current state" in robots.docker(FIRST, "swarm leave")
    robots.docker(FIRST, "swarm leave --force")
    for name in (FIRST, THIRD):
        assert "This node is not a swarm manager" in robots.docker(name, "node ls")
    assert robots.engine(ADDRESS[THIRD])["LocalNodeState"] == "active"
    assert robots.containers(THIRD) == running != []
