"""Autolock: enabling, disabling, key rotation, and unlocking after a restart."""

from __future__ import annotations

import copy

import pytest

from proxmox_swarm.swarm.cluster import autolock, bootstrap
from proxmox_swarm.swarm.engine.errors import NoManager, RotationFailed, SwarmError, SwarmLocked
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.membership import lifecycle, maintenance
from proxmox_swarm.swarm.membership.member import MemberSpec, MemberState
from tests import golden
from tests.unit.swarm.fake.world import INITIAL_SPEC, FakeSwarm, World

MANAGERS = ("a", "b", "c")


@pytest.fixture
def swarm(world: World) -> FakeSwarm:
    return world.build(MANAGERS, ["d"])


def apply(world: World, swarm: FakeSwarm, *, enabled: bool = True, rotate: bool = False) -> str:
    lock = autolock.apply(Swarm(world.targets(*MANAGERS), swarm.id, world), enabled=enabled, rotate=rotate)
    world.pass_time(1)
    assert lock.enabled is enabled
    return lock.key


def states(world: World) -> list[str]:
    return [world[name].state for name in MANAGERS]


def unlock(world: World, swarm: FakeSwarm, *keys: str) -> list[str]:
    return autolock.unlock_managers(Swarm(world.targets(*MANAGERS), swarm.id, world), keys)


def test_enabling_and_disabling_autolock_keeps_the_rest_of_the_spec(world: World, swarm: FakeSwarm) -> None:
    key = apply(world, swarm)
    assert key == swarm.unlock_key != ""
    assert swarm.spec == {**INITIAL_SPEC, "EncryptionConfig": {"AutoLockManagers": True}}
    assert apply(world, swarm) == key, "a second run changes nothing"
    assert apply(world, swarm, enabled=False) == ""
    assert swarm.spec == {**INITIAL_SPEC, "EncryptionConfig": {"AutoLockManagers": False}}


def test_an_unchanged_autolock_setting_is_not_written(world: World, swarm: FakeSwarm) -> None:
    version = swarm.version
    apply(world, swarm, enabled=False, rotate=True)
    assert swarm.version == version
    apply(world, swarm)
    version = swarm.version
    apply(world, swarm)
    assert swarm.version == version


def test_the_unlock_key_is_rotated_once_even_if_the_response_is_lost(world: World, swarm: FakeSwarm) -> None:
    before = apply(world, swarm)
    world.lost_responses, version = 1, swarm.version
    key = apply(world, swarm, rotate=True)
    assert key == swarm.unlock_key != before
    assert swarm.version == version + 1


def test_enabling_autolock_with_a_rotation_updates_the_swarm_once(world: World, swarm: FakeSwarm) -> None:
    version = swarm.version
    apply(world, swarm, rotate=True)
    assert swarm.version == version + 1


@pytest.mark.parametrize("rotate", [False, True])
def test_an_ignored_autolock_update_is_an_error(world: World, swarm: FakeSwarm, rotate: bool) -> None:
    if rotate:
        apply(world, swarm)
    world.ignores_updates = True
    with golden.raises(RotationFailed, "a", "10.0.0.1") as raised:
        apply(world, swarm, rotate=rotate)
    assert "SWMKEY" not in str(raised.value)


def test_the_unlock_key_is_hidden_in_repr(world: World, swarm: FakeSwarm) -> None:
    key = apply(world, swarm)
    assert key not in repr(autolock.Lock(True, key))
    assert key not in repr(autolock.observe(Swarm(world.targets(*MANAGERS), swarm.id, world)))


def test_observe_reports_the_autolock_setting_and_locked_managers(world: World, swarm: FakeSwarm) -> None:
    seen = autolock.observe(Swarm(world.targets(*MANAGERS), swarm.id, world))
    assert seen == autolock.AutolockState((), autolock.Lock(False, ""))
    key = apply(world, swarm)
    world.restart("b")
    assert autolock.observe(Swarm(world.targets(*MANAGERS), swarm.id, world)) == autolock.AutolockState(
        ("b",), autolock.Lock(True, key)
    )
    for name in MANAGERS:
        world.restart(name)
    assert autolock.observe(Swarm(world.targets(*MANAGERS), swarm.id, world)) == autolock.AutolockState(MANAGERS, None)


def test_undeclared_autolock_is_an_error(world: World, swarm: FakeSwarm) -> None:
    autolock.require_off(Swarm(world.targets(*MANAGERS), swarm.id, world))
    apply(world, swarm)
    with pytest.raises(SwarmError, match=r"`cluster\.autolock: true`"):
        autolock.require_off(Swarm(world.targets(*MANAGERS), swarm.id, world))


# -- unlocking ---------------------------------------------------------------------------------------------------------


