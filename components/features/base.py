"""``FeatureNode``: the part of a node that its host features use."""

from __future__ import annotations

import pulumi

from proxmox_swarm.components.features import FEATURES
from proxmox_swarm.components.machines.base import Machine, Resources
from proxmox_swarm.providers.nodes.host_state import HostState


class FeatureNode:
    """A machine that host features are declared on. ``SwarmNode`` describes the arguments, and adds the membership."""

    host: HostState

    def __init__(
        self,
        machine: Machine,
        parent: pulumi.Resource,
        managers: list[dict[str, pulumi.Input[str]]],
        *,
        established: bool,
    ) -> None:
        self.machine = machine
        self.settings, self.spec, self.name = machine.settings, machine.node, machine.node.name
        self.address = machine.address
        self.parent = parent
        self.managers = managers
        self.established = established
        #: The resources of each host feature, by feature name.
        self.features: dict[str, list[pulumi.Resource]] = {feature.name: [] for feature in FEATURES}

    @property
    def feature_inputs(self) -> dict[str, pulumi.Input[str]]:
        """The inputs that every host feature takes. They change with the machine, which applies the feature again."""
        return {**self.address, "machine": self.machine.id, "recreated": self.host.recreated}

    #: The former name of ``feature_inputs``.
    at = feature_inputs

    def options(self, after: Resources, *, always_remove: bool = False) -> pulumi.ResourceOptions:
        """Return the resource options of a host feature that waits for ``after``.

        Pulumi skips the feature's removal when it deletes the machine, unless ``always_remove`` is set.
        """
        with_machine = None if always_remove else self.machine.resource
        return pulumi.ResourceOptions(
            parent=self.parent, depends_on=list(after), deleted_with=with_machine, delete_before_replace=True
        )
