"""Every combination of engine state and member operation."""

from __future__ import annotations

import copy
from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Any

import pytest

from proxmox_swarm.swarm.engine.errors import (
    DrainTimeout,
    ForeignSwarm,
    JoinFailed,
    OperationError,
    PortsClosed,
    QuorumAtRisk,
    SwarmLocked,
)
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.engine.ports import PortSpec
from proxmox_swarm.swarm.membership import lifecycle
from proxmox_swarm.swarm.membership.member import MemberSpec, MemberState
from proxmox_swarm.swarm.objects import network_spec
from tests import golden
from tests.unit.swarm.fake.world import FakeEngine, FakeSwarm, World

MANAGERS = ("a", "b", "c")
LABELS = {"storage": "ssd"}
#: Calls that change nothing. An unlock with the wrong key has no effect.
READS = {"info", "nodes", "node", "swarm_inspect", "swarm_unlock_key", "swarm_unlock"}


@dataclass(frozen=True)
class Case:
    """The setup of a node state, and the expected result of each operation."""

    name: str
    arrange: Callable[[World, str], None]
    verdict: str
    join: type[OperationError] | None = None
    rejoins: bool = False


def unchanged(world: World, name: str) -> None:
    pass


def leaves(world: World, name: str) -> None:
    machine = world[name]
    machine.state, machine.certificate = "inactive", None
    world.pass_time(20)


def rebuilt(world: World, name: str) -> None:
    world.rebuild(name)


def just_rebuilt(world: World, name: str) -> None:
    """Rebuild so quickly that the swarm still lists the old node as ready."""
    world.rebuild(name)
    world.pass_time(1)


def removed(world: World, name: str) -> None:
    _, node_id, _ = world[name].certificate
    node = world.swarm_of(world[name]).nodes.pop(node_id)
    node.in_raft = False


def removed_and_restarted(world: World, name: str) -> None:
    removed(world, name)
    world[name].state = "pending"


def removed_and_in_error(world: World, name: str) -> None:
    removed(world, name)
    world[name].state = "error"


def manages_own_swarm(world: World, name: str) -> None:
    leaves(world, name)
    world.build([name])


def joins_another_swarm(world: World, name: str) -> None:
    leaves(world, name)
    world.build(["x"], [name])


def restarting(world: World, name: str) -> None:
    world[name].state = "pending"
    world.events.append((world.now + 30, lambda: setattr(world[name], "state", "active")))


def expired(world: World, name: str) -> None:
    world[name].state, world[name].expired = "error", True


def in_error(world: World, name: str) -> None:
    world[name].state = "error"
    world.pass_time(20)


def restarted_by_itself(world: World, name: str) -> None:
    """The engine has recovered, but still reports the state "error" without a message."""
    world[name].restarted = True


def enable_autolock(world: World) -> None:
    engine = world.engine(world.target("a"))
    swarm = engine.swarm_inspect()
    engine.swarm_update(swarm.version, {**swarm.raw_spec, "EncryptionConfig": {"AutoLockManagers": True}})
    world.pass_time(1)


def locked(world: World, name: str) -> None:
    enable_autolock(world)
    world[name].lock = world.swarm_of(world[name]).unlock_key  # a locked worker is a recently demoted manager
    world.restart(name)


def locked_with_an_older_key(world: World, name: str) -> None:
    locked(world, name)
    world[name].lock = "SWMKEY-1-older"


def duplicate_identity(world: World, name: str) -> None:
    """Give the engine a certificate for a manager's node, so that two engines share one identity."""
    cluster, _, role = world[name].certificate
    world.pass_time(60)
    world[name].certificate = (cluster, world["a"].certificate[1], role)
    world.pass_time(20)


def edited(world: World, name: str) -> None:
    node = world.node_of(world[name])
    node.spec["Availability"], node.spec["Labels"] = "drain", {"by": "hand"}


def conflicts(world: World, name: str) -> None:
    edited(world, name)
    world.sequence_errors = 4


