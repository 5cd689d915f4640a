"""``ManagerQuorum``: the swarm and the memberships of its managers."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

import pulumi

from proxmox_swarm.components.machines.base import Resources
from proxmox_swarm.components.machines.kinds import machine_for
from proxmox_swarm.components.nodes.member_group import MemberGroup, Order
from proxmox_swarm.providers.base.inputs import Address
from proxmox_swarm.providers.swarm.autolock import Autolock
from proxmox_swarm.providers.swarm.ca_rotation import CaRotation
from proxmox_swarm.providers.swarm.cluster import Cluster
from proxmox_swarm.providers.swarm.cluster_settings import INIT_ONLY, ClusterSettings
from proxmox_swarm.providers.swarm.member import Member
from proxmox_swarm.providers.swarm.token_rotation import TokenRotation
from proxmox_swarm.providers.swarm.undeclared import Undeclared
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.state import Kind

#: The Pulumi type of the component.
QUORUM_TYPE = Kind.MANAGER_QUORUM.value
NOT_ENGINE_SETTINGS = (
    "adopt",
    "undeclared",
    "autolock",
    "rotate",
    "keep_old_versions",
    "virtual_ip",
    "hooks",
    "backup",
)
#: The former name of ``NOT_ENGINE_SETTINGS``.
NOT_OF_THE_ENGINE = NOT_ENGINE_SETTINGS


class ManagerQuorum(MemberGroup):
    """The component that finds or initializes the swarm, and owns the memberships of the managers.

    ``SwarmCluster`` creates this component and exposes it as ``quorum``. Declare it with ``ManagerQuorumArgs``. Its
    outputs are ``cluster_id``, ``node_names``, ``node_ids`` and ``addresses``.

    Args:
        name: The Pulumi name of the component.
        settings: The validated settings of the Pulumi stack.
        managers: The SSH login of each manager: ``node``, ``address``, ``user`` and ``host_key``.
        ready: The resources that must be complete before the swarm is found or initialized.
        opts: The Pulumi resource options.
        former: The SSH login of each manager in the state, if this run changes which nodes are managers.
    """

    #: The resource that unlocks locked managers. Everything that needs a quorum depends on it.
    autolock: Autolock
    settings: ClusterSettings
    cluster_id: pulumi.Output[str]

    def __init__(
        self,
        name: str,
        settings: Settings,
        managers: list[dict[str, pulumi.Input[str]]],
        ready: Resources,
        opts: pulumi.ResourceOptions | None = None,
        *,
        former: Sequence[Address] = (),
    ) -> None:
        super().__init__(Kind.MANAGER_QUORUM, name, opts)
        self._declared, self._managers = settings, managers
        self._protect_swarm = any(machine_for(settings, node).protected for node in settings.managers)
        cluster = settings.cluster
        declared = cluster.plain()
        self.cluster = Cluster(
            name,
            managers=managers,
            former=former,
            address_pool=declared["address_pool"],
            subnet_size=cluster.subnet_size,
            data_path_port=cluster.data_path_port,
            data_path={
                node.name: at for node in settings.managers if (at := node.data_path_address(cluster.data_path))
            },
            join_timeout=settings.deadlines.join,
            opts=pulumi.ResourceOptions(parent=self, depends_on=list(ready), protect=self._protect_swarm or None),
        )
        self.cluster_id = self.cluster.cluster_id
        self.autolock = Autolock(
            name,
            managers=managers,
            cluster_id=self.cluster_id,
            enabled=cluster.autolock,
            number=cluster.rotate.unlock_key,
            timeout=settings.deadlines.join,
            opts=pulumi.ResourceOptions(parent=self, deleted_with=self.cluster),
        )
        after_unlock = pulumi.ResourceOptions(parent=self, deleted_with=self.cluster, depends_on=[self.autolock])
        self.settings = ClusterSettings(
            name,
            managers=managers,
            cluster_id=self.cluster_id,
            fields=_engine_fields(declared),
            # The data path names a network of the VMs, so it is recorded only while the swarm has VMs.
            init={key: declared[key] for key in INIT_ONLY if key != "data_path" or settings.vms},
            guards={"fewer_managers": settings.guards.fewer_managers},
            opts=after_unlock,
        )
        for role, number in (("worker", cluster.rotate.worker), ("manager", cluster.rotate.manager)):
            TokenRotation(
                f"{role}-token",
                managers=managers,
                cluster_id=self.cluster_id,
                role=role,
                number=number,
                opts=after_unlock,
            )
        #: The resources that precede every change to a node. ``settings`` checks that the whole plan keeps the quorum.
        self.checks: Resources = [self.autolock, self.settings]
        self.register_outputs({"clusterId": self.cluster_id})

    @staticmethod
    def rolling_order(managers: Sequence[str], after: tuple[str, ...] = ()) -> Order:
        """Return an order with one manager at a time. New managers wait too: parallel joins are not safe (measured)."""
        return {name: (managers[index - 1],) if index else after for index, name in enumerate(managers)}

    def find_undeclared(self, members: Mapping[str, Member], parent: pulumi.Resource) -> Undeclared:
        """Declare the resource that reports or removes unmanaged nodes.

        The resource waits for all members, so that no manager is removed before its successor has joined.
        """
        settings = self._declared
        return Undeclared(
            "undeclared",
            managers=self._managers,
            cluster_id=self.cluster_id,
            addresses=[
                identity for node in settings.nodes.values() for identity in machine_for(settings, node).identities
            ],
            members=[member.node_id for member in members.values()],
            policy=settings.cluster.undeclared,
            deadlines=settings.deadlines.plain(),
            opts=pulumi.ResourceOptions(parent=parent, deleted_with=self.cluster),
        )

    def rotate_ca(self, after: Resources, *, postponed: bool = False) -> CaRotation:
        """Declare the CA rotation. It must come last, because it needs every node and an offline node would block it.

        While the rotation is ``postponed``, a higher rotation number is ignored.
        """
        return CaRotation(
            "ca",
            managers=self._managers,
            cluster_id=self.cluster_id,
            number=self._declared.cluster.rotate.ca,
            timeout=self._declared.deadlines.rotation,
            opts=pulumi.ResourceOptions(
                parent=self,
                depends_on=list(after),
                deleted_with=self.cluster,
                ignore_changes=["generation"] if postponed else None,
                # `destroy --skip-preview` keeps only the dependencies of a protected resource. Here that is every node.
                protect=self._protect_swarm or None,
            ),
        )


def _engine_fields(declared: dict[str, Any]) -> dict[str, Any]:
    skipped = {*INIT_ONLY, *NOT_ENGINE_SETTINGS}
    return {key: value for key, value in declared.items() if key not in skipped and value is not None}
