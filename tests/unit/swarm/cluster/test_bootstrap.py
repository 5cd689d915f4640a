"""Bootstrap finds the existing swarm, and initializes one only if none can exist."""

from __future__ import annotations

from dataclasses import replace

import pytest

from proxmox_swarm.swarm.cluster import bootstrap
from proxmox_swarm.swarm.cluster.bootstrap import InitOptions
from proxmox_swarm.swarm.cluster.tokens import ca_digest36
from proxmox_swarm.swarm.engine.errors import (
    EngineError,
    ForeignSwarm,
    NoManager,
    SplitDeclaration,
    SwarmError,
    SwarmLocked,
)
from proxmox_swarm.swarm.engine.managers import Swarm
from tests import golden
from tests.unit.settings.test_resolve import MINIMAL, resolved
from tests.unit.swarm.fake.world import FakeEngine, World

INIT = InitOptions(("10.0.0.0/8",), 24, 4789)


def find(world: World, *names: str, deadline: float = 30) -> bootstrap.ClusterFacts:
    return bootstrap.find_or_init(world.targets(*names), INIT, deadline=deadline, access=world)


def inits(world: World) -> list[str]:
    return [node for node, name, _ in world.calls if name == "swarm_init"]


def test_a_new_swarm_is_initialized_on_the_first_declared_manager_with_its_address(world: World) -> None:
    facts = find(world, "b", "a", "c")
    body = next(detail for _, name, detail in world.calls if name == "swarm_init")
    assert (facts.created, facts.init_node, inits(world)) == (True, "b", ["b"])
    assert body["ListenAddr"] == body["AdvertiseAddr"] == "10.0.0.2:2377"
    assert body["DefaultAddrPool"] == ["10.0.0.0/8"] and not body["ForceNewCluster"]
    assert facts.cluster_id in world.swarms and facts.ca_digest == ca_digest36(world.swarms[facts.cluster_id].pem)


def test_the_subnet_size_is_sent_with_an_address_pool(world: World) -> None:
    """Engines ignore a size without a pool.

    The size applies to each subnet of the pool (moby daemon/libnetwork/cnmallocator/drivers_ipam.go).
    """
    declared = resolved({**MINIMAL, "cluster": {"subnetSize": 26}}).cluster.plain()
    init = InitOptions(tuple(declared["address_pool"]), declared["subnet_size"], declared["data_path_port"])
    bootstrap.find_or_init(world.targets("a"), init, deadline=30, access=world)
    (body,) = [detail for _, name, detail in world.calls if name == "swarm_init"]
    assert (body["DefaultAddrPool"], body["SubnetSize"]) == (["10.0.0.0/8"], 26)


@pytest.mark.parametrize(("first", "address"), [("a", "10.0.9.1"), ("b", "")])
def test_init_uses_the_declared_data_path_address(world: World, first: str, address: str) -> None:
    init = replace(INIT, data_path={"a": "10.0.9.1"})
    bootstrap.find_or_init(world.targets(first), init, deadline=30, access=world)
    (body,) = [detail for _, name, detail in world.calls if name == "swarm_init"]
    assert body["DataPathAddr"] == address


def test_a_second_bootstrap_finds_the_same_swarm(world: World) -> None:
    first = find(world, "a", "b", "c")
    again = find(world, "a", "b", "c")
    assert (again.cluster_id, again.ca_digest, again.created) == (first.cluster_id, first.ca_digest, False)
    assert inits(world) == ["a"]


@pytest.mark.parametrize("survivors", [["b", "c"], ["a", "b"]])
def test_the_swarm_is_found_through_any_reachable_manager(world: World, survivors: list[str]) -> None:
    swarm = world.build(["a", "b", "c"])
    for name in {"a", "b", "c"} - set(survivors):
        world[name].online = False
    facts = find(world, "a", "b", "c")
    assert (facts.cluster_id, facts.created) == (swarm.id, False)
    assert not inits(world)


def test_a_rebuilt_first_manager_does_not_lead_to_a_second_swarm(world: World) -> None:
    swarm = world.build(["a", "b", "c"])
    world.rebuild("a")
    assert find(world, "a", "b", "c").cluster_id == swarm.id
    assert not inits(world)


def test_no_swarm_is_initialized_while_a_declared_manager_is_unreachable(world: World) -> None:
    world["c"].online = False
    with golden.raises(NoManager, "c", "10.0.0.3") as caught:
        find(world, "a", "b", "c")
    assert "10.0.0.1" not in str(caught.value)
    assert not inits(world)


def test_bootstrap_waits_for_a_manager_that_boots_late(world: World) -> None:
    world["c"].online = False
    world.events.append((world.now + 12, lambda: setattr(world["c"], "online", True)))
    assert find(world, "a", "b", "c", deadline=60).created


def test_an_existing_swarm_is_found_without_waiting_for_offline_managers(world: World) -> None:
    world.build(["a", "b", "c"])
    world["c"].online = False
    start = world.now
    find(world, "a", "b", "c", deadline=300)
    assert world.now - start < 10


