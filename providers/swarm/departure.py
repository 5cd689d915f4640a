"""``Departure``: make an existing host leave a swarm that is being destroyed.

Pulumi skips the delete of a ``Member`` when it also deletes the cluster, which is right for a VM that is deleted next. The
member depends on this resource, so this delete follows the member's and precedes the removal of mounts and other features.
"""

from __future__ import annotations

from collections.abc import Sequence

import pulumi
from pulumi.dynamic import CreateResult, Resource, UpdateResult

from proxmox_swarm.providers.base import provider_run
from proxmox_swarm.providers.base.inputs import Address, InSwarm, OnNode, say, swarm_of, target
from proxmox_swarm.providers.base.provider import Provider
from proxmox_swarm.providers.state_paths import state_name


class State(OnNode[str], InSwarm[str]):
    """The inputs."""

    deadlines: dict[str, int]


class DepartureProvider(Provider[State]):
    """The provider of ``Departure``. Only its delete contacts the host."""

    __module__ = state_name(__name__)
    watched = ("host_key", "may_be_offline", "managers", "cluster_id")

    def on_create(self, props: State) -> CreateResult:
        """Record the host and its swarm."""
        return CreateResult(props["node"], {**props})

    def on_update(self, _id: str, _olds: State, news: State) -> UpdateResult:
        """Record the host and its swarm."""
        return UpdateResult({**news})

    def on_delete(self, _id: str, props: State) -> None:
        """Make the host leave, if it is still in this swarm. The ``HostClaim`` reports an unreachable host."""
        from proxmox_swarm.swarm.membership import removal
        from proxmox_swarm.swarm.membership.member import MemberSpec

        swarm, host = swarm_of(props), target(props)
        if (node_id := removal.membership(swarm, host)) is None:
            return
        # If a join failed halfway, the swarm must keep its quorum.
        if node_id and provider_run.current.declared.is_whole_run():
            limits = props["deadlines"]
            spec = MemberSpec(host, "worker")
            removal.remove(swarm, spec, node_id, drain_timeout=limits["drain"], role_timeout=limits["role"])
        else:
            removal.abandon(swarm, host, node_id)
        say(props["node"], "left the swarm")


class Departure(Resource, module="swarm", name="Departure"):
    """A resource whose deletion makes an existing host leave the swarm."""

    def __init__(
        self,
        name: str,
        at: Address,
        *,
        managers: Sequence[Address],
        cluster_id: pulumi.Input[str],
        deadlines: dict[str, int],
        opts: pulumi.ResourceOptions,
    ) -> None:
        props = {**at, "managers": managers, "cluster_id": cluster_id, "deadlines": deadlines}
        super().__init__(DepartureProvider(), name, props, opts)
