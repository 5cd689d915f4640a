"""Preflight checks that query Proxmox VE: offline and renamed hosts, migrated VMs, HA, devices and the start order."""

from __future__ import annotations

import os
from collections.abc import Collection, Iterator, Mapping

from proxmox_swarm.common.effects import Effect, Impact
from proxmox_swarm.common.finding import Finding
from proxmox_swarm.common.run_options import RunOptions
from proxmox_swarm.components.base.effects import announce
from proxmox_swarm.components.machines.proxmox import disks
from proxmox_swarm.proxmox import devices, failover, ownership
from proxmox_swarm.proxmox.api.client import Client, ProxmoxError
from proxmox_swarm.proxmox.api.connection import user
from proxmox_swarm.proxmox.hosts import NO_MEMBER, locate_vms, unavailable_hosts
from proxmox_swarm.proxmox.rights import orders_start
from proxmox_swarm.settings.model import Node, Settings
from proxmox_swarm.state import State, renamed_hosts


def examine(
    settings: Settings, recorded: State, excluded: Collection[str], endpoint: str, *, preview: bool
) -> list[Finding]:
    """Return the findings of the hosts, and of the VMs and disks of the nodes that are not ``excluded``."""
    homes = _home_hosts(settings, recorded)
    try:
        client = _client(settings, endpoint)
        located = locate_vms(settings, client)
        used = {node.host for node in settings.vms.values()} | {vm.current_host for vm in recorded.vms.values()}
        offline = unavailable_hosts(client, {*used, *homes.values(), *located.values()})
        found = list(_offline_host_problems(settings, recorded, excluded, offline, located))
        found += failover.check_ha(settings, client.version, client.read)
        found += _start_order_problems(settings, client)
        if preview and not offline:  # In `up`, the Claim resources run this check.
            found += _id_conflicts(settings, recorded, client)
        for node in settings.vms.values():
            if node.devices and node.name not in excluded and node.host not in offline:
                found += devices.examine(settings, node, client.read, unchanged=is_unchanged(settings, node, recorded))
        for name, host in located.items():
            node = settings.vms[name]
            if homes.get(name) == node.host != host and name not in excluded and node.host not in offline:
                found.append(_migration_warning(node, host, recorded, client))
                found += _restart_problems(settings, node, host, recorded, client)
    except ProxmoxError as error:
        # Services can be deployed without Proxmox VE. But without it, a moved node and a renamed host look the same.
        moving = [name for name, node in settings.vms.items() if homes.get(name, node.host) != node.host]
        if moving and not preview:
            message = f"the host of {', '.join(moving)} has changed, and the request to Proxmox VE failed: {error}"
            return [Finding.refusal(message)]
        return [Finding.note(f"could not check the Proxmox VE hosts, HA and privileges: {error}")]
    return [*found, *_disk_problems(settings, recorded, excluded, client, offline)]


def tags_of_others(settings: Settings, endpoint: str) -> set[str]:
    """Return the tags of all guests, except those that the settings import: the stack may have lost its state."""
    imported = {node.vm_id for node in settings.vms.values() if node.adopted}
    try:
        return {
            tag for guest in _client(settings, endpoint).guests() if guest.vm_id not in imported for tag in guest.tags
        }
    except ProxmoxError:  # `examine` reports it, and no VM can be created.
        return set()


def _client(settings: Settings, endpoint: str) -> Client:
    return Client(list(dict.fromkeys([endpoint, *settings.proxmox.endpoints])), insecure=settings.proxmox.insecure)


def _disk_problems(
    settings: Settings, recorded: State, excluded: Collection[str], client: Client, offline: Collection[str]
) -> Iterator[Finding]:
    try:
        results = list(disks.examine(settings, recorded, excluded, client, offline))
    except ProxmoxError as error:
        results = [Finding.note(f"could not check the disks of the VMs: {error}")]
    for found in results:
        if isinstance(found, Finding):
            yield found
        elif RunOptions.of(os.environ).rules_refuse:
            yield found.finding
        else:  # `drift` must count it, although Pulumi may have no step for it.
            announce(Effect("node", found.node, Impact.CHANGE, str(found.finding)))


def _home_hosts(settings: Settings, recorded: State) -> dict[str, str]:
    """Return the host that each existing node was built for: the host of its first-boot file, which never migrates."""
    vms, snippets = recorded.vms, recorded.snippets
    homes = {name: str(snippets.get(name, vms[name]).host) for name in recorded.claims if name in vms}
    return homes | {name: node.host for name, node in settings.vms.items() if node.adopted and name in homes}


