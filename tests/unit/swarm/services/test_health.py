"""The status of services, judged from tasks as engines list them (shapes and texts as Docker 26.1.5 gave them)."""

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
    moment = f"2026-11-21T12:{next(_serial):06d}"
    made = {"ServiceID": "s", "DesiredState": desired, "CreatedAt": moment, "Status": {"Timestamp": moment, **status}}
    return {**made, **({"NodeID": on} if on else {}), **({"Slot": slot} if slot else {}), **more}


def judged(
    found: dict[str, Any], *tasks: dict[str, Any], nodes: list[dict[str, Any]] = NODES, now: float | None = None
) -> ServiceStatus:
    (status,) = compute_statuses([Service(found)], [*map(Task, tasks)], [*map(Node, nodes)], now)
    return status


def test_a_service_with_all_its_tasks_running_is_healthy() -> None:
    status = judged(service({"Replicated": {"Replicas": 2}}), task("running", "a", 1), task("running", "b", 2))
    assert (status.running, status.wanted, status.healthy, status.reason) == (2, 2, True, "")


def test_an_update_that_starts_first_counts_a_slot_once() -> None:
    tasks = [task("running", "a", 1), task("running", "b", 1), task("running", "b", 2)]
    assert judged(service({"Replicated": {"Replicas": 2}}), *tasks).running == 2


def test_tasks_on_a_node_that_is_down_do_not_count_as_running() -> None:
    nodes = [node("a", "down"), node("b")]
    status = judged(
        service({"Replicated": {"Replicas": 2}}), task("running", "a", 1), task("running", "b", 2), nodes=nodes
    )
    assert (status.running, status.healthy, status.reason) == (1, False, "a is down")


def test_the_newest_error_is_quoted_with_where_and_when() -> None:
    tasks = [
        task({"State": "failed", "Err": "task: non-zero exit (1)"}, "a", 1, "shutdown"),
        task(REJECTED, "b", 1, "shutdown"),
        task("preparing", "c", 1),
    ]
    status = judged(service({"Replicated": {"Replicas": 1}}), *tasks)
    golden.check(status.reason, "rejected", "b", "2026-11-21", "No such image: nowhere:1")
    assert not status.healthy


def test_errors_of_slots_that_run_again_are_past() -> None:
    tasks = [task(REJECTED, "a", 1, "shutdown"), task("running", "a", 1), task("preparing", "b", 2)]
    assert judged(service({"Replicated": {"Replicas": 2}}), *tasks).reason == "1 preparing"


def test_a_task_without_a_node_says_why() -> None:
    why = "no suitable node (scheduling constraints not satisfied on 3 nodes)"
    status = judged(service({"Replicated": {"Replicas": 1}}), task({"State": "pending", "Err": why}, slot=1))
    assert status.reason.endswith(f'"{why}"')
    golden.check(status.reason, "pending", why)


def test_no_replicas_wanted_is_whole() -> None:
    assert judged(service({"Replicated": {"Replicas": 0}})).healthy


def test_a_completed_task_that_is_not_restarted_is_done() -> None:
    once = {"Replicated": {"Replicas": 1}}
    ended = task("complete", "a", 1, "shutdown")
    assert judged(service(once, RestartPolicy={"Condition": "on-failure"}), ended).healthy
    assert not judged(service(once), ended).healthy


def test_a_paused_update_is_reported_even_if_all_tasks_run() -> None:
    paused = {"State": "paused", "Message": "update paused due to failure or early termination of task x"}
    status = judged(service({"Replicated": {"Replicas": 1}}, UpdateStatus=paused), task("running", "a", 1))
    assert not status.healthy
    assert "update paused due to failure" in status.reason


def test_a_global_service_wants_a_task_on_each_node_that_the_swarm_made_one_for() -> None:
    nodes = [*NODES, node("d", "down"), node("e", availability="drain")]
    tasks = [
        *(task("running", name) for name in "abc"),
        task("running", "d", desired="shutdown"),
        task("shutdown", "e", desired="shutdown"),
    ]
    status = judged(service({"Global": {}}), *tasks, nodes=nodes)
    assert (status.running, status.wanted, status.healthy) == (3, 3, True)


def test_a_failed_global_task_that_is_not_restarted_counts_as_missing() -> None:
    never = service({"Global": {}}, RestartPolicy={"Condition": "none"})
    tasks = [
        task("running", "a"),
        task("running", "b"),
        task({"State": "failed", "Err": "exit 1"}, "c", desired="shutdown"),
    ]
    status = judged(never, *tasks)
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
def test_a_job_is_whole_while_nothing_failed_that_was_not_completed(
    tasks: list[tuple[str, int]], completed: int, healthy: bool
) -> None:
    made = [task(state, "a", slot, "complete", JobIteration={}) for state, slot in tasks]
    status = judged(service(JOB, JobStatus={"JobIteration": {}}), *made)
    assert (status.completed, status.wanted, status.healthy) == (completed, 3, healthy)
    golden.check(status.progress, f"{completed} of 3")
    assert bool(status.reason) is not healthy


