"""Read the Pulumi state, for decisions that the program makes before it registers any resource."""

from __future__ import annotations

from collections.abc import Awaitable, Mapping

import pulumi

from proxmox_swarm.providers.workarounds import own_state
from proxmox_swarm.state import State, UnreadableState
from proxmox_swarm.state.version import NewerState


def read_sync(after: Awaitable[None] | None = None) -> State:
    """Read the state of the current Pulumi stack once ``after`` is done. Raises pulumi.RunError if it is unreadable."""
    return _state_of(own_state.resources_sync(after))


async def read() -> State:
    """Read the state like :func:`read_sync`, for code that runs while resources are being registered."""
    return _state_of(await own_state.resources())


def _state_of(resources: Mapping[str, object]) -> State:
    try:
        return State.from_invoke({"outputs": resources})
    except (UnreadableState, NewerState) as error:
        raise pulumi.RunError(str(error)) from None