def test_all_managers_are_unlocked_after_a_cold_start(world: World, swarm: FakeSwarm) -> None:
    key = apply(world, swarm)
    for name in MANAGERS:
        world.restart(name)
    view = bootstrap.read_cluster(Swarm(world.targets(*MANAGERS), swarm.id, world))
    assert view.verdict == "locked"
    assert sorted(unlock(world, swarm, key)) == list(MANAGERS)
    assert states(world) == ["active"] * 3 and world.quorate(swarm)
    assert unlock(world, swarm, key) == [], "a second run has nothing to do"


def test_unlock_uses_stored_keys_or_the_key_from_other_managers(world: World, swarm: FakeSwarm) -> None:
    first = apply(world, swarm)
    world["c"].online = False
    second = apply(world, swarm, rotate=True)
    world.restart("c")
    assert world["c"].lock == first
    assert unlock(world, swarm, second, first) == ["c"]
    world.pass_time(1)
    assert world["c"].lock == second
    world.restart("b")
    assert unlock(world, swarm) == ["b"], "without a key of ours"


def test_a_manager_with_a_lost_key_is_reported_after_the_others_are_unlocked(world: World, swarm: FakeSwarm) -> None:
    key = apply(world, swarm)
    for name in MANAGERS:
        world.restart(name)
    world["b"].lock = "SWMKEY-1-from-long-ago"
    with golden.raises(SwarmLocked, "b", "10.0.0.2") as raised:
        unlock(world, swarm, key)
    assert "SWMKEY" not in str(raised.value)
    golden.check(raised.value, "generation", "b")
    assert states(world) == ["active", "locked", "active"]


def test_unlock_without_a_key_is_an_error(world: World, swarm: FakeSwarm) -> None:
    apply(world, swarm)
    for name in MANAGERS:
        world.restart(name)
    with golden.raises(SwarmLocked, "a", "10.0.0.1", "10.0.0.2"):
        unlock(world, swarm, "", "")


def test_unlock_skips_a_manager_of_another_swarm(world: World, swarm: FakeSwarm) -> None:
    key = apply(world, swarm)
    other = world.build(["x"])
    other.unlock_key = "SWMKEY-1-theirs"
    world.pass_time(1)
    world.restart("x")
    found = autolock.unlock_managers(Swarm([*world.targets(*MANAGERS), world.target("x")], swarm.id, world), [key])
    assert found == [] and world["x"].state == "locked"
    assert not [call for call in world.calls if call[:2] == ("x", "swarm_unlock")]


def test_an_offline_manager_does_not_block_unlocking_the_others(world: World, swarm: FakeSwarm) -> None:
    key = apply(world, swarm)
    for name in MANAGERS:
        world.restart(name)
    world["c"].online = False
    assert sorted(unlock(world, swarm, key)) == ["a", "b"]
    assert world.quorate(swarm)


def test_a_minority_of_managers_is_unlocked_but_has_no_quorum(world: World, swarm: FakeSwarm) -> None:
    key = apply(world, swarm)
    for name in MANAGERS:
        world.restart(name)
    world["b"].online = world["c"].online = False
    assert unlock(world, swarm, key) == ["a"]
    with pytest.raises(NoManager):
        autolock.unlock_until_quorum(Swarm(world.targets(*MANAGERS), swarm.id, world), [key], timeout=30)


def test_a_manager_that_boots_late_is_unlocked(world: World, swarm: FakeSwarm) -> None:
    key = apply(world, swarm)
    for name in MANAGERS:
        world.restart(name)
    world["b"].online = world["c"].online = False
    world.events.append((world.now + 40, lambda: world.restart("b")))
    names = autolock.unlock_until_quorum(Swarm(world.targets(*MANAGERS), swarm.id, world), [key], timeout=120)
    assert names == ["a", "b"] and world.quorate(swarm)


def test_a_manager_with_a_lost_key_does_not_block_the_quorum(world: World, swarm: FakeSwarm) -> None:
    """Otherwise the manager could not be rebuilt, which is the fix: all member operations run after the unlock."""
    key = apply(world, swarm)
    for name in "ab":
        world.restart(name)
    world["b"].lock = "SWMKEY-1-from-long-ago"
    names = autolock.unlock_until_quorum(Swarm(world.targets(*MANAGERS), swarm.id, world), [key], timeout=60)
    assert names == ["a"] and world["b"].state == "locked" and world.quorate(swarm)


def test_lost_keys_for_a_majority_of_managers_are_an_error(world: World, swarm: FakeSwarm) -> None:
    key = apply(world, swarm)
    for name in MANAGERS:
        world.restart(name)
    world["b"].lock = world["c"].lock = "SWMKEY-1-from-long-ago"
    with golden.raises(SwarmLocked, "generation", "b", "c"):
        autolock.unlock_until_quorum(Swarm(world.targets(*MANAGERS), swarm.id, world), [key], timeout=30)


