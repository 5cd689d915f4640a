"""Members that are declared by name, when their hosts get other addresses."""

from __future__ import annotations

import base64
from dataclasses import replace

import pytest

from proxmox_swarm.swarm.engine.access import get_local_swarm_info
from proxmox_swarm.swarm.engine.errors import JoinFailed, PortsClosed, RecoveryRefused
from proxmox_swarm.swarm.engine.leads import leads_from
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.engine.node_view import KEY_LABEL
from proxmox_swarm.swarm.membership import lifecycle, manual_drain, undeclared
from proxmox_swarm.swarm.membership.member import MemberSpec
from proxmox_swarm.swarm.recovery.force_new_cluster import require_own_address
from proxmox_swarm.swarm.recovery.survey import ManagerObservation

NEW = "10.0.0.99"


class Robots:
    """Managers a, b and c, and the named workers d and e."""

    def __init__(self, world):
        self.world, self.store = world, world.build(["a", "b", "c"])
        self.swarm = Swarm(world.targets("a", "b", "c"), self.store.id, world)
        self.states = {}
        for name in "de":
            self.name(name)
            self.up(name)

    def name(self, name):
        key = f"ssh-ed25519 {base64.b64encode(name.encode()).decode()}"
        self.world[name].target = replace(self.world.target(name), host_key=key, dns_name=f"{name}.lab")

    def spec(self, name):
        return MemberSpec(self.world.target(name), "manager" if name in "abc" else "worker", adopted=True)

    def up(self, name):
        last = self.states.get(name)
        self.states[name] = lifecycle.reconcile(self.swarm, self.spec(name), last, join_timeout=60, role_timeout=60)
        return self.states[name].node_id

    def refresh(self, name):
        return lifecycle.observe(self.swarm, self.spec(name), self.states[name].node_id)

    def move(self, name, address, *, reboot=True):
        """A machine that had the address is off, and keeps its last one in the swarm's list."""
        machine, node = self.world[name], self.world.node_of(self.world[name])
        former = machine.target.address
        del self.world.machines[former]
        if other := self.world.machines.get(address):
            other.on, other.target = False, other.target.declared
            self.world.machines["off"] = other
        machine.target, machine.advertises = replace(machine.target, address=address), "" if reboot else former
        self.world.machines[address] = machine
        node.address = node.address if node.in_raft else address
        self.world.pass_time(60)


@pytest.fixture
def robots(world):
    return Robots(world)


def test_the_node_of_a_worker_that_is_off_is_no_ghost_of_the_one_that_has_its_address(robots, world):
    ids = {name: state.node_id for name, state in robots.states.items()}
    robots.move("e", world.target("d").address)
    assert robots.refresh("e").verdict == "ok"
    assert robots.up("e") == ids["e"]
    assert ids["d"] in robots.store.nodes
    assert manual_drain._find_node(robots.swarm, world.target("d"))[1].id == ids["d"]


@pytest.mark.parametrize("named", [False, True])
def test_a_host_that_joins_at_that_address_leaves_that_node_alone(robots, world, named):
    address = world.target("d").address
    del world.machines[address]
    world.add("f", address)
    world.pass_time(60)
    if named:
        robots.name("f")
    robots.up("f")
    assert robots.states["d"].node_id in robots.store.nodes


def test_the_former_node_of_a_worker_is_removed_at_any_address(robots, world):
    former = robots.states.pop("d").node_id
    world.engine(world.target("d")).swarm_leave()
    robots.store.nodes[former].address = NEW
    assert robots.up("d") != former
    assert former not in robots.store.nodes


def test_a_stale_address_is_drift_and_is_repaired_as_the_same_node(robots, world):
    before, former = robots.states["d"].node_id, world.target("d").address
    robots.move("d", NEW, reboot=False)
    found = robots.refresh("d")
    assert (found.verdict, former in found.detail) == ("drifted", True)
    assert robots.up("d") == before
    assert (world.engine(world.target("d")).info().node_address, robots.refresh("d").verdict) == (NEW, "ok")


def test_after_a_failed_repair_the_next_run_joins_a_new_node(robots, world):
    before = robots.states["d"].node_id
    robots.move("d", NEW, reboot=False)
    world.closed = ["7946/tcp"]
    with pytest.raises(PortsClosed):
        robots.up("d")
    world.closed = []
    assert robots.up("d") != before
    assert before not in robots.store.nodes


def test_another_address_of_the_same_host_is_not_stale(robots, world):
    world["d"].detects = NEW
    assert (robots.refresh("d").verdict, robots.states["d"].node_id) == ("ok", robots.up("d"))


@pytest.mark.parametrize("reboot", [False, True])
def test_a_manager_at_another_address_is_refused_and_keeps_its_state(robots, world, reboot):
    robots.name("c")
    robots.up("c")
    former = world.target("c").address
    robots.move("c", NEW, reboot=reboot)
    with pytest.raises(JoinFailed) as caught:
        robots.up("c")
    assert former in caught.value.hint
    assert world["c"].state == "active"


def test_a_manager_that_lost_its_address_is_no_survivor(robots, world):
    def check():
        target = world.target("c")
        require_own_address(ManagerObservation(target, get_local_swarm_info(world, target)), access=world)

    check()
    robots.move("c", NEW, reboot=False)
    with pytest.raises(RecoveryRefused):
        check()


def test_named_workers_are_not_undeclared_although_their_recorded_ids_are_old(robots, world):
    declared = [*(one.address for one in robots.swarm.managers), "d.lab", "e.lab"]
    keys = {node.hostname: node.fingerprint for node in world.engine(world.target("a")).nodes()}
    assert undeclared.find(robots.swarm, [*declared, keys["d"], keys["e"]]) == []
    assert [node["hostname"] for node in undeclared.find(robots.swarm, [*declared, keys["d"]])] == ["e"]


def test_the_managers_know_the_address_of_a_worker_that_is_ready(robots, world):
    robots.move("e", world.target("d").address)
    leads = leads_from(robots.swarm.managers, world)
    assert (leads(world.target("e").declared), leads(world.target("d"))) == ([world.target("e").address], [])
    assert KEY_LABEL not in robots.refresh("e").labels
