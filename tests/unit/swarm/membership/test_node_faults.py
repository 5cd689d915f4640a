"""Faults on a node itself: a changed host name, a damaged Raft log, and no manager to ask."""

from dataclasses import replace

import pytest

from proxmox_swarm.swarm.engine.errors import JoinFailed
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.membership import lifecycle
from proxmox_swarm.swarm.membership.member import MemberSpec

#: As `docker info` gives it (swarmkit manager/state/raft/storage/walwrap.go).
DAMAGED = "manager stopped: can't initialize raft node: irreparable WAL error: wal: max entry size limit exceeded"


@pytest.fixture
def swarm(world):
    return world.build(["a", "b", "c"], ["d"])


def observe(world, swarm, spec):
    node_id = world[spec.target.node].certificate[1]
    return lifecycle.observe(Swarm(world.targets("a", "b", "c"), swarm.id, world), spec, node_id)


def reconcile(world, swarm, spec):
    last = observe(world, swarm, spec)
    managers = world.targets("a", "b", "c")
    return lifecycle.reconcile(Swarm(managers, swarm.id, world), spec, last, join_timeout=120, role_timeout=60)


@pytest.mark.parametrize("seconds", [0, 60])
def test_a_changed_host_name_is_drift_and_is_restored(world, swarm, seconds):
    spec, node = MemberSpec(world.target("d"), "worker"), world.node_of(world["d"])
    world.set_hostname(spec.target, "db-old")
    world.pass_time(seconds)
    found = observe(world, swarm, spec)
    assert found.verdict == "drifted" and "db-old" in found.detail
    assert reconcile(world, swarm, spec).node_id == node.id
    assert (world["d"].hostname, node.hostname) == ("d", "d")
    assert observe(world, swarm, spec).verdict == "ok"


def test_a_host_name_that_cannot_be_restored_is_an_error(world, swarm, monkeypatch):
    spec = MemberSpec(world.target("d"), "worker")
    world.set_hostname(spec.target, "db-old")
    world.pass_time(60)
    monkeypatch.setattr(world, "set_hostname", lambda *_: None)
    with pytest.raises(JoinFailed, match="db-old"):
        reconcile(world, swarm, spec)


def test_an_imported_node_keeps_the_host_name_it_was_imported_with(world, swarm):
    spec = MemberSpec(world.target("d"), "worker", adopted=True)
    world.set_hostname(spec.target, "d.example.org")
    world.pass_time(60)
    state = reconcile(world, swarm, spec)
    assert (state.hostname, world["d"].hostname) == ("d.example.org", "d.example.org")
    spec = replace(spec, imported_as=state.hostname)
    assert observe(world, swarm, spec).verdict == "ok"
    world.set_hostname(spec.target, "other")
    assert observe(world, swarm, spec).verdict == "drifted"
    reconcile(world, swarm, spec)
    assert world["d"].hostname == "d.example.org"


def test_a_manager_with_an_irreparable_raft_log_joins_again_without_the_join_timeout(world, swarm):
    former = world["c"].certificate[1]
    world["c"].state, world["c"].error = "error", DAMAGED
    world.pass_time(30)
    start_time = world.now
    state = reconcile(world, swarm, MemberSpec(world.target("c"), "manager"))
    assert state.node_id in swarm.nodes and former not in swarm.nodes
    assert world.now - start_time < 60


def test_a_worker_without_a_manager_is_distinguished_from_an_offline_worker(world, swarm):
    spec = MemberSpec(world.target("d"), "worker")
    for name in "abc":
        world[name].engine_up = False
    found = observe(world, swarm, spec)
    assert (found.verdict, found.leaderless) == ("unreachable", True)
    world["d"].online = False
    assert not observe(world, swarm, spec).leaderless
