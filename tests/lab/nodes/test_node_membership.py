"""Membership faults, and how proxmox-swarm detects, reports, refuses or repairs them."""

from __future__ import annotations

import json
import re
import time
from collections.abc import Iterator

import pytest

from tests.lab.project import ADDRESS, MANAGERS, VM_ID, Project
from tests.lab.support import ELECTION, applied_steps, assert_healthy, until, user_labels

WORKER, OTHER = "docker-infra-1", "swarmpit-mgmt"
NODES = [*MANAGERS, WORKER, OTHER]
LABELS = {name: {} for name in MANAGERS} | {WORKER: {"storage": "ssd"}, OTHER: {"portainer.data": "true"}}
#: Simulates a VM that was rebuilt outside of Pulumi: the swarm sees an unknown engine at the same address.
EMPTY_ENGINE = (
    "systemctl stop docker.socket docker && find /var/lib/docker -mindepth 1 -maxdepth 1 ! -name volumes -exec rm -rf {} +"
    " && rm -f /etc/docker/key.json && systemctl start docker"
)


@pytest.fixture(autouse=True)
def restore_stack_file(swarm: Project) -> Iterator[None]:
    """Restore the default stack file after each test."""
    yield
    swarm.declare()


def assert_as_declared(swarm: Project) -> None:
    """Assert that the engines and the state match the stack file."""
    assert_healthy(swarm)
    assert {name: user_labels(node["Spec"]) for name, node in swarm.nodes().items()} == LABELS
    assert swarm.verdicts() == {}


def test_a_swarm_that_is_missing_from_the_state_is_adopted(swarm: Project) -> None:
    swarm.add_image()
    swarm.ssh(
        ADDRESS["docker-app-1"],
        "docker service create --quiet --no-resolve-image --mode global --stop-signal KILL --name web sleeper",
    )
    before = {"nodes": _ids(swarm), "cluster": swarm.outputs()["clusterId"], "tasks": _tasks(swarm)}
    assert sorted(before["tasks"].values()) == sorted(NODES)
    swarm.forget_swarm()
    assert swarm.members() == {}
    steps = swarm.steps()
    assert steps == {
        **{f"Member {name}": "create" for name in NODES},
        "Cluster managers": "create",
        "Autolock managers": "create",
        "ClusterSettings managers": "create",
        "TokenRotation worker-token": "create",
        "TokenRotation manager-token": "create",
        "Undeclared undeclared": "create",
        "CaRotation ca": "create",
    }

    swarm.make("up")

    assert {"nodes": _ids(swarm), "cluster": swarm.outputs()["clusterId"], "tasks": _tasks(swarm)} == before
    assert_as_declared(swarm)
    assert swarm.steps() == {}
    swarm.ssh(ADDRESS["docker-app-1"], "docker service rm web")


def test_members_that_left_or_were_removed_get_different_verdicts_and_are_repaired(swarm: Project) -> None:
    ids = _ids(swarm)
    swarm.ssh(ADDRESS[WORKER], "docker swarm leave")
    swarm.ssh(ADDRESS["docker-app-3"], "docker swarm leave --force")
    swarm.ssh(ADDRESS["docker-app-1"], f"docker node rm --force {ids[OTHER]}")

    swarm.refresh()
    assert swarm.verdicts() == {WORKER: "left", "docker-app-3": "left", OTHER: "removed"}

    assert applied_steps(swarm.up().stdout) == {f"Member {n}": "update" for n in ("docker-app-3", WORKER, OTHER)}

    assert_as_declared(swarm)
    changed = {name for name, node_id in _ids(swarm).items() if node_id != ids[name]}
    assert changed == {WORKER, "docker-app-3", OTHER}


