"""Symptoms that `status` and `doctor` read from the task history, from dockerd's log and from an engine's version."""

from datetime import UTC, datetime

import pytest

from proxmox_swarm.host import engine_faults
from proxmox_swarm.host.remote.facts import last_error
from proxmox_swarm.swarm.engine.service_view import Service
from proxmox_swarm.swarm.engine.task_view import Task
from proxmox_swarm.swarm.services.rollout import crash_loop, health


def task(created, changed, state, code=0, image="a"):
    created, changed = (datetime.fromtimestamp(moment + 1, UTC).isoformat() for moment in (created, changed))
    status = {"State": state, "Timestamp": changed, "ContainerStatus": {"ExitCode": code}}
    wanted = "running" if state == "running" else "shutdown"
    return Task(
        {
            "Slot": 1,
            "CreatedAt": created,
            "DesiredState": wanted,
            "Status": status,
            "Spec": {"ContainerSpec": {"Image": image}},
        }
    )


@pytest.mark.parametrize(
    ("change", "is_loop"),
    [
        ({}, True),
        ({"code": 255}, True),
        ({"crashes": 2}, False),
        ({"uptime": 60}, False),
        ({"life": 86400}, False),
        ({"image": "before the fix"}, False),
        ({"state": "shutdown"}, False),
        ({"state": "complete", "code": 0}, False),
    ],
)
def test_a_crash_loop_needs_three_recent_crashes_of_this_version(change, is_loop):
    def reason(crashes=3, life=25, uptime=10, state="failed", code=1, image="a"):
        ended = [task(n * life, (n + 1) * life, state, code, image) for n in range(crashes)]
        service = Service({"Spec": {"TaskTemplate": {"ContainerSpec": {"Image": "a"}}}})
        return crash_loop._reason(
            service, [*ended, task(crashes * life, crashes * life, "running")], crashes * life + uptime
        )

    assert bool(reason(**change)) == is_loop


def test_a_long_error_keeps_its_cause():
    cause = "Bind for 0.0.0.0:8080 failed: port is already allocated"
    assert health.error_of(Task({"Status": {"Err": f"{'context: ' * 30}({'a1' * 32}): {cause}"}})).endswith(f'{cause}"')


def test_a_panic_is_quoted_instead_of_its_stack_trace():
    log = "panic: tocommit(270) is out of range\ngoroutine 1 [running]:\n\traft/v3/node.go:244 +0x239"
    assert last_error(log) == log.splitlines()[0]
    assert last_error(f"{log}\nunable to configure daemon.json").endswith("daemon.json")


@pytest.mark.parametrize(
    ("version", "limits", "warnings"), [("29.7.2", True, 1), ("28.2.2", False, 2), ("29.8.0", True, 0), ("", True, 0)]
)
def test_known_faults_of_an_engine_are_warnings(version, limits, warnings):
    assert [one.warning for one in engine_faults.examine("pi", version, limits_memory=limits)] == [True] * warnings
