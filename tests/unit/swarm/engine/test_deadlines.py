"""Engines that never answer, and changes that never come about: every operation ends, and says what it waited for."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from proxmox_swarm.common.errors import Unreachable
from proxmox_swarm.swarm.cluster import cluster_settings
from proxmox_swarm.swarm.engine.client import REQUEST_TIMEOUT
from proxmox_swarm.swarm.engine.errors import OperationError
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.membership import lifecycle, maintenance, manual_drain
from proxmox_swarm.swarm.membership.member import MemberSpec
from proxmox_swarm.swarm.status.node_list import read_node_list
from tests import golden
from tests.unit.swarm.fake.world import SEQUENCE, FakeEngine, FakeSwarm, World

KNOWN = ("a", "b", "c")
#: A request that is not answered ends by itself. So many may be under way when a deadline passes, and once more
#: afterwards; this world's clock counts those that are asked at the same time one after the other.
REQUESTS = 2 * len(KNOWN)
JOIN, ROLE, DRAIN, BACK = 60.0, 50.0, 40.0, 30.0
#: Raised where an engine with a majority in sight has no leader for so long.
LEADER = 90.0


def _member(role: str, name: str) -> Callable[[World, FakeSwarm], Any]:
    return lambda world, swarm: lifecycle.reconcile(
        Swarm(world.targets(*KNOWN), swarm.id, world),
        MemberSpec(world.target(name), role, labels={"storage": "ssd"}),
        join_timeout=JOIN,
        role_timeout=ROLE,
    )


def _remove(name: str, role: str) -> Callable[[World, FakeSwarm], Any]:
    return lambda world, swarm: lifecycle.remove(
        Swarm(world.targets(*KNOWN), swarm.id, world),
        MemberSpec(world.target(name), role),
        _id(swarm, name),
        drain_timeout=DRAIN,
        role_timeout=ROLE,
    )


def _restart(world: World, swarm: FakeSwarm) -> None:
    maintenance.restart_engine(
        world.target("d"), world.targets(*KNOWN), lambda: None, drain_timeout=DRAIN, back_timeout=BACK, access=world
    )


def _settings(world: World, swarm: FakeSwarm) -> Any:
    return cluster_settings.apply(Swarm(world.targets(*KNOWN), swarm.id, world), {"task_history": 2})


def _drain(world: World, swarm: FakeSwarm) -> None:
    manual_drain.drain(Swarm(world.targets(*KNOWN), swarm.id, world), world.target("d"), "new fan", timeout=DRAIN)


def _undrain(world: World, swarm: FakeSwarm) -> None:
    manual_drain.undrain(Swarm(world.targets(*KNOWN), swarm.id, world), world.target("d"), "active")


def _list(world: World, swarm: FakeSwarm) -> Any:
    return read_node_list(Swarm(world.targets(*KNOWN), swarm.id, world))


#: Each operation with the longest time its deadlines add up to.
OPERATIONS: dict[str, tuple[Callable[[World, FakeSwarm], Any], float]] = {
    "join a worker": (_member("worker", "new"), JOIN + ROLE),
    "join a manager": (_member("manager", "new"), JOIN + ROLE),
    "label": (_member("worker", "d"), JOIN + ROLE),
    "promote": (_member("manager", "d"), JOIN + 2 * ROLE),
    "demote": (_member("worker", "c"), JOIN + 2 * ROLE),
    "remove a worker": (_remove("e", "worker"), DRAIN + ROLE + LEADER),
    "remove a manager": (_remove("c", "manager"), DRAIN + 2 * ROLE + LEADER),
    "restart an engine": (_restart, DRAIN + 2 * BACK + LEADER),
    "settings": (_settings, LEADER),
    "drain by hand": (_drain, DRAIN + LEADER),
    "undrain": (_undrain, LEADER),
    "list": (_list, LEADER),
}


def _id(swarm: FakeSwarm, name: str) -> str:
    return next(node.id for node in swarm.nodes.values() if node.hostname == name)


def build(world: World) -> FakeSwarm:
    world.add("new", "10.0.0.20")
    swarm = world.build(KNOWN, ["d", "e"])
    for name in ("d", "e"):
        world.node_of(world[name]).tasks = [{"ID": name, "ServiceID": "web", "Status": {"State": "running"}, "ends": 1}]
    return swarm


class Mute(FakeEngine):
    """Takes every request and never answers."""

    def _call(self, name: str, detail: Any = None) -> Any:
        self.world.pass_time(REQUEST_TIMEOUT)
        raise Unreachable(name, target=self.where, cause=f"no answer in {REQUEST_TIMEOUT} s", hint="Look there.")


def ends(world: World, swarm: FakeSwarm, operation: str) -> OperationError:
    """The error the operation ends with, in time, saying where and what to do in its first line."""
    run, deadline = OPERATIONS[operation]
    begun = world.now
    with pytest.raises(OperationError) as caught:
        run(world, swarm)
    assert world.now - begun <= deadline + REQUESTS * REQUEST_TIMEOUT
    line = str(caught.value).splitlines()[0]
    assert "(10.0.0." in line, line
    assert "SWMTKN" not in str(caught.value)
    return caught.value


@pytest.mark.parametrize("operation", OPERATIONS)
def test_managers_that_never_answer(world: World, operation: str) -> None:
    swarm = build(world)
    make = world.engine
    world.engine = lambda target: Mute(world, target) if target.node in KNOWN else make(target)
    error = ends(world, swarm, operation)
    assert "no answer" in str(error)
    assert error.hint


@pytest.mark.parametrize("operation", OPERATIONS)
def test_managers_that_fall_silent_in_the_middle(world: World, operation: str) -> None:
    """They answer when they are looked for, and to nothing else."""
    swarm = build(world)
    make = world.engine

    class Silent(Mute):
        def info(self):
            return make(self.target).info()

    world.engine = lambda target: Silent(world, target) if target.node in KNOWN else make(target)
    assert "no answer" in str(ends(world, swarm, operation))


@pytest.mark.parametrize("operation", OPERATIONS)
def test_a_leader_that_is_never_elected(world: World, operation: str) -> None:
    swarm = build(world)
    world.leaderless_until = float("inf")
    assert "leader" in str(ends(world, swarm, operation))


@pytest.mark.parametrize("operation", [name for name in OPERATIONS if name not in ("list", "undrain")])
def test_a_writer_who_is_always_first(world: World, operation: str) -> None:
    swarm = build(world)
    world.sequence_errors = 10**6
    assert SEQUENCE.rpartition("= ")[2] in str(ends(world, swarm, operation))


@pytest.mark.parametrize("operation", ["join a worker", "join a manager", "label", "promote", "demote"])
def test_a_node_whose_own_engine_never_answers(world: World, operation: str) -> None:
    swarm = build(world)
    own = {"label": "d", "promote": "d", "demote": "c"}.get(operation, "new")
    make = world.engine
    world.engine = lambda target: Mute(world, target) if target.node == own else make(target)
    assert own in str(ends(world, swarm, operation)).splitlines()[0]


def stays_pending(world: World, swarm: FakeSwarm) -> None:
    """The managers' port is dropped: the join goes on for ever."""

    class Hanging(FakeEngine):
        def swarm_join(self, body: dict[str, Any]) -> None:
            machine = self._call("swarm_join", body)
            machine.state = "pending"
            self.world.pass_time(20)
            raise self._error(503, "Timeout was reached before node joined. The attempt will continue.")

    make = world.engine
    world.engine = lambda target: Hanging(world, target) if target.node == "new" else make(target)


