"""Service status, computed from task lists. The formats and messages are from Docker 26.1.5."""

from __future__ import annotations

from typing import Any

import pytest

from proxmox_swarm.swarm.engine.node_view import Node
from proxmox_swarm.swarm.engine.service_view import Service
from proxmox_swarm.swarm.engine.task_view import Task
from proxmox_swarm.swarm.services.deploy import outcome_of
from proxmox_swarm.swarm.services.rollout.health import ServiceStatus, compute_statuses, error_of
from proxmox_swarm.swarm.services.rollout.lifetime import as_long_running
from tests import golden

REJECTED = {"State": "rejected", "Message": "preparing", "Err": "No such image: nowhere:1"}


def node(name: str, state: str = "ready", availability: str = "active", **labels: str) -> dict[str, Any]:
    return {
        "ID": name,
        "Spec": {"Role": "worker", "Availability": availability, "Labels": labels},
        "Description": {"Hostname": name},
        "Status": {"State": state},
    }


NODES = [node("a"), node("b"), node("c")]
_serial = iter(range(100000))


def service(mode: dict[str, Any], **spec: Any) -> dict[str, Any]:
    more = {key: spec.pop(key) for key in ("JobStatus", "UpdateStatus") if key in spec}
    return {"ID": "s", "Spec": {"Name": "web", "Mode": mode, "TaskTemplate": spec}, **more}


def task(
    state: str | dict[str, Any], on: str = "", slot: int = 0, desired: str = "running", **more: Any
) -> dict[str, Any]:
    status = dict(state) if isinstance(state, dict) else {"State": state}
    timestamp = f"2026-11-21T12:{next(_serial):06d}"
    raw = {
        "ServiceID": "s",
        "DesiredState": desired,
        "CreatedAt": timestamp,
        "Status": {"Timestamp": timestamp, **status},
    }
    return {**raw, **({"NodeID": on} if on else {}), **({"Slot": slot} if slot else {}), **more}


def status_of(
    found: dict[str, Any], *tasks: dict[str, Any], nodes: list[dict[str, Any]] = NODES, now: float | None = None
) -> ServiceStatus:
    (status,) = compute_statuses([Service(found)], [*map(Task, tasks)], [*map(Node, nodes)], now)
    return status


def test_a_service_with_all_its_tasks_running_is_healthy() -> None:
    status = status_of(service({"Replicated": {"Replicas": 2}}), task("running", "a", 1), task("running", "b", 2))
    assert (status.running, status.wanted, status.healthy, status.reason) == (2, 2, True, "")


def test_a_start_first_update_counts_a_slot_once() -> None:
    tasks = [task("running", "a", 1), task("running", "b", 1), task("running", "b", 2)]
    assert status_of(service({"Replicated": {"Replicas": 2}}), *tasks).running == 2


def test_tasks_on_a_node_that_is_down_do_not_count_as_running() -> None:
    nodes = [node("a", "down"), node("b")]
    status = status_of(
        service({"Replicated": {"Replicas": 2}}), task("running", "a", 1), task("running", "b", 2), nodes=nodes
    )
    assert (status.running, status.healthy, status.reason) == (1, False, "a is down")


def test_the_newest_error_is_quoted_with_its_node_and_time() -> None:
    tasks = [
        task({"State": "failed", "Err": "task: non-zero exit (1)"}, "a", 1, "shutdown"),
        task(REJECTED, "b", 1, "shutdown"),
        task("preparing", "c", 1),
    ]
    status = status_of(service({"Replicated": {"Replicas": 1}}), *tasks)
    golden.check(status.reason, "rejected", "b", "2026-11-21", "No such image: nowhere:1")
    assert not status.healthy


def test_errors_of_recovered_slots_are_ignored() -> None:
    tasks = [task(REJECTED, "a", 1, "shutdown"), task("running", "a", 1), task("preparing", "b", 2)]
    assert status_of(service({"Replicated": {"Replicas": 2}}), *tasks).reason == "1 preparing"


