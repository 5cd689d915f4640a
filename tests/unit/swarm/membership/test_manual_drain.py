"""Every operation preserves a manual drain, and it does not count as drift."""

from __future__ import annotations

from proxmox_swarm.swarm.engine.errors import SwarmError
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.membership import manual_drain
from proxmox_swarm.swarm.membership.lifecycle import observe, reconcile
from proxmox_swarm.swarm.membership.member import MemberSpec
from tests import golden
from tests.unit.swarm.fake.world import FakeSwarm, Node, World

TIMEOUTS = {"join_timeout": 60, "role_timeout": 60}


def drained(world: World) -> tuple[MemberSpec, str]:
    swarm = world.build(["a"], ["d"])
    world.node_of(world["d"]).spec["Labels"] = {"storage": "ssd"}
    manual_drain.drain(Swarm(world.targets("a"), swarm.id, world), world.target("d"), "new fan", timeout=30)
    return MemberSpec(world.target("d"), "worker", labels={"storage": "ssd"}), swarm.id


def test_a_manual_drain_stores_its_reason_in_a_node_label(world: World) -> None:
    drained(world)
    spec = world.node_of(world["d"]).spec
    assert spec["Availability"] == "drain"
    assert spec["Labels"] == {"storage": "ssd", manual_drain.LABEL: "new fan"}


def test_a_manual_drain_is_not_drift_and_its_reason_is_reported(world: World) -> None:
    spec, cluster = drained(world)
    state = observe(Swarm(world.targets("a"), cluster, world), spec, world.node_of(world["d"]).id)
    assert state.verdict == "ok"
    golden.check(state.detail, "new fan")
    assert (state.availability, state.labels) == ("active", {"storage": "ssd"})


def test_reconcile_keeps_a_manual_drain(world: World) -> None:
    spec, cluster = drained(world)
    changed = MemberSpec(spec.target, "worker", labels={"storage": "tape"})
    state = observe(Swarm(world.targets("a"), cluster, world), changed, world.node_of(world["d"]).id)
    assert state.verdict == "drifted"
    reconcile(Swarm(world.targets("a"), cluster, world), changed, state, **TIMEOUTS)
    after = world.node_of(world["d"]).spec
    assert after["Availability"] == "drain"
    assert after["Labels"] == {"storage": "tape", "proxmox-swarm.node": "d", manual_drain.LABEL: "new fan"}


def test_undrain_reactivates_the_node_and_returns_the_reason(world: World) -> None:
    _, cluster = drained(world)
    managers = world.targets("a")
    assert manual_drain.undrain(Swarm(managers, cluster, world), world.target("d"), "active") == "new fan"
    after = world.node_of(world["d"]).spec
    assert (after["Availability"], after["Labels"]) == ("active", {"storage": "ssd"})
    assert manual_drain.undrain(Swarm(managers, cluster, world), world.target("d"), "active") is None


# -- node selection ----------------------------------------------------------------------------------------------------


def with_a_ghost(world: World) -> tuple[FakeSwarm, Node]:
    """Rebuild d and join it manually. The old machine's node is still listed, before the new one."""
    swarm = world.build(["a"], ["d"])
    ghost = world.node_of(world["d"])
    world.rebuild("d")
    world.pass_time(20)
    world.engine(world.target("d")).swarm_join(
        {"RemoteAddrs": [f"{world.target('a').address}:2377"], "JoinToken": swarm.token("worker")}
    )
    return swarm, ghost


def drain(world: World, swarm: FakeSwarm) -> None:
    manual_drain.drain(Swarm(world.targets("a"), swarm.id, world), world.target("d"), "new fan", timeout=30)


def undrain(world: World, swarm: FakeSwarm) -> str | None:
    return manual_drain.undrain(Swarm(world.targets("a"), swarm.id, world), world.target("d"), "active")


def test_drain_selects_the_current_node_and_not_a_ghost(world: World) -> None:
    swarm, ghost = with_a_ghost(world)
    drain(world, swarm)
    assert world.node_of(world["d"]).spec["Availability"] == "drain"
    assert (ghost.spec["Availability"], ghost.spec["Labels"]) == ("active", {})
    ghost.spec["Labels"] = {manual_drain.LABEL: "of the former machine"}
    assert undrain(world, swarm) == "new fan"
    assert world.node_of(world["d"]).spec["Availability"] == "active"


def test_drain_selects_the_ready_node_if_the_engine_is_unreachable(world: World) -> None:
    swarm, ghost = with_a_ghost(world)
    world["d"].engine_up = False
    drain(world, swarm)
    assert [node.spec["Availability"] for node in swarm.nodes.values() if node.hostname == "d"] == ["active", "drain"]
    assert ghost.spec["Labels"] == {}


def test_an_offline_node_is_drained_if_its_address_is_unique(world: World) -> None:
    swarm = world.build(["a"], ["d"])
    node = world.node_of(world["d"])
    world["d"].online = False
    world.pass_time(20)
    drain(world, swarm)
    assert node.spec["Availability"] == "drain"


def test_drain_is_refused_if_two_offline_nodes_share_the_address(world: World) -> None:
    swarm, _ = with_a_ghost(world)
    world["d"].online = False
    world.pass_time(20)
    with golden.raises(SwarmError, "a", "down"):
        drain(world, swarm)
    assert {node.spec["Availability"] for node in swarm.nodes.values()} == {"active"}


def test_drain_and_undrain_refuse_a_rebuilt_machine_that_has_not_joined(world: World) -> None:
    swarm = world.build(["a"], ["d"])
    ghost = world.node_of(world["d"])
    world.rebuild("d")
    for change in (drain, undrain):
        with golden.raises(SwarmError, f"{ghost.id}"):
            change(world, swarm)
    assert (ghost.spec["Availability"], ghost.spec["Labels"]) == ("active", {})


def test_drain_refuses_an_engine_with_the_identity_of_a_manager(world: World) -> None:
    swarm = world.build(["a", "b", "c"], ["d"])
    world["d"].certificate = (swarm.id, world["b"].certificate[1], "worker")
    with golden.raises(SwarmError, "d", "10.0.0.4", "10.0.0.1"):
        drain(world, swarm)
    assert {node.spec["Availability"] for node in swarm.nodes.values()} == {"active"}
