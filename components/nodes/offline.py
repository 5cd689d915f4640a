"""Detect the workers that are offline in this run. ``OfflineNode`` declares their resources."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

import pulumi
import pulumi.runtime

from proxmox_swarm.common.effects import Effect, Impact, Topic, record
from proxmox_swarm.common.errors import HostError
from proxmox_swarm.common.plural import form
from proxmox_swarm.components.machines.kinds import has_credentials
from proxmox_swarm.host import presence
from proxmox_swarm.host.locate import locate_all
from proxmox_swarm.host.target import Target
from proxmox_swarm.providers.base.inputs import Props
from proxmox_swarm.providers.workarounds import current_run
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.state import State
from proxmox_swarm.swarm.engine.leads import leads_from

#: The outputs of a node's resources in the state, by resource kind (such as ``HostState``) and name.
Records = Mapping[tuple[str, str], Props]


def find(settings: Settings, state: State) -> dict[str, Records]:
    """Probe the ``mayBeOffline`` workers. Return the recorded resources of each offline worker, and log what is skipped."""
    members = state.members
    # A former manager must leave the quorum first.
    targets = [
        Target(host.name, host.address, host.user, host.host_key, host.port, may_be_offline=True)
        for host in settings.hosts.values()
        if host.may_be_offline and not (host.name in members and members[host.name].is_manager)
    ]
    if not targets or current_run.is_unit_test():
        return {}
    preview = pulumi.runtime.is_dry_run()
    no_access = preview and bool(settings.vms) and not has_credentials(settings)
    offline, no_access = ({}, True) if no_access else _probe(targets, state.manager_targets)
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
    rotates = (rotated := state.ca_generation) is not None and settings.cluster.rotate.ca > rotated
    if rotates and (awaited := [name for name in offline if name in members]):
        pulumi.log.warn(
            f"the root CA is NOT rotated yet: a rotation needs every node, and waits for {', '.join(awaited)}. "
            f"To rotate now, remove {form(awaited, 'that node', 'those nodes')} from the settings and run `up` twice"
        )
    return {name: _records(state, name) for name in offline}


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


def _records(state: State, node: str) -> Records:
    own = (resource for resource in state.resources if resource.is_dynamic and resource.in_cluster)
    return {(resource.short_type, resource.name): resource.outputs for resource in own if resource.node == node}
