"""``SavedState``: the swarm's state, saved as a secret in Pulumi's state before the VM of its only manager is replaced."""

from __future__ import annotations

import secrets
from collections.abc import Callable
from dataclasses import replace
from typing import TYPE_CHECKING, Any, ClassVar, Final, TypedDict, TypeVar, Unpack

import pulumi
from pulumi.dynamic import CheckResult, CreateResult, DiffResult, ReadResult, Resource, UpdateResult

from proxmox_swarm.common.errors import HostError, HostKeyMismatch, OperationError
from proxmox_swarm.host.target import Target
from proxmox_swarm.providers.support import only_manager
from proxmox_swarm.providers.support.base import Address, OnNode, Props, Provider, say, target
from proxmox_swarm.providers.support.power_cycle import is_deleted, power_of
from proxmox_swarm.providers.workarounds.wire_values import is_unknown

if TYPE_CHECKING:
    from proxmox_swarm.swarm.recovery import rebuild

T = TypeVar("T")
#: The secret output. Always text, "" where there is none: what was never there could not have been marked a secret in state.
COPY: Final = "copy"


class Inputs(TypedDict):
    """``rebuilt_for`` has the settings that replace the machine. ``proxmox`` is None without power control."""

    data_path: str
    rebuilt_for: dict[str, Any]
    established: bool
    proxmox: dict[str, Any] | None


class State(Inputs, OnNode[str]):
    """The inputs and outputs."""

    copy: str
    copy_id: str


class SavedStateProvider(Provider[State]):
    """Copies the state when a setting changes that replaces the VM. The VM depends on it, so Pulumi records the copy first.

    Whether the VM is really replaced is known only later, to ``only_manager.require_saved``. A needless copy does no harm.
    """

    watched = ("rebuilt_for",)
    defaults: ClassVar[Props] = {"data_path": ""}

    def check(self, olds: State, news: State) -> CheckResult:
        """Note which manager is declared; before a create, which a preview does not call, also whether it can be saved."""
        declared = only_manager.Declared(news["node"], news["address"], news["data_path"])
        only_manager.declared = declared
        if not olds and news["established"]:
            _save(declared, news, news, mark=False)
        return CheckResult({**news}, [])

    def diff(self, _id: str, olds: State, news: State) -> DiffResult:
        """A change also where an earlier run has saved the state and left the old machine in place.

        Raises RebuildRefused.
        """
        found = super().diff(_id, olds, news)
        changes = bool(found.changes)
        declared = only_manager.declared
        if declared is None:  # a refresh
            return DiffResult(changes=changes)
        _recall(declared, olds)
        if declared.copy is not None and not changes:
            from proxmox_swarm.swarm.recovery import rebuild

            try:
                changes = _on_machine(olds, news, rebuild.is_waiting)
            except OperationError as error:
                declared.problem = error
        if changes:
            _save(declared, olds, news, mark=False)
            if olds.get("rebuilt_for"):  # else the machine has never answered, and what is recorded may not be built
                _refuse_early(declared, olds)
        return DiffResult(changes=changes, replaces=found.replaces)

    def create(self, props: State) -> CreateResult:
        """Save the state of a swarm that exists already: nothing tells whether this run also replaces the VM."""
        empty = {**props, COPY: "", "copy_id": ""}
        if not props["established"]:
            return CreateResult(props["node"], empty)
        outputs = _record(self.load(empty), props)
        unread = only_manager.declared is not None and isinstance(only_manager.declared.problem, HostError)
        return CreateResult(props["node"], {**outputs, "rebuilt_for": None} if unread else outputs)

    def read(self, id_: str, props: State) -> ReadResult:
        """Drop the copy once the swarm runs without it."""
        from proxmox_swarm.swarm.recovery import rebuild

        try:
            finished = bool(props[COPY]) and rebuild.is_finished(target(props))
        except OperationError:
            finished = False
        return ReadResult(id_, {**props, COPY: ""} if finished else {**props})

    def update(self, _id: str, olds: State, news: State) -> UpdateResult:
        """Save the state."""
        return UpdateResult(_record(olds, news))


def _refuse_early(declared: only_manager.Declared, olds: State) -> None:
    """Refuse another address, and a machine that cannot be read.

    By the VM's turn its first-boot file is replaced, and undoing the change would then make Pulumi delete the file that the
    VM starts with.
    """
    if declared.address != olds["address"] and (declared.copy is not None or not is_deleted(olds)):
        raise only_manager.moved(olds, olds["address"], declared.address)
    if isinstance(declared.problem, HostError) and (declared.copy is None or power_of(olds) == "stopped"):
        raise only_manager.unreadable(olds, declared.problem)


def _record(olds: State, news: State) -> dict[str, Any]:
    """Outputs with a new copy. Without state an earlier copy is kept; after a failure, the next run tries again."""
    declared = only_manager.declared
    assert declared is not None  # noqa: S101 - Pulumi checks first
    _recall(declared, olds)  # a copy that was taken for the preview is in memory only
    copy = _save(declared, olds, news, mark=True)
    if copy is not None:
        say("swarm", f"state of {news['node']} saved, {len(copy.archive) >> 10} KiB")
        return {**news, COPY: copy.text(), "copy_id": declared.copy_id}
    kept = (COPY, "copy_id") if declared.current else (COPY, "copy_id", "rebuilt_for")
    return {**news, **{key: olds.get(key) for key in kept}}


def _recall(declared: only_manager.Declared, olds: State) -> None:
    """Note the copy that Pulumi's state holds."""
    declared.copy = None
    if olds[COPY]:
        from proxmox_swarm.swarm.recovery import rebuild

        declared.copy = rebuild.Copy.of(olds[COPY])
    declared.copy_id, declared.current, declared.problem = olds["copy_id"], False, None


def _save(declared: only_manager.Declared, olds: State, news: State, *, mark: bool) -> rebuild.Copy | None:
    """Take a copy, and note the outcome in ``declared``."""
    from proxmox_swarm.swarm.recovery import rebuild

    if is_unknown(olds["host_key"]):  # in a preview, while its first boot is rendered again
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
    """Run ``action`` on the machine that is there now. An adopted one may have another host key than its successor."""
    at = target(olds) if olds.get("rebuilt_for") else replace(target(olds), address=news["address"])
    try:
        return action(at)
    except HostKeyMismatch:
        if is_unknown(news["host_key"]) or news["host_key"] == at.host_key:
            raise
    return action(target(news))


class SavedState(Resource, module="swarm", name="SavedState"):
    """The state of a swarm with one manager, during that manager's rebuild. Output: ``copy_id``, new for every copy."""

    copy_id: pulumi.Output[str]

    def __init__(
        self, name: str, *, at: Address, opts: pulumi.ResourceOptions | None = None, **inputs: Unpack[Inputs]
    ) -> None:
        opts = pulumi.ResourceOptions.merge(opts, pulumi.ResourceOptions(additional_secret_outputs=[COPY]))
        super().__init__(SavedStateProvider(), name, {**at, **inputs, "copy_id": None}, opts)
