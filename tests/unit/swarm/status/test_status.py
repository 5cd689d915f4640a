"""The verdict on a swarm, and what is found wrong with it, whoever answers."""

from __future__ import annotations

import time
from collections.abc import Mapping
from dataclasses import replace
from types import MappingProxyType

import pytest

from proxmox_swarm.host.facts import Disk
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.membership import lifecycle, manual_drain
from proxmox_swarm.swarm.membership.member import MemberSpec
from proxmox_swarm.swarm.status import collect, report
from proxmox_swarm.swarm.status.report import GIB, ExpectedNode, Status
from tests import golden
from tests.unit.swarm.fake.world import FakeSwarm, World

NAMES = ("a", "b", "c", "d", "e")


def declared(
    world: World, names: tuple[str, ...] = NAMES, ids: Mapping[str, str] = MappingProxyType({})
) -> list[ExpectedNode]:
    return [
        ExpectedNode(
            name=name,
            address=world.target(name).address,
            host="pve01",
            vm_id=100 + index,
            role="manager" if name in "abc" else "worker",
            availability="active",
            labels={},
            target=world.target(name),
            mounts=("/var/lib/data",) if name == "d" else (),
            node_id=ids.get(name, ""),
        )
        for index, name in enumerate(names)
    ]


@pytest.fixture
def swarm(world: World) -> FakeSwarm:
    return world.build(["a", "b", "c"], ["d", "e"])


def seen(world: World, swarm: FakeSwarm, **change: object) -> Status:
    return collect.look(declared(world), swarm.id, access=world, **change)  # type: ignore[arg-type]


def problems(status: Status) -> list[tuple[str, str]]:
    return [(problem.kind, problem.subject) for problem in status.problems]


def test_a_swarm_where_all_is_well_is_whole(world: World, swarm: FakeSwarm) -> None:
    world.add_service(swarm, "web", {"d": 1, "e": 1})
    status = seen(world, swarm)
    assert status.verdict == "whole", status.problems
    golden.check(status.summary, "3 of 3", "1", "5 of 5", "1 of 1")
    assert status.problems == ()
    assert [node.verdict for node in status.nodes] == ["ok"] * 5
    assert {node.engine for node in status.nodes} == {"active"}


def test_a_manager_that_is_off_leaves_none_to_spare(world: World, swarm: FakeSwarm) -> None:
    world["b"].on = False
    world.pass_time(20)
    status = seen(world, swarm)
    assert status.verdict == "degraded"
    golden.check(status.managers, "2 of 3")
    assert problems(status) == [("machine", "b")]
    golden.check(status.problems[0].text, "unreachable")
    assert status.nodes[1].state == "down unreachable"


def test_a_machine_that_does_not_run_is_no_reachable_manager_though_the_leader_believes_so(
    world: World, swarm: FakeSwarm
) -> None:
    status = seen(world, swarm)
    one = status.with_power({"b": "stopped", "d": "stopped", "c": "running"})
    assert one.verdict == "whole"
    golden.check(one.managers, "2 of 3")
    two = status.with_power({"b": "stopped", "c": "absent"})
    assert two.verdict == "no-quorum"
    golden.check(two.managers, "1 of 3", "2")
    assert problems(two)[0] == ("quorum", "")


def test_without_a_majority_there_is_no_quorum_and_each_engine_tells_what_it_knows(
    world: World, swarm: FakeSwarm
) -> None:
    world["b"].on = world["c"].on = False
    status = seen(world, swarm)
    assert status.verdict == "no-quorum"
    golden.check(status.summary, "1 of 3", "2")
    assert (status.quorum, status.services) == (None, None)
    assert problems(status) == [("quorum", ""), ("machine", "b"), ("machine", "c")]
    golden.check(status.problems[0].text, "10.0.0.1", "10.0.0.2", "10.0.0.3")
    assert {n.name: n.verdict for n in status.nodes if n.engine} == {
        "a": "leaderless",
        "d": "leaderless",
        "e": "leaderless",
    }


def test_nobody_answers(world: World, swarm: FakeSwarm) -> None:
    for name in NAMES:
        world[name].on = False
    status = seen(world, swarm)
    assert status.verdict == "no-quorum"
    golden.check(status.summary, "0 of 3")
    assert [node.verdict for node in status.nodes] == ["unreachable"] * 5
    assert not any(node.answers for node in status.nodes)


def test_a_look_ends_in_its_time_whoever_hangs(world: World, swarm: FakeSwarm, monkeypatch: pytest.MonkeyPatch) -> None:
    facts = world.host_facts
    monkeypatch.setattr(
        world, "host_facts", lambda target, mounts: time.sleep(5) if target.node == "e" else facts(target, mounts)
    )
    begun = time.monotonic()
    status = seen(world, swarm, limit=0.5)
    assert time.monotonic() - begun < 2
    assert status.nodes[4].verdict == "ok"
    assert status.nodes[4].certificate is None
    assert status.nodes[3].certificate is not None


