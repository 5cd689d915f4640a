"""``forget-host``: remove everything on a permanently lost Proxmox VE host from the swarm and the state.

Proxmox VE cannot delete that any more: it answers 595 for the host for ever. Afterwards an ordinary ``up`` makes the nodes
anew where they are declared.
"""

from __future__ import annotations

import datetime
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

from proxmox_swarm.common import hints
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.proxmox.api.client import Client, open_client
from proxmox_swarm.proxmox.hosts import NO_MEMBER, OFFLINE, whereabouts
from proxmox_swarm.proxmox.ownership import answering
from proxmox_swarm.runner import killed_run
from proxmox_swarm.runner.run import Say, state_home
from proxmox_swarm.runner.scope.lost_host import Lost, RecordedMember, forget, members, resources_on
from proxmox_swarm.runner.stack import Stack
from proxmox_swarm.runner.stack_settings import read_settings
from proxmox_swarm.runner.state import hosts_of_nodes
from proxmox_swarm.settings import Settings
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.membership.member import MemberSpec
from proxmox_swarm.swarm.membership.removal import remove
from proxmox_swarm.swarm.status.inventory import Inventory, read_inventory


def forget_host(stack: Stack, host: str, say: Say, confirm: Callable[[str], bool]) -> None:
    """Remove what was on ``host`` from the swarm and the stack's state, after confirmation.

    Refused unless Proxmox VE itself calls the host offline or no member, and unless its machines are silent. The dead members
    go first, while the quorum allows it: a manager that is added before would need a larger majority than there is. Can be
    run again after a kill at any point. Raises CommandError, ProxmoxError, and OperationError as a removal does.
    """
    settings = read_settings(stack.project, stack.name)
    killed_run.release_lock(stack)
    state = stack.deployment()
    lost = resources_on(state, host)
    if not lost:
        if host not in settings.proxmox.hosts and (host in settings.hosts or not settings.proxmox.hosts):
            raise CommandError(
                f"{host} is not a Proxmox VE host of stack {stack.name}. To remove an existing host that is lost, delete "
                f"it from `nodes` in Pulumi.{stack.name}.yaml and run `{hints.up(stack.name)}`"
            )
        if host not in settings.proxmox.hosts:
            raise CommandError(
                f"stack {stack.name} has nothing on {host}; its hosts: {', '.join(settings.proxmox.hosts)}"
            )
        say(f"stack {stack.name} has nothing on {host}: nothing to forget")
        return
    client = open_client(settings.proxmox)
    why = _require_gone(client, host)
    nodes = [node for node, hosts in hosts_of_nodes(state).items() if host in hosts]
    _require_lost(settings, [*lost.nodes, *nodes], host, whereabouts(settings, client))
    recorded = members(state)
    gone = {name: recorded[name] for name in lost.nodes if name in recorded}
    left = [member for name, member in recorded.items() if name not in gone]
    swarm = _require_dead(gone, left)
    say(f"{host} {why}. Of stack {stack.name} this was on it:")
    _show(lost, gone, swarm, say)
    _warn(host, lost, client, say)
    if not confirm(host):
        raise CommandError(f"{host} is not forgotten: nothing was changed")
    for name, member in gone.items():
        _remove(member, left, settings)
        say(f"{name} is out of the swarm")
    say(f"state before this is kept in {_remove_from_state(stack, host)}")
    _print_next_step(settings, stack, host, lost, say)


def _require_gone(client: Client, host: str) -> str:
    known = client.hosts()
    if host not in known:
        return NO_MEMBER
    if known[host] != "offline":
        raise CommandError(
            f"{host} is {known[host]}, says Proxmox VE at {client.endpoint}: a host is forgotten only when it is off, and "
            f"never to be on again as it was. Nothing was changed"
        )
    return OFFLINE


