"""`up` continues after a service fails, but never after a node fails."""

from __future__ import annotations

import json

import pytest

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.runner.operations import apply
from proxmox_swarm.runner.operations import up as module
from proxmox_swarm.runner.scope import failed_workloads
from proxmox_swarm.state import Kind, State
from proxmox_swarm.swarm.services import handover
from tests.unit.runner.operations.test_up import pulumi as pulumi
from tests.unit.state.records import record

SERVICE, WORKLOADS = Kind.SERVICE, Kind.WORKLOADS
NODE = f"urn:pulumi:prod::swarm::swarm:index:SwarmCluster${Kind.MEMBER}::docker-app-1"


def urn(name):
    return f"urn:pulumi:prod::swarm::{WORKLOADS}$swarm:index:Stack${SERVICE}::{name}"


def event(kind, operation, of):
    metadata = {"op": operation, "urn": of, "type": of.split("::")[2].rpartition("$")[2]}
    return json.dumps({kind: {"metadata": metadata}})


def run(pulumi, monkeypatch, *passes):
    """Each pass is a list of events, and fails if one of them is a failure. Returns its options, the lines, the error."""
    given, messages = [], []

    def pulumi_up(_run, progress, _excluded, options, _inline=None):
        events = passes[len(given)]
        given.append(list(options))
        for one in events:
            progress.feed(one)
        if any("resOpFailedEvent" in one for one in events):
            raise CommandError("failed")

    monkeypatch.setattr(apply, "_pulumi_up", pulumi_up)
    with pytest.raises(CommandError) as failed:
        module.up(pulumi.stack, messages.append)
    return given, messages, str(failed.value)


def test_up_continues_without_the_failed_services_and_still_fails(pulumi, monkeypatch):
    outputs = {"undeclared": [urn("b_old")]}
    pulumi.state = {
        "resources": [{"type": WORKLOADS, "urn": "w", "outputs": outputs}, {"type": SERVICE, "urn": urn("b_old")}]
    }
    passes = [[event("resOpFailedEvent", "create", urn(name))] for name in ("a_one", "a_two")]
    given, messages, _ = run(pulumi, monkeypatch, *passes, [], [event("resOutputsEvent", "delete", urn("b_old"))])
    excluded = [[word.rpartition("::")[2] for word in options if "::" in word] for options in given]
    assert excluded == [[], ["a_one"], ["a_one", "a_two"], ["b_old"]]
    assert "--exclude-dependents" in given[1]
    assert messages[-1].split()[:3] == ["removed", "service", "b_old"]


def test_a_failed_node_ends_the_run(pulumi, monkeypatch):
    failures = [event("resOpFailedEvent", "update", of) for of in (urn("a_one"), NODE)]
    given, _, _ = run(pulumi, monkeypatch, failures)
    assert given == [[]]


def test_the_last_line_names_a_service_whose_replacement_was_not_created(pulumi, monkeypatch):
    pulumi.state = {"resources": [record(Kind.CLUSTER, "c", {"cluster_id": "c"})]}
    monkeypatch.setattr(handover, "down_services", lambda _swarm, names, missing: sorted(names))
    events = [event("resOutputsEvent", "delete-replaced", urn(name)) for name in ("net_db", "net_web")]
    events += [
        event("resOutputsEvent", "create-replacement", urn("net_web")),
        event("resOpFailedEvent", "update", NODE),
    ]
    last = run(pulumi, monkeypatch, events)[2].splitlines()[-1]
    assert "net_db" in last and "net_web" not in last


@pytest.mark.parametrize("options", [["--target", "x"], ["--exclude=x"], ["--continue-on-error"]])
def test_a_run_that_the_caller_has_limited_is_not_repeated(options):
    assert failed_workloads.can_continue({urn("a")}, [])
    assert not failed_workloads.can_continue({urn("a")}, options)


def test_a_service_stays_until_its_successor_is_deployed():
    successors = {"a_old": ["a_failed"], "b_old": ["b_not_reached"], "c_old": ["c_new"]}
    old = [*successors, "d_alone", "d_needed"]
    resources = [{"type": WORKLOADS, "urn": "w", "outputs": {"successors": successors, "undeclared": [*map(urn, old)]}}]
    resources += [{"type": SERVICE, "urn": urn(name)} for name in (*old, "a_failed", "c_new")]
    resources[-1]["dependencies"] = [urn("d_needed")]
    options = failed_workloads.removals({urn("a_failed")}, State({"resources": resources}))
    assert {word.rpartition("::")[2] for word in options if "::" in word} == {"c_old", "d_alone"}


def test_an_undeclared_service_is_down_only_until_its_successor_is_deployed(monkeypatch):
    monkeypatch.setattr(handover, "down_services", lambda _swarm, names, missing: sorted({*names, *missing}))
    undeclared = [urn(name) for name in ("with_network", "for_subnet", "waits")]
    before = {"resources": [{"type": SERVICE, "urn": one} for one in undeclared]}
    outputs = {"undeclared": undeclared, "successors": {"waits": ["new"]}}
    cluster = record(Kind.CLUSTER, "c", {"cluster_id": "c"})
    after = {"resources": [cluster, {"type": WORKLOADS, "urn": "w", "outputs": outputs}]}
    steps = {urn("with_network"): "delete-replaced"}
    assert failed_workloads.down_services(State(before), State(after), steps, [urn("new")]) == ["new", "waits"]