def test_an_unschedulable_task_reports_the_reason() -> None:
    why = "no suitable node (scheduling constraints not satisfied on 3 nodes)"
    status = status_of(service({"Replicated": {"Replicas": 1}}), task({"State": "pending", "Err": why}, slot=1))
    assert status.reason.endswith(f'"{why}"')
    golden.check(status.reason, "pending", why)


def test_a_service_with_zero_replicas_is_healthy() -> None:
    assert status_of(service({"Replicated": {"Replicas": 0}})).healthy


def test_a_completed_task_that_is_not_restarted_is_done() -> None:
    once = {"Replicated": {"Replicas": 1}}
    ended = task("complete", "a", 1, "shutdown")
    assert status_of(service(once, RestartPolicy={"Condition": "on-failure"}), ended).healthy
    assert not status_of(service(once), ended).healthy


def test_a_paused_update_is_reported_even_if_all_tasks_run() -> None:
    paused = {"State": "paused", "Message": "update paused due to failure or early termination of task x"}
    status = status_of(service({"Replicated": {"Replicas": 1}}, UpdateStatus=paused), task("running", "a", 1))
    assert not status.healthy
    assert "update paused due to failure" in status.reason


def test_a_global_service_expects_a_task_on_each_scheduled_node() -> None:
    nodes = [*NODES, node("d", "down"), node("e", availability="drain")]
    tasks = [
        *(task("running", name) for name in "abc"),
        task("running", "d", desired="shutdown"),
        task("shutdown", "e", desired="shutdown"),
    ]
    status = status_of(service({"Global": {}}), *tasks, nodes=nodes)
    assert (status.running, status.wanted, status.healthy) == (3, 3, True)


def test_a_failed_global_task_that_is_not_restarted_counts_as_missing() -> None:
    never = service({"Global": {}}, RestartPolicy={"Condition": "none"})
    tasks = [
        task("running", "a"),
        task("running", "b"),
        task({"State": "failed", "Err": "exit 1"}, "c", desired="shutdown"),
    ]
    status = status_of(never, *tasks)
    assert (status.running, status.wanted, status.healthy) == (2, 3, False)
    golden.check(status.reason, "failed", "c")


JOB = {"ReplicatedJob": {"MaxConcurrent": 2, "TotalCompletions": 3}}


@pytest.mark.parametrize(
    ("tasks", "completed", "healthy"),
    [
        ([("complete", 1), ("complete", 2), ("complete", 3)], 3, True),
        ([("complete", 1), ("running", 2), ("preparing", 3)], 1, True),
        ([("complete", 1), ("failed", 2), ("complete", 2), ("running", 3)], 2, True),
        ([("complete", 1), ("failed", 2), ("running", 2)], 1, False),
        ([("failed", 1)], 0, False),
    ],
)
def test_a_job_is_healthy_unless_a_failed_slot_is_still_incomplete(
    tasks: list[tuple[str, int]], completed: int, healthy: bool
) -> None:
    job_tasks = [task(state, "a", slot, "complete", JobIteration={}) for state, slot in tasks]
    status = status_of(service(JOB, JobStatus={"JobIteration": {}}), *job_tasks)
    assert (status.completed, status.wanted, status.healthy) == (completed, 3, healthy)
    golden.check(status.progress, f"{completed} of 3")
    assert bool(status.reason) is not healthy


def test_earlier_runs_of_a_job_do_not_count() -> None:
    old = [task("complete", "a", slot, "complete", JobIteration={}) for slot in (1, 2, 3)]
    status = status_of(service(JOB, JobStatus={"JobIteration": {"Index": 40}}), *old)
    assert (status.completed, status.healthy) == (0, True)


def test_a_global_job_is_unhealthy_if_it_fails_on_one_node() -> None:
    tasks = [
        task("complete", "a", desired="complete"),
        task({"State": "failed", "Err": "exit 1"}, "b", desired="complete"),
    ]
    status = status_of(service({"GlobalJob": {}}, JobStatus={"JobIteration": {}}), *tasks)
    assert (status.completed, status.wanted, status.healthy) == (1, 2, False)
    golden.check(status.reason, "failed", "b")


