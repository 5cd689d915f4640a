"""``CaRotation``: the swarm's root CA, rotated once for each higher number."""

from __future__ import annotations

from typing import Any, Generic, Unpack

import pulumi
from pulumi.dynamic import CreateResult, ReadResult, Resource, UpdateResult

from proxmox_swarm.common.errors import OperationError
from proxmox_swarm.providers.support.base import InSwarm, S, say, swarm_of
from proxmox_swarm.providers.support.rotating import Numbered, Rotating, rises

#: How long a refresh waits for an election to end before it keeps the digest that was last recorded.
READ_TIMEOUT = 5.0


class Inputs(InSwarm[S], Generic[S]):
    """``timeout`` is in seconds."""

    timeout: int


class State(Inputs[str], Numbered):
    """The inputs and outputs."""

    ca_digest: str


class CaRotationProvider(Rotating[State]):
    """Rotates, and waits until every node has a certificate of the new CA."""

    def setting(self, news: State) -> str:
        """The key in settings that the number comes from."""
        return "cluster.rotate.ca"

    def words(self, olds: State, news: State) -> str:
        """What a change means, for a person who reads a preview."""
        asked = rises(olds, news)
        return (
            "new root CA: every node gets a new certificate, both join tokens change; every node must be up"
            if asked
            else ""
        )

    def create(self, props: State) -> CreateResult:
        """Remember the number and the CA that is there. Nothing is rotated."""
        from proxmox_swarm.swarm.cluster import rotation

        digest = rotation.ca_digest(swarm_of(props))
        return CreateResult("ca", _outputs(props, digest))

    def read(self, id_: str, props: State) -> ReadResult:
        """The CA that is there; the recorded one where no manager answers."""
        from proxmox_swarm.swarm.cluster import rotation

        try:
            digest = rotation.ca_digest(swarm_of(props), timeout=READ_TIMEOUT)
        except OperationError as error:
            say("swarm", f"root CA not read: {str(error).splitlines()[0]}")
            digest = props["ca_digest"]
        return ReadResult(id_, _outputs(props, digest))

    def update(self, _id: str, olds: State, news: State) -> UpdateResult:
        """Rotate once, however much higher the number is; a rotation that is under way is taken to its end."""
        from proxmox_swarm.swarm.cluster import rotation

        swarm = swarm_of(news)
        if not rises(olds, news):
            return UpdateResult(_outputs(news, rotation.ca_digest(swarm)))
        digest = rotation.rotate_ca(swarm, timeout=news["timeout"], report=say)
        say("swarm", f"root CA rotated, both join tokens with it: {digest[:8]}…")
        return UpdateResult(_outputs(news, digest))


def _outputs(props: State, digest: str) -> dict[str, Any]:
    return {**props, "ca_digest": digest}


class CaRotation(Resource, module="swarm", name="CaRotation"):
    """The rotations of the root CA. Output: ``ca_digest``, the digest that join tokens carry."""

    ca_digest: pulumi.Output[str]

    def __init__(
        self,
        name: str,
        *,
        number: int,
        opts: pulumi.ResourceOptions | None = None,
        **inputs: Unpack[Inputs[pulumi.Input[str]]],
    ) -> None:
        super().__init__(CaRotationProvider(), name, {**inputs, "generation": number, "ca_digest": None}, opts)