CASES = [
    Case("as declared", unchanged, "ok"),
    Case("restarted by itself", restarted_by_itself, "ok"),
    Case("edited by hand", edited, "drifted"),
    Case("edited, with conflicting writers", conflicts, "drifted"),
    Case("left", leaves, "left", rejoins=True),
    Case("rebuilt long ago", rebuilt, "rebuilt", rejoins=True),
    Case("rebuilt a moment ago", just_rebuilt, "rebuilt", rejoins=True),
    Case("removed by hand", removed, "removed", rejoins=True),
    Case("removed while it was off", removed_and_restarted, "removed", rejoins=True),
    Case("removed, in error", removed_and_in_error, "removed", rejoins=True),
    Case("in another member's name", duplicate_identity, "removed", rejoins=True),
    Case("starting", restarting, "pending"),
    Case("in error", in_error, "error", rejoins=True),
    Case("its certificate is over", expired, "error", rejoins=True),
    Case("manager of its own swarm", manages_own_swarm, "foreign", join=ForeignSwarm),
    Case("worker of another swarm", joins_another_swarm, "foreign", join=ForeignSwarm),
    Case("locked", locked, "locked"),
    Case("locked with an older key", locked_with_an_older_key, "locked", join=SwarmLocked),
    Case("off", lambda world, name: setattr(world[name], "online", False), "unreachable", join=OperationError),
]


@dataclass
class Scenario:
    world: World
    swarm: FakeSwarm
    name: str
    spec: MemberSpec
    last: MemberState

    def others(self) -> list[Any]:
        address = self.spec.target.address
        return sorted(
            (n.id, copy.deepcopy(n.spec), n.in_raft) for n in self.swarm.nodes.values() if n.address != address
        )

    def own(self) -> list[Any]:
        return [n for n in self.swarm.nodes.values() if n.address == self.spec.target.address]


@pytest.fixture(params=["manager", "worker"])
def role(request: pytest.FixtureRequest) -> str:
    return request.param


@pytest.fixture(params=CASES, ids=lambda case: case.name)
def case(request: pytest.FixtureRequest) -> Case:
    return request.param


@pytest.fixture
def scenario(world: World, role: str, case: Case) -> Scenario:
    swarm = world.build(["a", "b", "c"], ["d", "e"])
    name = "c" if role == "manager" else "e"
    spec = MemberSpec(world.target(name), role, "active", LABELS)
    world.node_of(world[name]).spec["Labels"] = {**LABELS, "proxmox-swarm.node": name}
    machine = world[name]
    last = MemberState("ok", "", machine.certificate[1], role, "active", dict(LABELS), machine.engine_id)
    case.arrange(world, name)
    return Scenario(world, swarm, name, spec, last)


def manager_targets(scenario: Scenario) -> list[Any]:
    return scenario.world.targets(*MANAGERS)


def test_observe_gives_the_verdict_and_changes_nothing(scenario: Scenario, case: Case) -> None:
    before = scenario.others(), copy.deepcopy(scenario.own())
    scenario.world.calls.clear()
    state = lifecycle.observe(
        Swarm(manager_targets(scenario), scenario.swarm.id, scenario.world),
        scenario.spec,
        scenario.last.node_id,
        last=scenario.last,
    )
    assert (state.verdict, bool(state.detail)) == (case.verdict, case.verdict != "ok")
    assert (scenario.others(), scenario.own()) == before
    assert {name for _, name, _ in scenario.world.calls} <= {"info", "nodes", "node", "swarm_inspect"}
    if case.verdict in ("unreachable", "left", "rebuilt", "removed", "foreign", "locked"):
        assert state.role == scenario.last.role, "the last known value is kept"


