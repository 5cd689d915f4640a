"""Inject elections, manager failures and concurrent writers at every call of every operation."""

from __future__ import annotations

import copy
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import pytest

from proxmox_swarm.swarm.cluster import cluster_settings
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.membership import lifecycle, maintenance, manual_drain
from proxmox_swarm.swarm.membership.member import MemberSpec
from tests.unit.swarm.fake.world import FakeEngine, FakeSwarm, World

MANAGERS = ("a", "b", "c", "g", "h")
LABELS = {"storage": "ssd"}
TIMEOUTS = {"join_timeout": 120, "role_timeout": 120}


def _member(role: str, name: str) -> Callable[[World, FakeSwarm], Any]:
    def run(world: World, swarm: FakeSwarm) -> Any:
        spec = MemberSpec(world.target(name), role, labels=LABELS)
        return lifecycle.reconcile(Swarm(world.targets(*MANAGERS), swarm.id, world), spec, **TIMEOUTS)

    return run


def _remove(name: str) -> Callable[[World, FakeSwarm], Any]:
    def run(world: World, swarm: FakeSwarm) -> Any:
        spec = MemberSpec(world.target(name), "manager" if name in MANAGERS else "worker")
        node_id = next(n.id for n in swarm.nodes.values() if n.hostname == name)
        lifecycle.remove(Swarm(world.targets(*MANAGERS), swarm.id, world), spec, node_id, drain_timeout=60)

    return run


def _maintain(name: str) -> Callable[[World, FakeSwarm], Any]:
    def run(world: World, swarm: FakeSwarm) -> Any:
        def restart() -> None:
            world[name].state = "pending"
            world.events.append((world.now + 3, lambda: setattr(world[name], "state", "active")))

        maintenance.restart_engine(
            world.target(name), world.targets(*MANAGERS), restart, drain_timeout=60, back_timeout=60, access=world
        )

    return run


def _settings(world: World, swarm: FakeSwarm) -> Any:
    wanted = {"task_history": 2, "labels": {"site": "one"}}
    return cluster_settings.apply(Swarm(world.targets(*MANAGERS), swarm.id, world), wanted)


def _drain(world: World, swarm: FakeSwarm) -> Any:
    manual_drain.drain(Swarm(world.targets(*MANAGERS), swarm.id, world), world.target("d"), "new fan", timeout=60)


def _undrain(world: World, swarm: FakeSwarm) -> Any:
    manual_drain.undrain(Swarm(world.targets(*MANAGERS), swarm.id, world), world.target("drained"), "active")


OPERATIONS: dict[str, Callable[[World, FakeSwarm], Any]] = {
    "join a worker": _member("worker", "new"),
    "join a manager": _member("manager", "new"),
    "rejoin where a ghost manager is left": _member("manager", "rebuilt"),
    "label": _member("worker", "d"),
    "promote": _member("manager", "d"),
    "demote": _member("worker", "h"),
    "remove a worker": _remove("e"),
    "remove a manager": _remove("g"),
    "restart a worker's engine": _maintain("d"),
    "restart a manager's engine": _maintain("c"),
    "settings": _settings,
    "drain by hand": _drain,
    "undrain": _undrain,
}


@dataclass
class Scenario:
    """Five managers and three workers, and one operation on them."""

    world: World
    swarm: FakeSwarm
    operate: Callable[[World, FakeSwarm], Any]

    def run(self) -> None:
        self.operate(self.world, self.swarm)

    def result(self) -> Any:
        """Return each node's spec and Raft membership by host name, the swarm settings, and each engine's state."""
        nodes = sorted((n.hostname, copy.deepcopy(n.spec), n.in_raft) for n in self.swarm.nodes.values())
        engines = {m.target.node: (m.state, m.certificate and m.certificate[2]) for m in self.world.machines.values()}
        return nodes, self.swarm.spec, engines


def new_scenario(operation: str) -> Scenario:
    world = World([*MANAGERS, "d", "e", "drained", "new", "rebuilt"])
    ghost = ["rebuilt"] if "ghost" in operation else []
    swarm = world.build([*MANAGERS, *ghost], ["d", "e", "drained"])
    world.rebuild("rebuilt")
    for name in ("d", "e"):
        world.node_of(world[name]).tasks = [{"ID": name, "ServiceID": "web", "Status": {"State": "running"}, "ends": 1}]
    world.node_of(world["drained"]).spec.update(Availability="drain", Labels={manual_drain.LABEL: "new fan"})
    world.pass_time(20)
    world.calls.clear()
    return Scenario(world, swarm, OPERATIONS[operation])