def test_managers_of_two_swarms_are_named_with_their_swarms(world: World) -> None:
    one, two = world.build(["a"]), world.build(["b"])
    with pytest.raises(SplitDeclaration) as caught:
        find(world, "a", "b", "c")
    text = str(caught.value)
    golden.check(text, "a", "10.0.0.1", f"{one.id}", "b", "10.0.0.2", f"{two.id}")
    assert not inits(world)


def test_a_declared_manager_that_is_a_worker_of_another_swarm_is_a_split_declaration(world: World) -> None:
    world.build(["a"])
    other = world.build(["x"], ["b"])
    with pytest.raises(SplitDeclaration, match=other.id):
        find(world, "a", "b")


def test_a_declared_manager_that_is_a_worker_of_the_same_swarm_is_accepted(world: World) -> None:
    swarm = world.build(["a"], ["b"])
    assert find(world, "b", "a").cluster_id == swarm.id


def test_the_error_names_the_real_manager_if_declared_managers_are_only_workers(world: World) -> None:
    swarm = world.build(["x"], ["a", "b"])
    with golden.raises(ForeignSwarm, f"{swarm.id}", "10.0.0.6"):
        find(world, "a", "b", "c")
    assert not inits(world)


def test_a_swarm_without_quorum_is_not_replaced_by_a_new_one(world: World) -> None:
    swarm = world.build(["a", "b", "c"])
    world["a"].online = world["b"].online = False
    with golden.raises(NoManager, f"{swarm.id}"):
        find(world, "a", "b", "c")
    with pytest.raises(NoManager):
        find(world, "c")
    assert not inits(world)


def test_bootstrap_with_a_locked_manager_suggests_unlock(world: World) -> None:
    world.build(["a"])
    world["a"].state = "locked"
    with pytest.raises(SwarmLocked, match="docker swarm unlock"):
        find(world, "a", "b")
    assert not inits(world)


def test_an_init_that_fails_after_creating_the_swarm_counts_as_successful(world: World) -> None:
    class PartialInitEngine(FakeEngine):
        def swarm_init(self, body: dict[str, object]) -> str:
            super().swarm_init(body)
            raise self._error(500, "could not apply the spec")

    world.engine = lambda target: PartialInitEngine(world, target)
    assert find(world, "a", "b").created
    assert len(world.swarms) == 1


def test_a_failed_init_reports_the_engine_error(world: World) -> None:
    class RefusingEngine(FakeEngine):
        def swarm_init(self, body: dict[str, object]) -> str:
            raise self._error(400, "invalid default address pool")

    world.engine = lambda target: RefusingEngine(world, target)
    with pytest.raises(EngineError, match="invalid default address pool"):
        find(world, "a")


def test_reading_the_cluster_gives_a_verdict_and_the_reason(world: World) -> None:
    swarm = world.build(["a", "b", "c"])
    view = bootstrap.read_cluster(Swarm(world.targets("a", "b", "c"), swarm.id, world))
    assert (view.verdict, view.ca_digest) == ("ok", ca_digest36(swarm.pem))
    assert view.require().cluster_id == swarm.id
    for name in "abc":
        world[name].online = False
    view = bootstrap.read_cluster(Swarm(world.targets("a", "b", "c"), swarm.id, world))
    assert (view.verdict, view.ca_digest, view.facts) == ("unreachable", "", None)
    with pytest.raises(NoManager, match="no answer"):
        view.require()


def test_reading_the_cluster_waits_for_an_election(world: World) -> None:
    swarm = world.build(["a", "b", "c"])
    world.leaderless_until = world.now + 25
    assert bootstrap.read_cluster(Swarm(world.targets("a", "b", "c"), swarm.id, world)).verdict == "ok"


def test_a_swarm_with_a_different_id_counts_as_unreachable(world: World) -> None:
    world.build(["a"])
    view = bootstrap.read_cluster(Swarm(world.targets("a"), "another", world))
    assert view.verdict == "unreachable"
    golden.check(view.detail, "10.0.0.1")


@pytest.mark.parametrize(
    ("declared", "expected"),
    [
        (InitOptions(("10.201.0.0/16",), 24, 4789), "addressPool: [10.0.0.0/8]"),
        (InitOptions(("10.0.0.0/8",), 26, 4789), "subnetSize: 24"),
        (InitOptions(("10.0.0.0/8",), 24, 4790), "dataPathPort: 4789"),
    ],
)
def test_mismatched_init_options_are_refused_with_the_actual_value(
    world: World, declared: InitOptions, expected: str
) -> None:
    world.build(["a", "b", "c"])
    with pytest.raises(SwarmError) as refused:
        bootstrap.find_or_init(world.targets("a", "b", "c"), declared, deadline=10, access=world)
    assert expected in str(refused.value).partition("\n")[0]


def test_undeclared_init_options_are_not_checked(world: World) -> None:
    swarm = world.build(["a"])
    assert bootstrap.find_or_init(world.targets("a"), InitOptions(), deadline=10, access=world).cluster_id == swarm.id