@pytest.mark.parametrize("operation", ["reconcile", "converge"])
def test_reconcile_produces_the_declared_member_or_changes_nothing(
    scenario: Scenario, case: Case, operation: str
) -> None:
    others = scenario.others()
    scenario.world.calls.clear()

    def run() -> MemberState:
        common = {"join_timeout": 120, "role_timeout": 120}
        if operation == "converge":
            return lifecycle.reconcile(
                Swarm(manager_targets(scenario), scenario.swarm.id, scenario.world),
                scenario.spec,
                scenario.last,
                **common,
            )
        return lifecycle.reconcile(
            Swarm(manager_targets(scenario), scenario.swarm.id, scenario.world), scenario.spec, **common
        )

    # Workers have no lock. A locked one has missed its demotion, and must not become a manager again.
    demoted = case.verdict == "locked" and scenario.spec.role == "worker"
    if case.join is not None and not demoted:
        with pytest.raises(case.join) as caught:
            run()
        assert scenario.spec.target.node in str(caught.value).splitlines()[0]
        writes = {name for _, name, _ in scenario.world.calls} - READS
        assert not writes
        return
    state = run()
    machine = scenario.world[scenario.name]
    assert (state.verdict, state.role, state.availability, state.labels) == ("ok", scenario.spec.role, "active", LABELS)
    assert [n.id for n in scenario.own()] == [state.node_id] == [machine.certificate[1]], (
        "no stale node remains at its address"
    )
    node = scenario.swarm.nodes[state.node_id]
    assert (node.spec["Role"], node.spec["Availability"]) == (scenario.spec.role, "active")
    assert node.spec["Labels"] == {**LABELS, "proxmox-swarm.node": scenario.spec.target.node}
    assert node.in_raft is (scenario.spec.role == "manager")
    assert sum(n.in_raft for n in scenario.swarm.nodes.values()) == 3, "Raft has no stale member"
    assert scenario.others() == others
    rejoins = case.rejoins or demoted
    assert (state.node_id != scenario.last.node_id) is rejoins
    joins = [detail for _, name, detail in scenario.world.calls if name == "swarm_join"]
    assert [body["Availability"] for body in joins] == ["drain"] * rejoins
    assert "SWMTKN" not in repr(state)
    again = len(scenario.world.calls)
    assert run() == state
    writes = {name for _, name, _ in scenario.world.calls[again:]} - {
        "info",
        "nodes",
        "node",
        "swarm_inspect",
        "services",
    }
    assert not writes, "a second run changes nothing"


def test_remove_deletes_the_node_and_keeps_the_others(scenario: Scenario, case: Case) -> None:
    others = scenario.others()
    other_swarms = {
        key: copy.deepcopy(swarm.nodes) for key, swarm in scenario.world.swarms.items() if key != scenario.swarm.id
    }

    def run() -> None:
        lifecycle.remove(
            Swarm(manager_targets(scenario), scenario.swarm.id, scenario.world),
            scenario.spec,
            scenario.last.node_id,
            drain_timeout=30,
        )

    run()
    assert not scenario.own()
    assert scenario.others() == others
    machine = scenario.world[scenario.name]
    if case.verdict == "foreign":
        assert machine.state == "active", "it must stay in the other swarm"
    elif case.verdict != "unreachable":
        assert machine.state == "inactive"
    assert {k: s.nodes for k, s in scenario.world.swarms.items() if k != scenario.swarm.id} == other_swarms
    run()
    assert scenario.others() == others


def test_a_node_joins_drained_then_gets_labels_and_availability_in_one_step(world: World) -> None:
    swarm = world.build(["a"])
    spec = MemberSpec(world.target("d"), "worker", "pause", LABELS)
    lifecycle.reconcile(Swarm(world.targets("a"), swarm.id, world), spec, join_timeout=60, role_timeout=60)
    writes = [(name, detail) for _, name, detail in world.calls if name in ("swarm_join", "node_update")]
    assert [name for name, _ in writes] == ["swarm_join", "node_update"]
    assert writes[0][1]["Availability"] == "drain"
    assert writes[1][1][1] == {
        "Role": "worker",
        "Availability": "pause",
        "Labels": {**LABELS, "proxmox-swarm.node": "d"},
    }


def test_a_join_uses_and_probes_the_declared_data_path_address(world: World) -> None:
    swarm = world.build(["a"])
    probed: list[PortSpec] = []
    world.closed_ports = lambda *args: probed.append(args[3]) or []  # type: ignore[method-assign,func-returns-value]
    spec = MemberSpec(world.target("d"), "worker", data_path="10.0.9.4")
    lifecycle.reconcile(Swarm(world.targets("a"), swarm.id, world), spec, join_timeout=60, role_timeout=60)
    (body,) = [detail for _, name, detail in world.calls if name == "swarm_join"]
    assert (body["DataPathAddr"], body["AdvertiseAddr"]) == ("10.0.9.4", "10.0.0.4:2377")
    assert probed == [PortSpec(manager=False, data_path_port=4789, data_path="10.0.9.4")]


