"""Role changes and rolling order: one manager at a time, dead managers first, and workers in parallel lanes."""

from __future__ import annotations

import re
import time
from collections.abc import Iterator
from typing import Any

import pytest

from proxmox_swarm.lab import Lab
from tests.lab.project import ADDRESS, MANAGERS, VM_ID, Project
from tests.lab.support import SETTLE, assert_healthy, errors, until
from tests.lab.watch import QuorumWatch

#: Each manager has a worker on the same Proxmox VE host, so that the two can swap roles.
PARTNER = dict(zip(MANAGERS, ("docker-infra-1", "docker-infra-2", "docker-infra-3"), strict=True))
NODES = [*MANAGERS, *PARTNER.values()]
MANAGER, WORKER = {"role": "manager"}, {"role": "worker"}
POWER_TASKS = {"qmshutdown", "qmstop", "qmstart"}
#: The minimum time from power-on until a VM is a ready node again.
MIN_BOOT_SECONDS = 2.0


@pytest.fixture(autouse=True)
def restore_stack_file(swarm: Project) -> Iterator[None]:
    """Restore the default stack file after each test."""
    yield
    swarm.declare()


def assert_managers(swarm: Project, *names: str, address: str = "") -> None:
    """Assert that exactly these nodes are managers according to Raft, the engines, the certificates and the state."""
    assert_healthy(swarm, managers=len(names), address=address or ADDRESS[names[0]])
    for name in NODES:
        at = ADDRESS[name]
        engine = swarm.engine(at)
        assert engine["ControlAvailable"] is (name in names), name
        assert not engine["Error"], engine
        assert _certificate_role(swarm, at) == ("swarm-manager" if name in names else "swarm-worker"), name
    found = swarm.members()
    assert {name for name in found if found[name]["role"] == "manager"} == set(names)
    assert swarm.verdicts() == {}


def test_the_leader_and_a_worker_swap_roles_in_one_up(swarm: Project) -> None:
    ids = _ids(swarm)
    leader = _leader(swarm)
    partner = PARTNER[leader]
    others = [name for name in MANAGERS if name != leader]
    swarm.declare(nodes={leader: WORKER, partner: MANAGER})
    steps = swarm.steps()
    assert steps[f"Member {leader}"] == steps[f"Member {partner}"] == "update"
    assert {op for key, op in steps.items() if not key.startswith("WorkerPool")} == {"update"}, steps

    with QuorumWatch(swarm, [*others, partner]) as watch:
        swarm.up()
        seen = {moment.in_raft for moment in watch.moments() if moment.in_raft}
    assert seen == {3, 4}, "the promotion precedes the demotion"

    assert_managers(swarm, *others, partner)
    assert _ids(swarm, ADDRESS[partner]) == ids
    assert swarm.steps() == {}

    # Swap back immediately. On their own, the engines take half a minute for this.
    swarm.declare()
    swarm.up()
    assert_managers(swarm, *MANAGERS)
    assert _ids(swarm) == ids


def test_demoting_a_majority_of_the_managers_requires_the_fewer_managers_guard(swarm: Project) -> None:
    before = _specs(swarm)
    fewer: dict[str, Any] = {
        "nodes": {"docker-app-1": WORKER, "docker-app-3": WORKER},
        "rolling": {"maxUnavailable": 2},  # the demoted nodes are then workers in separate lanes
    }
    swarm.declare(**fewer)
    output = _preview_error(swarm)
    assert "2 of the 3 managers" in output and "(docker-app-1, docker-app-3)" in output, output
    assert "guards: {fewerManagers: true}" in output, output
    assert "2 of the 3 managers" in swarm.refused()
    assert _specs(swarm) == before

    swarm.declare(**fewer, guards={"fewerManagers": True})
    swarm.up()
    assert_managers(swarm, "docker-app-2")

    swarm.declare()
    swarm.up()
    assert_managers(swarm, *MANAGERS)


def test_changing_the_addresses_of_several_managers_in_one_up_is_refused(swarm: Project) -> None:
    before = _specs(swarm)
    swarm.declare(nodes={"docker-app-1": {"ip": 60}, "docker-app-2": {"ip": 61}})
    output = _preview_error(swarm)
    assert "2 managers" in output and "docker-app-1 from 192.168.4.30 to 192.168.4.60" in output, output
    assert "docker-app-2" in output, output
    assert _specs(swarm) == before


