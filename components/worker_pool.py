"""``WorkerPool``: the workers of one pool, which join side by side once the quorum stands."""

from __future__ import annotations

import pulumi

from proxmox_swarm.providers.swarm.cluster import Cluster


class WorkerPool(pulumi.ComponentResource):
    """What the memberships of one pool's workers hang under."""

    def __init__(self, name: str, cluster: Cluster, opts: pulumi.ResourceOptions | None = None) -> None:
        super().__init__("swarm:index:WorkerPool", name, None, opts)
        self.cluster = cluster
        self.register_outputs({})
