"""``OfflineNode``: declare the resources of an offline worker from the Pulumi state.

Pulumi deletes resources that a program does not declare, and creates those that it adds. An offline worker is therefore
not declared from the settings at all. The providers' part is in ``providers/base/offline.py``.
"""

from __future__ import annotations

from typing import Any, cast

import pulumi
import pulumi.runtime

from proxmox_swarm.components.features import FEATURES
from proxmox_swarm.components.machines.base import Machine, Resources
from proxmox_swarm.components.nodes.node import SwarmNode
from proxmox_swarm.components.nodes.offline import Records
from proxmox_swarm.providers.base.offline import MAY_BE_OFFLINE, OFFLINE
from proxmox_swarm.providers.swarm.member import Member
from proxmox_swarm.providers.workarounds.wire_values import PROVIDER_KEY
from proxmox_swarm.state.urn import dynamic_type

_AFTER_JOIN = ("InSwarm", "VirtualIp", "Ldap", "AfterUp")
#: The order in which a node's resources are created. A removal reverses it.
_ORDER = (
    "HostClaim",
    "HostState",
    *(kind for feature in FEATURES for kind in feature.types if kind not in _AFTER_JOIN),
    "Departure",
    "Member",
    *_AFTER_JOIN,
)


class OfflineNode(SwarmNode):
    """An offline worker. It declares only the resources in the state, which are none if it has never been online."""

    def __init__(
        self, machine: Machine, parent: pulumi.Resource, managers: list[dict[str, pulumi.Input[str]]], records: Records
    ) -> None:
        super().__init__(machine, parent, managers, established=True)
        self._records = records
        self._keys = sorted(records, key=lambda key: (_ORDER.index(key[0]) if key[0] in _ORDER else 0, key))
        self.is_member = ("Member", self.name) in records

    def prepare(self, after: Resources) -> Resources:
        """Declare the recorded resources that precede the membership."""
        return self._chain([key for key in self._keys if key[0] not in ("Member", *_AFTER_JOIN)], after)

    def join(self, cluster_id: pulumi.Input[str], opts: pulumi.ResourceOptions) -> Member:
        """Declare the recorded membership and the resources that follow it."""
        self.member = cast(Member, self._keep(("Member", self.name), opts))
        self.installing = self._chain([key for key in self._keys if key[0] in _AFTER_JOIN], [self.member])
        return self.member

    def _chain(self, keys: list[tuple[str, str]], after: Resources) -> Resources:
        resources = list(after)
        for key in keys:
            resources.append(self._keep(key, pulumi.ResourceOptions(parent=self.parent, depends_on=list(resources))))
        return resources

    def _keep(self, key: tuple[str, str], opts: pulumi.ResourceOptions) -> pulumi.CustomResource:
        """Register a resource whose inputs Pulumi takes from the state, so that secret values stay secret."""
        (kind, name), outputs = key, self._records[key]
        current: dict[str, Any] = {"node": self.name, OFFLINE: True, MAY_BE_OFFLINE: self.address[MAY_BE_OFFLINE]}
        if "managers" in outputs:
            current["managers"] = self.managers
        ignored = sorted({*outputs, *(Member.__annotations__ if kind == "Member" else ()), PROVIDER_KEY} - {*current})
        opts = pulumi.ResourceOptions.merge(opts, pulumi.ResourceOptions(ignore_changes=ignored))
        return pulumi.CustomResource(dynamic_type(kind), name, {**dict.fromkeys(ignored), **current}, opts)
