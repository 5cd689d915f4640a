"""Interrupt a membership change at any call with a kill, a power loss, a restart or an election, then run it again.

The tests imitate `up` without Pulumi: refresh all members, then reconcile each one in rolling order.
"""

from __future__ import annotations

import os
import tempfile
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from hypothesis import given, note, settings
from hypothesis import strategies as st

from proxmox_swarm.common.errors import Unreachable
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.engine import managers
from proxmox_swarm.swarm.engine.errors import OperationError
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.membership import lifecycle, maintenance
from proxmox_swarm.swarm.membership.member import MemberSpec, MemberState
from tests.unit.swarm.fake.world import FakeEngine, FakeSwarm, World

INITIAL_ROLES = {"a": "manager", "b": "manager", "c": "manager", "d": "worker", "e": "worker"}
WORKER = {"a": "d", "b": "e", "c": "d"}
TIMEOUTS = {"join_timeout": 120.0, "role_timeout": 120.0}
#: The number of `up` runs allowed after all faults are fixed.
RETRIES = 2


class Killed(BaseException):
    """Simulates a kill of the product's process."""


@dataclass
class Stack:
    """The declared members and their recorded state."""

    world: World
    swarm: FakeSwarm
    declared: dict[str, str] = field(default_factory=lambda: dict(INITIAL_ROLES))
    generation: dict[str, int] = field(default_factory=dict)
    restarts: set[str] = field(default_factory=set)
    records: dict[str, MemberState] = field(default_factory=dict)
    built: dict[str, int] = field(default_factory=dict)

    def up(self) -> None:
        """Refresh, then apply the changes. Raise the first failure."""
        for name, old in self.records.items():
            self.records[name] = lifecycle.observe(
                Swarm(self._managers(), self.swarm.id, self.world), self._spec(name, old.role), old.node_id, last=old
            )
        for name in sorted(self.declared, key=lambda n: (self.declared[n] != "manager", self._health(n), n)):
            if name in self.records and self.built.get(name, 0) != self.generation.get(name, 0):
                self._remove(name)
                self.world.rebuild(name)
                self.built[name] = self.generation[name]
            if name in self.restarts:
                maintenance.restart_engine(
                    self.world.target(name), self._managers(), lambda name=name: self._restart(name),  # type: ignore[misc]
                    drain_timeout=60, back_timeout=120, access=self.world,
                )  # fmt: skip
                self.restarts.discard(name)
            self._member(name)
        for name in [name for name in self.records if name not in self.declared]:
            self._remove(name)
            self.world[name].online = False

    def _health(self, name: str) -> int:
        """Return the sort key that `up` uses: failed members first, then drifted ones."""
        verdict = self.records[name].verdict if name in self.records else "ok"
        return {"ok": 2, "drifted": 1}.get(verdict, 0)

    def _member(self, name: str) -> None:
        spec, old = self._spec(name, self.declared[name]), self.records.get(name)
        if old is None:
            self.records[name] = lifecycle.reconcile(
                Swarm(self._managers(), self.swarm.id, self.world), spec, **TIMEOUTS
            )
        elif old.verdict != "ok" or old.role != spec.role or old.availability != spec.availability:
            self.records[name] = lifecycle.reconcile(
                Swarm(self._managers(), self.swarm.id, self.world), spec, old, **TIMEOUTS
            )

    def _remove(self, name: str) -> None:
        old = self.records[name]
        spec = self._spec(name, old.role)
        lifecycle.remove(
            Swarm(self._managers(), self.swarm.id, self.world), spec, old.node_id, drain_timeout=60, role_timeout=120
        )
        del self.records[name]

    def _restart(self, name: str) -> None:
        restart(self.world, name)

    def _spec(self, name: str, role: str) -> MemberSpec:
        return MemberSpec(self.world.target(name), "manager" if role == "manager" else "worker")

    def _managers(self) -> list:
        return self.world.targets(*(name for name, role in self.declared.items() if role == "manager"))

    def assert_as_declared(self) -> None:
        """Assert that the swarm and each engine match the declaration, and that there are no other nodes."""
        found = {(n.hostname, n.spec["Role"], n.spec["Availability"], n.in_raft) for n in self.swarm.nodes.values()}
        assert found == {(n, role, "active", role == "manager") for n, role in self.declared.items()}
        assert len(self.swarm.nodes) == len(self.declared)
        for name, role in self.declared.items():
            machine = self.world[name]
            node = next(node for node in self.swarm.nodes.values() if node.hostname == name)
            assert (machine.state, machine.certificate) == ("active", (self.swarm.id, node.id, role))
        assert {name: state.verdict for name, state in self.records.items()} == dict.fromkeys(self.declared, "ok")


def restart(world: World, name: str) -> None:
    """Stop dockerd, and start it again three seconds later."""
    machine = world[name]
    if machine.state == "active":
        machine.state = "pending"
        world.events.append((world.now + 3, lambda: setattr(machine, "state", "active")))


def new_stack() -> Stack:
    """Return three managers and two workers, as recorded after a first `up`. Machine f is not yet declared."""
    world = LossyWorld([*INITIAL_ROLES, "f"])
    swarm = world.build([n for n, role in INITIAL_ROLES.items() if role == "manager"], ["d", "e"])
    stack = Stack(world, swarm)
    for name, role in INITIAL_ROLES.items():
        stack.records[name] = MemberState(
            "ok", "", world[name].certificate[1], role, "active", {}, world[name].engine_id
        )
    return stack


