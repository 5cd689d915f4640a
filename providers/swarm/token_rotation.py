"""``TokenRotation``: the join token of one role, rotated once for each higher number."""

from __future__ import annotations

from typing import Generic, Unpack

import pulumi
from pulumi.dynamic import CreateResult, Resource, UpdateResult

from proxmox_swarm.providers.base.inputs import InSwarm, S, say, swarm_of
from proxmox_swarm.providers.base.rotating import Numbered, Rotating, has_increased
from proxmox_swarm.providers.state_paths import state_name


class Inputs(InSwarm[S], Generic[S]):
    """The inputs of ``TokenRotation``. ``role`` is ``manager`` or ``worker``."""

    role: str


class State(Inputs[str], Numbered):
    """The recorded properties. They contain no token."""


class TokenRotationProvider(Rotating[State]):
    """The provider that rotates a join token. It stores no token or digest: a joining node reads the current token."""

    __module__ = state_name(__name__)

    def setting(self, news: State) -> str:
        """Return the settings key of the rotation number."""
        return f"cluster.rotate.{news.get('role')}"

    def describe_change(self, olds: State, news: State) -> str:
        """Return the effect of a change for the preview."""
        return f"new join token for {news['role']}s; the old token stops working" if has_increased(olds, news) else ""

    def on_create(self, props: State) -> CreateResult:
        """Record the number without rotating: a new swarm has new tokens, and an adopted swarm keeps its own."""
        return CreateResult(props["role"], dict(props))

    def on_update(self, _id: str, olds: State, news: State) -> UpdateResult:
        """Rotate once, however far the number has increased."""
        from proxmox_swarm.swarm.cluster import rotation

        if has_increased(olds, news):
            rotation.rotate_token(swarm_of(news), news["role"])
            say("swarm", f"join token for {news['role']}s rotated")
        return UpdateResult(dict(news))


class TokenRotation(Resource, module="swarm", name="TokenRotation"):
    """The rotations of one role's join token. A rotation changes no member."""

    def __init__(
        self,
        name: str,
        *,
        number: int,
        opts: pulumi.ResourceOptions | None = None,
        **inputs: Unpack[Inputs[pulumi.Input[str]]],
    ) -> None:
        super().__init__(TokenRotationProvider(), name, {**inputs, "generation": number}, opts)