def test_a_disconnected_manager_leaves_raft_when_demoted_and_returns_as_a_worker(swarm: Project) -> None:
    ids = _ids(swarm)
    swarm.declare(nodes={"docker-app-3": WORKER, "docker-infra-3": MANAGER}, deadlines={"join": "10s"})
    swarm.faults.cut(VM_ID["docker-app-3"])
    try:
        output = swarm.refused()
        assert "docker-app-3" in output and ADDRESS["docker-app-3"] in output, output
        raft = {name for name, node in swarm.nodes().items() if node.get("ManagerStatus")}
        assert raft == {"docker-app-1", "docker-app-2", "docker-infra-3"}
    finally:
        swarm.faults.mend(VM_ID["docker-app-3"])
    swarm.make("up")
    assert_managers(swarm, "docker-app-1", "docker-app-2", "docker-infra-3")
    assert _ids(swarm) == ids

    swarm.declare()
    swarm.up()
    assert_managers(swarm, *MANAGERS)


def test_a_node_that_joins_has_its_labels_and_its_availability_before_any_task(swarm: Project) -> None:
    """A global service runs on unlabelled nodes, so a node that is active before it is labelled would get a task."""
    name, drained, manager = "docker-infra-1", "docker-infra-2", ADDRESS["docker-app-1"]
    unlabelled = {node for node in NODES if "infra" not in node}
    swarm.add_image()
    swarm.ssh(ADDRESS[drained], "docker swarm leave")
    create = "docker service create --quiet --detach --no-resolve-image --mode global --stop-signal KILL"
    swarm.ssh(
        manager,
        f"{create} --name anywhere sleeper && {create} --name elsewhere --constraint node.labels.storage!=ssd sleeper",
    )
    until(lambda: set(swarm.tasks("elsewhere", manager).values()) == unlabelled, 60, "a task on each unlabelled node")
    swarm.ssh(ADDRESS[name], "docker swarm leave")
    swarm.declare(nodes={drained: {"availability": "drain"}})
    swarm.up("--refresh")
    until(lambda: name in swarm.tasks("anywhere", manager).values(), 60, "tasks on the node that joined")
    assert swarm.placed("elsewhere", manager) == unlabelled
    container = "docker ps -aq --filter label=com.docker.swarm.service.name="
    assert swarm.ssh(ADDRESS[name], f"{container}anywhere").split()
    assert swarm.ssh(ADDRESS[name], f"{container}elsewhere").split() == []
    node = swarm.nodes()[drained]
    assert (node["Spec"]["Availability"], node["Status"]["State"]) == ("drain", "ready")
    assert swarm.ssh(manager, f"docker node ps --format '{{{{.Name}}}}' {node['ID']}").split() == []
    assert swarm.ssh(ADDRESS[drained], "docker ps -aq").split() == []

    swarm.declare()
    swarm.up()
    until(lambda: drained in swarm.tasks("anywhere", manager).values(), 60, "a task, now that it is active")
    swarm.ssh(manager, "docker service rm anywhere elsewhere")
    assert_managers(swarm, *MANAGERS)


def test_a_rolling_restart_is_refused_while_a_manager_is_down_unless_that_manager_goes_first(
    swarm: Project,
) -> None:
    """A CPU change power-cycles every node. One manager is off, which the state does not show."""
    ids = _ids(swarm)
    swarm.declare(pools={"default": {"cpu": 3}}, rolling={"maxUnavailable": 2})
    swarm.faults.crash(VM_ID["docker-app-3"])
    _await_unreachable(swarm, "docker-app-3")
    start_time = time.time()
    output = swarm.refused()
    assert "docker-app-1" in output and "docker-app-3" in output, output
    assert _power_intervals(swarm, start_time) == {}
    assert {row[2] for row in swarm.summary()} == {"Active"}
    # It may have been the leader. Nodes are unknown to a new leader until they register with it.
    until(
        lambda: {row[1] for row in swarm.summary() if row[0] != "docker-app-3"} == {"Ready"},
        SETTLE,
        "the other nodes are ready",
    )

    start_time = time.time()
    words = "pulumi up --refresh --yes --skip-preview --stack lab --non-interactive"
    swarm.exec("env", "PROXMOX_SWARM_FIRST=docker-app-3", *words.split(), timeout=900)

    assert_managers(swarm, *MANAGERS)
    assert _ids(swarm) == ids
    downtime = _power_intervals(swarm, start_time)
    assert set(downtime) == set(NODES)
    order = sorted(downtime, key=lambda name: downtime[name])
    assert order[:3] == ["docker-app-3", "docker-app-1", "docker-app-2"]
    for earlier, later in zip(MANAGERS[2:] + MANAGERS[:2], order[1:4], strict=True):
        assert downtime[earlier][1] <= downtime[later][0], f"{later} went offline before {earlier} returned"
    # Workers are off for a second but unavailable until booted. Two are down at a time, drained one after the other.
    assert _max_overlap([(off, on + MIN_BOOT_SECONDS) for off, on in (downtime[name] for name in order[3:])]) == 2
    assert swarm.steps() == {}


