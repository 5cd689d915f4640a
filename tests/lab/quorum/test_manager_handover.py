"""Changes of managers in which no manager stays. Each takes one `up`, and keeps the swarm, its objects and its data."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from tests.lab.factory import ClusterFactory
from tests.lab.hosts.fleet import Fleet
from tests.lab.project import ADDRESS, Project
from tests.lab.support import assert_healthy, kill, pending, until

pytestmark = pytest.mark.scenario

#: `STORE` has the data. `NEW` is added later.
FIRST, STORE, NEW = "docker-app-1", "docker-infra-1", "docker-app-3"
HOSTS = {"anton": "192.168.4.101", "ida": "192.168.4.102"}
PLAIN_UP = ("up", "--yes", "--stack", "lab")
ON_STORE = {"placement": {"constraints": [f"node.labels.proxmox-swarm.node == {STORE}"]}}
TASK = {"image": "busybox:1.37.0", "stop_signal": "KILL", "volumes": ["files:/files"]}
SHOP = {
    "services": {
        "db": {
            **TASK,
            "command": "sleep 100000",
            "secrets": ["word"],
            "deploy": {**ON_STORE, "endpoint_mode": "dnsrr"},
        },
        "once": {
            **TASK,
            "command": ["sh", "-c", "echo ran >> /files/runs"],
            "deploy": {**ON_STORE, "endpoint_mode": "dnsrr", "mode": "replicated-job"},
        },
    },
    "secrets": {"word": {"file": "word.txt"}},
    "volumes": {"files": {}},
}
#: A stack that is removed together with a change of managers, so that its deletes have recorded only a former manager.
SPARE = {
    "services": {
        "idle": {"image": "busybox:1.37.0", "configs": ["word"], "deploy": {"replicas": 0, "endpoint_mode": "dnsrr"}}
    },
    "configs": {"word": {"file": "word.txt"}},
}
IDENTITY = """
docker info --format '{{.Swarm.Cluster.ID}} {{.Swarm.Cluster.Spec.EncryptionConfig.AutoLockManagers}}'
docker swarm ca; docker swarm unlock-key -q; docker secret ls -q; docker service ls -q -f name=shop | sort
"""


class Handover(Project):
    """A project whose nodes' settings accumulate, with autolock and a firewall."""

    def __init__(self, lab: Path, project: Path) -> None:
        super().__init__(lab, project, [FIRST, STORE])
        for name, text in {"shop.json": json.dumps(SHOP), "spare.json": json.dumps(SPARE), "word.txt": "horse"}.items():
            (project / name).write_text(text)
        self.entries: dict[str, dict[str, Any]] = {FIRST: {}, STORE: {"data": 0}}
        self.stacks, self.identity = ["shop", "spare"], ""
        self.set_managers(FIRST)

    def set_managers(self, *managers: str, **settings: Any) -> None:
        self.names = list(self.entries)
        self.declare(
            nodes={
                name: {**entry, "role": "manager" if name in managers else "worker"}
                for name, entry in self.entries.items()
            },
            cluster={"autolock": True},
            os={"firewall": {}},
            stacks={name: {"file": f"{name}.json"} for name in self.stacks},
            **settings,
        )

    def in_db(self, script: str) -> str:
        find = "docker ps -q -f name=shop_db"
        container = until(lambda: self.ssh(ADDRESS[STORE], find).strip(), 90, "a container of shop_db")
        return self.ssh(ADDRESS[STORE], f"docker exec {container} sh -c '{script}'")

    def assert_managers(self, *managers: str) -> None:
        """Assert that these nodes manage the same swarm as before, and that nothing is left for another `up`."""
        address = ADDRESS[managers[0]]
        assert_healthy(self, managers=len(managers), address=address)
        assert {name for name, node in self.nodes(address).items() if node.get("ManagerStatus")} == set(managers)
        assert self.ssh(address, IDENTITY) == self.identity
        assert self.in_db("cat /run/secrets/word /files/runs") == "horseran\n"
        assert self.steps() == {}


