"""Find a change of the managers. Refuse it if the user has not allowed it, or if no working manager can carry it out."""

from __future__ import annotations

import os
from collections.abc import Iterator

from proxmox_swarm.common import hints, manual
from proxmox_swarm.common.finding import Finding
from proxmox_swarm.components.base.logins import Logins
from proxmox_swarm.components.machines.kinds import has_credentials
from proxmox_swarm.components.machines.proxmox import rebuild_reasons
from proxmox_swarm.components.nodes.manager_change import ManagerChange
from proxmox_swarm.host.ssh.own_keys import has_key
from proxmox_swarm.providers.base.inputs import targets
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.state import Kind, State
from proxmox_swarm.swarm.engine.parallel import map_parallel
from proxmox_swarm.swarm.quorum import plan_guard

_LOGIN = ("node", "address", "user", "host_key", "ssh_port")


def find_change(settings: Settings, state: State) -> ManagerChange:
    """Compare the declared managers with the roles that the last `up` applied.

    A member records its role only when it has that role, so a run that repeats an interrupted one finds what is left.
    """
    former = [name for name, member in state.members.items() if member.declared.role == "manager" and member.target]
    declared = {node.name for node in settings.managers}
    # The former only manager keeps its RestoredState until the run that added its peers has ended.
    is_unfinished = len(declared) > 1 and state.named(Kind.RESTORED_STATE)
    if declared == set(former) and not is_unfinished:
        return ManagerChange()
    logins = Logins.of(settings, state).nodes
    return ManagerChange(
        {name: {key: str(logins[name][key]) for key in _LOGIN if logins[name].get(key)} for name in former},
        [name for name in former if name in declared and not _is_rebuilt(name, settings, state)],
    )


def _is_rebuilt(name: str, settings: Settings, state: State) -> bool:
    if name not in settings.vms or name not in state.vms:
        return False
    loses_disk = name in state.hosts and state.hosts[name].data_disk and settings.vms[name].data is None
    return bool(loses_disk or rebuild_reasons.reasons(settings, settings.vms[name], state))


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
    change = find_change(settings, recorded)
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