def test_an_engine_that_is_down_is_told_from_a_machine_that_is(world: World, swarm: FakeSwarm) -> None:
    world["d"].engine_up = False
    status = seen(world, swarm)
    assert problems(status) == [("engine", "d")]
    golden.check(status.problems[0].text, "Docker daemon")
    world["d"].unit = "failed"
    golden.check(seen(world, swarm).problems[0].text)


@pytest.mark.parametrize("state", ["locked", "pending", "error"])
def test_an_engine_that_is_in_trouble_says_so(world: World, swarm: FakeSwarm, state: str) -> None:
    world["c"].state = state
    world.pass_time(20)
    status = seen(world, swarm)
    assert status.verdict == "degraded"
    assert problems(status) == [("locked" if state == "locked" else "member", "c")]
    assert status.nodes[2].verdict == state


def test_nodes_that_left_were_removed_or_are_in_another_swarm_are_told_apart(world: World, swarm: FakeSwarm) -> None:
    world.engine(world.target("d")).swarm_leave()
    e = world.node_of(world["e"])
    assert e is not None
    del swarm.nodes[e.id]
    world.rebuild("c")
    other = world.engine(world.target("c"))
    other.swarm_init({"AdvertiseAddr": "10.0.0.3:2377"})
    status = seen(world, swarm)
    verdicts = {node.name: node.verdict for node in status.nodes}
    assert verdicts == {"a": "ok", "b": "ok", "c": "foreign", "d": "left", "e": "removed"}
    assert {kind for kind, _ in problems(status)} == {"member"}


def test_a_node_that_is_not_as_declared_and_one_that_was_never_brought_up(world: World, swarm: FakeSwarm) -> None:
    node = world.node_of(world["d"])
    assert node is not None
    node.spec["Availability"] = "pause"
    nodes = declared(world)
    nodes.append(ExpectedNode("f", "10.0.0.9", "pve01", 109, "worker", "active", {}, None))
    status = collect.look(nodes, swarm.id, access=world)
    assert problems(status) == [("member", "f"), ("drifted", "d")]
    golden.check(status.problems[1].text, "pause", "active")


def test_a_member_nobody_declared_is_told(world: World, swarm: FakeSwarm) -> None:
    status = collect.look(declared(world, ("a", "b", "c", "d")), swarm.id, access=world)
    assert status.verdict == "degraded"
    assert problems(status) == [("undeclared", "e")]
    golden.check(status.nodes[-1].state, "ready")


def test_what_an_earlier_machine_left_behind_is_told_apart_from_strangers(world: World, swarm: FakeSwarm) -> None:
    world.rebuild("d")
    world.pass_time(20)
    world.engine(world.target("d")).swarm_join(
        {"AdvertiseAddr": "10.0.0.4:2377", "RemoteAddrs": ["10.0.0.1:2377"], "JoinToken": swarm.token("worker")}
    )
    status = seen(world, swarm)
    assert [node.verdict for node in status.nodes] == ["ok"] * 5 + ["ghost"]
    assert problems(status) == [("member", "d")]
    assert status.nodes[-1].state == "down, stale"


def recorded(world: World) -> dict[str, str]:
    """Each node's id, as the outputs of the last `up` have it."""
    return {name: world[name].certificate[1] for name in NAMES}


def test_a_worker_in_another_ones_name_is_told_in_the_words_of_a_refresh(world: World, swarm: FakeSwarm) -> None:
    ids = recorded(world)
    world.pass_time(60)
    world["e"].certificate = world["d"].certificate
    world.pass_time(60)
    status = collect.look(declared(world, ids=ids), swarm.id, access=world)
    assert status.verdict == "degraded"
    assert problems(status) == [("member", "e")]
    e = status.nodes[4]
    assert (e.verdict, e.entry and e.entry.id, len(status.nodes)) == ("removed", ids["e"], 5)
    spec = MemberSpec(world.target("e"), "worker")
    refreshed = lifecycle.observe(Swarm(world.targets("a"), swarm.id, world), spec, ids["e"])
    assert (e.verdict, e.detail) == (refreshed.verdict, refreshed.detail)


def test_a_manager_whose_place_was_taken_is_told_in_the_words_of_a_refresh(world: World, swarm: FakeSwarm) -> None:
    ids = recorded(world)
    world.pass_time(60)
    world["d"].certificate = world["c"].certificate
    swarm.nodes[ids["c"]].address = world.target("d").address
    world.pass_time(60)
    for known in (ids, {}):
        status = collect.look(declared(world, ids=known), swarm.id, access=world)
        c, d = status.nodes[2:4]
        assert (c.verdict, d.verdict) == ("removed", "drifted")
        assert ids["c"] in c.detail
        golden.check(c.detail, "c", "10.0.0.4")
        assert [(n.verdict, n.entry.id) for n in status.nodes[5:] if n.entry] == [("ghost", ids["d"])]


