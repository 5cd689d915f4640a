"""Existing hosts in the plan."""

import pytest

from proxmox_swarm.common.effects import Effect, Topic
from proxmox_swarm.host import claim
from proxmox_swarm.plan.model import Impact
from proxmox_swarm.plan.read import read
from proxmox_swarm.state import Kind, State
from proxmox_swarm.state.urn import DYNAMIC
from proxmox_swarm.swarm.membership.admission import check_daemon
from tests.unit.components.test_host_admission import PLAIN, SSH
from tests.unit.plan.support import preview_of

DAEMON = {"log-driver": "local"}


def resource(kind, node, **inputs):
    urn = f"urn:pulumi:prod::swarm::swarm:index:SwarmCluster$swarm:index:Node${kind}::{node}"
    return {"urn": urn, "type": kind, "custom": True, "inputs": {"node": node, "shared": True, **inputs}}


def new_daemon(node):
    old, new = (resource(Kind.HOST_STATE, node, wanted={"daemon": daemon}) for daemon in ({}, DAEMON))
    return {"op": "update", "oldState": old, "newState": new}


@pytest.fixture
def daemon_warnings(monkeypatch):
    monkeypatch.setattr(claim, "inspect", lambda _: PLAIN)
    return check_daemon(SSH, DAEMON)


def test_a_host_whose_containers_keep_dockerd_running_is_not_listed_as_restarting(daemon_warnings):
    plan = read("prod", preview_of([new_daemon("anton"), new_daemon("ida")], daemon_warnings), State())
    assert [(change.names, change.impact) for change in plan.changes] == [
        (("anton",), Impact.RESTART),
        (("ida",), Impact.CHANGE),
    ]
    assert [field.path for field in plan.changes[1].fields] == ["daemon.log-driver"]


def test_new_hosts_are_listed_by_name():
    steps = [
        {"op": "create", "newState": resource(Kind.MEMBER, name, address=name)} for name in ("pi10", "otto", "pi2")
    ]
    assert [change.names for change in read("prod", {"steps": steps}, State()).changes] == [
        ("otto",),
        ("pi2",),
        ("pi10",),
    ]


def test_a_host_that_does_not_answer_is_explained_once():
    effects = [
        Effect("node", "ida", Impact.CHANGE, "timeout-1", Topic.UNREAD),
        Effect("node", "ida", Impact.DOWN, "timeout-2", Topic.UNREACHABLE),
    ]
    step = {"op": "update", "oldState": resource(Kind.MEMBER, "ida"), "newState": resource(Kind.MEMBER, "ida")}
    [change] = read("prod", preview_of([step], effects), State()).changes
    assert "timeout-2" in change.words and "timeout-1" not in change.words


@pytest.mark.parametrize("kind", ["Network", "Config", "Service"])
def test_an_update_that_changes_only_a_manager_login_is_not_listed(kind):
    old, new = (
        {
            "urn": "urn::x",
            "type": DYNAMIC + kind,
            "custom": True,
            "inputs": {"managers": [{"ssh_port": "22", "user": user}]},
        }
        for user in ("pi", "root")
    )
    step = {"op": "update", "oldState": old, "newState": new, "diffReasons": ["managers"]}
    assert not read("prod", {"steps": [step]}, State()).changes


@pytest.mark.parametrize("kind", [Kind.SERVICE, Kind.SECRET])
def test_a_workload_that_only_records_logins_is_not_listed_although_its_inputs_have_none(kind):
    record = {"urn": "urn::x", "type": kind, "custom": True, "inputs": {"cluster_id": "c1"}}
    step = {"op": "update", "oldState": record, "newState": record, "diffReasons": ["managers"]}
    assert not read("prod", {"steps": [step]}, State()).changes
