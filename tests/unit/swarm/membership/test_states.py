"""Every state a node's engine can be in, times every operation on it."""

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
#: What changes nothing; a key that does not fit opens nothing.
READS = {"info", "nodes", "node", "swarm_inspect", "swarm_unlock_key", "swarm_unlock"}


@dataclass(frozen=True)
class Case:
    """How the node comes to be in its state, and what each operation makes of it."""

    name: str
    arrange: Callable[[World, str], None]
    verdict: str
    join: type[OperationError] | None = None
    rejoins: bool = False


def fresh(world: World, name: str) -> None:
    pass


def leaves(world: World, name: str) -> None:
    machine = world[name]
    machine.state, machine.certificate = "inactive", None
    world.pass_time(20)


def rebuilt(world: World, name: str) -> None:
    world.rebuild(name)


def rebuilt_at_once(world: World, name: str) -> None:
    """So quickly that the swarm still has the former node as ready."""
    world.rebuild(name)
    world.pass_time(1)


def forgotten(world: World, name: str) -> None:
    _, node_id, _ = world[name].certificate
    node = world.swarm_of(world[name]).nodes.pop(node_id)
    node.in_raft = False


def forgotten_and_restarted(world: World, name: str) -> None:
    forgotten(world, name)
    world[name].state = "pending"


def in_error_and_forgotten(world: World, name: str) -> None:
    forgotten(world, name)
    world[name].state = "error"


def of_its_own(world: World, name: str) -> None:
    leaves(world, name)
    world.build([name])


def of_a_stranger(world: World, name: str) -> None:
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
    """All is well again, but its engine goes on saying "error", and no error."""
    world[name].restarted = True


def turn_lock_on(world: World) -> None:
    engine = world.engine(world.target("a"))
    swarm = engine.swarm_inspect()
    engine.swarm_update(swarm.version, {**swarm.raw_spec, "EncryptionConfig": {"AutoLockManagers": True}})
    world.pass_time(1)


def locked(world: World, name: str) -> None:
    turn_lock_on(world)
    world[name].lock = world.swarm_of(world[name]).unlock_key  # of a worker: one that was a manager a moment ago
    world.restart(name)


def locked_with_an_older_key(world: World, name: str) -> None:
    locked(world, name)
    world[name].lock = "SWMKEY-1-older"


def in_anothers_name(world: World, name: str) -> None:
    """Its engine has got a certificate for a manager's node: two engines share one."""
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
    Case("as declared", fresh, "ok"),
    Case("restarted by itself", restarted_by_itself, "ok"),
    Case("edited by hand", edited, "drifted"),
    Case("edited, with conflicting writers", conflicts, "drifted"),
    Case("left", leaves, "left", rejoins=True),
    Case("rebuilt long ago", rebuilt, "rebuilt", rejoins=True),
    Case("rebuilt a moment ago", rebuilt_at_once, "rebuilt", rejoins=True),
    Case("removed by hand", forgotten, "removed", rejoins=True),
    Case("removed while it was off", forgotten_and_restarted, "removed", rejoins=True),
    Case("removed, in error", in_error_and_forgotten, "removed", rejoins=True),
    Case("in another member's name", in_anothers_name, "removed", rejoins=True),
    Case("starting", restarting, "pending"),
    Case("in error", in_error, "error", rejoins=True),
    Case("its certificate is over", expired, "error", rejoins=True),
    Case("manager of its own swarm", of_its_own, "foreign", join=ForeignSwarm),
    Case("worker of another swarm", of_a_stranger, "foreign", join=ForeignSwarm),
    Case("locked", locked, "locked"),
    Case("locked with an older key", locked_with_an_older_key, "locked", join=SwarmLocked),
    Case("off", lambda world, name: setattr(world[name], "on", False), "unreachable", join=OperationError),
]