def test_promotion_and_demotion_wait_for_raft_and_the_certificate(world: World) -> None:
    swarm = world.build(["a", "b", "c"], ["d"])
    spec = MemberSpec(world.target("d"), "manager")
    lifecycle.reconcile(Swarm(world.targets("a", "b", "c"), swarm.id, world), spec, join_timeout=60, role_timeout=60)
    node = world.node_of(world["d"])
    assert node.in_raft and world["d"].certificate[2] == "manager"
    spec = MemberSpec(world.target("d"), "worker")
    lifecycle.reconcile(Swarm(world.targets("a", "b", "d"), swarm.id, world), spec, join_timeout=60, role_timeout=60)
    assert not node.in_raft and world["d"].certificate[2] == "worker"


def test_tasks_that_do_not_end_stop_a_removal_before_the_node_leaves(world: World) -> None:
    swarm = world.build(["a"], ["d"])
    node = world.node_of(world["d"])
    node.tasks = [{"ID": "t1", "ServiceID": "web", "Status": {"State": "running"}}]
    with pytest.raises(DrainTimeout, match="web"):
        lifecycle.remove(
            Swarm(world.targets("a"), swarm.id, world),
            MemberSpec(world.target("d"), "worker"),
            node.id,
            drain_timeout=5,
        )
    assert world["d"].state == "active" and node.spec["Availability"] == "active"
    node.tasks[0]["ends"] = True
    node.spec["Availability"] = "active"
    lifecycle.remove(
        Swarm(world.targets("a"), swarm.id, world), MemberSpec(world.target("d"), "worker"), node.id, drain_timeout=5
    )
    assert world["d"].state == "inactive"


@pytest.mark.parametrize("state", ["new", "pending"])
def test_a_task_that_was_never_assigned_does_not_stop_a_removal(world: World, state: str) -> None:
    swarm = world.build(["a"], ["d"])
    node = world.node_of(world["d"])
    node.tasks = [{"ID": "t1", "ServiceID": "web", "DesiredState": "shutdown", "Status": {"State": state}}]
    lifecycle.remove(
        Swarm(world.targets("a"), swarm.id, world), MemberSpec(world.target("d"), "worker"), node.id, drain_timeout=5
    )
    assert world["d"].state == "inactive"


def test_removal_does_not_wait_for_tasks_of_a_machine_that_just_failed(world: World) -> None:
    """The swarm lists the node as ready for a few more seconds, and its tasks as running for a day."""
    swarm = world.build(["a"], ["d"])
    node = world.node_of(world["d"])
    node.tasks = [{"ID": "t1", "ServiceID": "web", "Status": {"State": "running"}, "ends": True}]
    world["d"].online = False
    start_time = world.now
    lifecycle.remove(
        Swarm(world.targets("a"), swarm.id, world), MemberSpec(world.target("d"), "worker"), node.id, drain_timeout=600
    )
    assert node.id not in swarm.nodes
    assert world.now - start_time < 30


def test_a_token_rotated_between_reading_and_using_it_is_read_again(world: World) -> None:
    swarm = world.build(["a"])
    engine = world.engine
    rotated = []

    class Rotating(type(engine(world.target("d")))):
        def swarm_join(self, body: dict[str, Any]) -> None:
            if not rotated:
                rotated.append(True)
                swarm.secrets["worker"] = "n" * 25
            super().swarm_join(body)

    world.engine = lambda target: Rotating(world, target)
    spec = MemberSpec(world.target("d"), "worker")
    state = lifecycle.reconcile(Swarm(world.targets("a"), swarm.id, world), spec, join_timeout=60, role_timeout=60)
    assert state.verdict == "ok" and rotated