def test_engines_that_are_one_node_are_told_where_nothing_is_left_to_tell_whose_it_is(
    world: World, swarm: FakeSwarm
) -> None:
    ids = recorded(world)
    world["e"].certificate = world["d"].certificate
    del swarm.nodes[ids["e"]]
    world.pass_time(60)
    status = collect.look(declared(world, ids=ids), swarm.id, access=world)
    assert [node.verdict for node in status.nodes] == ["ok"] * 4 + ["twin"]
    assert ids["d"] in status.problems[0].text
    golden.check(status.problems[0].text, "d")
    unknown = collect.look(declared(world), swarm.id, access=world)
    assert [node.verdict for node in unknown.nodes] == ["ok"] * 3 + ["twin"] * 2


def test_a_member_at_another_address_than_declared_is_itself_and_no_stranger(world: World, swarm: FakeSwarm) -> None:
    """As behind address translation: who it is, its engine says."""
    node = world.node_of(world["d"])
    assert node is not None
    node.address = "172.16.0.9"
    assert seen(world, swarm).verdict == "whole"


def test_a_service_that_is_not_spread_evenly_is_no_fault_and_told(world: World, swarm: FakeSwarm) -> None:
    world["c"].expires -= 10 * 86400  # the notes name the first to expire: no tie
    world.add_service(swarm, "web", {"d": 4})
    status = seen(world, swarm)
    assert (status.verdict, status.uneven) == ("whole", ("web",))
    golden.check(status.notes, "web")


def test_a_drain_by_hand_and_a_rotation_of_the_ca_are_no_faults(world: World, swarm: FakeSwarm) -> None:
    world["c"].expires -= 10 * 86400  # the notes name the first to expire: no tie
    manual_drain.drain(Swarm(world.targets("a"), swarm.id, world), world.target("d"), "new fan", timeout=30)
    swarm.next_pem = "the next CA"
    status = seen(world, swarm)
    assert status.verdict == "whole"
    golden.check(status.nodes[3].state, "ready", "drain", "new fan")
    golden.check(status.notes, "d", "new fan", "CA")


@pytest.mark.parametrize(
    ("issued", "left", "said"),
    [(-80, 10, ["10 days"]), (-90, -1, []), (-70, 20, None)],
)
def test_a_certificate_that_was_not_renewed_in_time_is_told(
    world: World, swarm: FakeSwarm, issued: int, left: int, said: list[str] | None
) -> None:
    world.now = 1e9
    world["d"].issued, world["d"].expires = issued * 86400, left * 86400
    status = seen(world, swarm)
    assert problems(status) == ([("certificate", "d")] if said is not None else [])
    if said is not None:
        golden.check(status.problems[0].text, *said)


@pytest.mark.parametrize(
    ("disk", "said"),
    [
        (Disk("/", 50 * GIB, 2 * GIB), ["2.0 GiB", "4 %", "/"]),
        (Disk("/var/lib/data", 0, 0, mounted=False), ["/var/lib/data"]),
        (Disk("/", 500 * GIB, 20 * GIB), None),
        (Disk("/", 20 * GIB, 4 * GIB), None),
    ],
)
def test_a_disk_short_of_room_or_not_mounted_is_told(
    world: World, swarm: FakeSwarm, disk: Disk, said: list[str] | None
) -> None:
    world["d"].disks = (disk,)
    status = seen(world, swarm)
    assert problems(status) == ([("disk", "d")] if said is not None else [])
    if said is not None:
        golden.check(status.problems[0].text, *said)


def test_without_asking_hosts_the_managers_list_is_told(world: World, swarm: FakeSwarm) -> None:
    world["d"].on = False
    world.pass_time(20)
    world.calls.clear()
    status = seen(world, swarm, hosts=False)
    assert [node.state for node in status.nodes][3:] == ["down", "ready"]
    assert problems(status) == [("member", "d")]
    assert {name for name, _, _ in world.calls} <= {"a", "b", "c"}


def test_the_first_certificate_does_not_depend_on_which_node_answered_first() -> None:
    def notes(*asked: float) -> tuple[str, ...]:
        certificates = [report.NodeCertificate("c", 0, 90 * 86400, now) for now in asked]
        nodes = [
            report.NodeStatus(name, "", "worker", None, None, "ok", "", certificate=certificate)
            for name, certificate in zip("ab", certificates, strict=True)
        ]
        return report.Status("c", tuple(nodes), None, None, None).notes

    assert notes(1, 2) == notes(2, 1)


@pytest.mark.parametrize("hosts", [True, False])
def test_a_worker_that_may_be_offline_is_listed_and_is_no_problem(world: World, swarm: FakeSwarm, hosts: bool) -> None:
    *others, robot = declared(world)
    robot = replace(robot, may_be_offline=True)
    new = replace(robot, name="f", address="192.0.2.99", target=None)
    world["e"].on = False
    world.pass_time(20)
    status = collect.look([*others, robot, new], swarm.id, access=world, hosts=hosts)
    assert (status.verdict, status.offline) == ("whole", ["e", "f"])
    assert status.nodes[4].state == "offline"