def _offline_host_problems(
    settings: Settings,
    recorded: State,
    excluded: Collection[str],
    offline: Mapping[str, str],
    located: Mapping[str, str],
) -> Iterator[Finding]:
    """Yield the problems of offline or renamed hosts. They need exclusions or state edits, which a program cannot make."""
    up = f"`proxmox-swarm up --stack {settings.stack}`"
    homes, vms = _home_hosts(settings, recorded), recorded.vms
    for name, node in settings.vms.items():
        if node.host in offline and homes.get(name) != node.host:
            yield Finding.refusal(
                f"{name} is declared on {node.host}, which {offline[node.host]}, so its VM cannot be created now. Declare "
                f"the node on another host, or remove the node until {node.host} is online again"
            )
    former = {host for host, reason in offline.items() if reason == NO_MEMBER}
    reachable = {name: host for name, host in located.items() if host not in offline}
    moves = renamed_hosts.moves(settings, recorded, former, reachable)
    for name, home in homes.items():
        current, declared = located.get(name), settings.vms[name].host if name in settings.vms else None
        host = next((host for host in (vms[name].current_host, home, current) if host in offline), None)
        if host is None:
            continue
        move = moves.get(name)
        if move and declared == move.old:
            yield Finding.refusal(
                f"{move.old} {NO_MEMBER}, and its VMs are now on {move.new}. If the host was renamed, replace "
                f"{move.old} with {move.new} in {settings.source}, under proxmox.hosts and in its nodes. "
                f"Then run {up}, which keeps the VMs"
            )
        elif move and declared == move.new:
            yield Finding.refusal(
                f"the Pulumi state has VMs on {move.old}, which {NO_MEMBER}. The VMs are now on {move.new}, and Pulumi "
                f"would rebuild them. Run {up}, which records the new host and keeps the VMs"
            )
        elif declared != home:
            change = f"now declared on {declared}" if declared else "no longer in the settings"
            yield Finding.refusal(
                f"{name} is {change}, but its VM is on {host}, which {offline[host]}. The VM may start again when that "
                f"host returns. Declare the node on {home} until then. If {host} is permanently lost, run "
                f"`proxmox-swarm forget-host {host} --stack {settings.stack}`, then try again"
            )
        elif name not in excluded:
            yield Finding.refusal(
                f"{host} {offline[host]}, and Pulumi would fail on its nodes. Run {up}, which excludes those nodes"
            )


def _id_conflicts(settings: Settings, recorded: State, client: Client) -> Iterator[Finding]:
    """Yield a problem for each new VM ID or address that the node's ``Claim`` would find in use."""
    claims = recorded.claims
    for name, node in settings.vms.items():
        claim = claims.get(name)
        ids, held = [node.vm_id, *([node.data.holder_id] if node.data else [])], claim.addresses if claim else []
        addresses = [nic.address for nic in node.nics]
        if node.adopted or (claim and (ids, addresses) == (claim.vm_ids, held)):
            continue
        marker = ownership.Marker(settings.project, settings.stack, name, claim.claim_id if claim else "")
        try:
            ownership.check_free(ownership.inventory(client), marker, ids, addresses, held=held)
        except ownership.TakenError as error:
            yield error.finding


def is_unchanged(settings: Settings, node: Node, recorded: State) -> bool:
    """Return whether a node keeps its VM, its hardware and its devices."""
    vm, first_boot = recorded.vms.get(node.name), recorded.first_boots.get(node.name)
    return (
        (vm.usb_mappings if vm and node.usb else []) == node.usb
        and _keeps_hardware(settings, node, recorded)
        and first_boot is not None
        and first_boot.generation == node.generation
    )


def _keeps_hardware(settings: Settings, node: Node, recorded: State) -> bool:
    from proxmox_swarm.components.machines.proxmox.vms import CreatedVm, ImportedVm  # loads the Proxmox VE SDK

    member, vm = recorded.members.get(node.name), (ImportedVm if node.adopted else CreatedVm)(settings, node)
    return member is not None and member.hardware == vm.hardware


def _start_order_problems(settings: Settings, client: Client) -> Iterator[Finding]:
    """Yield a problem if the user may not set a start order. A rebuild would delete the VM, then fail to create it."""
    if not orders_start(settings):
        return
    from proxmox_swarm.proxmox.doctor import check_privileges

    [found] = check_privileges({"/": ["SwarmStartup"]}, client.version, client.read, user())
    if found.problem:
        yield Finding.refusal(
            f"`startup` cannot be set: {user()} {found.problem} on / at {client.endpoint}. "
            f"Run this as root on a Proxmox VE host: `{found.fix}`"
        )


def _migration_warning(node: Node, host: str, recorded: State, client: Client) -> Finding:
    stale = "" if recorded.vms[node.name].current_host == host else ". To change its VM, Pulumi needs --refresh"
    return Finding.note(
        f"{node.name} was migrated to {host}, and stays there. {failover.migration_hint(node, host, client.read)}{stale}"
    )


def _restart_problems(settings: Settings, node: Node, host: str, recorded: State, client: Client) -> Iterator[Finding]:
    """Yield a problem if a hardware change would stop a migrated VM whose current host cannot access all of its files."""
    member, first_boot = recorded.members.get(node.name), recorded.first_boots.get(node.name)
    if member is None or (first_boot is not None and first_boot.generation != node.generation):
        return  # The VM is rebuilt on its declared host.
    booted = recorded.hosts.get(node.name)
    same_disk = node.data is None or (booted is not None and booted.data_size == node.data.size)
    if same_disk and _keeps_hardware(settings, node, recorded):
        return
    if missing := failover.unshared_storage(settings, node, client.read):
        yield Finding.refusal(
            f"{node.name} was migrated to {host} and could not start there after the hardware change: "
            f"{', '.join(missing)}, which {host} cannot access. Migrate the VM back to {node.host}, or undo the change"
        )
