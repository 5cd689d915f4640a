"""``NodePlan``: what the nodes' resources depend on besides the settings."""

from __future__ import annotations

from collections.abc import Container, Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

import pulumi

from proxmox_swarm.components.machines.base import Context
from proxmox_swarm.components.nodes.manager_change import ManagerChange
from proxmox_swarm.components.nodes.offline import Records

if TYPE_CHECKING:
    from proxmox_swarm.swarm.membership.engine_upgrade import Upgrade


@dataclass(frozen=True, kw_only=True)
class NodePlan:
    """The decisions of one run about the nodes. The field names are also keyword arguments of ``SwarmCluster``."""

    #: Whether the swarm exists already. If so, nodes change in a rolling order; otherwise machines are created in parallel.
    established: bool
    #: The ID of the swarm in the Pulumi state, or "" before the swarm exists.
    swarm_id: str = ""
    #: The nodes that are already in the swarm. None means all nodes.
    existing_nodes: Container[str] | None = None
    #: The nodes that come first in the rolling order.
    update_first: Sequence[str] = ()
    #: The nodes that this run does not change.
    excluded_nodes: Container[str] = ()
    #: The workers that are offline, each with its resources from the Pulumi state.
    offline: Mapping[str, Records] = field(default_factory=dict)
    #: The change of managers that this run makes, if any.
    manager_change: ManagerChange = field(default_factory=ManagerChange)
    #: The Docker Engine upgrade that this run performs, if any.
    engines: Upgrade | None = None
    #: The labels that each node's label rules produced.
    fact_labels: Mapping[str, Mapping[str, str]] = field(default_factory=dict)
    #: The directories that Docker stacks use on each GlusterFS volume.
    folders: Mapping[str, list[str]] = field(default_factory=dict)
    #: The nodes whose loss of data the program has already reported and allowed.
    data_examined: Container[str] = ()
    #: More outputs of the cluster's component, which the commands and later runs read from the state.
    records: Mapping[str, Any] = field(default_factory=dict)

    #: The URL of the Proxmox VE API. Only VMs need this field and the following ones.
    endpoint: str = ""
    #: The datastore of each node at the last ``up``, or None if that is unknown.
    datastores: Mapping[str, str] | None = None
    #: The PCI and USB devices of each node at the last ``up``.
    devices: Mapping[str, dict[str, list[str]]] = field(default_factory=dict)
    #: The suffix in the name of each node's first-boot file.
    file_endings: Mapping[str, str] = field(default_factory=dict)
    #: The node name in the name of each node's first-boot file. It differs after a rename.
    file_stems: Mapping[str, str] = field(default_factory=dict)
    #: The nodes whose first-boot file is overwritten with the declared SSH keys.
    rekeyed: Container[str] = ()
    #: The protection to record for each node, where None means unknown. The default is ``proxmox.protect``.
    protection: Mapping[str, bool | None] = field(default_factory=dict)

    @staticmethod
    def of_arguments(
        *,
        established: bool | None = None,
        there: Container[str] | None = None,
        first: Sequence[str] = (),
        left: Container[str] = (),
        **fields: Any,
    ) -> NodePlan:
        """Return the plan that a program passes to ``SwarmCluster``, with the former names of three fields.

        None selects a field's default. Raises TypeError for an unknown argument, or if ``established`` is missing.
        """
        if established is None:
            raise TypeError(
                "SwarmCluster got keyword arguments without `established`. Call SwarmCluster(name, settings), which "
                "derives them from the Pulumi state"
            )
        given = {name: value for name, value in fields.items() if value is not None}
        given.setdefault("existing_nodes", there)
        given["update_first"] = given.get("update_first") or first
        given["excluded_nodes"] = given.get("excluded_nodes") or left
        return NodePlan(established=established, **given)

    def for_machines(self, parent: pulumi.Resource) -> Context:
        """Return the part of the plan that the machines of the cluster ``parent`` share."""
        return Context(
            parent,
            self.endpoint,
            self.excluded_nodes,
            self.datastores,
            self.file_endings,
            self.file_stems,
            self.rekeyed,
            self.devices,
            swarm_id=self.swarm_id,
            data_examined=self.data_examined,
            protection=self.protection,
        )