def test_rebuilt_machines_are_reported_and_repaired_without_stale_nodes(swarm: Project) -> None:
    """A worker and a manager return with empty engines, and another worker is joined again manually."""
    ids = _ids(swarm)
    rebuilt, joined, manager = WORKER, OTHER, "docker-app-2"
    swarm.ssh(ADDRESS[manager], EMPTY_ENGINE)
    # It may have been the leader. A node that joins in an election can get another's name: docs/troubleshooting.md.
    until(lambda: any(row[3] == "Leader" and row[0] != manager for row in swarm.summary()), ELECTION, "another leader")
    for name in (rebuilt, joined):
        swarm.ssh(ADDRESS[name], EMPTY_ENGINE)
    token = swarm.ssh(ADDRESS["docker-app-1"], "docker swarm join-token -q worker").strip()
    swarm.ssh(ADDRESS[joined], f"docker swarm join --token {token} {ADDRESS['docker-app-1']}:2377")

    expected = {rebuilt: "rebuilt", joined: "drifted", manager: "rebuilt"}
    for _ in range(2):  # a second refresh gives the same verdicts
        swarm.refresh()
        assert swarm.verdicts() == expected
    shown, steps = swarm.preview()
    assert f"{rebuilt}: rebuilt (" in shown
    assert re.search(rf"{joined}: drifted \(.*{ids[joined]}", shown), shown
    assert steps == {f"Member {name}": "update" for name in expected}

    swarm.up()

    listed = swarm.ssh(ADDRESS["docker-app-1"], "docker node ls -q").split()
    assert len(listed) == len(NODES) and not {ids[name] for name in expected} & set(listed)
    assert_as_declared(swarm)
    assert swarm.steps() == {}


def test_each_closed_port_is_named_with_its_direction_before_a_join_that_would_hang(swarm: Project) -> None:
    joiner, address = OTHER, ADDRESS[OTHER]
    swarm.ssh(address, "docker swarm leave")
    at_managers = f"INPUT -s {address} -p tcp --dport 2377 -j DROP"
    at_joiner = [f"INPUT -p {kind} -j DROP" for kind in ("tcp --dport 7946", "udp --dport 7946", "udp --dport 4789")]
    with swarm.rules({**{ADDRESS[name]: [at_managers] for name in MANAGERS}, address: at_joiner}):
        start_time = time.monotonic()
        output = swarm.refused("--refresh")
        assert time.monotonic() - start_time < 60, output  # a hanging join times out after twice as long
        through = next(name for name in MANAGERS if f"2377/tcp {joiner} → {name}" in output)
        for port in ("7946/tcp", "7946/udp", "4789/udp"):
            assert f"{port} {through} → {joiner}" in output, output
        assert f"{joiner} ({address})" in output or address in output, output
        assert swarm.engine(address)["LocalNodeState"] == "inactive"
    swarm.up("--refresh")
    assert_as_declared(swarm)


def test_a_manager_that_others_cannot_reach_does_not_join(swarm: Project) -> None:
    joiner, address = "docker-app-3", ADDRESS["docker-app-3"]
    swarm.ssh(address, "docker swarm leave --force")
    with swarm.rules({address: ["INPUT -p tcp --dport 2377 -j DROP"]}):
        output = swarm.refused("--refresh")
        assert any(f"2377/tcp {name} → {joiner}: no answer" in output for name in MANAGERS[:2]), output
        assert swarm.engine(address)["LocalNodeState"] == "inactive"
    swarm.up("--refresh")
    assert_as_declared(swarm)


def test_members_of_another_swarm_are_refused_with_its_id_and_left_alone(swarm: Project) -> None:
    manager, worker = ADDRESS[OTHER], ADDRESS[WORKER]
    swarm.ssh(manager, f"docker swarm leave && docker swarm init --advertise-addr {manager}")
    token = swarm.ssh(manager, "docker swarm join-token -q worker").strip()
    swarm.ssh(worker, f"docker swarm leave && docker swarm join --token {token} {manager}:2377")
    other_cluster_id = swarm.engine(manager)["Cluster"]["ID"]
    other = swarm.nodes(manager)
    assert sorted(other) == [WORKER, OTHER]

    output = swarm.refused("--refresh")
    assert swarm.verdicts() == {WORKER: "foreign", OTHER: "foreign"}
    assert re.search(f"worker .*{other_cluster_id}", output) and manager in output, output
    assert WORKER in output and worker in output, output
    assert _specs(swarm.nodes(manager)) == _specs(other)

    swarm.ssh(worker, "docker swarm leave")
    output = swarm.refused("--refresh")
    assert re.search(f"manager .*{other_cluster_id}", output), output
    assert OTHER in output and manager in output, output
    assert _specs(swarm.nodes(manager)) == _specs(other)
    assert WORKER in swarm.nodes()

    swarm.ssh(manager, "docker swarm leave --force")
    swarm.up("--refresh")
    assert_as_declared(swarm)


