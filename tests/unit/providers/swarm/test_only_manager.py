"""The rebuild of a swarm's only manager, with the providers called in Pulumi's order. Each run is a new process."""

from __future__ import annotations

import copy
from collections.abc import Callable
from functools import partial
from typing import Any

import pytest
from pulumi.output import Unknown

from proxmox_swarm.host.target import Target
from proxmox_swarm.providers.base import provider_run
from proxmox_swarm.providers.swarm import member as member_module
from proxmox_swarm.providers.swarm.member import MemberProvider
from proxmox_swarm.providers.swarm.restored_state import RestoredStateProvider
from proxmox_swarm.providers.swarm.saved_state import SavedStateProvider
from proxmox_swarm.proxmox import power
from proxmox_swarm.swarm.engine.errors import RebuildRefused
from proxmox_swarm.swarm.recovery import rebuild
from proxmox_swarm.swarm.recovery.state_files import Packed
from tests.unit.providers.props import member
from tests.unit.swarm.fake.quorum_loss import Disks
from tests.unit.swarm.fake.world import World

SAVED, RESTORED, MEMBER = SavedStateProvider(), RestoredStateProvider(), MemberProvider()
LOGIN = {"node": "a", "address": "10.0.0.1", "user": "ansible", "host_key": "ssh-ed25519 a"}
STEPS = ("saved", "stopped", "deleted", "created", "restored")


class Killed(Exception):
    pass


class Folders(Disks):
    """Swarm folders whose archives are numbered, so that a test can tell which one was restored."""

    def __init__(self, world: World) -> None:
        super().__init__(world)
        del world.engine  # the plain engines, which list real objects
        self.marked: set[str] = set()
        self.archives: list[tuple[Any, str]] = []
        self.restored: list[int] = []

    def copy(self, target: Target, root: str, *, mark: bool) -> Packed:
        machine = self.world.reach(target)
        if mark:
            self.marked.add(machine.engine_id)
        self.archives.append((machine.certificate, machine.lock))
        return Packed(str(len(self.archives) - 1).encode(), "")

    def is_marked(self, target: Target, root: str) -> bool:
        return self.world.reach(target).engine_id in self.marked

    def resume(self, target: Target, root: str) -> None:
        self.world.start_engine(target)
        self.marked.discard(self.world.reach(target).engine_id)

    def put(self, target: Target, root: str, packed: Packed, *, attached: bool = False) -> None:
        assert attached
        machine = self.world.reach(target)
        machine.certificate, machine.lock = self.archives[int(packed.data)]
        self.restored.append(int(packed.data))
        self.world.restart(target.node)


class Stack:
    """Pulumi's state for manager ``a``, with a simulation of `up`."""

    def __init__(self, world: World) -> None:
        self.world, self.folders = world, Folders(world)
        self.swarm = world.build(["a"], ["d"])
        self.inputs = {
            **LOGIN,
            "data_path": "",
            "established": True,
            "rebuilt_for": {"generation": 1.0},
            "proxmox": member()["proxmox"],
        }
        self.built_from = copy.deepcopy(self.inputs["rebuilt_for"])
        self.saved: dict[str, Any] | None = SAVED.create({**self.inputs, "established": False}).outs
        self.member = member(**LOGIN, managers=[LOGIN], cluster_id=self.swarm.id, node_id=world["a"].certificate[1])
        self.restored = self._restored_inputs()
        self.vm_exists, self.restore_pending = True, False
        self.power = "running"
        self.after: Callable[[str], None] = lambda step: None

    def _restored_inputs(self) -> dict[str, Any]:
        shared = {key: self.member[key] for key in ("machine", "deadlines", "proxmox", "verdict")}
        return {**LOGIN, **shared, "copy_id": self.saved["copy_id"]}

    def declare(self, generation: int, **inputs: Any) -> None:
        self.inputs = {**self.inputs, "rebuilt_for": {"generation": float(generation)}, **inputs}

    def delete_vm(self) -> None:
        self.world.rebuild("a")
        self.world["a"].online = self.vm_exists = False

    def refresh(self) -> None:
        self.saved = SAVED.read("a", self.saved).outs

    def up(self, *, preview: bool = False, killed_after: str = "") -> bool:
        """Simulate `up` and return whether anything changes."""

        def done(step: str) -> None:
            self.after(step)
            if step == killed_after:
                raise Killed

        provider_run.current.only_manager = None
        SAVED.check(self.saved or {}, self.inputs)
        changes = self.saved is None or SAVED.diff("a", self.saved, self.inputs).changes
        if changes and not preview:
            step = SAVED.update("a", self.saved, self.inputs) if self.saved else SAVED.create(self.inputs)
            self.saved = step.outs
            done("saved")
        if replaces := self.built_from != self.inputs["rebuilt_for"]:
            RESTORED.diff("a", self.restored, {**self.restored, "machine": Unknown()})
            MEMBER.diff("a", self.member, {**self.member, "machine": Unknown()})
        if preview:
            return changes or replaces
        if replaces:
            MEMBER.delete("a", self.member)
            self.restore_pending = True
            done("stopped")
            self.delete_vm()
            done("deleted")
            self.world["a"].online = self.vm_exists = True
            self.built_from = self.inputs["rebuilt_for"]
            done("created")
        news = self._restored_inputs()
        if self.restore_pending:
            outputs = RESTORED.create(news).outs
            done("restored")
            self.restored, self.restore_pending = outputs, False
        elif RESTORED.diff("a", self.restored, news).changes:
            self.restored = RESTORED.update("a", self.restored, news).outs
        return changes or replaces

    def identity(self) -> tuple[str, str]:
        swarm = self.world.engine(self.world.target("a")).info()
        return swarm.cluster_id, swarm.node_id