def undisturbed(operation: str) -> tuple[Any, list[tuple[str, str]]]:
    baseline = new_scenario(operation)
    baseline.run()
    return baseline.result(), [(node, call) for node, call, _ in baseline.world.calls]


def at_call(world: World, number: int, action: Callable[[str], None]) -> None:
    """Run ``action`` just before call ``number``, with the name of the called node."""
    count = [0]

    def on_call(node: str, _: str) -> None:
        count[0] += 1
        if count[0] == number:
            action(node)

    world.on_call = on_call


@pytest.mark.parametrize("operation", OPERATIONS)
def test_an_operation_tolerates_an_election_at_any_call(operation: str) -> None:
    expected, calls = undisturbed(operation)
    for number in range(1, len(calls) + 1):
        disturbed = new_scenario(operation)
        world = disturbed.world
        at_call(world, number, lambda _, w=world: setattr(w, "leaderless_until", w.now + 8))
        disturbed.run()
        assert disturbed.result() == expected, (number, calls[number - 1])


@pytest.mark.parametrize("operation", OPERATIONS)
def test_an_operation_tolerates_a_manager_failure_at_any_call(operation: str) -> None:
    """The called manager loses power, and the operation continues through the other managers."""
    expected, calls = undisturbed(operation)
    subject = {"remove a manager": "g", "restart a manager's engine": "c", "demote": "h"}.get(operation)
    for number, (node, call) in enumerate(calls, 1):
        if node not in MANAGERS or node == subject:
            continue
        disturbed = new_scenario(operation)
        world = disturbed.world
        at_call(world, number, lambda name, w=world: setattr(w[name], "online", False))
        disturbed.run()
        assert disturbed.result() == expected, (number, node, call)


@pytest.mark.parametrize("operation", OPERATIONS)
def test_an_operation_retries_version_conflicts(operation: str) -> None:
    expected, _ = undisturbed(operation)
    disturbed = new_scenario(operation)
    disturbed.world.sequence_errors = 5
    disturbed.run()
    assert disturbed.result() == expected


class ConcurrentWriterEngine(FakeEngine):
    """An engine on which another client writes between the product's read and its write."""

    def node(self, node_id: str):
        seen = super().node(node_id)
        node = self.world.swarm_of(self.world.reach(self.target)).nodes[node_id]
        if node.spec["Labels"].get("by") != "hand":
            node.spec["Labels"] = {**node.spec["Labels"], "by": "hand"}
            node.version += 1
        return seen

    def swarm_inspect(self):
        seen = super().swarm_inspect()
        swarm = self.world.swarm_of(self.world.reach(self.target))
        if swarm.spec["Raft"]["SnapshotInterval"] != 77:
            swarm.spec["Raft"]["SnapshotInterval"] = 77
            swarm.version += 1
        return seen


@pytest.mark.parametrize(
    ("operation", "name"),
    [
        ("restart a worker's engine", "d"),
        ("restart a manager's engine", "c"),
        ("drain by hand", "d"),
        ("undrain", "drained"),
    ],
)
def test_a_concurrently_added_label_is_kept(operation: str, name: str) -> None:
    scenario = new_scenario(operation)
    scenario.world.engine = lambda target: ConcurrentWriterEngine(scenario.world, target)
    scenario.run()
    assert scenario.world.node_of(scenario.world[name]).spec["Labels"]["by"] == "hand"


def test_a_manual_label_is_kept_by_a_role_change_and_then_replaced_by_declared_labels(world: World) -> None:
    swarm = world.build(["a", "b", "c"], ["d"])
    roles = []

    class RecordingEngine(ConcurrentWriterEngine):
        def node_update(self, node_id: str, version: int, spec: dict[str, Any]) -> None:
            super().node_update(node_id, version, spec)
            roles.append((spec["Role"], dict(spec["Labels"])))

    world.engine = lambda target: RecordingEngine(world, target)
    spec = MemberSpec(world.target("d"), "manager", labels=LABELS)
    lifecycle.reconcile(Swarm(world.targets("a", "b", "c"), swarm.id, world), spec, **TIMEOUTS)
    assert roles == [("manager", {"by": "hand"}), ("manager", {**LABELS, "proxmox-swarm.node": "d"})]


def test_a_concurrent_change_to_an_undeclared_swarm_setting_is_kept(world: World) -> None:
    swarm = world.build(["a", "b", "c"])
    world.engine = lambda target: ConcurrentWriterEngine(world, target)
    applied = cluster_settings.apply(Swarm(world.targets("a", "b"), swarm.id, world), {"task_history": 2})
    assert applied == {"task_history": 2}
    assert swarm.spec["Raft"]["SnapshotInterval"] == 77
    assert swarm.spec["Orchestration"]["TaskHistoryRetentionLimit"] == 2
