"""An adopted member keeps its existing labels, and only declared labels are checked for drift."""

from __future__ import annotations

from dataclasses import replace

import pytest

from proxmox_swarm.swarm.engine.errors import JoinFailed
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.membership.lifecycle import observe, reconcile
from proxmox_swarm.swarm.membership.member import MemberSpec, MemberState
from proxmox_swarm.swarm.status import collect
from proxmox_swarm.swarm.status.report import ExpectedNode
from tests import golden
from tests.unit.swarm.fake.world import World

TIMEOUTS = {"join_timeout": 60, "role_timeout": 60}
EXISTING_LABELS = {"rack": "a1", "storage": "hdd"}
NAME = {"proxmox-swarm.node": "d"}


class Adopted:
    """Worker ``d`` of a swarm, with manually set labels."""

    def __init__(self, world: World) -> None:
        self.world = world
        self.swarm = world.build(["a", "b", "c"], ["d"])
        world.node_of(world["d"]).spec["Labels"] = dict(EXISTING_LABELS)
        self.spec = MemberSpec(world.target("d"), "worker", labels={"storage": "ssd"}, adopted=True)

    @property
    def managers(self) -> list:
        return self.world.targets("a", "b", "c")

    @property
    def labels(self) -> dict[str, str]:
        return self.world.node_of(self.world["d"]).spec["Labels"]

    def adopt(self) -> MemberState:
        return reconcile(Swarm(self.managers, self.swarm.id, self.world), self.spec, **TIMEOUTS)

    def observe(self, last: MemberState) -> MemberState:
        return observe(Swarm(self.managers, self.swarm.id, self.world), self.spec, last.node_id, last=last)


@pytest.fixture
def adopted(world: World) -> Adopted:
    return Adopted(world)


def test_adoption_merges_declared_labels_over_existing_labels(adopted: Adopted) -> None:
    state = adopted.adopt()
    assert adopted.labels == {"rack": "a1", "storage": "ssd", **NAME}
    assert state.labels == {"storage": "ssd"}
    again = adopted.observe(state)
    assert (again.verdict, again.detail, again.labels) == ("ok", "", state.labels)


def test_a_member_that_is_not_adopted_has_only_the_declared_labels(adopted: Adopted) -> None:
    adopted.spec = replace(adopted.spec, adopted=False)
    adopted.adopt()
    assert adopted.labels == {"storage": "ssd", **NAME}


def test_only_declared_labels_are_checked_for_drift(adopted: Adopted) -> None:
    state = adopted.adopt()
    adopted.labels["by"] = "hand"
    assert adopted.observe(state).verdict == "ok"
    adopted.labels["storage"] = "tape"
    found = adopted.observe(state)
    assert (found.verdict, found.labels) == ("drifted", {"storage": "tape"})
    del adopted.labels["storage"]
    assert adopted.observe(state).verdict == "drifted"
    reconcile(Swarm(adopted.managers, adopted.swarm.id, adopted.world), adopted.spec, state, **TIMEOUTS)
    assert adopted.labels == {"rack": "a1", "storage": "ssd", "by": "hand", **NAME}


def test_a_label_that_is_no_longer_declared_is_removed_and_existing_labels_are_kept(adopted: Adopted) -> None:
    state = adopted.adopt()
    adopted.spec = replace(adopted.spec, labels={"zone": "b"}, undeclared=("storage",))
    reconcile(Swarm(adopted.managers, adopted.swarm.id, adopted.world), adopted.spec, state, **TIMEOUTS)
    assert adopted.labels == {"rack": "a1", "zone": "b", **NAME}


def test_adoption_does_not_update_a_node_that_already_matches(adopted: Adopted) -> None:
    adopted.labels.update(NAME, storage="ssd")
    version = adopted.world.node_of(adopted.world["d"]).version
    adopted.adopt()
    assert adopted.world.node_of(adopted.world["d"]).version == version


def test_a_member_that_advertises_another_address_is_refused(adopted: Adopted) -> None:
    other = replace(adopted.spec.target, address="10.9.9.9")
    adopted.world.machines["10.9.9.9"] = adopted.world["d"]  # also reachable at this address
    adopted.spec = replace(adopted.spec, target=other)
    with golden.raises(JoinFailed, "10.0.0.4", "10.9.9.9") as refused:
        adopted.adopt()
    golden.check(refused.value, "d", "10.9.9.9", "10.0.0.4")


@pytest.mark.parametrize(("is_adopted", "verdict"), [(True, "ok"), (False, "drifted")])
def test_status_ignores_extra_labels_only_on_adopted_nodes(adopted: Adopted, is_adopted: bool, verdict: str) -> None:
    adopted.adopt()
    target = adopted.spec.target
    node = ExpectedNode("d", target.address, "pve01", 104, "worker", "active", {"storage": "ssd"}, target)
    managers = [ExpectedNode(t.node, t.address, "pve01", None, "manager", "active", {}, t) for t in adopted.managers]
    status = collect.look([*managers, replace(node, adopted=is_adopted)], adopted.swarm.id, access=adopted.world)
    assert {one.name: one.verdict for one in status.nodes} == {"a": "ok", "b": "ok", "c": "ok", "d": verdict}