@pytest.fixture
def stack(monkeypatch: pytest.MonkeyPatch) -> Stack:
    world = World(["a", "b", "d"])
    fake = Stack(world)
    for name in ("save", "stop", "restore"):
        monkeypatch.setattr(rebuild, name, partial(getattr(rebuild, name), access=world, files=fake.folders))
    for name in ("is_waiting", "is_finished"):
        monkeypatch.setattr(rebuild, name, partial(getattr(rebuild, name), files=fake.folders))
    monkeypatch.setattr(rebuild, "await_workload", partial(rebuild.await_workload, access=world))
    for name in ("require_removable", "wait_until_free"):
        monkeypatch.setattr(member_module, name, lambda props: None)
    monkeypatch.setattr(power, "power_of", lambda *_, **__: {"a": fake.power if fake.vm_exists else "absent"})
    monkeypatch.setattr(power, "is_booting", lambda *_, **__: False)
    return fake


def assert_refused(stack: Stack) -> RebuildRefused:
    """Assert that the preview and `up` both refuse, and change neither the machine nor its engine."""
    machine = stack.world["a"]
    before = copy.copy(machine)
    for preview in (True, False):
        with pytest.raises(RebuildRefused) as raised:
            stack.up(preview=preview)
    assert stack.world["a"] is machine
    assert (machine.engine_up, machine.certificate) == (before.engine_up, before.certificate)
    return raised.value


@pytest.mark.parametrize("autolock", [False, True])
@pytest.mark.parametrize("refresh", [False, True])
@pytest.mark.parametrize("killed_after", ["", *STEPS])
def test_the_next_run_finishes_a_rebuild_as_the_same_node(
    stack: Stack, killed_after: str, refresh: bool, autolock: bool
) -> None:
    if autolock:
        stack.swarm.unlock_key = stack.world["a"].lock = "SWMKEY-1-key"
    identity, engine = stack.identity(), stack.world["a"].engine_id
    stack.declare(2)
    if killed_after:
        with pytest.raises(Killed):
            stack.up(killed_after=killed_after)
    if refresh:
        stack.refresh()
    stack.up()
    assert stack.identity() == identity
    assert stack.world["a"].engine_id != engine
    assert len(stack.folders.restored) == 1
    assert "swarm_leave" not in [call for _, call, _ in stack.world.calls]
    assert not stack.up(preview=True)
    stack.refresh()
    assert stack.saved["copy"] == ""


def test_a_preview_leaves_nothing_on_the_machine(stack: Stack) -> None:
    stack.declare(2)
    assert stack.up(preview=True)
    assert stack.folders.marked == set()
    assert stack.world["a"].engine_up


def test_a_machine_that_kept_running_after_a_failed_up_is_saved_again(stack: Stack) -> None:
    stack.declare(2)
    with pytest.raises(Killed):
        stack.up(killed_after="saved")
    stale = len(stack.folders.archives) - 1
    stack.up()
    assert stack.folders.restored[0] > stale


def test_a_change_after_the_copy_stops_the_rebuild_until_it_is_saved_too(stack: Stack) -> None:
    engine = stack.world.engine(stack.world.target("a"))
    stack.after = lambda step: engine.make("configs", {"Name": "late", "Data": "eA=="})
    stack.declare(2)
    with pytest.raises(RebuildRefused):
        stack.up()
    assert stack.world["a"].engine_up
    stack.after = lambda step: None
    stack.up()
    assert len(stack.folders.restored) == 1