def test_a_failed_join_reports_the_engine_error_without_the_token(world: World) -> None:
    swarm = world.build(["a"])

    class Refusing(type(world.engine(world.target("d")))):
        def swarm_join(self, body: dict[str, Any]) -> None:
            raise self._error(500, f"remote CA does not match fingerprint, token {body['JoinToken']}")

    original_engine = world.engine
    world.engine = lambda t: Refusing(world, t) if t.node == "d" else original_engine(t)
    with pytest.raises(JoinFailed, match="fingerprint") as caught:
        lifecycle.reconcile(
            Swarm(world.targets("a"), swarm.id, world),
            MemberSpec(world.target("d"), "worker"),
            join_timeout=60,
            role_timeout=60,
        )
    assert "m" * 25 not in str(caught.value) and "w" * 25 not in str(caught.value)


@pytest.mark.parametrize(("busy_checks", "restarts"), [(4, 0), (12, 1), (99, 1)])
def test_a_join_waits_for_dockerd_to_release_its_ports_and_then_restarts_it(
    world: World, busy_checks: int, restarts: int
) -> None:
    swarm = world.build(["a"])
    held = ["7946/tcp on d itself: Address already in use", "7946/udp on d itself: Address already in use"]
    tries: list[list[str]] = [held] * busy_checks
    restarted: list[str] = []
    world.closed_ports = lambda *_: tries.pop() if tries else []  # type: ignore[method-assign]
    world.stop_engine = lambda target: restarted.append(target.node)  # type: ignore[method-assign]

    def join() -> MemberState:
        spec = MemberSpec(world.target("d"), "worker")
        return lifecycle.reconcile(Swarm(world.targets("a"), swarm.id, world), spec, join_timeout=60, role_timeout=60)

    if busy_checks < 99:
        assert join().verdict == "ok"
    else:
        with pytest.raises(PortsClosed) as failed:
            join()
        assert "ss -tulpn" in failed.value.hint
        golden.check(failed.value, "7946/tcp", without=["firewall", "firewalls"])
    assert restarted == ["d"] * restarts


@pytest.mark.parametrize("encrypted", [True, False])
def test_esp_is_probed_if_the_swarm_has_encrypted_networks(world: World, encrypted: bool) -> None:
    swarm = world.build(["a"])
    fields = network_spec.network_fields({"encrypted": encrypted})
    world.engine(world.target("a")).make("networks", network_spec.request_body("payments", fields))
    probed: list[PortSpec] = []
    world.closed_ports = lambda *args: probed.append(args[3]) or []  # type: ignore[method-assign,func-returns-value]
    spec = MemberSpec(world.target("d"), "worker")
    lifecycle.reconcile(Swarm(world.targets("a"), swarm.id, world), spec, join_timeout=60, role_timeout=60)
    assert [ports.encrypted for ports in probed] == [encrypted]


def test_closed_ports_stop_a_join_before_it_begins(world: World) -> None:
    swarm = world.build(["a"])
    world.closed = ["2377/tcp d → a: no answer", "4789/udp a → d: no answer"]
    with pytest.raises(OperationError, match=r"2377/tcp d → a.*4789/udp a → d"):
        lifecycle.reconcile(
            Swarm(world.targets("a"), swarm.id, world),
            MemberSpec(world.target("d"), "worker"),
            join_timeout=60,
            role_timeout=60,
        )
    assert world["d"].state == "inactive"
    assert not [name for _, name, _ in world.calls if name == "swarm_join"]


def test_the_last_manager_never_leaves(world: World) -> None:
    swarm = world.build(["a"], ["d"])
    spec = MemberSpec(world.target("a"), "manager")
    node_id = world["a"].certificate[1]
    with golden.raises(QuorumAtRisk):
        lifecycle.remove(Swarm(world.targets("a"), swarm.id, world), spec, node_id, drain_timeout=5)
    worker = MemberSpec(world.target("d"), "worker")
    lifecycle.remove(Swarm(world.targets("a"), swarm.id, world), worker, world["d"].certificate[1], drain_timeout=5)
    with pytest.raises(QuorumAtRisk):
        lifecycle.remove(Swarm(world.targets("a"), swarm.id, world), spec, node_id, drain_timeout=5)
    assert world["a"].state == "active"


