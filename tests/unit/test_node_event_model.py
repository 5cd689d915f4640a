"""The generator of node events covers every event, and each check of the data rule can fail."""

from dataclasses import replace

import pytest

from tests.lab.stacks.transitions import data_checks, data_model
from tests.lab.stacks.transitions.data_checks import Reading
from tests.lab.stacks.transitions.data_model import KINDS, WITH_DISK, WITHOUT_DISK

(STEP,) = data_model.steps("1", 1, edits=0)
MODEL = STEP.before
RUNNING = dict.fromkeys(KINDS, Reading(WITH_DISK, "token", "token"))


@pytest.mark.parametrize("seed", "123")
def test_four_steps_have_every_event_and_start_a_longer_run(seed):
    steps = data_model.steps(seed, 4)
    assert steps == data_model.steps(seed, 9)[:4] != data_model.steps("other", 4)
    events = {event for step in steps for event, _ in (step.incident, step.change)}
    assert events >= {*data_model.INCIDENTS, *data_model.CHANGES}
    assert {step.during_job for step in steps} == {*data_model.DURING_JOB}
    (slow,) = [kind for kind, service in steps[0].before.services.items() if service.stop > 60]
    assert steps[0].after.services[slow].release > steps[0].before.services[slow].release


def test_a_second_writer_is_a_violation():
    assert list(data_checks.placed(MODEL, RUNNING | {"named": Reading(WITH_DISK, "token", "token", "a-beside-b")}))


@pytest.mark.parametrize(
    ("log", "is_allowed"),
    [
        (["start 1", "end 1", "start 2", "end 2"], True),
        (["start 1", "start 2", "end 1", "end 2"], False),
        (["start 1", "stopped 1", "start 2", "end 2"], False),
        ([], False),
    ],
)
def test_each_run_of_the_job_ends_before_the_next(log, is_allowed):
    assert (list(data_checks.whole_runs(log)) == []) == is_allowed


@pytest.mark.parametrize(
    ("kind", "change", "named", "consented", "is_allowed"),
    [
        ("bind", ("rebuild", WITH_DISK), "/srv/bind/1", True, True),
        ("bind", ("rebuild", WITH_DISK), "/srv/bind/1", False, False),
        ("bind", ("rebuild", WITH_DISK), "/srv/bind/12", True, False),
        ("bind", ("resize", WITH_DISK), "/srv/bind/1", True, False),
        ("named", ("rebuild", WITHOUT_DISK), "app_named-data1", False, True),
        ("named", ("rebuild", WITH_DISK), "app_named-data1", True, False),
        ("image", ("resize", WITH_DISK), "app_image:/data", False, True),
        ("image", ("resize", WITH_DISK), "app_anonymous:/data", False, False),
        ("shared", ("rebuild", WITH_DISK), "/mnt/nas", True, False),
        ("tmpfs", ("resize", WITH_DISK), "", False, True),
    ],
)
def test_data_loss_must_be_planned_and_confirmed(kind, change, named, consented, is_allowed):
    plan = {"changes": [{"impact": "data", "names": [named], "words": "deleted"}]}
    readings = {kind: Reading(change[1], "older token", "token")}
    found = list(data_checks.as_planned(replace(STEP, change=change), plan, readings, consented=consented))
    assert (found == []) == is_allowed


def test_a_service_waits_only_for_its_node_and_status_names_it():
    readings = {kind: reading for kind, reading in RUNNING.items() if kind != "bind"}
    assert not list(data_checks.placed(MODEL, readings, ["bind"]))
    assert list(data_checks.placed(MODEL, readings))
    assert list(data_checks.placed(MODEL, RUNNING, ["bind"]))
    for subject, violations in (("app_bind", 0), (WITH_DISK, 1)):
        report = {"exit": 1, "problems": [{"subject": subject}]}
        assert len(list(data_checks.status(MODEL, readings, report, all_nodes_up=False))) == violations
