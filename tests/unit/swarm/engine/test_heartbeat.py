"""A longer heartbeat period delays marking a node as down, and marking it as ready after a leader change."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from proxmox_swarm.swarm.cluster import rotation
from proxmox_swarm.swarm.engine import heartbeat, node_view, nodes
from proxmox_swarm.swarm.engine.local import local_swarm
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.membership import lifecycle
from proxmox_swarm.swarm.membership.member import MemberSpec
from tests.unit.swarm.fake.quorum_loss import Disks
from tests.unit.swarm.fake.world import FakeEngine, FakeSwarm, Node, World
from tests.unit.swarm.recovery.test_recovery import power_off, recover

MINUTE = 60_000_000_000


@pytest.fixture
def swarm(world: World) -> FakeSwarm:
    built = world.build(["a", "b", "c"], ["d"])
    built.spec["Dispatcher"] = {"HeartbeatPeriod": MINUTE}
    return built


@pytest.fixture
def delay_heartbeat(world: World, monkeypatch: pytest.MonkeyPatch) -> Callable[[float], None]:
    """Return a function that keeps node d in the state "unknown" for a number of seconds."""

    def until(seconds: float) -> None:
        end, original_state = world.now + seconds, FakeEngine._state

        def state(engine: FakeEngine, swarm: FakeSwarm, node: Node) -> str:
            return "unknown" if node.hostname == "d" and world.now < end else original_state(engine, swarm, node)

        monkeypatch.setattr(FakeEngine, "_state", state)

    return until


@pytest.mark.parametrize(
    ("dispatcher", "seconds"),
    [
        ({}, 33),
        ({"HeartbeatPeriod": 5_000_000_000}, 33),
        ({"HeartbeatPeriod": 1_000_000_000}, 33),
        ({"HeartbeatPeriod": MINUTE}, 363),
        ({"HeartbeatPeriod": 60 * MINUTE}, heartbeat.MAX_WAIT),
    ],
    ids=str,
)
def test_the_heartbeat_timeout_follows_the_heartbeat_period(
    world: World, swarm: FakeSwarm, dispatcher: dict[str, int], seconds: float
) -> None:
    swarm.spec["Dispatcher"] = dispatcher
    assert heartbeat.missed_after(world.engine(world.target("a"))) == seconds
    assert heartbeat.missed_after(world.engine(world.target("d"))) == heartbeat.DEFAULT_MISSED_AFTER, "a worker"


def test_an_offline_node_is_removed_after_the_heartbeat_timeout(world: World, swarm: FakeSwarm) -> None:
    node_id = world["d"].certificate[1]
    world["d"].online = False
    spec = MemberSpec(world.target("d"), "worker")
    lifecycle.remove(Swarm(world.targets("a", "b", "c"), swarm.id, world), spec, node_id, drain_timeout=300)
    assert node_id not in swarm.nodes


def test_refresh_waits_for_the_first_heartbeat_after_a_leader_change(
    world: World, swarm: FakeSwarm, delay_heartbeat: Callable[[float], None]
) -> None:
    delay_heartbeat(100)
    spec = MemberSpec(world.target("d"), "worker")
    found = lifecycle.observe(Swarm(world.targets("a", "b", "c"), swarm.id, world), spec, world["d"].certificate[1])
    assert found.verdict == "ok"


def test_ca_rotation_waits_for_the_first_heartbeat_after_a_leader_change(
    world: World, swarm: FakeSwarm, delay_heartbeat: Callable[[float], None]
) -> None:
    delay_heartbeat(100)
    managers = world.targets("a", "b", "c")
    early: list[int] = []
    world.events.append((world.now + 99, lambda: early.append(swarm.forced)))
    rotation.rotate_ca(Swarm(managers, swarm.id, world), timeout=300, report=lambda *_: None)
    assert early == [0] and swarm.forced == 1


def test_a_recovery_waits_for_the_workers(
    world: World, swarm: FakeSwarm, delay_heartbeat: Callable[[float], None]
) -> None:
    disks = Disks(world)
    power_off(world, "b", "c")
    delay_heartbeat(250)
    assert "d" in recover(world, disks).ready


@pytest.mark.parametrize(("missed_after", "is_conflict"), [(33.0, True), (363.0, False)])
def test_a_rebuild_within_the_heartbeat_timeout_is_not_an_identity_conflict(
    missed_after: float, is_conflict: bool
) -> None:
    """The old node is last updated when the swarm marks it as down. Its successor may have joined before that."""

    def node(name: str, created: str, changed: str) -> dict[str, Any]:
        timestamps = {"CreatedAt": f"2026-01-01T{created}+00:00", "UpdatedAt": f"2026-01-01T{changed}+00:00"}
        return {"ID": name, "Spec": {}, "Status": {"Addr": "10.0.0.4"}, **timestamps}

    all_nodes = [
        node_view.Node(node("old", "10:00:00", "12:03:00")),
        node_view.Node(node("new", "12:00:10", "12:03:00")),
    ]
    own = local_swarm({"Swarm": {"LocalNodeState": "active", "NodeID": "new"}})
    assert (nodes.identity_owner(all_nodes, own, "old", lambda: missed_after) is not None) == is_conflict