def test_an_unreachable_host_that_the_swarm_lists_as_ready_is_not_removed(world: World) -> None:
    swarm = world.build(["a"], ["d"])
    node_id = world["d"].certificate[1]
    reach = world.reach

    def cut(target: Any) -> Any:
        if target.node == "d":
            raise OperationError("connecting", target="d", cause="no answer")
        return reach(target)

    world.reach = cut
    with golden.raises(OperationError):
        lifecycle.remove(
            Swarm(world.targets("a"), swarm.id, world),
            MemberSpec(world.target("d"), "worker"),
            node_id,
            drain_timeout=5,
        )
    assert node_id in swarm.nodes


@pytest.mark.parametrize("wait", [1, 60])  # while the ghost is still listed as ready, and after it is down
def test_the_ghost_of_a_manually_rejoined_machine_is_drift_until_it_is_removed(wait: float) -> None:
    world = World(["a", "b", "c", "d"])
    swarm = world.build(["a", "b", "c"], ["d"])
    former = world["d"].certificate[1]
    world.rebuild("d")
    world.engine(world.target("d")).swarm_join(
        {"AdvertiseAddr": "10.0.0.4:2377", "RemoteAddrs": ["10.0.0.1:2377"], "JoinToken": swarm.token("worker")}
    )
    world.pass_time(wait)
    spec = MemberSpec(world.target("d"), "worker")
    managers = world.targets("a", "b", "c")
    last = MemberState("ok", "", former, "worker", "active", {}, "engine-before")
    for _ in range(2):  # a second refresh reports the same drift
        last = lifecycle.observe(Swarm(managers, swarm.id, world), spec, last.node_id, last=last)
        assert last.verdict == "drifted"
        assert former in last.detail
    lifecycle.reconcile(Swarm(managers, swarm.id, world), spec, last, join_timeout=120, role_timeout=120)
    assert set(swarm.nodes) == {m.certificate[1] for m in world.machines.values()}
    assert lifecycle.observe(Swarm(managers, swarm.id, world), spec, last.node_id, last=last).verdict == "ok"


def test_the_rebuilt_verdict_persists_on_a_second_refresh() -> None:
    world = World(["a", "b"])
    swarm = world.build(["a"], ["b"])
    spec = MemberSpec(world.target("b"), "worker")
    last = lifecycle.observe(Swarm(world.targets("a"), swarm.id, world), spec, world["b"].certificate[1])
    world.rebuild("b")
    for _ in range(2):
        last = lifecycle.observe(Swarm(world.targets("a"), swarm.id, world), spec, last.node_id, last=last)
        assert last.verdict == "rebuilt"


def test_a_duplicate_worker_identity_is_distinguished_from_a_manual_rejoin(world: World) -> None:
    swarm = world.build(["a"], ["d", "e"])
    spec = MemberSpec(world.target("e"), "worker")
    own, other = world["e"].certificate, world["d"].certificate
    last = MemberState("ok", "", own[1], "worker", "active", {}, world["e"].engine_id)
    world.pass_time(60)

    world["e"].certificate = other
    observed = lifecycle.observe(Swarm(world.targets("a"), swarm.id, world), spec, own[1], last=last)
    assert (observed.verdict, observed.node_id) == ("removed", own[1])
    assert other[1] in observed.detail
    golden.check(observed.detail, "d", "10.0.0.4")
    before = copy.deepcopy(swarm.nodes[other[1]].spec)
    state = lifecycle.reconcile(
        Swarm(world.targets("a"), swarm.id, world), spec, observed, join_timeout=60, role_timeout=60
    )
    assert state.node_id not in (own[1], other[1]) and own[1] not in swarm.nodes
    assert swarm.nodes[other[1]].spec == before and world["d"].certificate == other

    leaves(world, "e")
    world.pass_time(60)
    world.engine(world.target("e")).swarm_join(
        {"RemoteAddrs": ["10.0.0.1:2377"], "JoinToken": swarm.token("worker"), "Availability": "active"}
    )
    rejoined_id = world["e"].certificate[1]
    observed = lifecycle.observe(Swarm(world.targets("a"), swarm.id, world), spec, state.node_id, last=state)
    assert (observed.verdict, observed.node_id) == ("drifted", rejoined_id)
    again = lifecycle.reconcile(
        Swarm(world.targets("a"), swarm.id, world), spec, observed, join_timeout=60, role_timeout=60
    )
    assert again.node_id == rejoined_id, "the adopted node is a member of this swarm"