def test_reverting_a_rebuild_starts_the_old_engine_again(stack: Stack) -> None:
    identity, engine = stack.identity(), stack.world["a"].engine_id
    stack.declare(2)
    with pytest.raises(Killed):
        stack.up(killed_after="stopped")
    stack.declare(1)
    stack.up()
    assert (stack.identity(), stack.world["a"].engine_id, stack.folders.restored) == (identity, engine, [])
    assert not stack.up(preview=True)


def test_a_new_machine_that_does_not_boot_is_rebuilt_from_the_same_copy(stack: Stack) -> None:
    identity = stack.identity()
    stack.declare(2)
    with pytest.raises(Killed):
        stack.up(killed_after="created")
    stack.world["a"].online = False
    stack.declare(3)
    stack.up()
    assert stack.identity() == identity


def test_a_manager_whose_dockerd_is_broken_is_rebuilt(stack: Stack) -> None:
    identity = stack.identity()
    stack.world["a"].engine_up = False
    stack.declare(2)
    stack.up()
    assert stack.identity() == identity


@pytest.mark.parametrize("rebuilt_before", [False, True], ids=["no copy", "a used copy"])
def test_a_rebuild_is_refused_while_the_manager_is_unreachable(stack: Stack, rebuilt_before: bool) -> None:
    if rebuilt_before:
        stack.declare(2)
        stack.up()
    identity = stack.identity()
    stack.world["a"].online = False
    stack.declare(3)
    assert "proxmox-swarm start a" in assert_refused(stack).hint
    stack.world["a"].online = True
    stack.up()
    assert stack.identity() == identity


def test_a_used_copy_is_not_restored_after_the_vm_was_deleted(stack: Stack) -> None:
    stack.declare(2)
    stack.up()
    stack.delete_vm()
    stack.declare(3)
    stack.up()
    assert len(stack.folders.restored) == 1
    assert stack.world["a"].state == "inactive"


@pytest.mark.parametrize("key", ["address", "data_path"])
def test_an_address_change_is_refused_and_can_be_reverted(stack: Stack, key: str) -> None:
    before = stack.inputs[key]
    stack.declare(2, **{key: "10.0.0.9"})
    assert "10.0.0.9" in assert_refused(stack).cause
    stack.declare(1, **{key: before})
    stack.up()
    assert not stack.up(preview=True)


def test_a_rebuild_is_refused_if_the_swarm_has_other_managers(stack: Stack) -> None:
    world = stack.world
    body = {
        "AdvertiseAddr": "10.0.0.2:2377",
        "RemoteAddrs": ["10.0.0.1:2377"],
        "JoinToken": stack.swarm.token("manager"),
    }
    world.engine(world.target("b")).swarm_join(body)
    world.pass_time(3)
    stack.declare(2)
    assert "10.0.0.2" in assert_refused(stack).cause


def test_a_state_that_is_too_large_is_refused(stack: Stack, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(rebuild, "MAX_SIZE", 0)
    stack.declare(2)
    assert_refused(stack)


@pytest.mark.parametrize("off_at_first", [False, True])
@pytest.mark.parametrize("generation", [1, 2])
def test_the_first_run_on_an_older_stack_may_rebuild(stack: Stack, generation: int, off_at_first: bool) -> None:
    identity = stack.identity()
    stack.saved = None
    stack.declare(generation)
    if off_at_first:
        stack.world["a"].online = False
        assert_refused(stack) if generation == 2 else stack.up()
        stack.world["a"].online = True
    stack.up(preview=True)
    stack.up()
    assert (stack.identity(), len(stack.folders.restored)) == (identity, generation - 1)
    assert not stack.up(preview=True)


def test_a_vm_that_is_off_is_refused_before_its_first_boot_file_is_replaced(stack: Stack) -> None:
    stack.declare(2)
    stack.up()
    stack.world["a"].online, stack.power = False, "stopped"
    stack.declare(3)
    SAVED.check(stack.saved, stack.inputs)
    with pytest.raises(RebuildRefused):
        SAVED.diff("a", stack.saved, stack.inputs)


def test_a_replacement_without_a_settings_change_is_refused(stack: Stack) -> None:
    stack.built_from = {}
    assert "generation" in assert_refused(stack).hint


def test_a_rebuild_in_the_run_that_adds_managers_is_refused(stack: Stack) -> None:
    with pytest.raises(RebuildRefused):
        MEMBER.diff("a", stack.member, {**stack.member, "machine": Unknown()})
    with pytest.raises(RebuildRefused):
        MEMBER.delete("a", stack.member)
