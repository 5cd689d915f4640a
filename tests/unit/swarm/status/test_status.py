"""The swarm's verdict and problems, regardless of which nodes respond."""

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


def read_status(world: World, swarm: FakeSwarm, **change: object) -> Status:
    return collect.look(declared(world), swarm.id, access=world, **change)  # type: ignore[arg-type]


def problems(status: Status) -> list[tuple[str, str]]:
    return [(problem.kind, problem.subject) for problem in status.problems]


def test_a_healthy_swarm_has_no_problems(world: World, swarm: FakeSwarm) -> None:
    world.add_service(swarm, "web", {"d": 1, "e": 1})
    status = read_status(world, swarm)
    assert status.verdict == "whole", status.problems
    golden.check(status.summary, "3 of 3", "1", "5 of 5", "1 of 1")
    assert status.problems == ()
    assert [node.verdict for node in status.nodes] == ["ok"] * 5
    assert {node.engine for node in status.nodes} == {"active"}


def test_an_offline_manager_degrades_the_swarm(world: World, swarm: FakeSwarm) -> None:
    world["b"].online = False
    world.pass_time(20)
    status = read_status(world, swarm)
    assert status.verdict == "degraded"
    golden.check(status.managers, "2 of 3")
    assert problems(status) == [("machine", "b")]
    golden.check(status.problems[0].text, "unreachable")
    assert status.nodes[1].state == "down unreachable"


@pytest.mark.parametrize("online", [True, False])
def test_a_task_on_an_unreachable_node_does_not_count_after_an_election(
    world: World, swarm: FakeSwarm, monkeypatch: pytest.MonkeyPatch, online: bool
) -> None:
    """A new leader lists nodes as unknown, and their tasks as running (swarmkit manager/dispatcher, markNodesUnknown)."""
    world.add_service(swarm, "db", {"d": 1})
    world.add_service(swarm, "web", {"e": 1})
    monkeypatch.setattr(type(world.engine(world.target("a"))), "_state", lambda *_: "unknown")
    world["d"].online = online
    db, web = read_status(world, swarm).services
    assert (db.healthy, db.running, web.healthy) == (online, int(online), True)


def test_a_stopped_manager_vm_is_unreachable_even_if_the_leader_lists_it_as_reachable(
    world: World, swarm: FakeSwarm
) -> None:
    status = read_status(world, swarm)
    one = status.with_power({"b": "stopped", "d": "stopped", "c": "running"})
    assert one.verdict == "whole"
    golden.check(one.managers, "2 of 3")
    two = status.with_power({"b": "stopped", "c": "absent"})
    assert two.verdict == "no-quorum"
    golden.check(two.managers, "1 of 3", "2")
    assert problems(two)[0] == ("quorum", "")


def test_status_without_a_quorum_reports_the_state_of_each_engine(world: World, swarm: FakeSwarm) -> None:
    world["b"].online = world["c"].online = False
    status = read_status(world, swarm)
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


def test_status_reports_no_quorum_if_no_node_responds(world: World, swarm: FakeSwarm) -> None:
    for name in NAMES:
        world[name].online = False
    status = read_status(world, swarm)
    assert status.verdict == "no-quorum"
    golden.check(status.summary, "0 of 3")
    assert [node.verdict for node in status.nodes] == ["unreachable"] * 5
    assert not any(node.answers for node in status.nodes)


def test_status_returns_within_its_time_limit_if_a_host_hangs(
    world: World, swarm: FakeSwarm, monkeypatch: pytest.MonkeyPatch
) -> None:
    facts = world.host_facts
    monkeypatch.setattr(
        world, "host_facts", lambda target, mounts: time.sleep(5) if target.node == "e" else facts(target, mounts)
    )
    start_time = time.monotonic()
    status = read_status(world, swarm, limit=0.5)
    assert time.monotonic() - start_time < 2
    assert status.nodes[4].verdict == "ok"
    assert status.nodes[4].certificate is None
    assert status.nodes[3].certificate is not None


def test_a_stopped_engine_is_distinguished_from_an_offline_machine(world: World, swarm: FakeSwarm) -> None:
    world["d"].engine_up = False
    status = read_status(world, swarm)
    assert problems(status) == [("engine", "d")]
    golden.check(status.problems[0].text, "Docker daemon")
    world["d"].unit = "failed"
    golden.check(read_status(world, swarm).problems[0].text)


@pytest.mark.parametrize("state", ["locked", "pending", "error"])
def test_a_locked_pending_or_failed_engine_is_reported(world: World, swarm: FakeSwarm, state: str) -> None:
    world["c"].state = state
    world.pass_time(20)
    status = read_status(world, swarm)
    assert status.verdict == "degraded"
    assert problems(status) == [("locked" if state == "locked" else "member", "c")]
    assert status.nodes[2].verdict == state


def test_left_removed_and_foreign_nodes_have_different_verdicts(world: World, swarm: FakeSwarm) -> None:
    world.engine(world.target("d")).swarm_leave()
    e = world.node_of(world["e"])
    assert e is not None
    del swarm.nodes[e.id]
    world.rebuild("c")
    other = world.engine(world.target("c"))
    other.swarm_init({"AdvertiseAddr": "10.0.0.3:2377"})
    status = read_status(world, swarm)
    verdicts = {node.name: node.verdict for node in status.nodes}
    assert verdicts == {"a": "ok", "b": "ok", "c": "foreign", "d": "left", "e": "removed"}
    assert {kind for kind, _ in problems(status)} == {"member"}


