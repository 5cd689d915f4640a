"""Refuse a change of the managers that the user has not allowed, or that no working manager can carry out."""

from __future__ import annotations

import os
from collections.abc import Iterator

from proxmox_swarm.common import hints, manual
from proxmox_swarm.common.finding import Finding
from proxmox_swarm.components.base.logins import Logins
from proxmox_swarm.components.machines.kinds import has_credentials
from proxmox_swarm.components.nodes.manager_change import ManagerChange
from proxmox_swarm.host.ssh.own_keys import has_key
from proxmox_swarm.providers.base.inputs import targets
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.state import Kind, State
from proxmox_swarm.swarm.engine.parallel import map_parallel
from proxmox_swarm.swarm.quorum import plan_guard


def unsafe_plan(settings: Settings, recorded: State) -> Iterator[Finding]:
    """Yield the objections of ``ClusterSettings``, which a run without a preview would reach only after other resources."""
    declared = {node.name: node.address for node in settings.managers}
    for resource in recorded.named(Kind.CLUSTER_SETTINGS, Kind.SWARM_CLUSTER).values():
        before = {manager["node"]: manager["address"] for manager in resource.outputs.get("managers") or ()}
        for reason in plan_guard.objections(before, declared, fewer=settings.guards.fewer_managers):
            yield Finding.refusal(reason.rstrip("."))


def no_handover(settings: Settings, recorded: State) -> Iterator[Finding]:
    """Yield a problem if no manager stays, and no node can pass the Raft state on to the declared managers.

    If no node responds at all, the preview may just have no route to the cluster, which is not a problem.
    """
    change = ManagerChange.of(settings, recorded)
    if not (change.keeps_no_manager and has_credentials(settings) and has_key(os.environ)):
        return
    from proxmox_swarm.swarm.cluster import quick_look  # loads the SSH library

    nodes = targets(Logins.of(settings, recorded).nodes.values())
    engines = [local for local in map_parallel(quick_look.local_state, nodes) if local is not None]
    # `up` unlocks a locked manager first.
    if engines and not any(local.manages or local.state == "locked" for local in engines):
        declared = ", ".join(node.name for node in settings.managers)
        yield Finding.refusal(
            f"{declared} cannot take over from {', '.join(change.former)}: the swarm has no working manager that could "
            f"pass on its state. Undo the change, and run `{hints.command(settings.stack, 'status')}`, which shows how to "
            f"bring the managers back. If they are permanently lost, see {manual.page('disaster-recovery')}"
        )
