"""``forget-host``: remove everything on a permanently lost Proxmox VE host from the swarm and the state.

Proxmox VE can no longer delete these resources: it responds with status 595 for that host indefinitely. Afterwards, a
normal ``up`` recreates the nodes on the hosts that the settings declare.
"""

from __future__ import annotations

import datetime
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

from proxmox_swarm.common import hints
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.common.plural import form
from proxmox_swarm.host.target import Target
from proxmox_swarm.proxmox.api.client import Client, open_client
from proxmox_swarm.proxmox.hosts import NO_MEMBER, OFFLINE, locate_vms
from proxmox_swarm.proxmox.ownership import responding_addresses
from proxmox_swarm.runner import killed_run
from proxmox_swarm.runner.declared import last_settings
from proxmox_swarm.runner.run import Say, state_home
from proxmox_swarm.runner.scope.lost_host import Lost, forget, resources_on
from proxmox_swarm.runner.stack import Stack
from proxmox_swarm.settings import Settings
from proxmox_swarm.state.swarm import RecordedMember
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.membership.member import MemberSpec
from proxmox_swarm.swarm.membership.removal import remove
from proxmox_swarm.swarm.status.node_list import NodeList, read_node_list


def forget_host(stack: Stack, host: str, say: Say, confirm: Callable[[str], bool]) -> None:
    """Remove the resources on ``host`` from the swarm and the stack's state, after confirmation.

    Proxmox VE must report the host as offline or not in its cluster, and the host's VMs must be unreachable. The lost nodes
    are removed first, while the swarm has a quorum: adding a manager first would require a majority that does not exist.
    It is safe to run this again after an interruption. Raises CommandError, ProxmoxError, OperationError.
    """
    settings = last_settings(stack.project, stack.name)
    killed_run.release_lock(stack)
    state = stack.state()
    lost = resources_on(state, host)
    if not lost:
        if host not in settings.proxmox.hosts and (host in settings.hosts or not settings.proxmox.hosts):
            raise CommandError(
                f"{host} is not a Proxmox VE host of stack {stack.name}. To remove an existing host that is lost, delete "
                f"it from `nodes` in {settings.source} and run `{hints.up(stack.name)}`"
            )
        if host not in settings.proxmox.hosts:
            raise CommandError(
                f"stack {stack.name} has nothing on {host}; its hosts: {', '.join(settings.proxmox.hosts)}"
            )
        say(f"stack {stack.name} has nothing on {host}: nothing to forget")
        return
    client = open_client(settings.proxmox)
    host_state = _require_host_offline(client, host)
    nodes = [node for node, hosts in state.hosts_of_nodes.items() if host in hosts]
    _require_not_migrated(settings, [*lost.nodes, *nodes], host, locate_vms(settings, client))
    recorded = state.members
    lost_members = {name: recorded[name] for name in lost.nodes if name in recorded}
    managers = [target for target in state.manager_targets if target.node not in lost_members]
    swarm = _require_members_down(lost_members, managers)
    say(f"{host} {host_state}. Stack {stack.name} had these resources on it:")
    _show(lost, lost_members, swarm, say)
    _warn(host, lost, client, say)
    if not confirm(host):
        raise CommandError(f"not confirmed: {host} was not forgotten, and nothing was changed")
    for name, member in lost_members.items():
        _remove(member, managers, settings)
        say(f"{name} was removed from the swarm")
    say(f"the previous state is saved in {_remove_from_state(stack, host)}")
    _print_next_step(settings, stack, host, lost, say)


def _require_host_offline(client: Client, host: str) -> str:
    known = client.hosts()
    if host not in known:
        return NO_MEMBER
    if known[host] != "offline":
        raise CommandError(
            f"Proxmox VE at {client.endpoint} reports that {host} is {known[host]}. A host can be forgotten only if it is "
            "offline and will never start again with its VMs. Nothing was changed"
        )
    return OFFLINE


