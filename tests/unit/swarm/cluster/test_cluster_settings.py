"""The engine replaces the entire spec on an update, so undeclared fields must be preserved."""

from __future__ import annotations

import copy

import pytest

from proxmox_swarm.swarm.cluster import cluster_settings
from proxmox_swarm.swarm.engine.errors import EngineError
from proxmox_swarm.swarm.engine.managers import Swarm
from tests.unit.swarm.fake.world import INITIAL_SPEC, World

WANTED = {"task_history": 3, "certificate_expiry": 2_592_000, "labels": {"by": "us"}, "election_tick": None}


def test_declared_fields_are_set_and_the_rest_is_kept(world: World) -> None:
    swarm = world.build(["a", "b", "c"])
    found = cluster_settings.apply(Swarm(world.targets("b", "a"), swarm.id, world), WANTED)
    expected = copy.deepcopy(INITIAL_SPEC)
    expected["Orchestration"]["TaskHistoryRetentionLimit"] = 3
    expected["CAConfig"]["NodeCertExpiry"] = 2_592_000 * 10**9
    expected["Labels"] = {"by": "us"}
    assert swarm.spec == expected
    assert found == WANTED


def test_unchanged_settings_are_not_written(world: World) -> None:
    swarm = world.build(["a"])
    cluster_settings.apply(Swarm(world.targets("a"), swarm.id, world), WANTED)
    version = swarm.version
    assert cluster_settings.apply(Swarm(world.targets("a"), swarm.id, world), WANTED) == WANTED
    assert swarm.version == version


def test_a_version_conflict_is_retried(world: World) -> None:
    swarm = world.build(["a"])
    world.sequence_errors = 5
    cluster_settings.apply(Swarm(world.targets("a"), swarm.id, world), {"dispatcher_heartbeat": 7})
    assert swarm.spec["Dispatcher"]["HeartbeatPeriod"] == 7 * 10**9


def test_persistent_version_conflicts_are_an_error(world: World) -> None:
    swarm = world.build(["a"])
    world.sequence_errors = 1000
    with pytest.raises(EngineError, match="out of sequence"):
        cluster_settings.apply(Swarm(world.targets("a"), swarm.id, world), {"task_history": 7})
    assert swarm.spec == INITIAL_SPEC


def test_observe_returns_a_manual_change_or_none_if_unreachable(world: World) -> None:
    swarm = world.build(["a"])
    swarm.spec["Orchestration"]["TaskHistoryRetentionLimit"] = 99
    observed = cluster_settings.observe(Swarm(world.targets("a"), swarm.id, world), WANTED)
    assert observed == {"task_history": 99, "certificate_expiry": 7_776_000, "labels": {}, "election_tick": None}
    world["a"].online = False
    assert cluster_settings.observe(Swarm(world.targets("a"), swarm.id, world), WANTED) is None


def test_an_unknown_field_raises_value_error(world: World) -> None:
    with pytest.raises(ValueError, match="heartbeat_period"):
        cluster_settings.apply(Swarm(world.targets("a"), "any", world), {"heartbeat_period": 1})
