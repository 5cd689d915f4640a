"""If an engine never responds or a change never completes, each operation times out and reports what it waited for."""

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

MANAGERS = ("a", "b", "c")
#: An unanswered request has its own timeout. Each manager may have one in flight at the deadline, and one more
#: afterwards. The fake clock counts concurrent requests as if they were sequential.
REQUESTS = 2 * len(MANAGERS)
JOIN, ROLE, DRAIN, BACK = 60.0, 50.0, 40.0, 30.0
#: An operation fails after this many seconds without a leader, even if a majority is reachable.
LEADER = 90.0


def _member(role: str, name: str) -> Callable[[World, FakeSwarm], Any]:
    return lambda world, swarm: lifecycle.reconcile(
        Swarm(world.targets(*MANAGERS), swarm.id, world),
        MemberSpec(world.target(name), role, labels={"storage": "ssd"}),
        join_timeout=JOIN,
        role_timeout=ROLE,
    )


def _remove(name: str, role: str) -> Callable[[World, FakeSwarm], Any]:
    return lambda world, swarm: lifecycle.remove(
        Swarm(world.targets(*MANAGERS), swarm.id, world),
        MemberSpec(world.target(name), role),
        _id(swarm, name),
        drain_timeout=DRAIN,
        role_timeout=ROLE,
    )


def _restart(world: World, swarm: FakeSwarm) -> None:
    maintenance.restart_engine(
        world.target("d"), world.targets(*MANAGERS), lambda: None, drain_timeout=DRAIN, back_timeout=BACK, access=world
    )


def _settings(world: World, swarm: FakeSwarm) -> Any:
    return cluster_settings.apply(Swarm(world.targets(*MANAGERS), swarm.id, world), {"task_history": 2})


def _drain(world: World, swarm: FakeSwarm) -> None:
    manual_drain.drain(Swarm(world.targets(*MANAGERS), swarm.id, world), world.target("d"), "new fan", timeout=DRAIN)


def _undrain(world: World, swarm: FakeSwarm) -> None:
    manual_drain.undrain(Swarm(world.targets(*MANAGERS), swarm.id, world), world.target("d"), "active")


def _list(world: World, swarm: FakeSwarm) -> Any:
    return read_node_list(Swarm(world.targets(*MANAGERS), swarm.id, world))


#: Each operation, with the sum of its timeouts.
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
    swarm = world.build(MANAGERS, ["d", "e"])
    for name in ("d", "e"):
        world.node_of(world[name]).tasks = [{"ID": name, "ServiceID": "web", "Status": {"State": "running"}, "ends": 1}]
    return swarm


class UnresponsiveEngine(FakeEngine):
    """An engine that accepts every request and never responds."""

    def _call(self, name: str, detail: Any = None) -> Any:
        self.world.pass_time(REQUEST_TIMEOUT)
        raise Unreachable(name, target=self.where, cause=f"no answer in {REQUEST_TIMEOUT} s", hint="Look there.")


def assert_fails_in_time(world: World, swarm: FakeSwarm, operation: str) -> OperationError:
    """Assert that the operation fails in time and names the node in the error's first line. Return the error."""
    run, deadline = OPERATIONS[operation]
    start_time = world.now
    with pytest.raises(OperationError) as caught:
        run(world, swarm)
    assert world.now - start_time <= deadline + REQUESTS * REQUEST_TIMEOUT
    line = str(caught.value).splitlines()[0]
    assert "(10.0.0." in line, line
    assert "SWMTKN" not in str(caught.value)
    return caught.value


@pytest.mark.parametrize("operation", OPERATIONS)
def test_an_operation_times_out_if_managers_never_respond(world: World, operation: str) -> None:
    swarm = build(world)
    original_engine = world.engine
    world.engine = lambda target: (
        UnresponsiveEngine(world, target) if target.node in MANAGERS else original_engine(target)
    )
    error = assert_fails_in_time(world, swarm, operation)
    assert "no answer" in str(error)
    assert error.hint


@pytest.mark.parametrize("operation", OPERATIONS)
def test_an_operation_times_out_if_managers_stop_responding(world: World, operation: str) -> None:
    """The managers respond to discovery, but to no other request."""
    swarm = build(world)
    original_engine = world.engine

    class InfoOnlyEngine(UnresponsiveEngine):
        def info(self):
            return original_engine(self.target).info()

    world.engine = lambda target: InfoOnlyEngine(world, target) if target.node in MANAGERS else original_engine(target)
    assert "no answer" in str(assert_fails_in_time(world, swarm, operation))


@pytest.mark.parametrize("operation", OPERATIONS)
def test_an_operation_times_out_if_no_leader_is_elected(world: World, operation: str) -> None:
    swarm = build(world)
    world.leaderless_until = float("inf")
    assert "leader" in str(assert_fails_in_time(world, swarm, operation))


