"""Autolock: enabling it, every kind of manager restart, key rotation, a cold start, and disabling it."""

from __future__ import annotations

import json
import re
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.lab.leaks import Watch, leaks
from tests.lab.project import ADDRESS, MANAGERS, VM_ID, Project
from tests.lab.support import applied_steps, assert_healthy

pytestmark = pytest.mark.long

TIMEOUT = 90
NODES = [*MANAGERS, "docker-infra-1", "docker-infra-2"]
#: The settings accumulate from test to test.
DECLARED: dict[str, Any] = {}


@pytest.fixture(scope="module", autouse=True)
def no_plaintext_keys(swarm: Project) -> Iterator[None]:
    """After all tests, assert that no unlock key is in the state, its history or a log."""
    yield
    searched = [file for folder in ("state", "log") for file in (swarm.folder / folder).rglob("*") if file.is_file()]
    assert len(searched) > 5
    assert {str(file): leak for file in searched if (leak := leaks(file.read_bytes()))} == {}


@pytest.fixture
def no_key_on_a_command_line(swarm: Project) -> Iterator[None]:
    """Check for this swarm's keys from before and after the test only, because other labs may be running tests."""
    watch = Watch()
    watch.start()
    known = keys(swarm)
    yield
    watch.done.set()
    watch.join()
    assert len(watch.seen) > 50
    secret = {key.removeprefix("SWMKEY-1-").encode() for key in (*known, *keys(swarm)) if key}
    assert secret and not [line[:80] for line in watch.seen for key in secret if key in line]


def declare(swarm: Project, **more: Any) -> None:
    DECLARED.update(more)
    swarm.declare(**DECLARED)


def up(swarm: Project, *words: str) -> str:
    output = swarm.up(*words).stdout
    assert not leaks(output.encode())
    return output


def state(swarm: Project, name: str) -> str:
    """Return an engine's local node state, once it is no longer pending after a restart."""
    limit = time.monotonic() + 20
    while (found := swarm.engine(ADDRESS[name])["LocalNodeState"]) == "pending" and time.monotonic() < limit:
        time.sleep(0.2)
    return str(found)


def states(swarm: Project) -> set[str]:
    return {state(swarm, name) for name in MANAGERS}


def engine_key(swarm: Project) -> str:
    return swarm.ssh(ADDRESS["docker-app-1"], "docker swarm unlock-key -q").strip()


def keys(swarm: Project) -> tuple[str, str]:
    """Return the current and the previous unlock key from the stack's secret outputs."""
    outputs = json.loads(swarm.pulumi("stack", "output", "--json", "--show-secrets", "--stack", "lab").stdout)
    return outputs["unlockKey"], outputs["previousUnlockKey"]


def power_cycle(swarm: Project, *names: str) -> None:
    """Cut and restore the power of the VMs, and wait for their engines."""
    for name in names:
        swarm.faults.crash(VM_ID[name])
    for name in names:
        swarm.power_on(VM_ID[name])
    for name in names:
        wait_for(TIMEOUT, lambda name=name: _responds(swarm, name))


def _responds(swarm: Project, name: str) -> bool:
    try:
        return bool(state(swarm, name))
    except AssertionError:
        return False


def wait_for(seconds: float, condition: Callable[[], object]) -> None:
    limit = time.monotonic() + seconds
    while not condition():
        assert time.monotonic() < limit, "timeout waiting for the condition"
        time.sleep(0.5)


def assert_converged(swarm: Project, **expected: Any) -> None:
    assert_healthy(swarm, **expected)
    assert swarm.verdicts() == {}
    assert swarm.steps() == {}


@pytest.mark.usefixtures("no_key_on_a_command_line")
def test_enabling_autolock_stores_the_unlock_key_as_a_stack_secret(swarm: Project) -> None:
    assert keys(swarm) == ("", "")
    declare(swarm, cluster={"autolock": True})
    assert applied_steps(up(swarm)) == {"Autolock managers": "update"}
    assert keys(swarm) == (engine_key(swarm), "") and keys(swarm)[0].startswith("SWMKEY-1-")
    assert swarm.outputs()["unlockKey"] == "[secret]"
    assert states(swarm) == {"active"}
    assert_converged(swarm)
    swarm.pulumi("refresh", "--yes", "--skip-preview", "--stack", "lab", "--expect-no-changes")


def test_a_manager_that_restarts_is_locked_and_up_unlocks_it(swarm: Project) -> None:
    swarm.restart_engines("docker-app-2", "docker-infra-1")
    assert (state(swarm, "docker-app-2"), state(swarm, "docker-infra-1")) == ("locked", "active")
    # It may have been the leader. Nodes are unknown to a new leader until they register with it.
    wait_for(TIMEOUT, lambda: {row[1] for row in swarm.summary() if row[0] != "docker-app-2"} == {"Ready"})
    swarm.refresh()
    assert swarm.verdicts() == {"docker-app-2": "locked"}
    output = up(swarm)
    assert applied_steps(output) == {"Autolock managers": "update", "Member docker-app-2": "update"}
    assert "swarm: unlocked: docker-app-2" in output
    assert_converged(swarm)


