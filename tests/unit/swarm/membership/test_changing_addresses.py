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


class Cluster:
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
        """Change a machine's address. Any previous owner goes offline, and the swarm still lists it at that address."""
        machine, node = self.world[name], self.world.node_of(self.world[name])
        former = machine.target.address
        del self.world.machines[former]
        if other := self.world.machines.get(address):
            other.online, other.target = False, other.target.declared
            self.world.machines["off"] = other
        machine.target, machine.advertised_address = replace(machine.target, address=address), "" if reboot else former
        self.world.machines[address] = machine
        node.address = node.address if node.in_raft else address
        self.world.pass_time(60)


@pytest.fixture
def cluster(world):
    return Cluster(world)


def test_an_offline_worker_is_not_a_ghost_when_another_worker_gets_its_address(cluster, world):
    ids = {name: state.node_id for name, state in cluster.states.items()}
    cluster.move("e", world.target("d").address)
    assert cluster.refresh("e").verdict == "ok"
    assert cluster.up("e") == ids["e"]
    assert ids["d"] in cluster.store.nodes
    assert manual_drain._find_node(cluster.swarm, world.target("d"))[1].id == ids["d"]


@pytest.mark.parametrize("named", [False, True])
def test_joining_at_the_address_of_an_offline_worker_does_not_remove_that_worker(cluster, world, named):
    address = world.target("d").address
    del world.machines[address]
    world.add("f", address)
    world.pass_time(60)
    if named:
        cluster.name("f")
    cluster.up("f")
    assert cluster.states["d"].node_id in cluster.store.nodes


def test_the_former_node_of_a_worker_is_removed_at_any_address(cluster, world):
    former = cluster.states.pop("d").node_id
    world.engine(world.target("d")).swarm_leave()
    cluster.store.nodes[former].address = NEW
    assert cluster.up("d") != former
    assert former not in cluster.store.nodes


def test_a_stale_address_is_drift_and_is_repaired_as_the_same_node(cluster, world):
    before, former = cluster.states["d"].node_id, world.target("d").address
    cluster.move("d", NEW, reboot=False)
    found = cluster.refresh("d")
    assert (found.verdict, former in found.detail) == ("drifted", True)
    assert cluster.up("d") == before
    assert (world.engine(world.target("d")).info().node_address, cluster.refresh("d").verdict) == (NEW, "ok")


def test_after_a_failed_repair_the_next_run_joins_a_new_node(cluster, world):
    before = cluster.states["d"].node_id
    cluster.move("d", NEW, reboot=False)
    world.closed = ["7946/tcp"]
    with pytest.raises(PortsClosed):
        cluster.up("d")
    world.closed = []
    assert cluster.up("d") != before
    assert before not in cluster.store.nodes


def test_another_address_of_the_same_host_is_not_stale(cluster, world):
    world["d"].detected_address = NEW
    assert (cluster.refresh("d").verdict, cluster.states["d"].node_id) == ("ok", cluster.up("d"))


@pytest.mark.parametrize("reboot", [False, True])
def test_a_manager_at_another_address_is_refused_and_keeps_its_state(cluster, world, reboot):
    cluster.name("c")
    cluster.up("c")
    former = world.target("c").address
    cluster.move("c", NEW, reboot=reboot)
    with pytest.raises(JoinFailed) as caught:
        cluster.up("c")
    assert former in caught.value.hint
    assert world["c"].state == "active"


def test_recovery_refuses_a_manager_that_lost_its_address(cluster, world):
    def check():
        target = world.target("c")
        require_own_address(ManagerObservation(target, get_local_swarm_info(world, target)), access=world)

    check()
    cluster.move("c", NEW, reboot=False)
    with pytest.raises(RecoveryRefused):
        check()


def test_named_workers_are_not_undeclared_although_their_recorded_ids_are_old(cluster, world):
    declared = [*(one.address for one in cluster.swarm.managers), "d.lab", "e.lab"]
    keys = {node.hostname: node.fingerprint for node in world.engine(world.target("a")).nodes()}
    assert undeclared.find(cluster.swarm, [*declared, keys["d"], keys["e"]]) == []
    assert [node["hostname"] for node in undeclared.find(cluster.swarm, [*declared, keys["d"]])] == ["e"]


def test_the_managers_know_the_address_of_a_worker_that_is_ready(cluster, world):
    cluster.move("e", world.target("d").address)
    leads = leads_from(cluster.swarm.managers, world)
    assert (leads(world.target("e").declared), leads(world.target("d"))) == ([world.target("e").address], [])
    assert KEY_LABEL not in cluster.refresh("e").labels