def _require_lost(settings: Settings, nodes: Sequence[str], host: str, there: Mapping[str, str]) -> None:
    """Make sure that high availability has started none of the machines on another host."""
    saved = {name: there[name] for name in nodes if there.get(name, host) != host}
    if saved:
        raise CommandError(
            f"{', '.join(f'{name} is on {at} now' for name, at in saved.items())}: high availability has started it there, "
            f"and nothing of it is lost. If {host} is gone for good, type `pvecm delnode {host}` on a host that lives, then "
            f"`{hints.up(settings.stack)}`, which says what to write. Nothing was changed"
        )


def _require_dead(gone: Mapping[str, RecordedMember], left: Sequence[RecordedMember]) -> Inventory | None:
    """Check that no lost machine answers or is ready in the swarm. Returns the swarm's inventory, if any."""
    if not gone:
        return None
    managers = [member.target for member in left if member.role == "manager"]
    found = read_inventory(Swarm(managers, next(iter(gone.values())).cluster_id))
    ready = {entry.node_id for entry in found.nodes if entry.state == "ready"}
    answers = answering([member.target.address for member in gone.values()])
    alive = [str(m.target) for m in gone.values() if m.node_id in ready or m.target.address in answers]
    if alive:
        raise CommandError(
            f"{', '.join(alive)} still runs: its host is cut off, not gone. Switch the host off, or mend its network. "
            "Nothing was changed"
        )
    return found


def _remove(member: RecordedMember, left: Sequence[RecordedMember], settings: Settings) -> None:
    remove(
        Swarm([other.target for other in left if other.role == "manager"], member.cluster_id),
        MemberSpec(member.target, "manager" if member.role == "manager" else "worker"),
        member.node_id,
        drain_timeout=settings.deadlines.drain,
        role_timeout=settings.deadlines.role,
    )


def _show(lost: Lost, gone: Mapping[str, RecordedMember], swarm: Inventory | None, say: Say) -> None:
    for node, vm_id in lost.nodes.items():
        disk = f", data disk of VM {lost.disks[node]}: ITS FILES ARE LOST" if node in lost.disks else ""
        member = "" if node in gone else ", never joined"
        say(f"  {node:<16} VM {vm_id}{disk}{member}")
    for node in lost.disks.keys() - lost.nodes.keys():
        say(f"  {node:<16} data disk of VM {lost.disks[node]}: ITS FILES ARE LOST")
    say(f"  files            {', '.join(lost.files) or 'none'}")
    if swarm is not None:
        say(f"swarm: {swarm.quorum}")


def _warn(host: str, lost: Lost, client: Client, say: Say) -> None:
    say(
        f"The nodes leave the swarm, all of it leaves the state; {host} itself is not touched. Should it ever start again as "
        "it was, its machines would run beside their successors, with the same addresses."
    )
    listed = sorted(guest.vm_id for guest in client.guests() if guest.host == host and guest.vm_id in lost.vm_ids)
    if listed:
        say(
            f"Proxmox VE still lists VM {', '.join(map(str, listed))} on {host}. Before a machine can have such an id again, "
            f"on a host that lives: `pvecm delnode {host}`, then `rm -r /etc/pve/nodes/{host}`"
        )


def _remove_from_state(stack: Stack, host: str) -> Path:
    """Save a copy of the state, then remove the host. Reads the state again, as it may have changed during the prompt."""
    root = state_home()
    root.mkdir(parents=True, exist_ok=True, mode=0o700)
    now = datetime.datetime.now(datetime.UTC).strftime("%Y%m%dT%H%M%SZ")
    kept = root / f"{stack.name}-before-forgetting-{host}-{now}.json"
    stack.edit(lambda deployment: forget(deployment, host), keep=kept)
    return kept


def _print_next_step(settings: Settings, stack: Stack, host: str, lost: Lost, say: Say) -> None:
    up = hints.up(stack.name)
    still = [name for name in lost.nodes if name in settings.vms and settings.vms[name].host == host]
    if still:
        say(
            f"next: in Pulumi.{stack.name}.yaml declare {', '.join(still)} on another host, or take out what is not to come "
            f"back; then `{up}`"
        )
    else:
        say(f"next: `{up}`")