def leave(world: World, name: str) -> None:
    """Simulate a manual `docker swarm leave --force`."""
    machine = world[name]
    machine.state, machine.certificate = "inactive", None


def take_identity(world: World, name: str, owner: str) -> None:
    """Give the engine another member's node identity (docs/troubleshooting.md)."""
    machine, other = world[name], world[owner]
    if machine.state == other.state == "active":
        machine.certificate = other.certificate


class LossyWorld(World):
    """A world that can apply the next write but lose its response."""

    lost = 0

    def engine(self, target: Target) -> FakeEngine:
        return LossyEngine(self, target)


class LossyEngine(FakeEngine):
    def _lose(self) -> None:
        world = self.world
        assert isinstance(world, LossyWorld)
        if world.lost:
            world.lost = 0
            raise Unreachable("writing", target=self.where, cause="the connection broke")

    def swarm_join(self, body: dict[str, Any]) -> None:
        super().swarm_join(body)
        self._lose()

    def swarm_leave(self, *, force: bool = False) -> None:
        super().swarm_leave(force=force)
        self._lose()

    def node_update(self, node_id: str, version: int, spec: dict[str, Any]) -> None:
        super().node_update(node_id, version, spec)
        self._lose()

    def node_remove(self, node_id: str, *, force: bool = False) -> None:
        super().node_remove(node_id, force=force)
        self._lose()


CHANGES: dict[str, Callable[[Stack], None]] = {
    "promote two": lambda s: s.declared.update(d="manager", e="manager"),
    "swap": lambda s: s.declared.update(a="worker", d="manager"),
    "rebuild a manager": lambda s: s.generation.update(a=1),
    "rebuild all managers": lambda s: s.generation.update(a=1, b=1, c=1),
    "rebuild a worker": lambda s: s.generation.update(d=1),
    "restart all": lambda s: s.restarts.update(INITIAL_ROLES),
    "add a worker": lambda s: s.declared.update(f="worker"),
    "remove a worker": lambda s: s.declared.pop("e") and None,
    "demote to one, then": lambda s: s.declared.update(b="worker", c="worker"),
}
EVENTS: dict[str, Callable[[World, str], None]] = {
    "killed": lambda world, name: (_ for _ in ()).throw(Killed()),
    "off": lambda world, name: setattr(world[name], "online", False),
    "restart": restart,
    "election": lambda world, name: setattr(world, "leaderless_until", world.now + 8),
    "conflicts": lambda world, name: setattr(world, "sequence_errors", 3),
    "answer lost": lambda world, name: setattr(world, "lost", 1),
    # Workers only: permanently losing a manager while another is in maintenance would lose the quorum.
    "rebuilt": lambda world, name: world.rebuild(WORKER.get(name, name)),
    "made to leave": lambda world, name: leave(world, WORKER.get(name, name)),
    "in b's name": lambda world, name: take_identity(world, WORKER.get(name, name), "b"),
}


@settings(max_examples=int(os.environ.get("INTERRUPTIONS", "60")), deadline=None)
@given(
    change=st.sampled_from(sorted(CHANGES)),
    faults=st.lists(
        st.tuples(st.integers(1, 250), st.sampled_from(sorted(EVENTS)), st.sampled_from(sorted(INITIAL_ROLES))),
        max_size=2,
    ),
)
def test_an_interrupted_change_is_finished_by_the_next_up(change: str, faults: list[tuple[int, str, str]]) -> None:
    with tempfile.TemporaryDirectory() as folder:
        before = os.environ.get("PROXMOX_SWARM_LOCKS")
        os.environ["PROXMOX_SWARM_LOCKS"] = folder
        managers._last.clear()
        try:
            run_scenario(change, faults)
        finally:
            if before is None:
                del os.environ["PROXMOX_SWARM_LOCKS"]
            else:
                os.environ["PROXMOX_SWARM_LOCKS"] = before


def run_scenario(change: str, faults: list[tuple[int, str, str]]) -> None:
    stack = new_stack()
    world = stack.world
    CHANGES[change](stack)
    calls = [0]
    log: list[str] = []

    def on_call(node: str, call: str) -> None:
        calls[0] += 1
        for number, event, victim in faults:
            if number == calls[0]:
                log.append(f"{event} ({victim}) before {call} on {node}")
                EVENTS[event](world, victim)

    world.on_call = on_call
    try:
        stack.up()
    except (OperationError, Killed) as error:
        log.append(f"the first `up`: {type(error).__name__}: {str(error).splitlines()[:1]}")
    world.on_call = lambda node, call: None
    note("; ".join(log))
    for machine in world.machines.values():
        if machine.target.node in stack.declared:
            machine.online = True
    world.lost = world.sequence_errors = 0  # type: ignore[attr-defined]
    world.pass_time(40)
    for attempt in range(RETRIES):
        try:
            stack.up()
            break
        except OperationError as error:
            note(f"`up` again: {error}")
            if attempt == RETRIES - 1:
                raise
    world.pass_time(5)
    stack.assert_as_declared()
