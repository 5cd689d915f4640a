"""A swarm with a longer heartbeat takes longer to miss a node, and to hear from one after a change of leader."""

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
from tests.unit.swarm.fake.lost import Disks
from tests.unit.swarm.fake.world import FakeEngine, FakeSwarm, Node, World
from tests.unit.swarm.recovery.test_recovery import forced, lose

MINUTE = 60_000_000_000


@pytest.fixture
def swarm(world: World) -> FakeSwarm:
    built = world.build(["a", "b", "c"], ["d"])
    built.spec["Dispatcher"] = {"HeartbeatPeriod": MINUTE}
    return built


@pytest.fixture
def unheard(world: World, monkeypatch: pytest.MonkeyPatch) -> Callable[[float], None]:
    """Leaves d unknown to the managers for so many seconds."""

    def until(seconds: float) -> None:
        end, known = world.now + seconds, FakeEngine._state

        def state(engine: FakeEngine, swarm: FakeSwarm, node: Node) -> str:
            return "unknown" if node.hostname == "d" and world.now < end else known(engine, swarm, node)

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
def test_the_swarm_says_how_long_it_takes(
    world: World, swarm: FakeSwarm, dispatcher: dict[str, int], seconds: float
) -> None:
    swarm.spec["Dispatcher"] = dispatcher
    assert heartbeat.missed_after(world.engine(world.target("a"))) == seconds
    assert heartbeat.missed_after(world.engine(world.target("d"))) == heartbeat.DEFAULT_MISSED_AFTER, "a worker"


def test_a_machine_that_is_off_is_removed_when_the_swarm_has_missed_it(world: World, swarm: FakeSwarm) -> None:
    node_id = world["d"].certificate[1]
    world["d"].on = False
    spec = MemberSpec(world.target("d"), "worker")
    lifecycle.remove(Swarm(world.targets("a", "b", "c"), swarm.id, world), spec, node_id, drain_timeout=300)
    assert node_id not in swarm.nodes


def test_a_refresh_waits_for_a_member_that_a_new_leader_has_not_heard(
    world: World, swarm: FakeSwarm, unheard: Callable[[float], None]
) -> None:
    unheard(100)
    spec = MemberSpec(world.target("d"), "worker")
    found = lifecycle.observe(Swarm(world.targets("a", "b", "c"), swarm.id, world), spec, world["d"].certificate[1])
    assert found.verdict == "ok"


def test_a_rotation_waits_for_a_node_that_a_new_leader_has_not_heard(
    world: World, swarm: FakeSwarm, unheard: Callable[[float], None]
) -> None:
    unheard(100)
    managers = world.targets("a", "b", "c")
    rotation.rotate_ca(Swarm(managers, swarm.id, world), timeout=300, report=lambda *_: None)
    assert swarm.forced == 1


def test_a_recovery_waits_for_the_workers(world: World, swarm: FakeSwarm, unheard: Callable[[float], None]) -> None:
    disks = Disks(world)
    lose(world, "b", "c")
    unheard(250)
    assert "d" in forced(world, disks).ready


@pytest.mark.parametrize(("missed_after", "taken"), [(33.0, True), (363.0, False)])
def test_a_rebuilt_machine_is_not_taken_for_another_while_the_former_is_missed(
    missed_after: float, taken: bool
) -> None:
    """The former node changes last when the swarm misses it, and its successor may have joined before."""

    def node(name: str, made: str, changed: str) -> dict[str, Any]:
        moments = {"CreatedAt": f"2026-01-01T{made}+00:00", "UpdatedAt": f"2026-01-01T{changed}+00:00"}
        return {"ID": name, "Spec": {}, "Status": {"Addr": "10.0.0.4"}, **moments}

    everyone = [
        node_view.Node(node("old", "10:00:00", "12:03:00")),
        node_view.Node(node("new", "12:00:10", "12:03:00")),
    ]
    own = local_swarm({"Swarm": {"LocalNodeState": "active", "NodeID": "new"}})
    assert (nodes.identity_owner(everyone, own, "old", lambda: missed_after) is not None) == taken
