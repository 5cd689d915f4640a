"""The generator and the checks of tests/lab/stacks/transitions: a check that cannot fail proves nothing."""

import copy

import pytest

from tests.lab.stacks.transitions import checks, generate
from tests.lab.stacks.transitions.engines import Snapshot
from tests.lab.stacks.transitions.model import NODES, Model, Service, Stack

VOLUME = (NODES[0], "a_data")
DECLARED = Model({1: Stack("a", "a", True, {"db": Service(["default"], NODES[0], volume="data")})})


def snapshot(service="id1", task="t1", marker="m", log=""):
    return Snapshot(
        services={"a_db": {"ID": service, "Spec": {}}} if service else {},
        containers={task: {"service": "a_db"}} if task else {},
        volumes={VOLUME: {"marker": marker, "log": log}} if marker else {},
    )


def plan(*entries):
    keys = ("kind", "names", "impact", "words")
    return {"changes": [dict(zip(keys, entry, strict=True)) for entry in entries]}


def test_a_longer_run_begins_like_a_shorter_one_and_has_every_kind_of_edit():
    steps = generate.steps("1", 12)
    assert steps[:3] == generate.steps("1", 2) != generate.steps("2", 2)
    generated = {edit.partition(":")[0] for step in steps for edit in step.edits}
    assert generated >= {edit.__name__ for kind in generate.KINDS for edit in kind}


@pytest.mark.parametrize(
    ("after", "entry"),
    [
        (snapshot(task="t2"), ("restart", "restarted")),
        (snapshot("id2", "t2"), ("down", "recreated")),
        (snapshot(None, None), ("down", "removed")),
    ],
)
def test_a_change_of_a_service_must_be_planned_and_a_planned_one_must_happen(after, entry):
    planned = plan(("service", ["a_db"], *entry))
    assert not list(checks.as_planned(planned, snapshot(), after))
    assert list(checks.as_planned(plan(), snapshot(), after))
    assert list(checks.as_planned(planned, snapshot(), snapshot()))


def test_a_new_home_does_not_hide_the_planned_change():
    entries = [("service", ["a_db"], "down", "recreated"), ("service", ["a_db"], "change", "stays on a node")]
    for planned in (plan(*entries), plan(*reversed(entries))):
        assert not list(checks.as_planned(planned, snapshot(), snapshot("id2", "t2")))


def test_a_move_must_copy_the_marker_and_keep_the_source():
    for source, target, violations in (("m", "m", 0), ("m", "new", 1), (None, "m", 1)):
        now = snapshot(marker=source)
        now.volumes[NODES[1], "a_data"] = {"marker": target}
        assert len(list(checks.copied({"a_data": NODES[1]}, snapshot(), now))) == violations


def test_data_is_deleted_only_with_its_stack_and_as_planned():
    def violations(before, after, planned, now):
        return list(checks.volumes(generate.Step(1, before, after, [], [], plain=False), planned, snapshot(), now))

    deleted, gone = plan(("volume", ["a_data"], "data", "deleted")), snapshot(marker=None)
    keeping = copy.deepcopy(DECLARED)
    keeping.stacks[1].remove_volumes = False
    assert not violations(DECLARED, Model(), deleted, gone)
    assert violations(DECLARED, Model(), plan(), gone)
    assert violations(DECLARED, Model(), deleted, snapshot())
    assert violations(keeping, Model(), deleted, gone)
    assert violations(keeping, Model(), plan(), snapshot()), "it is left behind"
    assert violations(DECLARED, DECLARED, plan(), snapshot(marker="new"))


def test_two_writers_are_found():
    assert not list(checks.one_writer(snapshot(), snapshot(log="start a\nstop a\nstart b\n")))
    assert list(checks.one_writer(snapshot(), snapshot(log="start a\nstart b\nstop a\n")))


def test_status_must_agree_with_the_containers():
    healthy, degraded = {"exit": 0, "problems": []}, {"exit": 1, "problems": [{"subject": "a_db"}]}
    for now, right, wrong in ((snapshot(), healthy, degraded), (snapshot(task=None), degraded, healthy)):
        assert not list(checks.status(DECLARED, right, now))
        assert list(checks.status(DECLARED, wrong, now))