def test_a_manual_rejoin_within_the_heartbeat_timeout_is_drift_and_not_an_identity_conflict(world: World) -> None:
    swarm = world.build(["a"], ["e"])
    spec = MemberSpec(world.target("e"), "worker")
    own = world["e"].certificate[1]
    last = MemberState("ok", "", own, "worker", "active", {}, world["e"].engine_id)
    world.pass_time(60)
    world.rebuild("e")
    world.engine(world.target("e")).swarm_join(
        {"RemoteAddrs": ["10.0.0.1:2377"], "JoinToken": swarm.token("worker"), "Availability": "active"}
    )
    world.pass_time(20)
    swarm.nodes[own].changed = world.now  # it is down from now on
    observed = lifecycle.observe(Swarm(world.targets("a"), swarm.id, world), spec, own, last=last)
    assert (observed.verdict, observed.node_id) == ("drifted", world["e"].certificate[1])


@pytest.mark.parametrize("duplicate_runs", [True, False])
def test_a_manager_rejoins_if_another_engine_took_its_raft_identity(world: World, duplicate_runs: bool) -> None:
    """The other dockerd may have crashed, because the Raft log on its disk differs from the one that it receives."""
    swarm = world.build(["a", "b", "c"], ["d"])
    spec = MemberSpec(world.target("c"), "manager")
    own, former = world["c"].certificate, world["d"].certificate
    last = MemberState("ok", "", own[1], "manager", "active", {}, world["c"].engine_id)
    world.pass_time(60)
    world["d"].certificate = own
    swarm.nodes[own[1]].address = "10.0.0.4"
    world["d"].online = duplicate_runs
    world.pass_time(20)

    observed = lifecycle.observe(Swarm(world.targets("a", "b"), swarm.id, world), spec, own[1], last=last)
    assert (observed.verdict, observed.node_id) == ("removed", own[1])
    assert own[1] in observed.detail
    golden.check(observed.detail, "c", "10.0.0.4")
    state = lifecycle.reconcile(
        Swarm(world.targets("a", "b"), swarm.id, world), spec, observed, join_timeout=60, role_timeout=60
    )
    raft = {node.address for node in swarm.nodes.values() if node.in_raft}
    assert raft == {"10.0.0.1", "10.0.0.2", "10.0.0.3", *(["10.0.0.4"] if duplicate_runs else [])}
    assert world["c"].certificate == (swarm.id, state.node_id, "manager") and state.node_id != own[1]
    if duplicate_runs:
        swarm.nodes[own[1]].hostname = "d"  # a running engine describes its own host to the managers
        spec = MemberSpec(world.target("d"), "worker")
        last = MemberState("ok", "", former[1], "worker", "active", {}, world["d"].engine_id)
        lifecycle.reconcile(
            Swarm(world.targets("a", "b", "c"), swarm.id, world), spec, last, join_timeout=60, role_timeout=60
        )
        assert former[1] not in swarm.nodes
        assert world["d"].certificate == (swarm.id, own[1], "worker")


def test_a_worker_that_missed_the_replacement_of_all_managers_rejoins_immediately(world: World, monkeypatch) -> None:
    swarm = world.build(["a"], ["e"])
    former = world["e"].certificate[1]
    world["e"].state = "pending"
    original_info = FakeEngine.info
    monkeypatch.setattr(FakeEngine, "info", lambda engine: replace(original_info(engine), managers=("192.0.2.250",)))
    spec, start_time = MemberSpec(replace(world.target("e"), may_be_offline=True), "worker"), world.now
    state = lifecycle.reconcile(Swarm(world.targets("a"), swarm.id, world), spec, join_timeout=120, role_timeout=60)
    assert state.node_id in swarm.nodes and former not in swarm.nodes
    assert world.now - start_time < 60
