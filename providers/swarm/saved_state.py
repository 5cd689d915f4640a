"""``SavedState``: the Raft state, saved as a secret in the Pulumi state before the only manager's VM is replaced."""

from __future__ import annotations

import secrets
from collections.abc import Callable
from dataclasses import replace
from typing import TYPE_CHECKING, Any, ClassVar, Final, TypedDict, TypeVar, Unpack

import pulumi
from pulumi.dynamic import CheckResult, CreateResult, DiffResult, ReadResult, Resource, UpdateResult

from proxmox_swarm.common.errors import HostError, HostKeyMismatch, OperationError
from proxmox_swarm.host.target import Target
from proxmox_swarm.providers.base import provider_run
from proxmox_swarm.providers.base.inputs import Address, OnNode, Props, say, target
from proxmox_swarm.providers.base.provider import Provider
from proxmox_swarm.providers.nodes.power_cycle import is_deleted, power_of
from proxmox_swarm.providers.state_paths import state_name
from proxmox_swarm.providers.swarm import only_manager
from proxmox_swarm.providers.workarounds.wire_values import is_unknown

if TYPE_CHECKING:
    from proxmox_swarm.swarm.recovery import rebuild

T = TypeVar("T")
#: The secret output. It is "" if there is no copy, because Pulumi cannot mark a missing output as secret in the state.
COPY: Final = "copy"


class Inputs(TypedDict):
    """The inputs. ``rebuilt_for`` has the settings that replace the VM. ``proxmox`` is None without power control."""

    data_path: str
    rebuilt_for: dict[str, Any]
    established: bool
    proxmox: dict[str, Any] | None


class State(Inputs, OnNode[str]):
    """The inputs and outputs."""

    copy: str
    copy_id: str


class SavedStateProvider(Provider[State]):
    """The provider that copies the Raft state when a setting changes that replaces the VM.

    The VM depends on this resource, so Pulumi records the copy first. Only ``only_manager.require_saved`` learns later
    whether the VM is really replaced. An unneeded copy does no harm.
    """

    __module__ = state_name(__name__)
    watched = ("rebuilt_for",)
    defaults: ClassVar[Props] = {"data_path": ""}

    def on_check(self, olds: State, news: State) -> CheckResult:
        """Record the declared manager. For a new resource, test that the state can be saved: a preview calls no create."""
        declared = provider_run.OnlyManager(news["node"], news["address"], news["data_path"])
        provider_run.current.only_manager = declared
        if not olds and news["established"]:
            _save(declared, news, news, mark=False)
        return CheckResult({**news}, [])

    def on_diff(self, _id: str, olds: State, news: State) -> DiffResult:
        """Compare the inputs. Also report a change if an earlier run saved the state but did not replace the VM.

        Raises RebuildRefused.
        """
        found = super().on_diff(_id, olds, news)
        changes = bool(found.changes)
        declared = provider_run.current.only_manager
        if declared is None:  # A refresh calls no check.
            return DiffResult(changes=changes)
        _load_recorded_copy(declared, olds)
        if declared.copy is not None and not changes:
            from proxmox_swarm.swarm.recovery import rebuild

            try:
                changes = _on_machine(olds, news, rebuild.is_waiting)
            except OperationError as error:
                declared.problem = error
        if changes:
            _save(declared, olds, news, mark=False)
            if olds.get("rebuilt_for"):  # Otherwise the VM never responded, and may not match the recorded values.
                _refuse_early(declared, olds)
        return DiffResult(changes=changes, replaces=found.replaces)

    def on_create(self, props: State) -> CreateResult:
        """Save the Raft state of an existing swarm, because it is unknown whether this run also replaces the VM."""
        empty = {**props, COPY: "", "copy_id": ""}
        if not props["established"]:
            return CreateResult(props["node"], empty)
        outputs = _record(self.load(empty), props)
        declared = provider_run.current.only_manager
        unread = declared is not None and isinstance(declared.problem, HostError)
        return CreateResult(props["node"], {**outputs, "rebuilt_for": None} if unread else outputs)

    def on_read(self, id_: str, props: State) -> ReadResult:
        """Drop the copy once the swarm is running again and no longer needs it."""
        from proxmox_swarm.swarm.recovery import rebuild

        try:
            finished = bool(props[COPY]) and rebuild.is_finished(target(props))
        except OperationError:
            finished = False
        return ReadResult(id_, {**props, COPY: ""} if finished else {**props})

    def on_update(self, _id: str, olds: State, news: State) -> UpdateResult:
        """Save the Raft state."""
        return UpdateResult(_record(olds, news))


