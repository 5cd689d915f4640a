"""Pulumi's events as steps. The events have the fields of apitype.StepEventMetadata (pulumi 3.259.0)."""

import io
import json
import re
from pathlib import Path

import pytest

from proxmox_swarm.cli.output.display import Lines
from proxmox_swarm.common.steps import BOARD, LEAVING
from proxmox_swarm.runner.progress import Progress
from proxmox_swarm.runner.resource_steps import ResourceSteps
from proxmox_swarm.runner.stack_settings import read_settings
from tests.unit.runner.states import DYNAMIC_PREFIX, VM, urn

MEMBER = f"{DYNAMIC_PREFIX}Member"


@pytest.fixture(scope="module")
def settings():
    return read_settings(Path(__file__).parents[3], "prod")


@pytest.fixture
def feed(settings):
    """Feeds events, and returns the new lines of a log without their times."""
    log = io.StringIO()
    progress = Progress(settings, lambda text: print(text, file=log))

    def lines(*events):
        before = log.tell()
        for event in events:
            progress.feed(json.dumps(event))
        return [" ".join(re.sub(r"\d+ s$", "", line).split()) for line in log.getvalue()[before:].splitlines()]

    with BOARD.shown_on(Lines(log, BOARD.clock)):
        yield lines


def step(op, kind, name, **state):
    metadata = {"metadata": {"op": op, "type": kind, "urn": urn(kind, name), "old": state}}
    return {"resourcePreEvent": metadata}, {"resOutputsEvent": metadata}


def message(text, severity="info#err", **more):
    return {"diagnosticEvent": {"severity": severity, "message": text, **more}}


@pytest.mark.parametrize("op", ["create", "update", "create-replacement", "delete-replaced"])
@pytest.mark.parametrize("kind", [VM, MEMBER, f"{DYNAMIC_PREFIX}Service", f"{DYNAMIC_PREFIX}Mount"])
def test_a_change_has_a_start_and_an_end(feed, op, kind):
    assert [line.split()[:2] for line in feed(*step(op, kind, "x"))] == [["start", "x:"], ["done", "x:"]]
    assert not BOARD.running


def test_a_removed_node_is_drained_leaves_and_is_deleted(feed):
    start, end = step("delete", MEMBER, "worker-2")
    lines = feed(start, message(f"worker-2: {LEAVING}\n"), end, *step("delete", VM, "worker-2"))
    assert [line.split()[0] for line in lines] == ["start", "removed"] * 2
    assert all("worker-2" in line for line in lines)
    assert "drained, left" in lines[1] and "deleted" in lines[3]


def test_a_member_deleted_with_its_cluster_is_not_reported_as_drained(feed):
    assert "drained" not in " ".join(feed(*step("delete", MEMBER, "worker-2")))


def test_a_retained_vm_is_not_reported_as_deleted(feed):
    assert feed(*step("delete", VM, "worker-2", retainOnDelete=True)) == []


@pytest.mark.parametrize("kind", [VM, MEMBER, f"{DYNAMIC_PREFIX}Service", f"{DYNAMIC_PREFIX}Secret"])
def test_a_resource_that_a_refresh_finds_missing_is_not_reported_as_removed(feed, kind):
    """Pulumi ends the refresh of a missing resource with the operation `delete`."""
    assert feed(step("refresh", kind, "x")[0], step("delete", kind, "x")[1]) == []


@pytest.mark.parametrize("about", ["resource '{}': property image value {{a:1}}", "resource '{}'"])
def test_a_providers_refusal_is_printed_without_the_resources_type(feed, about):
    kind = f"{DYNAMIC_PREFIX}Service"
    events = [message(f"{kind} {about.format(n)} has a problem: xyzzy", "error", urn=urn(kind, n)) for n in "ab"]
    assert feed(*events) == ["error: a: xyzzy", "error: b: xyzzy"]


def test_a_provider_message_becomes_the_status_of_its_step(feed):
    feed(
        step("create", f"{DYNAMIC_PREFIX}HostState", "a")[0],
        step("create", f"{DYNAMIC_PREFIX}HostState", "b")[0],
        message("b: xyzzy\n"),
    )
    assert [running.doing for running in BOARD.running.values()] == ["booting", "xyzzy"]


def test_a_refresh_names_the_node_and_changes_nothing(feed):
    assert feed(step("refresh", MEMBER, "a")[0], step("same", MEMBER, "b")[0]) == []
    assert [running.subject for running in BOARD.running.values()] == ["a"] and BOARD.changes == []


def test_the_steps_of_a_preview_are_not_reported_as_done(feed):
    steps = ResourceSteps(pytest.fail, changes=False)
    for event in step("delete", VM, "a"):
        steps.take(event)
    assert BOARD.changes == []


def test_a_warning_is_printed_once_and_names_its_stack_once(feed):
    warning = message("stack notes: xyzzy", "warning", urn=urn("swarm:index:Stack", "notes"))
    assert feed(warning, warning) == ["warning: stack notes: xyzzy"]


def test_a_containers_output_cannot_control_the_terminal(feed):
    [line] = feed(message("web: | \x1b[2Jgone\x07"))
    assert line.isprintable() and "gone" in line