@dataclass
class Scene:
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
def scene(world: World, role: str, case: Case) -> Scene:
    swarm = world.build(["a", "b", "c"], ["d", "e"])
    name = "c" if role == "manager" else "e"
    spec = MemberSpec(world.target(name), role, "active", LABELS)
    world.node_of(world[name]).spec["Labels"] = {**LABELS, "proxmox-swarm.node": name}
    machine = world[name]
    last = MemberState("ok", "", machine.certificate[1], role, "active", dict(LABELS), machine.engine_id)
    case.arrange(world, name)
    return Scene(world, swarm, name, spec, last)


def known(scene: Scene) -> list[Any]:
    return scene.world.targets(*MANAGERS)


def test_observe_gives_the_verdict_and_changes_nothing(scene: Scene, case: Case) -> None:
    before = scene.others(), copy.deepcopy(scene.own())
    scene.world.calls.clear()
    state = lifecycle.observe(
        Swarm(known(scene), scene.swarm.id, scene.world), scene.spec, scene.last.node_id, last=scene.last
    )
    assert (state.verdict, bool(state.detail)) == (case.verdict, case.verdict != "ok")
    assert (scene.others(), scene.own()) == before
    assert {name for _, name, _ in scene.world.calls} <= {"info", "nodes", "node", "swarm_inspect"}
    if case.verdict in ("unreachable", "left", "rebuilt", "removed", "foreign", "locked"):
        assert state.role == scene.last.role, "what was last known is kept"


@pytest.mark.parametrize("operation", ["reconcile", "converge"])
def test_joining_ends_in_the_declared_member_or_changes_nothing(scene: Scene, case: Case, operation: str) -> None:
    others = scene.others()
    scene.world.calls.clear()

    def run() -> MemberState:
        common = {"join_timeout": 120, "role_timeout": 120}
        if operation == "converge":
            return lifecycle.reconcile(
                Swarm(known(scene), scene.swarm.id, scene.world), scene.spec, scene.last, **common
            )
        return lifecycle.reconcile(Swarm(known(scene), scene.swarm.id, scene.world), scene.spec, **common)

    # A worker has no lock: such an engine has not heard of its demotion, and is not made a manager once more.
    demoted = case.verdict == "locked" and scene.spec.role == "worker"
    if case.join is not None and not demoted:
        with pytest.raises(case.join) as caught:
            run()
        assert scene.spec.target.node in str(caught.value).splitlines()[0]
        writes = {name for _, name, _ in scene.world.calls} - READS
        assert not writes
        return
    state = run()
    machine = scene.world[scene.name]
    assert (state.verdict, state.role, state.availability, state.labels) == ("ok", scene.spec.role, "active", LABELS)
    assert [n.id for n in scene.own()] == [state.node_id] == [machine.certificate[1]], "no ghost is left at its address"
    node = scene.swarm.nodes[state.node_id]
    assert (node.spec["Role"], node.spec["Availability"]) == (scene.spec.role, "active")
    assert node.spec["Labels"] == {**LABELS, "proxmox-swarm.node": scene.spec.target.node}
    assert node.in_raft is (scene.spec.role == "manager")
    assert sum(n.in_raft for n in scene.swarm.nodes.values()) == 3, "raft holds no phantom"
    assert scene.others() == others
    rejoins = case.rejoins or demoted
    assert (state.node_id != scene.last.node_id) is rejoins
    joins = [detail for _, name, detail in scene.world.calls if name == "swarm_join"]
    assert [body["Availability"] for body in joins] == ["drain"] * rejoins
    assert "SWMTKN" not in repr(state)
    again = len(scene.world.calls)
    assert run() == state
    writes = {name for _, name, _ in scene.world.calls[again:]} - {"info", "nodes", "node", "swarm_inspect", "services"}
    assert not writes, "a second run changes nothing"


