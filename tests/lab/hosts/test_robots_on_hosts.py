"""The three robot scenarios of tests/lab/quorum/test_robots.py, on bare hosts that all have one host name."""

from __future__ import annotations

import json

import pytest

from tests.lab.support import ELECTION_ERRORS, IMAGE_BUILD_TIMEOUT, until

pytestmark = pytest.mark.scenario

ADDRESS = {"anton": "192.168.4.101", "berta": "192.168.4.102", "ida": "192.168.4.103"}
FIRST, SECOND, THIRD = ADDRESS
ONE_EACH = {"max_replicas_per_node": 1}


class Robots:
    """Three robots, the first a manager without tasks of its own, and one service."""

    def __init__(self, fleet) -> None:
        self.fleet = fleet
        self._keys = {FIRST: {"role": "manager", "availability": "drain"}, SECOND: {}, THIRD: {}}

    def up(self, service: str, nodes: dict | None = None, accept: int | None = None, **deploy) -> str:
        """Apply changes of nodes, and the service with its ``deploy`` part."""
        self._keys |= nodes or {}
        if accept is not None:
            deploy["labels"] = {"proxmox-swarm.accept": str(accept)}
        body = {
            "image": "busybox:1.37.0",
            "command": ["sleep", "infinity"],
            "stop_signal": "SIGKILL",
            "deploy": {"endpoint_mode": "dnsrr", **deploy},
        }
        self.fleet.declare(
            nodes={name: self.fleet.entry(name, **keys) for name, keys in self._keys.items()},
            stacks={"robots": {"file": "robots.yaml"}},
            guards={"evenManagers": True, "fewerManagers": True},
        )
        (self.fleet.project / "robots.yaml").write_text(json.dumps({"services": {service: body}}))
        return self.fleet.command("up", "--yes").stdout

    def placements(self, service: str) -> dict[str, str]:
        """The robot of each running container of a service, from the robots' own engines."""
        label = f"label=com.docker.swarm.service.name=robots_{service}"
        return {one: name for name in ADDRESS for one in self.fleet.ssh(name, f"docker ps -qf {label}").split()}

    def docker(self, name: str, words: str) -> str:
        """The output of a docker command, which may fail."""
        return self.fleet.ssh(name, f"docker {words} 2>&1", check=False)


@pytest.fixture(scope="module")
def robots(fleet) -> Robots:
    fleet.add(ADDRESS)
    fleet.site.run("lab", "images", "busybox:1.37.0", timeout=IMAGE_BUILD_TIMEOUT)
    for name in ADDRESS:
        fleet.ssh(name, "hostnamectl set-hostname raspberrypi")
    robots = Robots(fleet)
    robots.up("jazzy")
    return robots


def test_a_paused_node_keeps_its_task_and_gets_no_new_one_and_a_replica_limit_spreads_tasks(robots):
    ((container, paused),) = robots.placements("jazzy").items()
    assert paused != FIRST, "the manager is drained"
    other = SECOND if paused == THIRD else THIRD
    robots.up("jazzy", nodes={paused: {"availability": "pause"}}, replicas=3)
    crowded = robots.placements("jazzy")
    assert crowded[container] == paused
    assert sorted(crowded.values()) == sorted([paused, other, other])

    robots.up("jazzy", replicas=3, placement=ONE_EACH, accept=2)
    until(lambda: sorted(robots.placements("jazzy").values()) == [SECOND, THIRD], 60, "one task on each worker")


def test_a_second_manager_takes_over_and_the_first_leaves_and_comes_back(robots):
    token = robots.docker(FIRST, "swarm join-token -q manager").strip()
    robots.up("jazzy", nodes={SECOND: {"role": "manager"}, THIRD: {}})
    # Demoted first, so the quorum is never in danger.
    output = robots.up("lyrical", nodes={FIRST: {"availability": "drain"}}, accept=2, replicas=3, placement=ONE_EACH)
    assert "robots_lyrical: 2 of 3" in output
    robots.fleet.ssh(FIRST, "docker swarm leave")
    assert sorted(robots.placements("lyrical").values()) == [SECOND, THIRD]

    robots.fleet.ssh(FIRST, f"docker swarm join --token {token} {ADDRESS[SECOND]}:2377")
    until(lambda: sorted(robots.placements("lyrical").values()) == [FIRST, SECOND, THIRD], 60, "3 of 3")

    # One of two managers that leaves without a demotion takes the quorum with it.
    assert "Without a Raft quorum your swarm will be inaccessible" in robots.docker(SECOND, "swarm leave")
    robots.docker(SECOND, "swarm leave --force")
    output = robots.docker(FIRST, "node ls")
    assert any(words in output for words in ELECTION_ERRORS), output
    assert {FIRST, THIRD} <= {*robots.placements("lyrical").values()}


def test_worker_tasks_keep_running_after_the_only_manager_leaves(robots):
    robots.docker(FIRST, f"swarm init --force-new-cluster --advertise-addr {ADDRESS[FIRST]}")
    until(lambda: "Leader" in robots.docker(FIRST, "node ls"), 60, "a swarm with one manager")
    running = until(lambda: robots.docker(THIRD, "ps -q"), 60, "a task on the worker")

    assert "Removing the last manager erases all current state" in robots.docker(FIRST, "swarm leave")
    robots.docker(FIRST, "swarm leave --force")
    for name in (FIRST, THIRD):
        assert robots.docker(name, "info -f {{.Swarm.ControlAvailable}}").strip() == "false"
    assert robots.docker(THIRD, "info -f {{.Swarm.LocalNodeState}}").strip() == "active"
    assert robots.docker(THIRD, "ps -q") == running
