"""``TokenRotation``: the join token of one role, rotated once for each higher number."""

from __future__ import annotations

from typing import Generic, Unpack

import pulumi
from pulumi.dynamic import CreateResult, Resource, UpdateResult

from proxmox_swarm.providers.support.base import InSwarm, S, say, swarm_of
from proxmox_swarm.providers.support.rotating import Numbered, Rotating, rises


class Inputs(InSwarm[S], Generic[S]):
    """``role`` is ``manager`` or ``worker``."""

    role: str


class State(Inputs[str], Numbered):
    """No token is recorded."""


class TokenRotationProvider(Rotating[State]):
    """Rotates. No token, and nothing made from one, is kept: whoever joins reads it from a manager at that moment."""

    def setting(self, news: State) -> str:
        """The key in settings that the number comes from."""
        return f"cluster.rotate.{news.get('role')}"

    def words(self, olds: State, news: State) -> str:
        """What a change means, for a person who reads a preview."""
        return f"new join token for {news['role']}s; the old one is refused from then on" if rises(olds, news) else ""

    def create(self, props: State) -> CreateResult:
        """Remember the number. Nothing is rotated: a new swarm has new tokens, and an adopted one keeps its own."""
        return CreateResult(props["role"], dict(props))

    def update(self, _id: str, olds: State, news: State) -> UpdateResult:
        """Rotate once, however much higher the number is."""
        from proxmox_swarm.swarm.cluster import rotation

        if rises(olds, news):
            rotation.rotate_token(swarm_of(news), news["role"])
            say("swarm", f"join token of {news['role']}s rotated")
        return UpdateResult(dict(news))


class TokenRotation(Resource, module="swarm", name="TokenRotation"):
    """The rotations of one role's join token. Members show no change when it rotates."""

    def __init__(
        self,
        name: str,
        *,
        number: int,
        opts: pulumi.ResourceOptions | None = None,
        **inputs: Unpack[Inputs[pulumi.Input[str]]],
    ) -> None:
        super().__init__(TokenRotationProvider(), name, {**inputs, "generation": number}, opts)
