"""``RestoredState``: ensure that the only manager's engine runs with the Raft state after a rebuild or a start."""

from __future__ import annotations

from typing import Any, Generic, TypedDict, Unpack

import pulumi
from pulumi.dynamic import CreateResult, DiffResult, ReadResult, Resource, UpdateResult

from proxmox_swarm.common.errors import OperationError
from proxmox_swarm.providers.base import provider_run
from proxmox_swarm.providers.base.inputs import Address, OnNode, S, say, target
from proxmox_swarm.providers.base.provider import Provider
from proxmox_swarm.providers.nodes.power_cycle import is_booting, wait_for_boot
from proxmox_swarm.providers.state_paths import state_name
from proxmox_swarm.providers.swarm import only_manager
from proxmox_swarm.providers.workarounds.wire_values import is_unknown


class Inputs(TypedDict, Generic[S]):
    """The inputs. ``copy_id`` is the output of ``SavedState``. ``proxmox`` is None without power control."""

    machine: S
    copy_id: S
    deadlines: dict[str, int]
    proxmox: dict[str, Any] | None


class State(Inputs[str], OnNode[str]):
    """The inputs and outputs."""

    verdict: str


class RestoredStateProvider(Provider[State]):
    """The provider that restores each copy from ``SavedState`` once. Everything that needs a manager depends on it."""

    __module__ = state_name(__name__)
    watched = ("machine", "copy_id", "verdict")
    replacing = ("machine",)

    def on_diff(self, _id: str, olds: State, news: State) -> DiffResult:
        """Compare the inputs. Raises RebuildRefused before Pulumi deletes a VM that has the only copy of the Raft state."""
        if is_unknown(news.get("machine")) and not only_manager.is_handed_over():
            only_manager.forget_used_copy(olds["copy_id"])
            only_manager.require_saved(olds)
        return super().on_diff(_id, olds, news)

    def on_create(self, props: State) -> CreateResult:
        """Restore the saved Raft state on a new machine, if a copy exists."""
        _start(props, restore=True)
        return CreateResult(props["node"], {**props})

    def on_read(self, id_: str, props: State) -> ReadResult:
        """Set the verdict ``unreachable`` if the engine does not respond, so that `up` waits for a VM that it starts."""
        from proxmox_swarm.swarm.engine import access

        responds = access.get_local_swarm_info(access.SSH, target(props)) is not None
        return ReadResult(id_, {**props, "verdict": "ok" if responds else "unreachable"})

    def on_update(self, _id: str, olds: State, news: State) -> UpdateResult:
        """Wait for a machine that is booting. If the state was saved but the VM was not replaced, end that rebuild."""
        _start(news, restore=olds["copy_id"] != news["copy_id"])
        return UpdateResult({**news})


def _start(props: State, *, restore: bool) -> None:
    from proxmox_swarm.swarm.recovery import rebuild

    manager, deadlines = target(props), props["deadlines"]
    declared = provider_run.current.only_manager
    copy = declared.copy if restore and declared is not None else None
    wait_for_boot(props)
    if copy is None:
        if is_booting(props):
            rebuild.await_engine(manager, deadlines["join"])
    elif rebuild.restore(manager, copy, timeout=deadlines["join"]):
        say("swarm", f"swarm state restored on {manager.node}, from the copy saved at {copy.taken}")
        try:
            rebuild.await_workload(manager, copy, timeout=deadlines["drain"])
        except OperationError as error:  # The rest of this run may fix the cause.
            say("swarm", f"the swarm has not fully recovered yet: {error.cause.splitlines()[0]}")


class RestoredState(Resource, module="swarm", name="RestoredState"):
    """The restored Raft state on the machine of the swarm's only manager."""

    def __init__(
        self,
        name: str,
        *,
        at: Address,
        opts: pulumi.ResourceOptions | None = None,
        **inputs: Unpack[Inputs[pulumi.Input[str]]],
    ) -> None:
        super().__init__(RestoredStateProvider(), name, {**at, **inputs, "verdict": "ok"}, opts)