def engine_gives_up(world: World, swarm: FakeSwarm) -> None:
    """The engine tries in the background for a while, and is then in no swarm; the manager is well."""
    make = world.engine

    class GivesUp(FakeEngine):
        def swarm_join(self, body: dict[str, Any]) -> None:
            machine = self._call("swarm_join", body)
            machine.state = "pending"
            self.world.events.append((self.world.now + 3, lambda: setattr(machine, "state", "inactive")))
            raise self._error(503, "Timeout was reached before node joined. The attempt will continue.")

    world.engine = lambda target: GivesUp(world, target) if target.node == "new" else make(target)


def certificates_never_come(world: World, swarm: FakeSwarm) -> None:
    make = world.engine

    class Uncertified(FakeEngine):
        def _certify(self, *_: Any) -> None:
            pass

    world.engine = lambda target: Uncertified(world, target) if target.node in KNOWN else make(target)


def raft_never_changes(world: World, swarm: FakeSwarm) -> None:
    make = world.engine

    class Stuck(FakeEngine):
        def _raft(self, *_: Any) -> None:
            pass

    world.engine = lambda target: Stuck(world, target) if target.node in KNOWN else make(target)


def tasks_never_end(world: World, swarm: FakeSwarm) -> None:
    for node in swarm.nodes.values():
        for task in node.tasks:
            task["ends"] = 0


def no_heartbeat(world: World, swarm: FakeSwarm) -> None:
    """What joins is listed and never ready."""

    class Deaf(FakeEngine):
        def _state(self, store: FakeSwarm, node: Any) -> str:
            return "unknown" if node.hostname == "new" else super()._state(store, node)

    world.engine = lambda target: Deaf(world, target)


@pytest.mark.parametrize(
    ("operation", "trouble", "says"),
    [
        ("join a worker", stays_pending, ["new", "10.0.0.20"]),
        ("join a manager", stays_pending, ["new", "10.0.0.20"]),
        ("join a worker", engine_gives_up, ["new", "10.0.0.20"]),
        ("join a worker", no_heartbeat, ["new", "10.0.0.20", "a", "10.0.0.1"]),
        ("promote", raft_never_changes, ["d", "10.0.0.4"]),
        ("demote", raft_never_changes, ["c", "10.0.0.3"]),
        ("promote", certificates_never_come, ["d", "10.0.0.4"]),
        ("demote", certificates_never_come, ["c", "10.0.0.3"]),
        ("remove a manager", raft_never_changes, ["c", "10.0.0.3"]),
        ("remove a worker", tasks_never_end, ["web", "running"]),
        ("restart an engine", tasks_never_end, ["web", "running"]),
        ("drain by hand", tasks_never_end, ["web", "running"]),
    ],
)
def test_what_never_comes_about(
    world: World, operation: str, trouble: Callable[[World, FakeSwarm], None], says: list[str]
) -> None:
    swarm = build(world)
    trouble(world, swarm)
    error = ends(world, swarm, operation)
    golden.check(str(error).splitlines()[0], *says)
    assert error.hint


def test_a_pending_join_is_left_and_the_next_one_succeeds(world: World) -> None:
    swarm = build(world)
    make = world.engine
    stays_pending(world, swarm)
    ends(world, swarm, "join a worker")
    assert world["new"].state == "inactive", "it does not go on trying with a token that may be rotated meanwhile"
    world.engine = make
    OPERATIONS["join a worker"][0](world, swarm)
    assert [n.hostname for n in swarm.nodes.values()].count("new") == 1


def test_a_join_that_hangs_by_hand_is_left_and_done_again(world: World) -> None:
    """Somebody's own `docker swarm join` waits for a manager that never answers: the swarm does not know that node."""
    swarm = build(world)
    world["new"].state = "pending"
    OPERATIONS["join a worker"][0](world, swarm)
    assert world.node_of(world["new"]) is not None