def test_a_quoted_error_is_one_line_of_bounded_length() -> None:
    long = task({"State": "failed", "Err": "first\nsecond " + "x" * 1000}, "a", 1, "shutdown")
    reason = status_of(service({"Replicated": {"Replicas": 1}}), long).reason
    assert "first second xxx" in reason
    assert "\n" not in reason
    assert len(reason) < 330


ONE = {"Replicated": {"Replicas": 1}}
HOUR = 3600 * 10**9


def with_policy(condition, *, port=False, labels=None, update=None, **policy):
    raw = service(ONE, RestartPolicy={"Condition": condition, **policy}, UpdateStatus=update)
    raw["Spec"] |= {"Labels": labels or {}, "EndpointSpec": {"Ports": [{"TargetPort": 80}] if port else []}}
    return raw


def at(raw, created, changed=None):
    status = {**raw["Status"], "Timestamp": f"2026-11-21T{changed or created}.123456789Z"}
    return {**raw, "CreatedAt": f"2026-11-21T{created}.123456789Z", "Status": status}


@pytest.mark.parametrize(
    ("found", "stopped"),
    [
        (with_policy("on-failure", port=True), True),
        (with_policy("none", port=True), True),
        (with_policy("none", labels={"proxmox-swarm.lifetime": "long-running"}), True),
        (with_policy("on-failure", port=True, labels={"proxmox-swarm.lifetime": "one-shot"}), False),
        (with_policy("on-failure"), False),
        (with_policy("none"), False),
    ],
)
def test_a_server_that_exits_with_0_and_is_not_restarted_is_stopped(found, stopped):
    status = status_of(found, task("complete", "a", 1, "shutdown"))
    assert (status.healthy, status.stopped, bool(status.reason)) == (not stopped, stopped, stopped)


def test_an_on_failure_service_is_a_server_if_marked_long_running_or_after_a_long_run():
    ended = task("complete", "a", 1, "shutdown")
    assert status_of(as_long_running(Service(with_policy("on-failure"))).raw, ended).stopped
    assert status_of(with_policy("on-failure"), at(ended, "01:00:00", "09:00:00")).stopped
    assert status_of(with_policy("on-failure"), at(ended, "01:00:00", "01:02:00")).healthy
    for one_shot in (
        with_policy("none"),
        with_policy("on-failure", labels={"proxmox-swarm.replicas": "external"}),
        with_policy("on-failure", labels={"proxmox-swarm.lifetime": "one-shot"}),
    ):
        assert status_of(as_long_running(Service(one_shot)).raw, at(ended, "01:00:00", "09:00:00")).healthy


def test_a_failed_service_is_stopped_only_if_no_restart_follows():
    failed = task({"State": "failed", "Err": "exit 1"}, "a", 1, "shutdown")
    assert status_of(with_policy("none"), failed).stopped
    assert status_of(with_policy("on-failure", MaxAttempts=1), failed).stopped
    assert not status_of(with_policy("on-failure", MaxAttempts=1), failed, task("ready", "a", 1, "ready")).stopped
    assert not status_of(with_policy("any"), failed).stopped


@pytest.mark.parametrize(
    ("found", "last", "healthy"),
    [
        (with_policy("any", Delay=HOUR), "complete", True),
        (with_policy("any", Delay=HOUR), "failed", False),
        (with_policy("any", Delay=HOUR, port=True), "complete", False),
        (with_policy("any", Delay=5 * 10**9), "complete", False),
    ],
)
def test_a_long_restart_delay_is_a_schedule(found, last, healthy):
    status = status_of(found, task(last, "a", 1, "shutdown"), task("ready", "a", 1, "ready"))
    assert (status.healthy, status.scheduled, bool(status.note)) == (healthy, healthy, healthy)


def test_a_scheduled_run_without_a_suitable_node_is_unhealthy():
    waiting = task({"State": "pending", "Err": "no suitable node"}, slot=1, desired="ready")
    assert not status_of(
        with_policy("any", Delay=HOUR), at(task("complete", "a", 1, "shutdown"), "01:00:00"), waiting
    ).healthy


