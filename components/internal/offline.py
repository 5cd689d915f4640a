"""Workers that are offline in this run: one probe for all, and their resources declared as the state has them.

Pulumi deletes what a program does not declare, and creates what it adds. So an offline worker is not declared from the
settings at all. ``providers/support/offline.py`` has the providers' part.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from dataclasses import replace
from typing import Any, cast

import pulumi
import pulumi.runtime

from proxmox_swarm.common.errors import HostError
from proxmox_swarm.components.features import FEATURES
from proxmox_swarm.components.internal.recorded import OURS, Outputs, Recorded
from proxmox_swarm.components.machines.base import Machine, Resources
from proxmox_swarm.components.machines.kinds import has_credentials
from proxmox_swarm.components.node import SwarmNode
from proxmox_swarm.host import presence
from proxmox_swarm.host.locate import locate_all
from proxmox_swarm.host.target import Target
from proxmox_swarm.providers.support.offline import MAY_BE_OFFLINE, OFFLINE
from proxmox_swarm.providers.swarm.member import Member
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.swarm.engine.leads import leads_from

#: A node's recorded resources: the outputs by kind, such as ``HostState``, and name.
Records = Mapping[tuple[str, str], Outputs]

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


async def find(settings: Settings, recorded: Recorded) -> dict[str, Records]:
    """Probe the workers that may be offline. Returns the records of those that are, and logs what waits for them."""
    members = recorded.of("Member")
    # A former manager must leave the quorum first.
    targets = [
        Target(host.name, host.address, host.user, host.host_key, host.port, may_be_offline=True)
        for host in settings.hosts.values()
        if host.may_be_offline and members.get(host.name, {}).get("role") != "manager"
    ]
    if not targets:
        return {}
    preview = pulumi.runtime.is_dry_run()
    blind = preview and bool(settings.vms) and not has_credentials(settings)
    managers = [Target.of(member) for member in members.values() if member.get("role") == "manager"]
    absent, blind = ({}, True) if blind else await asyncio.to_thread(_probe, targets, managers)
    if blind and preview:
        names = ", ".join(target.node for target in targets)
        pulumi.log.warn(f"may be offline, and cannot be asked from here: {names}. `up` skips those that are")
        return {}
    for name, why in absent.items():
        if presence.is_other_machine(why):
            pulumi.log.warn(
                f"{name} counts as offline: the machine at {settings.nodes[name].address} has another host key. "
                f"If {name} was reinstalled, compare the key on its console and update hostKey"
            )
    if absent:
        pulumi.log.warn(
            f"{presence.SKIPPED}{', '.join(absent)}. Changes wait for the first `up` after a worker is back"
        )
    rotated = next((ca["generation"] for ca in recorded.of("CaRotation").values()), settings.cluster.rotate.ca)
    if settings.cluster.rotate.ca > rotated and (awaited := [name for name in absent if name in members]):
        pulumi.log.warn(
            f"the root CA is NOT rotated yet: a rotation needs every node, and waits for {', '.join(awaited)}. "
            "To rotate now, remove them from the settings and run `up` twice"
        )
    return {name: _records(recorded, name) for name in absent}


def _probe(workers: list[Target], managers: list[Target]) -> tuple[dict[str, HostError], bool]:
    """The workers that are offline, and whether no node answers at all, as in a pull request's job without a route."""
    absent = presence.offline([*workers, *(replace(manager, may_be_offline=True) for manager in managers)])
    answering = [manager for manager in managers if absent.pop(manager.node, None) is None]
    # The managers know a worker's new address before its DNS record does.
    moved = locate_all([worker for worker in workers if worker.node in absent], leads_from(answering))
    for worker in moved:
        if worker.dns_name:
            del absent[worker.node]
    return absent, bool(managers) and not answering and len(absent) == len(workers)


def _records(recorded: Recorded, node: str) -> Records:
    kinds = {urn.rpartition("::")[0].rpartition(OURS)[2] for urn in recorded.resources if OURS in urn}
    found = ((kind, name, outputs) for kind in kinds for name, outputs in recorded.of(kind).items())
    return {(kind, name): outputs for kind, name, outputs in found if outputs.get("node") == node}


class OfflineNode(SwarmNode):
    """A worker that is offline. It has the resources that are recorded, which are none if it has never been on."""

    def __init__(
        self, machine: Machine, parent: pulumi.Resource, managers: list[dict[str, pulumi.Input[str]]], records: Records
    ) -> None:
        super().__init__(machine, parent, managers, established=True)
        self._records = records
        self._keys = sorted(records, key=lambda key: (_ORDER.index(key[0]) if key[0] in _ORDER else 0, key))
        self.is_member = ("Member", self.name) in records

    def prepare(self, after: Resources) -> Resources:
        """Declare what precedes the membership."""
        return self._chain([key for key in self._keys if key[0] not in ("Member", *_AFTER_JOIN)], after)

    def join(self, cluster_id: pulumi.Input[str], opts: pulumi.ResourceOptions) -> Member:
        """Declare the membership, and what follows it."""
        self.member = cast(Member, self._keep(("Member", self.name), opts))
        self.installing = self._chain([key for key in self._keys if key[0] in _AFTER_JOIN], [self.member])
        return self.member

    def _chain(self, keys: list[tuple[str, str]], after: Resources) -> Resources:
        made = list(after)
        for key in keys:
            made.append(self._keep(key, pulumi.ResourceOptions(parent=self.parent, depends_on=list(made))))
        return made

    def _keep(self, key: tuple[str, str], opts: pulumi.ResourceOptions) -> pulumi.CustomResource:
        """Register a resource whose inputs the engine takes from the state, so that secrets stay secrets."""
        (kind, name), outputs = key, self._records[key]
        current: dict[str, Any] = {"node": self.name, OFFLINE: True, MAY_BE_OFFLINE: self.address[MAY_BE_OFFLINE]}
        if "managers" in outputs:
            current["managers"] = self.managers
        kept = sorted({*outputs, *(Member.__annotations__ if kind == "Member" else ()), "__provider"} - {*current})
        opts = pulumi.ResourceOptions.merge(opts, pulumi.ResourceOptions(ignore_changes=kept))
        return pulumi.CustomResource(f"{OURS}{kind}", name, {**dict.fromkeys(kept), **current}, opts)