def test_removal_ends_with_the_node_out_and_spares_the_others(scene: Scene, case: Case) -> None:
    others = scene.others()
    strangers = {key: copy.deepcopy(swarm.nodes) for key, swarm in scene.world.swarms.items() if key != scene.swarm.id}

    def run() -> None:
        lifecycle.remove(
            Swarm(known(scene), scene.swarm.id, scene.world), scene.spec, scene.last.node_id, drain_timeout=30
        )

    run()
    assert not scene.own()
    assert scene.others() == others
    machine = scene.world[scene.name]
    if case.verdict == "foreign":
        assert machine.state == "active", "its other membership is not ours to end"
    elif case.verdict != "unreachable":
        assert machine.state == "inactive"
    assert {k: s.nodes for k, s in scene.world.swarms.items() if k != scene.swarm.id} == strangers
    run()
    assert scene.others() == others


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


def test_overlay_traffic_of_a_node_goes_where_it_is_said_to_and_that_address_is_tried(world: World) -> None:
    swarm = world.build(["a"])
    tried: list[PortSpec] = []
    world.closed_ports = lambda *args: tried.append(args[3]) or []  # type: ignore[method-assign,func-returns-value]
    spec = MemberSpec(world.target("d"), "worker", data_path="10.0.9.4")
    lifecycle.reconcile(Swarm(world.targets("a"), swarm.id, world), spec, join_timeout=60, role_timeout=60)
    (body,) = [detail for _, name, detail in world.calls if name == "swarm_join"]
    assert (body["DataPathAddr"], body["AdvertiseAddr"]) == ("10.0.9.4", "10.0.0.4:2377")
    assert tried == [PortSpec(manager=False, data_path_port=4789, data_path="10.0.9.4")]


def test_a_promotion_and_a_demotion_are_awaited_on_both_sides(world: World) -> None:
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


def test_tasks_of_a_machine_that_died_a_moment_ago_are_not_waited_for(world: World) -> None:
    """The swarm has it as ready for some more seconds, and its tasks as running for a day."""
    swarm = world.build(["a"], ["d"])
    node = world.node_of(world["d"])
    node.tasks = [{"ID": "t1", "ServiceID": "web", "Status": {"State": "running"}, "ends": True}]
    world["d"].on = False
    begun = world.now
    lifecycle.remove(
        Swarm(world.targets("a"), swarm.id, world), MemberSpec(world.target("d"), "worker"), node.id, drain_timeout=600
    )
    assert node.id not in swarm.nodes
    assert world.now - begun < 30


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


def test_a_join_that_fails_says_what_the_engine_said_and_no_token(world: World) -> None:
    swarm = world.build(["a"])

    class Refusing(type(world.engine(world.target("d")))):
        def swarm_join(self, body: dict[str, Any]) -> None:
            raise self._error(500, f"remote CA does not match fingerprint, token {body['JoinToken']}")

    make = world.engine
    world.engine = lambda t: Refusing(world, t) if t.node == "d" else make(t)
    with pytest.raises(JoinFailed, match="fingerprint") as caught:
        lifecycle.reconcile(
            Swarm(world.targets("a"), swarm.id, world),
            MemberSpec(world.target("d"), "worker"),
            join_timeout=60,
            role_timeout=60,
        )
    assert "m" * 25 not in str(caught.value) and "w" * 25 not in str(caught.value)


@pytest.mark.parametrize(("looks", "restarts"), [(4, 0), (12, 1), (99, 1)])
def test_ports_that_dockerd_has_not_let_go_of_are_waited_for_then_it_is_restarted(
    world: World, looks: int, restarts: int
) -> None:
    swarm = world.build(["a"])
    held = ["7946/tcp on d itself: Address already in use", "7946/udp on d itself: Address already in use"]
    tries: list[list[str]] = [held] * looks
    restarted: list[str] = []
    world.closed_ports = lambda *_: tries.pop() if tries else []  # type: ignore[method-assign]
    world.stop_engine = lambda target: restarted.append(target.node)  # type: ignore[method-assign]

    def join() -> MemberState:
        spec = MemberSpec(world.target("d"), "worker")
        return lifecycle.reconcile(Swarm(world.targets("a"), swarm.id, world), spec, join_timeout=60, role_timeout=60)

    if looks < 99:
        assert join().verdict == "ok"
    else:
        with pytest.raises(PortsClosed) as failed:
            join()
        assert "ss -tulpn" in failed.value.hint
        golden.check(failed.value, "7946/tcp", without=["firewall", "firewalls"])
    assert restarted == ["d"] * restarts


