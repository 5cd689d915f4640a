"""A plan gives only reasons that the preview shows."""

import pytest

from proxmox_swarm.plan import render
from proxmox_swarm.plan.model import Field, Impact
from proxmox_swarm.plan.nodes import of_node
from proxmox_swarm.plan.read import read
from proxmox_swarm.providers.swarm.member_effects import member_effects
from proxmox_swarm.state import Kind, State
from tests import golden
from tests.unit.plan.support import preview_of
from tests.unit.plan.test_plan import updated
from tests.unit.state.records import record, state_of

WEB = {"image": "nginx", "mode": "replicated", "replicas": 2, "env": {"A": "1"}}


@pytest.mark.parametrize("keys", [["env"], ["written"], ["trouble", "image"]])
def test_an_update_without_secrets_does_not_mention_a_secret(keys):
    change = updated(Kind.SERVICE, WEB, WEB, keys)
    assert change.impact == Impact.CHANGE and "secret" not in change.words


def test_a_job_is_not_restarted_task_by_task():
    job = {"image": "a", "mode": "replicated-job"}
    words = updated(Kind.SERVICE, job, {**job, "image": "b"}, ["image"]).words
    assert "job" in words and "task" not in words


def test_a_service_with_zero_replicas_does_not_restart():
    idle = {**WEB, "replicas": 0}
    assert updated(Kind.SERVICE, idle, {**idle, "image": "b"}, ["image"]).impact == Impact.CHANGE


def test_a_changed_field_is_never_shown_as_blank():
    assert updated(Kind.SERVICE, WEB, {**WEB, "env": {"A": ""}}, ["env"]).fields == (Field("env.A", "1", '""'),)
    old, new = ({"subnets": {subnet: ""}} for subnet in ("10.77.0.0/29", "10.77.0.0/24"))
    assert updated(Kind.NETWORK, old, new, ["subnets"]).fields == (Field("subnets", "10.77.0.0/29", "10.77.0.0/24"),)


def test_a_renamed_manager_is_one_change_and_not_an_additional_manager():
    def member(name):
        inputs = {"node": name, "role": "manager"}
        return record(Kind.MEMBER, name, inputs, custom=True)

    steps = [{"op": "update", "oldState": member("boss"), "newState": member("boss")}]
    [change] = read("lab", {"steps": steps}, state_of(member("m1")), {"m1": "boss"}).changes
    assert (change.impact, change.names) == (Impact.CHANGE, ("boss",)) and "m1" in change.words


def test_a_traceback_on_standard_error_is_a_warning_and_not_a_change():
    text = "Traceback (most recent call last):\n  File 'x', line 1\nBrokenPipeError: [Errno 32] Broken pipe\n"
    plan = read("lab", {"diagnostics": [{"severity": "info#err", "message": text}]}, State())
    assert plan.changes == () and "BrokenPipeError" in plan.warnings[0]


def test_a_delete_replaced_step_without_a_replacement_is_a_removal():
    def step(operation, name):
        resource = {"urn": f"urn::a::b::{name}", "type": Kind.SERVICE, "custom": True, "inputs": WEB}
        return {"op": operation, "oldState": resource, **({} if "delete" in operation else {"newState": resource})}

    steps = [step(operation, "stays") for operation in ("delete-replaced", "replace", "create-replacement")]
    changes = read("lab", {"steps": [*steps, step("delete-replaced", "old")]}, State()).changes
    assert sorted((change.names, change.words[:7]) for change in changes) == [
        (("old",), "removed"),
        (("stays",), "recreat"),
    ]


def test_a_placement_change_alone_is_not_reported_as_a_restart():
    """See IsTaskDirty in swarmkit's manager/orchestrator/task.go."""
    pinned = {**WEB, "constraints": ["node.hostname==a"]}
    assert "restarted" not in updated(Kind.SERVICE, WEB, pinned, ["constraints"]).words
    assert "restarted" in updated(Kind.SERVICE, WEB, {**pinned, "image": "b"}, ["constraints", "image"]).words
    assert (
        updated(Kind.SERVICE, WEB, {**WEB, "max_replicas_per_node": 1}, ["max_replicas_per_node"]).impact
        == Impact.CHANGE
    )


def test_new_services_are_sorted_and_described_in_the_future_tense():
    def create(name):
        resource = {"urn": f"urn::a::b::{name}", "type": Kind.SERVICE, "custom": True, "inputs": {"image": name}}
        return {"op": "create", "newState": resource}

    plan = read("lab", {"steps": [create(name) for name in ("b_10", "a_1", "b_2")]}, State())
    assert [change.names for change in plan.changes] == [("a_1",), ("b_2",), ("b_10",)]
    for text in (render.as_text(plan), render.as_markdown(plan)):
        assert text.split().count("will") == 3


@pytest.mark.parametrize(
    ("new", "impact"),
    [
        ({"availability": "drain"}, Impact.CHANGE),
        ({"labels": {"drain": "never", "note": "power cycle"}}, Impact.CHANGE),
        ({"verdict": "drifted", "detail": "availability drain, declared active"}, Impact.CHANGE),
        ({"hardware": {"memory": 8}}, Impact.RESTART),
        ({"verdict": "drifted", "hardware": {"memory": 8}}, Impact.RESTART),
    ],
)
def test_a_node_restarts_only_if_its_machine_or_engine_does(new, impact):
    old = {
        "node": "a",
        "machine": "1",
        "availability": "active",
        "verdict": new.get("verdict"),
        "detail": new.get("detail"),
    }
    change = of_node("a", [], [*member_effects(old, {**old, **new})], lambda: ["shop_db"])
    assert change.impact == impact
    assert ("shop_db" in change.words) == (impact == Impact.RESTART or "availability" in new)


@pytest.mark.parametrize(
    ("is_vm", "stopped", "managers", "swarm", "impact"),
    [
        (True, True, 3, "ok", Impact.CHANGE),
        (True, True, 1, "unreachable", Impact.CHANGE),
        (True, True, 3, "unreachable", Impact.DOWN),
        (True, False, 3, "ok", Impact.DOWN),
        (False, False, 3, "ok", Impact.DOWN),
    ],
)
def test_an_unreachable_node_is_refused_unless_up_starts_its_vm(is_vm, stopped, managers, swarm, impact):
    def update(kind, name, keys, **outputs):
        resource = {"urn": f"urn::a::b::{name}", "type": kind, "custom": True, "inputs": {**news, "node": name}}
        return {"op": "update", "oldState": {**resource, "outputs": outputs}, "newState": resource, "diffReasons": keys}

    news = {"node": "m-1", "managers": [{"node": f"m-{n}"} for n in range(managers)], "proxmox": is_vm and {"id": 1}}
    effects = member_effects({**news, "verdict": "unreachable", "detail": "no route (port 22); down"}, news)
    steps = [update(Kind.MEMBER, "m-1", ["verdict"]), *[update(Kind.VM, "m-1", ["started"])] * stopped]
    cluster = update(Kind.CLUSTER, "swarm", ["verdict"], verdict=swarm)
    steps += [cluster] if swarm != "ok" else []
    preview = preview_of(steps, effects)
    [change] = [change for change in read("prod", preview, State()).changes if change.kind == "node"]
    assert (change.impact, "refused" in change.words, "VM" in change.words) == (impact, impact is Impact.DOWN, is_vm)
    golden.check(change.words)
