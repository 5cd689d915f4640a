"""Detect the workers that are offline in this run. ``OfflineNode`` declares their resources."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from dataclasses import replace

import pulumi
import pulumi.runtime

from proxmox_swarm.common.effects import Effect, Impact, Topic, record
from proxmox_swarm.common.errors import HostError
from proxmox_swarm.common.plural import form
from proxmox_swarm.components.internal.recorded import DYNAMIC_TYPE_PREFIX, Outputs, Recorded
from proxmox_swarm.components.machines.kinds import has_credentials
from proxmox_swarm.host import presence
from proxmox_swarm.host.locate import locate_all
from proxmox_swarm.host.target import Target
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.swarm.engine.leads import leads_from

#: The outputs of a node's resources in the state, by resource kind (such as ``HostState``) and name.
Records = Mapping[tuple[str, str], Outputs]


async def find(settings: Settings, recorded: Recorded) -> dict[str, Records]:
    """Probe the ``mayBeOffline`` workers. Return the recorded resources of each offline worker, and log what is skipped."""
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
    no_access = preview and bool(settings.vms) and not has_credentials(settings)
    managers = [Target.of(member) for member in members.values() if member.get("role") == "manager"]
    offline, no_access = ({}, True) if no_access else await asyncio.to_thread(_probe, targets, managers)
    if no_access and preview:
        names = ", ".join(target.node for target in targets)
        pulumi.log.warn(
            f"this preview cannot reach the cluster to check whether {names} {form(targets, 'is', 'are')} offline. "
            "`up` skips offline workers"
        )
        return {}
    for name, error in offline.items():
        record(Effect("node", name, Impact.CHANGE, "offline, skipped", Topic.SKIPPED))
        if presence.is_other_machine(error):
            pulumi.log.warn(
                f"{name} counts as offline: the machine at {settings.nodes[name].address} has a different host key. "
                f"If {name} was reinstalled, compare the key on its console and update hostKey"
            )
    if offline:
        pulumi.log.warn(
            f"{presence.SKIPPED}{', '.join(offline)}. The first `up` after a worker is online again applies its changes"
        )
    rotated = next((ca["generation"] for ca in recorded.of("CaRotation").values()), settings.cluster.rotate.ca)
    if settings.cluster.rotate.ca > rotated and (awaited := [name for name in offline if name in members]):
        pulumi.log.warn(
            f"the root CA is NOT rotated yet: a rotation needs every node, and waits for {', '.join(awaited)}. "
            f"To rotate now, remove {form(awaited, 'that node', 'those nodes')} from the settings and run `up` twice"
        )
    return {name: _records(recorded, name) for name in offline}


def _probe(workers: list[Target], managers: list[Target]) -> tuple[dict[str, HostError], bool]:
    """Return the offline workers, and whether no node responds at all, as in a CI job without a route to the cluster."""
    offline = presence.offline([*workers, *(replace(manager, may_be_offline=True) for manager in managers)])
    reachable = [manager for manager in managers if offline.pop(manager.node, None) is None]
    # The managers know a worker's new address before its DNS record does.
    moved = locate_all([worker for worker in workers if worker.node in offline], leads_from(reachable))
    for worker in moved:
        if worker.dns_name:
            del offline[worker.node]
    return offline, bool(managers) and not reachable and len(offline) == len(workers)


def _records(recorded: Recorded, node: str) -> Records:
    kinds = {
        urn.rpartition("::")[0].rpartition(DYNAMIC_TYPE_PREFIX)[2]
        for urn in recorded.resources
        if DYNAMIC_TYPE_PREFIX in urn
    }
    found = ((kind, name, outputs) for kind in kinds for name, outputs in recorded.of(kind).items())
    return {(kind, name): outputs for kind, name, outputs in found if outputs.get("node") == node}
