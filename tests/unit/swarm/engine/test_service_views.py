"""The views of services and tasks, and the constraint parser."""

import copy

import pytest

from proxmox_swarm.swarm.engine.constraint import Constraint, NodeKey
from proxmox_swarm.swarm.engine.service_view import Port, Service, ServiceSpec
from proxmox_swarm.swarm.engine.task_view import Task


@pytest.mark.parametrize(
    ("text", "valid", "supported"),
    [
        (" node.role == manager ", True, True),
        ("node.labels.rack != row 1/[a]", True, True),
        ("node.weather==rain", True, False),
        ("node.labels.==a", True, False),
        ("node.role=manager", False, False),
        ("node.role==", False, False),
        ("node.role!=a==b", False, False),
        ("node.labels.a/b==c", False, False),
        ("node.labels.site==Köln", False, False),
        ("x==a", False, False),
    ],
)
def test_constraint_syntax_follows_swarmkit(text, valid, supported):
    """See Parse and NodeMatches in manager/constraint/constraint.go."""
    constraint = Constraint.parse(text)
    assert (constraint.is_valid, constraint.is_supported, str(constraint)) == (valid, supported, text)


def test_only_the_label_in_a_key_is_case_sensitive():
    assert Constraint.parse("Node.LABELS.My.labels.Zone==a").key == NodeKey("node.labels", "My.labels.Zone")


def test_changing_a_constraint_key_keeps_the_remaining_text():
    assert str(Constraint.parse(" node.labels.x  != Pi").with_key("node.hostname")) == " node.hostname  != Pi"


def test_a_changed_spec_keeps_unknown_fields_and_leaves_the_original_alone():
    raw = {
        "Future": 1,
        "TaskTemplate": {"ContainerSpec": {"Image": "a", "Future": 2}, "Placement": {"MaxReplicas": 1}},
        "EndpointSpec": {"Ports": [{"PublishedPort": 53}, {"PublishedPort": 53, "Protocol": "udp", "Future": 3}]},
    }
    before = copy.deepcopy(raw)
    changed = ServiceSpec(raw).with_image("b").with_constraints(["node.id==n"]).without_ports([Port(53)])
    assert raw == before
    assert changed.raw == {
        "Future": 1,
        "TaskTemplate": {
            "ContainerSpec": {"Image": "b", "Future": 2},
            "Placement": {"MaxReplicas": 1, "Constraints": ["node.id==n"]},
        },
        "EndpointSpec": {"Ports": [{"PublishedPort": 53, "Protocol": "udp", "Future": 3}]},
    }


@pytest.mark.parametrize(
    ("mode", "replicas"), [(None, 1), ({"Replicated": {}}, 1), ({"Replicated": {"Replicas": 0}}, 0)]
)
def test_zero_replicas_differ_from_an_omitted_count(mode, replicas):
    spec = ServiceSpec({"Mode": mode})
    assert (spec.mode, spec.replicas) == ("replicated", replicas)


def test_a_restart_outdates_the_tasks_but_is_the_same_version():
    spec = ServiceSpec({}).with_image("web")
    task, restarted = Task({"Spec": spec.template.raw}), spec.with_force_update(1)
    assert task.matches(spec) and not task.matches(restarted)
    assert spec.is_same_version(restarted) and not spec.is_same_version(spec.with_image("web:2"))


def test_printing_a_view_does_not_show_the_environment():
    service = Service({"ID": "s", "Spec": {"TaskTemplate": {"ContainerSpec": {"Env": ["PASSWORD=hunter2"]}}}})
    assert "hunter2" not in repr([service, service.spec, service.spec.template])
