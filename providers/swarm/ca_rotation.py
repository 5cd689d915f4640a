"""``CaRotation``: the swarm's root CA, rotated once for each higher number."""

from __future__ import annotations

from typing import Any, Generic, Unpack

import pulumi
from pulumi.dynamic import CreateResult, ReadResult, Resource, UpdateResult

from proxmox_swarm.common.errors import OperationError
from proxmox_swarm.providers.base.inputs import InSwarm, S, say, swarm_of
from proxmox_swarm.providers.base.rotating import Numbered, Rotating, has_increased
from proxmox_swarm.providers.state_paths import state_name

#: The seconds that a refresh waits for a leader election before it keeps the recorded digest.
READ_TIMEOUT = 5.0


class Inputs(InSwarm[S], Generic[S]):
    """The inputs of ``CaRotation``. ``timeout`` is in seconds."""

    timeout: int


class State(Inputs[str], Numbered):
    """The inputs and outputs."""

    ca_digest: str


class CaRotationProvider(Rotating[State]):
    """The provider that rotates the root CA, and waits until every node has a certificate from the new CA."""

    __module__ = state_name(__name__)

    def setting(self, news: State) -> str:
        """Return the settings key of the rotation number."""
        return "cluster.rotate.ca"

    def describe_change(self, olds: State, news: State) -> str:
        """Return the effect of a change for the preview."""
        rotates = has_increased(olds, news)
        return (
            "new root CA: every node gets a new certificate, both join tokens change; every node must be up"
            if rotates
            else ""
        )

    def on_create(self, props: State) -> CreateResult:
        """Record the rotation number and the current CA, without rotating."""
        from proxmox_swarm.swarm.cluster import rotation

        digest = rotation.ca_digest(swarm_of(props))
        return CreateResult("ca", _outputs(props, digest))

    def on_read(self, id_: str, props: State) -> ReadResult:
        """Read the digest of the current CA, or keep the recorded digest if no manager responds."""
        from proxmox_swarm.swarm.cluster import rotation

        try:
            digest = rotation.ca_digest(swarm_of(props), timeout=READ_TIMEOUT)
        except OperationError as error:
            say("swarm", f"root CA not read: {str(error).splitlines()[0]}")
            digest = props["ca_digest"]
        return ReadResult(id_, _outputs(props, digest))

    def on_update(self, _id: str, olds: State, news: State) -> UpdateResult:
        """Rotate once, however far the number has increased. A rotation that is in progress is completed."""
        from proxmox_swarm.swarm.cluster import rotation

        swarm = swarm_of(news)
        if not has_increased(olds, news):
            return UpdateResult(_outputs(news, rotation.ca_digest(swarm)))
        digest = rotation.rotate_ca(swarm, timeout=news["timeout"], report=say)
        say("swarm", f"root CA and both join tokens rotated: {digest[:8]}…")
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
