"""Remove nodes from the settings until one manager remains: healthy nodes, dead nodes and interrupted removals."""

from __future__ import annotations

import re
import time
from pathlib import Path
from typing import Any

from tests.lab.project import ADDRESS, VM_ID, Project
from tests.lab.support import ALL_NODES, assert_healthy, kill, pending, task_runs, until

TIMEOUT = 60
#: Seconds until `up` removes a node: it refreshes and previews first.
REMOVAL_TIMEOUT = 180
#: The manager that remains. The first manager, which initialized the swarm, is removed first.
LAST = ADDRESS["docker-app-2"]
#: A worker is promoted, so that three managers remain after the first is removed.
PROMOTED = {"docker-infra-1": {"role": "manager"}}
GUARDS = {"evenManagers": True}


def declare_only(swarm: Project, *names: str) -> None:
    """Write the stack file with only these nodes."""
    removed = dict.fromkeys(name for name in ALL_NODES if name not in names)
    swarm.declare(nodes={**PROMOTED, **removed}, guards=GUARDS)


def assert_remaining(swarm: Project, names: list[str], managers: int) -> None:
    """Assert that exactly these nodes remain in the swarm, Raft, Proxmox VE and the state."""
    assert_healthy(swarm, names=names, managers=managers, address=LAST)
    info = swarm.engine(LAST)
    assert (info["Nodes"], info["Managers"]) == (len(names), managers)
    assert {name.removesuffix("-data") for name in swarm.machines()} == set(names)
    assert set(swarm.members()) == set(names)
    assert swarm.verdicts() == {}


def test_a_worker_and_the_leader_are_removed_gracefully(swarm: Project) -> None:
    swarm.add_image()
    swarm.ssh(
        LAST,
        "docker service create --quiet --detach --no-resolve-image --replicas 7 --stop-grace-period 3s --name web sleeper",
    )
    assert {"swarmpit-mgmt", "docker-app-1"} <= set(_running(swarm, 7).values())
    remaining = ("docker-app-2", "docker-app-3", "docker-infra-1", "docker-infra-2", "docker-infra-3")
    declare_only(swarm, *remaining)
    swarm.protect("swarmpit-mgmt")

    refused = swarm.run("proxmox-swarm", "up", check=False)
    assert refused.returncode != 0 and "--remove swarmpit-mgmt" in refused.stderr, refused.stderr
    swarm.run("proxmox-swarm", "up", "--remove", "swarmpit-mgmt")

    assert_remaining(swarm, list(remaining), managers=3)
    assert set(_running(swarm, 7).values()) <= set(remaining)
    assert [node["name"] for node in swarm.outputs()["nodes"]] == list(remaining)
    assert swarm.steps() == {}


def test_managers_are_not_removed_where_the_quorum_would_be_lost(swarm: Project) -> None:
    """One manager is dead. Removing a healthy manager is refused, either alone or together with the dead one."""
    swarm.faults.crash(VM_ID["docker-app-3"])
    # It may have been the leader, and a vote may be split.
    until(lambda: swarm.ssh(LAST, "docker node ls --quiet", check=False), TIMEOUT, "a leader")
    assert swarm.steps("--refresh") == {f"{kind} docker-app-3": "update" for kind in ("VmLegacy", "Member")}
    declare_only(swarm, "docker-app-2", "docker-infra-2", "docker-infra-3")
    output = swarm.refused()
    assert "2 of the 3 managers" in output and "(docker-app-3, docker-infra-1)" in output, output
    declare_only(swarm, "docker-app-2", "docker-app-3", "docker-infra-2", "docker-infra-3")
    output = swarm.refused()
    assert "docker-infra-1" in output and ADDRESS["docker-infra-1"] in output, output
    assert re.search("1 of 2 .*reachable, 2 needed", output), output
    assert "docker-app-3" in output, "the error names the manager to restore first"
    managers = {name for name, node in swarm.nodes(LAST).items() if node.get("ManagerStatus")}
    assert managers == {"docker-app-2", "docker-app-3", "docker-infra-1"}
    assert {"docker-app-3", "docker-infra-1"} <= set(swarm.machines())


def test_dead_machines_are_removed_too(swarm: Project) -> None:
    """Covers a manager that has been dead for a while, and a worker with tasks that crashes just before its drain."""
    declare_only(swarm, "docker-app-2", "docker-infra-1", "docker-infra-3")
    assert "docker-infra-2" in swarm.tasks("web", LAST).values()
    swarm.faults.crash(VM_ID["docker-infra-2"])
    start_time = time.monotonic()
    swarm.up()
    assert time.monotonic() - start_time < 90  # its tasks count as running for a day, and a drain may take 10 minutes
    assert_remaining(swarm, ["docker-app-2", "docker-infra-1", "docker-infra-3"], managers=2)
    assert len(_running(swarm, 7)) == 7


def test_a_removal_is_resumed_after_the_cli_is_killed_during_the_drain(swarm: Project, tmp_path: Path) -> None:
    swarm.ssh(LAST, "docker service update --quiet --detach --stop-grace-period 6s web")
    assert "docker-infra-3" in _running(swarm, 7).values()
    declare_only(swarm, "docker-app-2", "docker-infra-1")

    def draining() -> bool:
        return pending(swarm, "swarm:Member", "docker-infra-3", "deleting") and (
            swarm.nodes(LAST)["docker-infra-3"]["Spec"]["Availability"] == "drain"
        )

    _kill_when(swarm, draining, tmp_path, whole_group=False)
    assert "docker-infra-3" in swarm.nodes(LAST)
    swarm.make("up")
    assert_remaining(swarm, ["docker-app-2", "docker-infra-1"], managers=2)


def test_a_removal_is_resumed_after_all_processes_are_killed_during_the_vm_deletion(
    swarm: Project, tmp_path: Path
) -> None:
    swarm.faults.add("slow", task="qmdestroy", seconds=2, count=99)
    declare_only(swarm, "docker-app-2")
    _kill_when(swarm, lambda: task_runs(swarm, "qmdestroy"), tmp_path, whole_group=True)
    swarm.faults.clear()
    swarm.make("up")
    assert_remaining(swarm, ["docker-app-2"], managers=1)


def _kill_when(swarm: Project, reached: Any, tmp_path: Path, *, whole_group: bool) -> None:
    log = tmp_path / "up.log"
    up = swarm.start("make", "--silent", "up", log=log)
    limit = time.monotonic() + REMOVAL_TIMEOUT
    while not reached():
        assert up.poll() is None, f"`up` ended too early:\n{log.read_text()}"
        assert time.monotonic() < limit, f"timeout waiting to interrupt `up`:\n{log.read_text()}"
        time.sleep(0.05)
    kill(swarm, up.pid, whole_group)
    up.wait(timeout=60)
    assert up.returncode != 0, log.read_text()


def _running(swarm: Project, count: int) -> dict[str, str]:
    """Wait for ``count`` running tasks of the service ``web``, and return their nodes by task id."""
    return until(lambda: len(found := swarm.tasks("web", LAST)) == count and found, TIMEOUT, f"{count} tasks")