def test_no_swarm_is_initialized_while_a_declared_manager_is_unreachable(swarm: Project) -> None:
    former = swarm.outputs()["clusterId"]
    missing, address = "docker-app-2", ADDRESS["docker-app-2"]
    swarm.on_all_nodes(lambda node: swarm.ssh(node, "docker swarm leave --force"))
    swarm.forget_swarm()
    swarm.declare(deadlines={"join": "5s"})
    swarm.faults.crash(VM_ID[missing])

    start_time = time.monotonic()
    output = swarm.refused()
    assert time.monotonic() - start_time < 30
    assert "initialising the swarm" in output, output
    assert f"{missing} ({address})" in output, output
    states = {name: swarm.engine(ADDRESS[name])["LocalNodeState"] for name in NODES if name != missing}
    assert set(states.values()) == {"inactive"}, states

    swarm.power_on(VM_ID[missing])
    swarm.declare()
    swarm.make("up")

    assert swarm.outputs()["clusterId"] != former
    assert {swarm.engine(ADDRESS[name])["Cluster"]["ID"] for name in MANAGERS} == {swarm.outputs()["clusterId"]}
    assert_as_declared(swarm)


def test_an_undeclared_member_is_reported_and_removed_only_by_policy(swarm: Project) -> None:
    """Covers a manager and a worker. The fourth manager is demoted under the quorum guard before its removal."""
    undeclared_nodes = manager, worker = WORKER, OTHER
    rest = [name for name in NODES if name not in undeclared_nodes]
    swarm.ssh(ADDRESS["docker-app-1"], f"docker node promote {manager}")
    assert_healthy(swarm, managers=4)
    for undeclared in undeclared_nodes:
        swarm.forget_node(undeclared)
    swarm.declare(nodes=dict.fromkeys(undeclared_nodes))
    swarm.up()
    swarm.up("--refresh")  # a node that the plan removes counts as undeclared only at the next refresh
    roles = {node["hostname"]: node["role"] for node in swarm.outputs()["undeclared"]}
    assert roles == {manager: "manager", worker: "worker"}
    shown, steps = swarm.preview()
    assert all(f"{undeclared} ({ADDRESS[undeclared]}, id " in shown for undeclared in undeclared_nodes), shown
    assert steps == {}
    assert_healthy(swarm, managers=4)
    assert " -- docker node " in _next_step(swarm)

    swarm.declare(nodes=dict.fromkeys(undeclared_nodes), cluster={"undeclared": "remove"})
    assert _next_step(swarm).startswith("proxmox-swarm up    ")
    shown, planned = swarm.preview()
    for undeclared, steps in ((manager, "drain, demote, remove"), (worker, "drain, remove")):
        assert re.search(rf"{undeclared}: {ADDRESS[undeclared]}, id \w+.*: {steps}", shown), shown
    assert planned == {"Undeclared undeclared": "update"}
    swarm.up()
    assert_healthy(swarm, rest)
    engine = swarm.engine(ADDRESS["docker-app-1"])
    assert (engine["Nodes"], engine["Managers"]) == (len(rest), 3)
    assert swarm.steps() == {}


def _next_step(swarm: Project) -> str:
    """Return the next step that `status` suggests."""
    found = json.loads(swarm.run("proxmox-swarm", "status", "--json", check=False).stdout)
    assert {problem["kind"] for problem in found["problems"]} == {"undeclared"}, found["problems"]
    return str(found["next"])


def _ids(swarm: Project) -> dict[str, str]:
    return {name: node["ID"] for name, node in swarm.nodes().items()}


def _specs(nodes: dict[str, dict[str, object]]) -> dict[str, object]:
    return {name: (node["ID"], node["Spec"]) for name, node in nodes.items()}


def _tasks(swarm: Project) -> dict[str, str]:
    """The tasks of service ``web`` once all nodes have one."""
    return until(lambda: len(found := swarm.tasks("web", ADDRESS[MANAGERS[0]])) == len(NODES) and found, 30, "tasks")