def _require_not_migrated(
    settings: Settings, nodes: Sequence[str], host: str, current_hosts: Mapping[str, str]
) -> None:
    """Raise CommandError if high availability has started any of the VMs on another host."""
    migrated = {name: current_hosts[name] for name in nodes if current_hosts.get(name, host) != host}
    if migrated:
        places = ", ".join(f"{name} is on {other_host} now" for name, other_host in migrated.items())
        raise CommandError(
            f"{places}: high availability has moved the {form(migrated, 'VM', 'VMs')} without data loss. If {host} is "
            f"permanently lost, run `pvecm delnode {host}` on a working Proxmox VE host, then "
            f"`{hints.up(settings.stack)}`, which prints the settings to change. Nothing was changed"
        )


def _require_members_down(lost_members: Mapping[str, RecordedMember], managers: Sequence[Target]) -> NodeList | None:
    """Check that no lost node is reachable or ready. Return the swarm's nodes, or None if no node is lost."""
    if not lost_members:
        return None
    found = read_node_list(Swarm(managers, next(iter(lost_members.values())).swarm_id))
    ready = {entry.id for entry in found.nodes if entry.is_ready}
    answers = responding_addresses([member.login.address for member in lost_members.values()])
    alive = [str(m.login) for m in lost_members.values() if m.node_id in ready or m.login.address in answers]
    if alive:
        raise CommandError(
            f"{', '.join(alive)} {form(alive, 'is', 'are')} still running, so the host is disconnected, not lost. "
            "Power off the host, or fix its network. Nothing was changed"
        )
    return found


def _remove(member: RecordedMember, managers: Sequence[Target], settings: Settings) -> None:
    remove(
        Swarm(managers, member.swarm_id),
        MemberSpec(member.login, member.actual.role),
        member.node_id,
        drain_timeout=settings.deadlines.drain,
        role_timeout=settings.deadlines.role,
    )


def _show(lost: Lost, lost_members: Mapping[str, RecordedMember], swarm: NodeList | None, say: Say) -> None:
    for node, vm_id in lost.nodes.items():
        disk = f", data disk of VM {lost.disks[node]}: ITS FILES ARE LOST" if node in lost.disks else ""
        member = "" if node in lost_members else ", never joined"
        say(f"  {node:<16} VM {vm_id}{disk}{member}")
    for node in lost.disks.keys() - lost.nodes.keys():
        say(f"  {node:<16} data disk of VM {lost.disks[node]}: ITS FILES ARE LOST")
    say(f"  files            {', '.join(lost.files) or 'none'}")
    if swarm is not None:
        say(f"swarm: {swarm.quorum}")


def _warn(host: str, lost: Lost, client: Client, say: Say) -> None:
    say(
        f"The nodes are removed from the swarm, and these resources from the state; {host} itself is not changed. If it "
        "ever starts again, its old VMs will run beside their replacements, with the same addresses."
    )
    listed = sorted(guest.vm_id for guest in client.guests() if guest.host == host and guest.vm_id in lost.vm_ids)
    if listed:
        say(
            f"Proxmox VE still lists VM {', '.join(map(str, listed))} on {host}. To reuse such a VM id, run "
            f"`pvecm delnode {host}` and then `rm -r /etc/pve/nodes/{host}` on a working Proxmox VE host"
        )


def _remove_from_state(stack: Stack, host: str) -> Path:
    """Remove the host from the current state, and return the path of a copy of the previous state.

    The state is read again, because it may have changed during the prompt.
    """
    root = state_home()
    root.mkdir(parents=True, exist_ok=True, mode=0o700)
    now = datetime.datetime.now(datetime.UTC).strftime("%Y%m%dT%H%M%SZ")
    kept = root / f"{stack.name}-before-forgetting-{host}-{now}.json"
    stack.edit(lambda state: forget(state, host), keep=kept)
    return kept


def _print_next_step(settings: Settings, stack: Stack, host: str, lost: Lost, say: Say) -> None:
    up = hints.up(stack.name)
    still_declared = [name for name in lost.nodes if name in settings.vms and settings.vms[name].host == host]
    if still_declared:
        say(
            f"next: in {settings.source}, move {', '.join(still_declared)} to another host, or delete the nodes "
            f"that you no longer need; then run `{up}`"
        )
    else:
        say(f"next: `{up}`")