@pytest.mark.parametrize("encrypted", [True, False])
def test_esp_is_tried_where_the_swarm_has_encrypted_networks(world: World, encrypted: bool) -> None:
    swarm = world.build(["a"])
    fields = network_spec.network_fields({"encrypted": encrypted})
    world.engine(world.target("a")).make("networks", network_spec.request_body("payments", fields))
    tried: list[PortSpec] = []
    world.closed_ports = lambda *args: tried.append(args[3]) or []  # type: ignore[method-assign,func-returns-value]
    spec = MemberSpec(world.target("d"), "worker")
    lifecycle.reconcile(Swarm(world.targets("a"), swarm.id, world), spec, join_timeout=60, role_timeout=60)
    assert [ports.encrypted for ports in tried] == [encrypted]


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


def test_a_host_that_is_cut_off_from_us_but_alive_is_not_removed(world: World) -> None:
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


@pytest.mark.parametrize("wait", [1, 60])  # while the ghost still passes for ready, and when it is down
def test_a_machine_rebuilt_and_joined_by_hand_leaves_a_ghost_that_is_told_until_it_is_gone(wait: float) -> None:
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
    for _ in range(2):  # a second look finds no less than the first
        last = lifecycle.observe(Swarm(managers, swarm.id, world), spec, last.node_id, last=last)
        assert last.verdict == "drifted"
        assert former in last.detail
    lifecycle.reconcile(Swarm(managers, swarm.id, world), spec, last, join_timeout=120, role_timeout=120)
    assert set(swarm.nodes) == {m.certificate[1] for m in world.machines.values()}
    assert lifecycle.observe(Swarm(managers, swarm.id, world), spec, last.node_id, last=last).verdict == "ok"


def test_a_rebuilt_machine_is_still_one_at_the_second_look() -> None:
    world = World(["a", "b"])
    swarm = world.build(["a"], ["b"])
    spec = MemberSpec(world.target("b"), "worker")
    last = lifecycle.observe(Swarm(world.targets("a"), swarm.id, world), spec, world["b"].certificate[1])
    world.rebuild("b")
    for _ in range(2):
        last = lifecycle.observe(Swarm(world.targets("a"), swarm.id, world), spec, last.node_id, last=last)
        assert last.verdict == "rebuilt"


def test_a_worker_in_another_workers_name_is_told_from_one_that_joined_again_by_hand(world: World) -> None:
    swarm = world.build(["a"], ["d", "e"])
    spec = MemberSpec(world.target("e"), "worker")
    own, theirs = world["e"].certificate, world["d"].certificate
    last = MemberState("ok", "", own[1], "worker", "active", {}, world["e"].engine_id)
    world.pass_time(60)

    world["e"].certificate = theirs
    seen = lifecycle.observe(Swarm(world.targets("a"), swarm.id, world), spec, own[1], last=last)
    assert (seen.verdict, seen.node_id) == ("removed", own[1])
    assert theirs[1] in seen.detail
    golden.check(seen.detail, "d", "10.0.0.4")
    before = copy.deepcopy(swarm.nodes[theirs[1]].spec)
    state = lifecycle.reconcile(
        Swarm(world.targets("a"), swarm.id, world), spec, seen, join_timeout=60, role_timeout=60
    )
    assert state.node_id not in (own[1], theirs[1]) and own[1] not in swarm.nodes
    assert swarm.nodes[theirs[1]].spec == before and world["d"].certificate == theirs

    leaves(world, "e")
    world.pass_time(60)
    world.engine(world.target("e")).swarm_join(
        {"RemoteAddrs": ["10.0.0.1:2377"], "JoinToken": swarm.token("worker"), "Availability": "active"}
    )
    by_hand = world["e"].certificate[1]
    seen = lifecycle.observe(Swarm(world.targets("a"), swarm.id, world), spec, state.node_id, last=state)
    assert (seen.verdict, seen.node_id) == ("drifted", by_hand)
    again = lifecycle.reconcile(
        Swarm(world.targets("a"), swarm.id, world), spec, seen, join_timeout=60, role_timeout=60
    )
    assert again.node_id == by_hand, "adopted: it is a member, and nobody else's"