def test_a_manager_with_a_lost_key_leaves_raft_and_is_rebuilt(world: World, swarm: FakeSwarm) -> None:
    """Follow the error's advice, with the steps that a higher `generation` causes."""
    apply(world, swarm)
    world.restart("b")
    world["b"].lock = "SWMKEY-1-from-long-ago"
    world.pass_time(20)
    former = world["b"].certificate[1]
    spec = MemberSpec(world.target("b"), "manager")
    managers = world.targets(*MANAGERS)
    lifecycle.remove(Swarm(managers, swarm.id, world), spec, former, drain_timeout=30)
    assert former not in swarm.nodes and sum(node.in_raft for node in swarm.nodes.values()) == 2
    world.rebuild("b")
    lifecycle.reconcile(Swarm(managers, swarm.id, world), spec, join_timeout=60, role_timeout=60)
    assert sum(node.in_raft for node in swarm.nodes.values()) == 3 and world["b"].state == "active"


# -- restarts, and operations on locked nodes --------------------------------------------------------------------------


@pytest.mark.parametrize(("managers", "name"), [(MANAGERS, "b"), (("a",), "a")])
def test_restart_engine_unlocks_the_manager_automatically(world: World, managers: tuple[str, ...], name: str) -> None:
    """The only manager's key is read before the restart, because no other node has it."""
    swarm = world.build(managers, ["d"])
    autolock.apply(Swarm(world.targets(*managers), swarm.id, world), enabled=True)
    world.pass_time(1)
    maintenance.restart_engine(
        world.target(name),
        world.targets(*managers),
        lambda: world.restart(name),
        drain_timeout=30,
        back_timeout=60,
        access=world,
    )
    assert world[name].state == "active" and world.node_of(world[name]).spec["Availability"] == "active"
    assert [node for node, call, _ in world.calls if call == "swarm_unlock"] == [name]


def test_a_power_cycle_unlocks_an_already_locked_manager(world: World, swarm: FakeSwarm) -> None:
    apply(world, swarm)
    world.restart("b")
    world.pass_time(20)
    maintenance.with_node_drained(
        Swarm(world.targets(*MANAGERS), swarm.id, world),
        world.target("b"),
        lambda: world.restart("b"),
        drain_timeout=30,
        back_timeout=60,
    )
    assert world["b"].state == "active" and world.quorate(swarm)


def test_a_locked_engine_is_restarted_without_a_working_manager(world: World, swarm: FakeSwarm) -> None:
    apply(world, swarm)
    for name in MANAGERS:
        world.restart(name)
    done: list[bool] = []
    maintenance.restart_engine(
        world.target("a"),
        world.targets(*MANAGERS),
        lambda: done.append(True),
        drain_timeout=1,
        back_timeout=1,
        access=world,
    )
    assert done == [True]


def test_refresh_succeeds_when_all_managers_are_locked(world: World, swarm: FakeSwarm) -> None:
    apply(world, swarm)
    for name in MANAGERS:
        world.restart(name)
    before = copy.deepcopy(swarm.nodes)
    for name, role, verdict in (("a", "manager", "locked"), ("d", "worker", "unreachable")):
        node_id = world[name].certificate[1]
        last = MemberState("ok", "", node_id, role, "active", {"kept": "yes"}, world[name].engine_id)
        state = lifecycle.observe(
            Swarm(world.targets(*MANAGERS), swarm.id, world), MemberSpec(world.target(name), role), node_id, last=last
        )
        assert (state.verdict, state.node_id, state.labels) == (verdict, node_id, {"kept": "yes"})
    assert swarm.nodes == before


def test_reconcile_suggests_unlock_when_all_managers_are_locked(world: World, swarm: FakeSwarm) -> None:
    apply(world, swarm)
    for name in MANAGERS:
        world.restart(name)
    with pytest.raises(NoManager, match="proxmox-swarm unlock"):
        lifecycle.reconcile(
            Swarm(world.targets(*MANAGERS), swarm.id, world),
            MemberSpec(world.target("b"), "manager"),
            join_timeout=30,
            role_timeout=30,
        )


@pytest.mark.parametrize("role", ["manager", "worker"])
def test_nodes_join_a_swarm_with_autolock_enabled(world: World, swarm: FakeSwarm, role: str) -> None:
    key = apply(world, swarm)
    spec = MemberSpec(world.target("e"), role)  # type: ignore[arg-type]
    state = lifecycle.reconcile(
        Swarm(world.targets(*MANAGERS), swarm.id, world), spec, join_timeout=60, role_timeout=60
    )
    assert state.verdict == "ok"
    assert world["e"].lock == (key if role == "manager" else "")


@pytest.mark.parametrize(("lost", "unlocks", "works"), [(0, 1, True), (1, 2, True), (9, 3, False)])
def test_an_engine_that_lost_its_networks_in_the_unlock_is_restarted(world, swarm, lost, unlocks, works):
    key = apply(world, swarm)
    world.restart("b")
    world["b"].lost_unlocks = lost
    assert unlock(world, swarm, key) == ["b"]
    assert (states(world), world["b"].network_agent) == (["active"] * 3, works)
    assert world["b"].lost_unlocks == max(lost - unlocks, 0)