def test_an_update_paused_by_a_short_successful_run_is_healthy():
    """The updater counts every task that ends within `monitor` as failed (swarmkit orchestrator/update/updater.go)."""
    found = with_policy("none", update={"State": "paused", "Message": "early termination of task x"})
    assert status_of(found, task("complete", "a", 1, "shutdown", Spec=found["Spec"]["TaskTemplate"])).healthy
    assert not status_of(found, task("complete", "a", 1, "shutdown", Spec={"ForceUpdate": 7})).healthy


@pytest.mark.parametrize(
    ("new", "stuck"),
    [
        (task({"State": "pending", "Err": "no suitable node (max replicas per node limit exceed)"}, slot=1), True),
        (at(task("new", slot=1), "13:00:00"), True),
        (task("preparing", "d", 1), True),
        (task("preparing", "b", 1), False),
    ],
)
def test_an_update_whose_new_task_cannot_start_is_stuck(new, stuck):
    found = service(ONE, UpdateStatus={"State": "updating"})
    old = at(task("running", "a", 1), "01:00:00")
    status = status_of(found, old, new, nodes=[*NODES, node("d", "down")], now=1795266120)  # 13:02 that day
    assert (status.running, status.stuck, status.healthy, bool(status.reason)) == (1, stuck, not stuck, stuck)


def test_a_task_that_stays_new_is_explained():
    golden.check(status_of(service(ONE), at(task("new", slot=1), "01:00:00")).reason, "subnet")


@pytest.mark.parametrize(
    ("state", "error", "prefix"),
    [
        # Docker 29.8.1 in the lab
        ("rejected", 'Get "https://registry-1.docker.io/v2/": dial tcp: no such host', "pulling shop:1 failed: "),
        ("rejected", "No such image: shop:1", ""),
        ("rejected", "invalid mount config for type bind: bind source path does not exist: /srv/manifests", ""),
        ("failed", "starting container failed: exec: /manifest: no such file or directory", ""),
    ],
)
def test_a_pull_error_names_the_image(state, error, prefix):
    template = {"ContainerSpec": {"Image": f"shop:1@sha256:{'0' * 64}"}}
    assert error_of(Task(task({"State": state, "Err": error}, Spec=template))) == f'{prefix}"{error}"'


def test_a_task_error_cannot_control_the_terminal() -> None:
    reason = error_of(Task({"Status": {"Err": "unable to find user \x1b]0;title\x07\x9b2Jweb"}}))
    assert reason.isprintable() and "web" in reason


NO_NODE = {"State": "pending", "Err": "no suitable node (1 node not available for new tasks)"}
OPTIONAL = {"proxmox-swarm.may-be-offline": "true"}


@pytest.mark.parametrize(
    ("constraints", "labels", "tasks", "awaits"),
    [
        (["node.hostname==ida"], OPTIONAL, [NO_NODE, NO_NODE], ("ida",)),
        ([], OPTIONAL, ["running", NO_NODE], ("ida",)),
        ([], OPTIONAL, [NO_NODE, NO_NODE], ()),
        (["node.hostname==ida"], {}, [NO_NODE, NO_NODE], ()),
        (["node.hostname==gone"], OPTIONAL, [NO_NODE, NO_NODE], ()),
    ],
    ids=["pinned", "one each", "down although another node may run it", "must be online", "fits nowhere"],
)
def test_only_tasks_that_could_run_on_an_offline_worker_may_wait(constraints, labels, tasks, awaits) -> None:
    web = service({"Replicated": {"Replicas": 2}}, Placement={"Constraints": constraints})
    listed = [task(state, "a" * (state == "running"), slot) for slot, state in enumerate(tasks, 1)]
    status = status_of(web, *listed, nodes=[node("a"), node("ida", "down", **labels)])
    assert (status.awaits, status.healthy) == (awaits, bool(awaits))
    assert outcome_of(status) != "completed"