@pytest.mark.parametrize("operation", [name for name in OPERATIONS if name not in ("list", "undrain")])
def test_an_operation_fails_on_persistent_version_conflicts(world: World, operation: str) -> None:
    swarm = build(world)
    world.sequence_errors = 10**6
    assert SEQUENCE.rpartition("= ")[2] in str(assert_fails_in_time(world, swarm, operation))


@pytest.mark.parametrize("operation", ["join a worker", "join a manager", "label", "promote", "demote"])
def test_an_operation_times_out_if_the_target_engine_never_responds(world: World, operation: str) -> None:
    swarm = build(world)
    node_name = {"label": "d", "promote": "d", "demote": "c"}.get(operation, "new")
    original_engine = world.engine
    world.engine = lambda target: (
        UnresponsiveEngine(world, target) if target.node == node_name else original_engine(target)
    )
    assert node_name in str(assert_fails_in_time(world, swarm, operation)).splitlines()[0]


def stays_pending(world: World, swarm: FakeSwarm) -> None:
    """Drop traffic to the managers' port, so that the join never ends."""

    class Hanging(FakeEngine):
        def swarm_join(self, body: dict[str, Any]) -> None:
            machine = self._call("swarm_join", body)
            machine.state = "pending"
            self.world.pass_time(20)
            raise self._error(503, "Timeout was reached before node joined. The attempt will continue.")

    original_engine = world.engine
    world.engine = lambda target: Hanging(world, target) if target.node == "new" else original_engine(target)


def engine_gives_up(world: World, swarm: FakeSwarm) -> None:
    """Make the engine try to join in the background and then become inactive. The manager is healthy."""
    original_engine = world.engine

    class GivesUp(FakeEngine):
        def swarm_join(self, body: dict[str, Any]) -> None:
            machine = self._call("swarm_join", body)
            machine.state = "pending"
            self.world.events.append((self.world.now + 3, lambda: setattr(machine, "state", "inactive")))
            raise self._error(503, "Timeout was reached before node joined. The attempt will continue.")

    world.engine = lambda target: GivesUp(world, target) if target.node == "new" else original_engine(target)


def certificates_never_come(world: World, swarm: FakeSwarm) -> None:
    original_engine = world.engine

    class Uncertified(FakeEngine):
        def _certify(self, *_: Any) -> None:
            pass

    world.engine = lambda target: Uncertified(world, target) if target.node in MANAGERS else original_engine(target)


def raft_never_changes(world: World, swarm: FakeSwarm) -> None:
    original_engine = world.engine

    class Stuck(FakeEngine):
        def _raft(self, *_: Any) -> None:
            pass

    world.engine = lambda target: Stuck(world, target) if target.node in MANAGERS else original_engine(target)


def tasks_never_end(world: World, swarm: FakeSwarm) -> None:
    for node in swarm.nodes.values():
        for task in node.tasks:
            task["ends"] = 0


def no_heartbeat(world: World, swarm: FakeSwarm) -> None:
    """List the new node, but never as ready."""

    class NoHeartbeatEngine(FakeEngine):
        def _state(self, store: FakeSwarm, node: Any) -> str:
            return "unknown" if node.hostname == "new" else super()._state(store, node)

    world.engine = lambda target: NoHeartbeatEngine(world, target)


@pytest.mark.parametrize(
    ("operation", "inject_fault", "expected"),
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
def test_a_change_that_never_completes_times_out_with_a_hint(
    world: World, operation: str, inject_fault: Callable[[World, FakeSwarm], None], expected: list[str]
) -> None:
    swarm = build(world)
    inject_fault(world, swarm)
    error = assert_fails_in_time(world, swarm, operation)
    golden.check(str(error).splitlines()[0], *expected)
    assert error.hint


def test_a_pending_join_is_cancelled_and_the_next_join_succeeds(world: World) -> None:
    swarm = build(world)
    original_engine = world.engine
    stays_pending(world, swarm)
    assert_fails_in_time(world, swarm, "join a worker")
    assert world["new"].state == "inactive", "it stops retrying, because the token may be rotated"
    world.engine = original_engine
    OPERATIONS["join a worker"][0](world, swarm)
    assert [n.hostname for n in swarm.nodes.values()].count("new") == 1


def test_a_hanging_manual_join_is_cancelled_and_retried(world: World) -> None:
    """A manual `docker swarm join` waits for a manager that never responds, so the swarm does not list the node."""
    swarm = build(world)
    world["new"].state = "pending"
    OPERATIONS["join a worker"][0](world, swarm)
    assert world.node_of(world["new"]) is not None