def test_earlier_runs_of_a_job_do_not_count() -> None:
    old = [task("complete", "a", slot, "complete", JobIteration={}) for slot in (1, 2, 3)]
    status = judged(service(JOB, JobStatus={"JobIteration": {"Index": 40}}), *old)
    assert (status.completed, status.healthy) == (0, True)


def test_a_job_on_every_node_is_done_when_each_has_completed_it() -> None:
    tasks = [
        task("complete", "a", desired="complete"),
        task({"State": "failed", "Err": "exit 1"}, "b", desired="complete"),
    ]
    status = judged(service({"GlobalJob": {}}, JobStatus={"JobIteration": {}}), *tasks)
    assert (status.completed, status.wanted, status.healthy) == (1, 2, False)
    golden.check(status.reason, "failed", "b")


def test_a_quoted_error_is_one_line_of_bounded_length() -> None:
    long = task({"State": "failed", "Err": "first\nsecond " + "x" * 1000}, "a", 1, "shutdown")
    reason = judged(service({"Replicated": {"Replicas": 1}}), long).reason
    assert "first second xxx" in reason
    assert "\n" not in reason
    assert len(reason) < 330


ONE = {"Replicated": {"Replicas": 1}}
HOUR = 3600 * 10**9


def with_policy(condition, *, port=False, labels=None, update=None, **policy):
    made = service(ONE, RestartPolicy={"Condition": condition, **policy}, UpdateStatus=update)
    made["Spec"] |= {"Labels": labels or {}, "EndpointSpec": {"Ports": [{"TargetPort": 80}] if port else []}}
    return made


def at(made, created, changed=None):
    status = {**made["Status"], "Timestamp": f"2026-11-21T{changed or created}.123456789Z"}
    return {**made, "CreatedAt": f"2026-11-21T{created}.123456789Z", "Status": status}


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
    status = judged(found, task("complete", "a", 1, "shutdown"))
    assert (status.healthy, status.stopped, bool(status.reason)) == (not stopped, stopped, stopped)


def test_on_failure_is_for_a_server_if_it_ran_when_deployed_or_for_long():
    ended = task("complete", "a", 1, "shutdown")
    assert judged(as_long_running(Service(with_policy("on-failure"))).raw, ended).stopped
    assert judged(with_policy("on-failure"), at(ended, "01:00:00", "09:00:00")).stopped
    assert judged(with_policy("on-failure"), at(ended, "01:00:00", "01:02:00")).healthy
    for one_shot in (
        with_policy("none"),
        with_policy("on-failure", labels={"proxmox-swarm.replicas": "external"}),
        with_policy("on-failure", labels={"proxmox-swarm.lifetime": "one-shot"}),
    ):
        assert judged(as_long_running(Service(one_shot)).raw, at(ended, "01:00:00", "09:00:00")).healthy


def test_a_failed_task_is_stopped_only_if_no_other_will_come():
    failed = task({"State": "failed", "Err": "exit 1"}, "a", 1, "shutdown")
    assert judged(with_policy("none"), failed).stopped
    assert judged(with_policy("on-failure", MaxAttempts=1), failed).stopped
    assert not judged(with_policy("on-failure", MaxAttempts=1), failed, task("ready", "a", 1, "ready")).stopped
    assert not judged(with_policy("any"), failed).stopped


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
    status = judged(found, task(last, "a", 1, "shutdown"), task("ready", "a", 1, "ready"))
    assert (status.healthy, status.scheduled, bool(status.note)) == (healthy, healthy, healthy)


def test_a_scheduled_run_that_no_node_takes_is_not_healthy():
    waiting = task({"State": "pending", "Err": "no suitable node"}, slot=1, desired="ready")
    assert not judged(
        with_policy("any", Delay=HOUR), at(task("complete", "a", 1, "shutdown"), "01:00:00"), waiting
    ).healthy


def test_an_update_paused_by_a_quick_good_run_is_no_fault():
    """The updater counts every task that ends within `monitor` as failed (swarmkit orchestrator/update/updater.go)."""
    found = with_policy("none", update={"State": "paused", "Message": "early termination of task x"})
    assert judged(found, task("complete", "a", 1, "shutdown", Spec=found["Spec"]["TaskTemplate"])).healthy
    assert not judged(found, task("complete", "a", 1, "shutdown", Spec={"ForceUpdate": 7})).healthy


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
    status = judged(found, old, new, nodes=[*NODES, node("d", "down")], now=1795266120)  # 13:02 that day
    assert (status.running, status.stuck, status.healthy, bool(status.reason)) == (1, stuck, not stuck, stuck)


def test_a_task_that_stays_new_is_explained():
    golden.check(judged(service(ONE), at(task("new", slot=1), "01:00:00")).reason, "subnet")


def test_a_task_s_error_cannot_control_the_terminal() -> None:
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
def test_only_tasks_that_an_offline_worker_would_take_may_wait(constraints, labels, tasks, awaits) -> None:
    web = service({"Replicated": {"Replicas": 2}}, Placement={"Constraints": constraints})
    listed = [task(state, "a" * (state == "running"), slot) for slot, state in enumerate(tasks, 1)]
    status = judged(web, *listed, nodes=[node("a"), node("ida", "down", **labels)])
    assert (status.awaits, status.healthy) == (awaits, bool(awaits))
    assert outcome_of(status) != "completed"
