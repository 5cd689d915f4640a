"""``RestoredState``: the only manager's engine runs with the swarm's state, after a rebuild or a start of its machine."""

from __future__ import annotations

from typing import Any, Generic, TypedDict, Unpack

import pulumi
from pulumi.dynamic import CreateResult, DiffResult, ReadResult, Resource, UpdateResult

from proxmox_swarm.common.errors import OperationError
from proxmox_swarm.providers.support import only_manager
from proxmox_swarm.providers.support.base import Address, OnNode, Provider, S, say, target
from proxmox_swarm.providers.support.power_cycle import is_booting, wait_for_boot
from proxmox_swarm.providers.workarounds.wire_values import is_unknown


class Inputs(TypedDict, Generic[S]):
    """``copy_id`` is the output of ``SavedState``. ``proxmox`` is None for a machine without power control."""

    machine: S
    copy_id: S
    deadlines: dict[str, int]
    proxmox: dict[str, Any] | None


class State(Inputs[str], OnNode[str]):
    """The inputs and outputs."""

    verdict: str


class RestoredStateProvider(Provider[State]):
    """Restores what ``SavedState`` has saved, once for each copy. Everything that needs a manager comes after it."""

    watched = ("machine", "copy_id", "verdict")
    replacing = ("machine",)

    def diff(self, _id: str, olds: State, news: State) -> DiffResult:
        """Compare. Raises RebuildRefused before a VM is deleted with the only state of the swarm."""
        if is_unknown(news.get("machine")):
            only_manager.forget_used_copy(olds["copy_id"])
            only_manager.require_saved(olds)
        return super().diff(_id, olds, news)

    def create(self, props: State) -> CreateResult:
        """Give a new machine the saved state, if there is any."""
        _start(props, restore=True)
        return CreateResult(props["node"], {**props})

    def read(self, id_: str, props: State) -> ReadResult:
        """Verdict ``unreachable`` where the engine does not answer: `up` then waits for a machine that it starts."""
        from proxmox_swarm.swarm.engine import access

        answers = access.get_local_swarm_info(access.SSH, target(props)) is not None
        return ReadResult(id_, {**props, "verdict": "ok" if answers else "unreachable"})

    def update(self, _id: str, olds: State, news: State) -> UpdateResult:
        """Wait for a machine that is booting; end a rebuild that did not take place."""
        _start(news, restore=olds["copy_id"] != news["copy_id"])
        return UpdateResult({**news})


def _start(props: State, *, restore: bool) -> None:
    from proxmox_swarm.swarm.recovery import rebuild

    at, deadlines = target(props), props["deadlines"]
    copy = only_manager.declared.copy if restore and only_manager.declared is not None else None
    wait_for_boot(props)
    if copy is None:
        if is_booting(props):
            rebuild.await_engine(at, deadlines["join"])
    elif rebuild.restore(at, copy, timeout=deadlines["join"]):
        say("swarm", f"state of {at.node} restored, as saved at {copy.taken}")
        try:
            rebuild.await_workload(at, copy, timeout=deadlines["drain"])
        except OperationError as error:  # the rest of this run may be what fixes it
            say("swarm", f"not everything is back yet: {error.cause.splitlines()[0]}")


class RestoredState(Resource, module="swarm", name="RestoredState"):
    """The swarm's state on the machine of its only manager."""

    def __init__(
        self,
        name: str,
        *,
        at: Address,
        opts: pulumi.ResourceOptions | None = None,
        **inputs: Unpack[Inputs[pulumi.Input[str]]],
    ) -> None:
        super().__init__(RestoredStateProvider(), name, {**at, **inputs, "verdict": "ok"}, opts)