def test_a_worker_that_came_back_empty_and_joined_by_hand_before_it_was_missed_is_itself(world: World) -> None:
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
    seen = lifecycle.observe(Swarm(world.targets("a"), swarm.id, world), spec, own, last=last)
    assert (seen.verdict, seen.node_id) == ("drifted", world["e"].certificate[1])


@pytest.mark.parametrize("thief_runs", [True, False])
def test_a_manager_whose_place_in_raft_another_engine_took_joins_anew(world: World, thief_runs: bool) -> None:
    """The other one's dockerd may not have lived through it: raft's log on its disk is not the one it is sent."""
    swarm = world.build(["a", "b", "c"], ["d"])
    spec = MemberSpec(world.target("c"), "manager")
    own, former = world["c"].certificate, world["d"].certificate
    last = MemberState("ok", "", own[1], "manager", "active", {}, world["c"].engine_id)
    world.pass_time(60)
    world["d"].certificate = own
    swarm.nodes[own[1]].address = "10.0.0.4"
    world["d"].on = thief_runs
    world.pass_time(20)

    seen = lifecycle.observe(Swarm(world.targets("a", "b"), swarm.id, world), spec, own[1], last=last)
    assert (seen.verdict, seen.node_id) == ("removed", own[1])
    assert own[1] in seen.detail
    golden.check(seen.detail, "c", "10.0.0.4")
    state = lifecycle.reconcile(
        Swarm(world.targets("a", "b"), swarm.id, world), spec, seen, join_timeout=60, role_timeout=60
    )
    raft = {node.address for node in swarm.nodes.values() if node.in_raft}
    assert raft == {"10.0.0.1", "10.0.0.2", "10.0.0.3", *(["10.0.0.4"] if thief_runs else [])}
    assert world["c"].certificate == (swarm.id, state.node_id, "manager") and state.node_id != own[1]
    if thief_runs:
        swarm.nodes[own[1]].hostname = "d"  # a running engine describes its own host to the managers
        spec = MemberSpec(world.target("d"), "worker")
        last = MemberState("ok", "", former[1], "worker", "active", {}, world["d"].engine_id)
        lifecycle.reconcile(
            Swarm(world.targets("a", "b", "c"), swarm.id, world), spec, last, join_timeout=60, role_timeout=60
        )
        assert former[1] not in swarm.nodes
        assert world["d"].certificate == (swarm.id, own[1], "worker")


def test_a_worker_that_missed_the_replacement_of_all_managers_joins_again_at_once(world: World, monkeypatch) -> None:
    swarm = world.build(["a"], ["e"])
    former = world["e"].certificate[1]
    world["e"].state = "pending"
    told = FakeEngine.info
    monkeypatch.setattr(FakeEngine, "info", lambda engine: replace(told(engine), managers=("192.0.2.250",)))
    spec, begun = MemberSpec(replace(world.target("e"), may_be_offline=True), "worker"), world.now
    state = lifecycle.reconcile(Swarm(world.targets("a"), swarm.id, world), spec, join_timeout=120, role_timeout=60)
    assert state.node_id in swarm.nodes and former not in swarm.nodes
    assert world.now - begun < 60