def test_drifted_and_undeployed_nodes_are_reported(world: World, swarm: FakeSwarm) -> None:
    node = world.node_of(world["d"])
    assert node is not None
    node.spec["Availability"] = "pause"
    nodes = declared(world)
    nodes.append(ExpectedNode("f", "10.0.0.9", "pve01", 109, "worker", "active", {}, None))
    status = collect.look(nodes, swarm.id, access=world)
    assert problems(status) == [("member", "f"), ("drifted", "d")]
    golden.check(status.problems[1].text, "pause", "active")


def test_an_undeclared_member_is_reported(world: World, swarm: FakeSwarm) -> None:
    status = collect.look(declared(world, ("a", "b", "c", "d")), swarm.id, access=world)
    assert status.verdict == "degraded"
    assert problems(status) == [("undeclared", "e")]
    golden.check(status.nodes[-1].state, "ready")


def test_a_ghost_is_distinguished_from_an_undeclared_node(world: World, swarm: FakeSwarm) -> None:
    world.rebuild("d")
    world.pass_time(20)
    world.engine(world.target("d")).swarm_join(
        {"AdvertiseAddr": "10.0.0.4:2377", "RemoteAddrs": ["10.0.0.1:2377"], "JoinToken": swarm.token("worker")}
    )
    status = read_status(world, swarm)
    assert [node.verdict for node in status.nodes] == ["ok"] * 5 + ["ghost"]
    assert problems(status) == [("member", "d")]
    assert status.nodes[-1].state == "down, stale"


def recorded(world: World) -> dict[str, str]:
    """Return each node's ID, as recorded in the outputs of the last `up`."""
    return {name: world[name].certificate[1] for name in NAMES}


def test_status_and_refresh_agree_on_a_worker_with_a_duplicate_identity(world: World, swarm: FakeSwarm) -> None:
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


def test_a_manager_whose_identity_was_taken_is_reported_as_removed(world: World, swarm: FakeSwarm) -> None:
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


def test_engines_with_one_identity_are_twins_unless_a_recorded_id_shows_the_owner(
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


def test_a_member_listed_at_another_address_is_still_recognized(world: World, swarm: FakeSwarm) -> None:
    """This happens behind NAT. The engine's node ID identifies the member."""
    node = world.node_of(world["d"])
    assert node is not None
    node.address = "172.16.0.9"
    assert read_status(world, swarm).verdict == "whole"


def test_an_uneven_service_is_a_note_and_not_a_problem(world: World, swarm: FakeSwarm) -> None:
    world["c"].expires -= 10 * 86400  # avoid a tie: the notes name the first certificate to expire
    world.add_service(swarm, "web", {"d": 4})
    status = read_status(world, swarm)
    assert (status.verdict, status.uneven) == ("whole", ("web",))
    golden.check(status.notes, "web")


def test_a_manual_drain_and_a_ca_rotation_are_notes_and_not_problems(world: World, swarm: FakeSwarm) -> None:
    world["c"].expires -= 10 * 86400  # avoid a tie: the notes name the first certificate to expire
    manual_drain.drain(Swarm(world.targets("a"), swarm.id, world), world.target("d"), "new fan", timeout=30)
    swarm.next_pem = "the next CA"
    status = read_status(world, swarm)
    assert status.verdict == "whole"
    golden.check(status.nodes[3].state, "ready", "drain", "new fan")
    golden.check(status.notes, "d", "new fan", "CA")


@pytest.mark.parametrize(
    ("issued", "left", "expected"),
    [(-80, 10, ["10 days"]), (-90, -1, []), (-70, 20, None)],
)
def test_a_certificate_that_was_not_renewed_in_time_is_reported(
    world: World, swarm: FakeSwarm, issued: int, left: int, expected: list[str] | None
) -> None:
    world.now = 1e9
    world["d"].issued, world["d"].expires = issued * 86400, left * 86400
    status = read_status(world, swarm)
    assert problems(status) == ([("certificate", "d")] if expected is not None else [])
    if expected is not None:
        golden.check(status.problems[0].text, *expected)


@pytest.mark.parametrize(
    ("disk", "expected"),
    [
        (Disk("/", 50 * GIB, 2 * GIB), ["2.0 GiB", "4 %", "/"]),
        (Disk("/var/lib/data", 0, 0, mounted=False), ["/var/lib/data"]),
        (Disk("/", 500 * GIB, 20 * GIB), None),
        (Disk("/", 20 * GIB, 4 * GIB), None),
    ],
)
def test_a_nearly_full_or_unmounted_disk_is_reported(
    world: World, swarm: FakeSwarm, disk: Disk, expected: list[str] | None
) -> None:
    world["d"].disks = (disk,)
    status = read_status(world, swarm)
    assert problems(status) == ([("disk", "d")] if expected is not None else [])
    if expected is not None:
        golden.check(status.problems[0].text, *expected)


def test_status_without_host_checks_contacts_only_managers(world: World, swarm: FakeSwarm) -> None:
    world["d"].online = False
    world.pass_time(20)
    world.calls.clear()
    status = read_status(world, swarm, hosts=False)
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
def test_a_worker_that_may_be_offline_is_listed_and_is_not_a_problem(
    world: World, swarm: FakeSwarm, hosts: bool
) -> None:
    *others, robot = declared(world)
    robot = replace(robot, may_be_offline=True)
    new = replace(robot, name="f", address="192.0.2.99", target=None)
    world["e"].online = False
    world.pass_time(20)
    status = collect.look([*others, robot, new], swarm.id, access=world, hosts=hosts)
    assert (status.verdict, status.offline) == ("whole", ["e", "f"])
    assert status.nodes[4].state == "offline"