def test_managers_that_up_restarts_are_unlocked_automatically(swarm: Project) -> None:
    """An engine setting on every node, a power cycle, a rebuild, and a promotion, in one run."""
    ids = {name: node["ID"] for name, node in swarm.nodes().items()}
    declare(
        swarm,
        docker={"daemon": {"default-shm-size": "128M"}},
        nodes={
            "docker-app-2": {"cpu": 3},
            "docker-app-3": {"generation": 2},
            "docker-infra-1": {"role": "manager"},
            "docker-infra-2": {"role": "manager"},
        },
    )
    up(swarm)
    assert_converged(swarm, managers=5)
    assert {name for name, node in swarm.nodes().items() if node["ID"] != ids[name]} == {"docker-app-3"}
    assert all("128M" in swarm.ssh(address, "cat /etc/docker/daemon.json") for address in map(ADDRESS.get, NODES))
    # Both the rebuilt and the promoted manager use the swarm's unlock key.
    swarm.restart_engines("docker-app-3", "docker-infra-1")
    assert (state(swarm, "docker-app-3"), state(swarm, "docker-infra-1")) == ("locked", "locked")
    assert sorted(swarm.exec("proxmox-swarm", "unlock").stdout.split()[1:]) == ["docker-app-3,", "docker-infra-1"]
    assert_healthy(swarm, managers=5)


def test_a_demoted_manager_restarts_without_being_locked(swarm: Project) -> None:
    declare(swarm, nodes={"docker-app-2": {"cpu": 3}, "docker-app-3": {"generation": 2}})
    up(swarm)
    swarm.restart_engines("docker-infra-1", "docker-infra-2")
    assert {state(swarm, name) for name in ("docker-infra-1", "docker-infra-2")} == {"active"}
    assert_converged(swarm)


def test_a_demotion_interrupted_by_a_restart_is_repaired(swarm: Project) -> None:
    """The engine still considers itself a manager and is locked. If unlocked, it would rejoin Raft."""
    for _ in range(3):  # a loaded machine may miss the window of a few seconds
        swarm.ssh(ADDRESS["docker-app-1"], "docker node promote docker-infra-1")
        wait_for(TIMEOUT, lambda: ("docker-infra-1", "Ready", "Active", "Reachable") in swarm.summary())
        swarm.ssh(ADDRESS["docker-app-1"], "docker node demote docker-infra-1")
        swarm.restart_engines("docker-infra-1")
        if state(swarm, "docker-infra-1") == "locked":
            break
    else:
        pytest.fail("it was a worker before it could be restarted")
    former = swarm.nodes()["docker-infra-1"]["ID"]
    up(swarm, "--refresh")
    assert_converged(swarm)
    assert swarm.nodes()["docker-infra-1"]["ID"] != former
    assert swarm.engine(ADDRESS["docker-app-1"])["Managers"] == 3


@pytest.mark.usefixtures("no_key_on_a_command_line")
def test_a_manager_that_was_offline_during_a_key_rotation_is_unlocked_with_the_previous_key(
    swarm: Project, tmp_path: Path
) -> None:
    first = engine_key(swarm)
    swarm.faults.crash(VM_ID["docker-app-3"])
    declare(swarm, cluster={"autolock": True, "rotate": {"unlockKey": 2}})
    up(swarm)
    second = engine_key(swarm)
    assert second != first and keys(swarm) == (second, first)
    swarm.power_on(VM_ID["docker-app-3"])
    wait_for(TIMEOUT, lambda: _responds(swarm, "docker-app-3"))
    assert state(swarm, "docker-app-3") == "locked"
    wrong = _unlock_with(swarm, second, tmp_path)
    assert wrong.returncode != 0 and re.search(r"docker-app-3 \(192.168.4.32\): no .*unlock key", wrong.stderr), (
        wrong.stderr
    )
    assert not leaks((wrong.stdout + wrong.stderr).encode())
    assert state(swarm, "docker-app-3") == "locked"
    right = _unlock_with(swarm, first, tmp_path)
    assert right.stdout.strip() == "unlocked: docker-app-3"
    assert_healthy(swarm)
    swarm.restart_engines("docker-app-3")
    up(swarm, "--refresh")
    assert_converged(swarm)


def _unlock_with(swarm: Project, key: str, tmp_path: Path) -> subprocess.CompletedProcess[str]:
    file = tmp_path / "key"
    file.touch(mode=0o600)
    file.write_text(f"{key}\n")
    return swarm.run("sh", "-c", f"proxmox-swarm unlock --key-from-stdin < {file}", check=False)


def test_up_unlocks_all_managers_after_a_cold_start(swarm: Project) -> None:
    swarm.add_image()
    swarm.ssh(
        ADDRESS["docker-app-1"],
        "docker service create --quiet --detach --no-resolve-image --replicas 2 --constraint node.role==worker"
        " --name web sleeper",
    )
    power_cycle(swarm, *MANAGERS)
    assert states(swarm) == {"locked"}
    swarm.refresh()
    verdicts = swarm.verdicts()
    assert {name: verdicts[name] for name in MANAGERS} == dict.fromkeys(MANAGERS, "locked")
    steps = swarm.steps()
    assert steps["Autolock managers"] == "update"
    assert set(steps) - {"Autolock managers"} == {f"Member {name}" for name in verdicts}
    assert "proxmox-swarm unlock" in swarm.exec("proxmox-swarm", "status", check=False).stdout
    shown = swarm.make("up").stdout
    assert "unlocked: docker-app-1, docker-app-2, docker-app-3" in shown
    assert_converged(swarm)
    wait_for(TIMEOUT, lambda: len(swarm.tasks("web", ADDRESS["docker-app-1"])) == 2)
    swarm.ssh(ADDRESS["docker-app-1"], "docker service rm web")


def test_disabling_autolock_lets_managers_restart_without_a_key(swarm: Project) -> None:
    key = engine_key(swarm)
    declare(swarm, cluster={"autolock": False, "rotate": {"unlockKey": 2}})
    assert swarm.steps() == {"Autolock managers": "update"}
    up(swarm)
    assert keys(swarm) == ("", key)
    swarm.restart_engines("docker-app-1")
    wait_for(TIMEOUT, lambda: state(swarm, "docker-app-1") == "active")
    up(swarm, "--refresh")
    assert_converged(swarm)
