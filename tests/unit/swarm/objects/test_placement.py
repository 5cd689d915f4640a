"""Swarmkit's rules for which nodes may run a task, and which spread counts as even."""

from __future__ import annotations

from typing import Any

import pytest

from proxmox_swarm.swarm.engine.node_view import Node
from proxmox_swarm.swarm.engine.service_view import ServiceSpec
from proxmox_swarm.swarm.engine.task_view import Task
from proxmox_swarm.swarm.objects.placement import NO_LIMIT, is_even, is_schedulable, may_run, room


def node(name: str = "app-1", **labels: str) -> Node:
    listed = {
        "ID": name,
        "Spec": {"Role": "worker", "Availability": "active", "Labels": labels},
        "Description": {
            "Hostname": name,
            "Platform": {"Architecture": "x86_64", "OS": "linux"},
            "Resources": {"NanoCPUs": 4_000_000_000, "MemoryBytes": 8 << 30},
            "Engine": {"Labels": {"disk": "ssd"}},
        },
        "Status": {"State": "ready", "Addr": "192.168.4.40"},
    }
    return Node(listed)


def spec(*constraints: str, **placement: Any) -> ServiceSpec:
    return ServiceSpec({"TaskTemplate": {"Placement": {"Constraints": list(constraints), **placement}}})


@pytest.mark.parametrize(
    ("constraint", "allowed"),
    [
        ("node.hostname==app-1", True),
        ("node.hostname == APP-1", True),
        ("node.hostname!=app-1", False),
        ("node.role==manager", False),
        ("node.role!=manager", True),
        ("node.id==app-1", True),
        ("node.labels.storage==ssd", True),
        ("node.labels.Storage==ssd", False),
        ("node.Labels.storage==ssd", True),
        ("NODE.LABELS.storage!=ssd", False),
        ("Engine.Labels.disk==ssd", True),
        ("node.labels.!=ssd", False),
        ("node.labels.zone!=b", True),
        ("engine.labels.disk==ssd", True),
        ("node.platform.os==linux", True),
        ("node.platform.arch==x86_64", True),
        ("node.ip==192.168.4.40", True),
        ("node.ip==192.168.4.0/24", True),
        ("node.ip!=192.168.4.0/24", False),
        ("node.ip==192.168.4.0/255.255.255.0", False),
        ("node.ip==::ffff:192.168.4.40", True),
        ("node.ip!=2001:db8::/32", True),
        ("node.role=worker", False),
        ("node.ip==nonsense", False),
        ("node.ip!=nonsense", False),
        ("node.weather==rain", False),
        ("node.weather!=rain", False),
    ],
)
def test_constraints_match_nodes_as_in_swarmkit(constraint: str, allowed: bool) -> None:
    assert may_run(spec(constraint), node(storage="ssd")) is allowed


def test_node_ip_is_the_heartbeat_address_even_on_a_manager() -> None:
    manager = Node({**node().raw, "ManagerStatus": {"Addr": "10.0.0.1:2377"}})
    assert may_run(spec("node.ip==192.168.4.40", "node.ip!=10.0.0.1"), manager)


def test_all_constraints_must_match() -> None:
    assert not may_run(spec("node.role==worker", "node.labels.storage==tape"), node(storage="ssd"))


@pytest.mark.parametrize(
    ("platforms", "allowed"),
    [
        ([], True),
        ([{"Architecture": "amd64", "OS": "linux"}], True),
        ([{"OS": "linux"}], True),
        ([{"Architecture": "arm64", "OS": "linux"}], False),
    ],
)
def test_a_node_must_match_one_of_the_listed_platforms(platforms: list[dict[str, str]], allowed: bool) -> None:
    assert may_run(spec(Platforms=platforms), node()) is allowed


def test_down_drained_and_paused_nodes_are_not_schedulable() -> None:
    assert is_schedulable(spec(), node())
    for change in (
        {"Status": {"State": "down"}},
        {"Spec": {"Availability": "drain"}},
        {"Spec": {"Availability": "pause"}},
    ):
        assert not is_schedulable(spec(), Node({**node().raw, **change}))


def test_room_is_limited_by_reservations_max_replicas_and_host_ports() -> None:
    assert room(spec(), node(), []) == NO_LIMIT
    assert room(spec(MaxReplicas=2), node(), []) == 2
    reserved = ServiceSpec({"TaskTemplate": {"Resources": {"Reservations": {"MemoryBytes": 2 << 30}}}})
    other = Task({"Spec": {"Resources": {"Reservations": {"MemoryBytes": 3 << 30}}}})
    assert room(reserved, node(), []) == 4
    assert room(reserved, node(), [other]) == 2
    port = {"PublishMode": "host", "Protocol": "tcp", "PublishedPort": 80}
    published = ServiceSpec({"EndpointSpec": {"Ports": [port]}})
    assert room(published, node(), []) == 1
    assert room(published, node(), [Task({"Status": {"PortStatus": {"Ports": [port]}}})]) == 0
    assert (
        room(published, node(), [Task({"Status": {"PortStatus": {"Ports": [{**port, "PublishMode": "ingress"}]}}})])
        == 1
    )


@pytest.mark.parametrize(
    ("counts", "rooms", "even"),
    [
        ({"a": 2, "b": 2, "c": 2}, {}, True),
        ({"a": 2, "b": 2, "c": 1}, {}, True),
        ({"a": 2, "b": 2, "c": 0}, {}, False),
        ({"a": 3, "b": 3, "c": 0}, {"c": 0}, True),
        ({"a": 3, "b": 2, "c": 1}, {"c": 1}, True),
        ({"a": 0, "b": 0, "c": 0}, {}, True),
    ],
)
def test_a_spread_is_even_when_no_move_improves_it(counts: dict[str, int], rooms: dict[str, int], even: bool) -> None:
    eligible = [node(name) for name in counts]
    assert is_even(spec(), counts, dict.fromkeys(counts, NO_LIMIT) | rooms, eligible) is even


@pytest.mark.parametrize("descriptor", ["node.labels.zone", "Node.Labels.zone"])
def test_spread_preferences_take_priority_over_the_spread_by_node(descriptor: str) -> None:
    eligible = [node("a", zone="x"), node("b", zone="x"), node("c", zone="y")]
    rooms = dict.fromkeys("abc", NO_LIMIT)
    by_zone = spec(Preferences=[{"Spread": {"SpreadDescriptor": descriptor}}])
    assert is_even(by_zone, {"a": 1, "b": 1, "c": 2}, rooms, eligible)
    assert not is_even(by_zone, {"a": 2, "b": 2, "c": 1}, rooms, eligible)
    assert is_even(spec(), {"a": 2, "b": 2, "c": 1}, rooms, eligible)
    assert not is_even(by_zone, {"a": 2, "b": 0, "c": 2}, rooms, eligible)