@pytest.fixture(scope="module")
def swarm(clusters: ClusterFactory) -> Handover:
    project = clusters.project(cls=Handover)
    project.make("up")
    project.identity = project.ssh(ADDRESS[FIRST], IDENTITY)
    return project


def test_the_only_manager_and_a_worker_swap_roles_and_nothing_restarts(swarm: Handover) -> None:
    container = swarm.in_db("hostname")
    swarm.set_managers(STORE)
    swarm.pulumi(*PLAIN_UP)
    swarm.assert_managers(STORE)
    assert swarm.in_db("hostname") == container

    assert "not read" not in swarm.refresh()
    assert (swarm.verdicts(), swarm.steps()) == ({}, {})


def test_they_swap_back_while_both_are_resized(swarm: Handover) -> None:
    for entry in swarm.entries.values():
        entry["cpu"] = 3
    swarm.set_managers(FIRST)
    swarm.make("up")
    swarm.assert_managers(FIRST)


def test_a_new_node_replaces_the_only_manager_while_a_stack_is_removed(swarm: Handover) -> None:
    swarm.entries = {NEW: {}, STORE: swarm.entries[STORE]}
    swarm.stacks.remove("spare")
    swarm.set_managers(NEW)
    swarm.exec("proxmox-swarm", "up", "--yes", "--remove", FIRST, timeout=900)
    swarm.assert_managers(NEW)
    assert set(swarm.machines()) == {NEW, STORE}
    objects = "for kind in service config network; do docker $kind ls --format '{{.Name}}'; done"
    assert "spare" not in swarm.ssh(ADDRESS[NEW], objects)


def test_a_swap_that_rebuilds_the_former_manager_is_killed_and_repeated(swarm: Handover, tmp_path: Path) -> None:
    former_id = swarm.nodes(ADDRESS[NEW])[NEW]["ID"]
    swarm.entries[NEW]["generation"] = 2
    swarm.set_managers(STORE)
    up = swarm.start("make", "up", log=tmp_path / "up.log")
    until(lambda: pending(swarm, "Member", STORE, "updating") or up.poll() is not None, 600, "the promotion starts")
    assert up.poll() is None, (tmp_path / "up.log").read_text()
    kill(swarm, up.pid, whole_group=True)
    up.wait()

    swarm.make("up")
    swarm.assert_managers(STORE)
    assert swarm.nodes(ADDRESS[STORE])[NEW]["ID"] != former_id


def test_a_worker_and_two_new_hosts_replace_the_only_manager(swarm: Handover, fleet: Fleet) -> None:
    fleet.add(HOSTS)
    swarm.entries |= {name: fleet.entry(name) for name in HOSTS}
    swarm.set_managers(NEW, *HOSTS)
    swarm.up()
    swarm.assert_managers(NEW, *HOSTS)


def test_a_worker_replaces_three_managers_only_with_the_guard(swarm: Handover) -> None:
    del swarm.entries["ida"]
    swarm.set_managers(STORE)
    before = swarm.state()["resources"]
    assert "fewerManagers" in swarm.refused()
    assert _urns(swarm.state()["resources"]) == _urns(before)

    swarm.set_managers(STORE, guards={"fewerManagers": True})
    swarm.up()
    swarm.assert_managers(STORE)


def test_a_swap_is_refused_while_the_manager_is_down_and_works_while_it_is_locked(swarm: Handover) -> None:
    swarm.ssh(ADDRESS[STORE], "systemctl stop docker.socket docker")
    swarm.set_managers(NEW)
    before = swarm.state()["resources"]
    refusal = swarm.refused()
    assert NEW in refusal and STORE in refusal and "proxmox-swarm status" in refusal, refusal
    assert _urns(swarm.state()["resources"]) == _urns(before)
    assert STORE in swarm.exec("proxmox-swarm", "status", check=False).stdout

    swarm.ssh(ADDRESS[STORE], "systemctl start docker.socket docker")
    swarm.up()
    swarm.assert_managers(NEW)


def _urns(resources: list[dict[str, Any]]) -> dict[str, str]:
    """Return the time of each resource's last change."""
    return {resource["urn"]: resource.get("modified", "") for resource in resources if resource["custom"]}