def test_changing_the_address_of_a_manager_rebuilds_only_that_manager(swarm: Project) -> None:
    name, address = "docker-app-3", "192.168.4.39"
    before = _ids(swarm)
    changed = {"nodes": {name: {"ip": 39}}, "pools": {"default": {"cpu": 3}}}
    swarm.declare(**changed)
    steps = swarm.steps()
    assert "replace" in steps[f"VmLegacy {name}"] and "replace" in steps[f"Member {name}"]
    assert [key for key, op in steps.items() if "replace" in op and name not in key] == []
    swarm.make("up")  # which pins the host key at the new address for the tests too
    after = _ids(swarm)
    assert {n for n in NODES if after[n] != before[n]} == {name}
    assert swarm.nodes()[name]["ManagerStatus"]["Addr"] == f"{address}:2377"
    assert swarm.engine(address)["NodeAddr"] == address
    docker_state = swarm.ssh(address, "cat /var/lib/docker/swarm/docker-state.json")
    assert f'"ListenAddr":"{address}:2377","AdvertiseAddr":"{address}:2377"' in docker_state
    assert_healthy(swarm)
    assert swarm.steps() == {}


def test_a_dead_and_a_healthy_manager_are_removed_in_one_up(swarm: Project) -> None:
    """Deliberately reduce the swarm to one manager, which is not the leader."""
    keep = "docker-app-2"
    gone = [name for name in MANAGERS if name != keep]
    swarm.faults.crash(VM_ID["docker-app-3"])
    _await_unreachable(swarm, "docker-app-3")
    swarm.declare(nodes=dict.fromkeys(gone), pools={"default": {"cpu": 3}}, guards={"fewerManagers": True})
    swarm.up()
    remaining = [name for name in NODES if name not in gone]
    assert_healthy(swarm, names=remaining, managers=1, address=ADDRESS[keep])
    info = swarm.engine(ADDRESS[keep])
    assert (info["Nodes"], info["Managers"]) == (len(remaining), 1)
    assert {name.removesuffix("-data") for name in swarm.machines()} == set(remaining)
    assert set(swarm.members()) == set(remaining)
    assert swarm.steps() == {}


def _certificate_role(swarm: Project, address: str) -> str:
    """The role that the certificate on a node's disk is for."""
    file = "/var/lib/docker/swarm/certificates/swarm-node.crt"
    subject = swarm.ssh(address, f"openssl x509 -noout -subject -in {file}")
    found = re.search(r"OU\s*=\s*([a-z-]+)", subject)
    assert found is not None, subject
    return found[1]


def _leader(swarm: Project) -> str:
    return next(row[0] for row in swarm.summary() if row[3] == "Leader")


def _ids(swarm: Project, address: str = ADDRESS["docker-app-1"]) -> dict[str, str]:
    return {name: node["ID"] for name, node in swarm.nodes(address).items()}


def _specs(swarm: Project) -> dict[str, object]:
    return {name: (node["ID"], node["Spec"]) for name, node in swarm.nodes().items()}


def _preview_error(swarm: Project) -> str:
    """Run a preview that must fail, and return its error line."""
    done = swarm.pulumi("preview", "--stack", "lab", check=False)
    assert done.returncode != 0, done.stdout
    return errors(done.stdout + done.stderr)[0]


def _await_unreachable(swarm: Project, name: str) -> None:
    until(lambda: (name, "Unreachable") in {row[::3] for row in swarm.summary()}, 60, f"{name} is unreachable")


def _power_intervals(swarm: Project, since: float) -> dict[str, tuple[float, float]]:
    """When each machine was off, as Proxmox VE recorded it: from the first power task to the end of the last."""
    name_of = {str(vm_id): name for name, vm_id in VM_ID.items()}
    found: dict[str, tuple[float, float]] = {}
    for entry in Lab(swarm.folder).record():
        if entry.get("type") not in POWER_TASKS or entry["time"] < since:
            continue
        name, at = name_of[entry["id"]], entry["time"]
        found[name] = (found.get(name, (at, at))[0], at)
    return found


def _max_overlap(intervals: list[tuple[float, float]]) -> int:
    return max(sum(start_time <= at < end_time for start_time, end_time in intervals) for at, _ in intervals)