def _refuse_early(declared: provider_run.OnlyManager, olds: State) -> None:
    """Refuse a changed address, and a machine whose Raft state cannot be read.

    A refusal at the VM would come after its first-boot file was replaced. Undoing the change would then make Pulumi delete
    the file that the VM needs to start.
    """
    if declared.address != olds["address"] and (declared.copy is not None or not is_deleted(olds)):
        raise only_manager.address_change_error(olds, olds["address"], declared.address)
    if isinstance(declared.problem, HostError) and (declared.copy is None or power_of(olds) == "stopped"):
        raise only_manager.unreadable_state_error(olds, declared.problem)


def _record(olds: State, news: State) -> dict[str, Any]:
    """Return the outputs with a new copy. If there is no new copy, keep the old one. The next run retries a failure."""
    declared = provider_run.current.only_manager
    assert declared is not None  # noqa: S101 - Pulumi checks first
    _load_recorded_copy(declared, olds)  # A copy that was taken for the preview exists only in memory.
    copy = _save(declared, olds, news, mark=True)
    if copy is not None:
        say("swarm", f"swarm state saved from {news['node']}, {len(copy.archive) >> 10} KiB")
        return {**news, COPY: copy.text(), "copy_id": declared.copy_id}
    kept = (COPY, "copy_id") if declared.current else (COPY, "copy_id", "rebuilt_for")
    return {**news, **{key: olds.get(key) for key in kept}}


def _load_recorded_copy(declared: provider_run.OnlyManager, olds: State) -> None:
    """Load the copy from the Pulumi state into ``declared``."""
    declared.copy = None
    if olds[COPY]:
        from proxmox_swarm.swarm.recovery import rebuild

        declared.copy = rebuild.Copy.of(olds[COPY])
    declared.copy_id, declared.current, declared.problem = olds["copy_id"], False, None


def _save(declared: provider_run.OnlyManager, olds: State, news: State, *, mark: bool) -> rebuild.Copy | None:
    """Copy the Raft state and record the outcome in ``declared``. Return the copy, or None if none was made."""
    from proxmox_swarm.swarm.recovery import rebuild

    if is_unknown(olds["host_key"]):  # This happens in a preview that renders the node's user-data again.
        declared.current = True
        return None
    try:
        copy = _on_machine(olds, news, lambda at: rebuild.save(at, mark=mark, earlier=declared.copy))
    except OperationError as error:
        if not is_deleted(olds):
            declared.problem = error
            return None
        copy = None
    declared.current = True
    if copy is not None:
        declared.copy, declared.copy_id = copy, secrets.token_hex(8)
    return copy


def _on_machine(olds: State, news: State, action: Callable[[Target], T]) -> T:
    """Run ``action`` on the current VM. An imported VM may have a different host key than its replacement."""
    at = target(olds) if olds.get("rebuilt_for") else replace(target(olds), address=news["address"])
    try:
        return action(at)
    except HostKeyMismatch:
        if is_unknown(news["host_key"]) or news["host_key"] == at.host_key:
            raise
    return action(target(news))


class SavedState(Resource, module="swarm", name="SavedState"):
    """The Raft state of a swarm's only manager during its rebuild. Output: ``copy_id``, which is new for every copy."""

    copy_id: pulumi.Output[str]

    def __init__(
        self, name: str, *, at: Address, opts: pulumi.ResourceOptions | None = None, **inputs: Unpack[Inputs]
    ) -> None:
        opts = pulumi.ResourceOptions.merge(opts, pulumi.ResourceOptions(additional_secret_outputs=[COPY]))
        super().__init__(SavedStateProvider(), name, {**at, **inputs, "copy_id": None}, opts)
