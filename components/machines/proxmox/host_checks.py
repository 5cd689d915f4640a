"""Preflight checks that query Proxmox VE: offline and renamed hosts, migrated VMs, HA, devices and the start order."""

from __future__ import annotations

import os
from collections.abc import Collection, Iterator, Mapping

from proxmox_swarm.common.effects import Effect, Impact
from proxmox_swarm.common.finding import Finding
from proxmox_swarm.components.effects import announce
from proxmox_swarm.components.internal.recorded import Recorded
from proxmox_swarm.components.machines.kinds import machine_for
from proxmox_swarm.components.machines.proxmox import disks
from proxmox_swarm.proxmox import devices, failover, ownership
from proxmox_swarm.proxmox.api.client import Client, ProxmoxError
from proxmox_swarm.proxmox.api.connection import user
from proxmox_swarm.proxmox.hosts import NO_MEMBER, locate_vms, unavailable_hosts
from proxmox_swarm.proxmox.rights import orders_start
from proxmox_swarm.settings.model import Node, Settings
from proxmox_swarm.settings.run_options import RunOptions


def examine(
    settings: Settings, recorded: Recorded, excluded: Collection[str], endpoint: str, *, preview: bool
) -> list[Finding]:
    """Return the findings of the hosts, and of the VMs and disks of the nodes that are not ``excluded``."""
    homes = _home_hosts(settings, recorded)
    try:
        endpoints = list(dict.fromkeys([endpoint, *settings.proxmox.endpoints]))
        client = Client(endpoints, insecure=settings.proxmox.insecure)
        located = locate_vms(settings, client)
        used = {node.host for node in settings.vms.values()} | {vm["nodeName"] for vm in recorded.vms.values()}
        offline = unavailable_hosts(client, {*used, *homes.values(), *located.values()})
        found = list(_offline_host_problems(settings, recorded, excluded, offline, located))
        found += failover.check_ha(settings, client.version, client.read)
        found += _start_order_problems(settings, client)
        if preview and not offline:  # In `up`, the Claim resources run this check.
            found += _id_conflicts(settings, recorded, client)
        for node in settings.vms.values():
            if node.devices and node.name not in excluded and node.host not in offline:
                found += _device_problems(settings, node, recorded, client)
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


def _disk_problems(
    settings: Settings, recorded: Recorded, excluded: Collection[str], client: Client, offline: Collection[str]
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


def _home_hosts(settings: Settings, recorded: Recorded) -> dict[str, str]:
    """Return the host that each existing node was built for: the host of its first-boot file, which never migrates."""
    vms, snippets = recorded.vms, recorded.snippets
    homes = {name: snippets.get(name, vms[name])["nodeName"] for name in recorded.of("Claim") if name in vms}
    return homes | {name: node.host for name, node in settings.vms.items() if node.adopted and name in homes}


def _offline_host_problems(
    settings: Settings,
    recorded: Recorded,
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
    for name, home in homes.items():
        current, declared = located.get(name), settings.vms[name].host if name in settings.vms else None
        host = next((host for host in (vms[name]["nodeName"], home, current) if host in offline), None)
        if host is None:
            continue
        renamed = offline[host] == NO_MEMBER and current is not None and current not in offline
        if renamed and declared == host:
            yield Finding.refusal(
                f"{host} {NO_MEMBER}, and its VMs are now on {current}. If the host was renamed, replace {host} with "
                f"{current} in Pulumi.{settings.stack}.yaml, under proxmox.hosts and in its nodes. Then run {up}, which "
                "keeps the VMs"
            )
        elif renamed and declared == current:
            yield Finding.refusal(
                f"the Pulumi state has VMs on {host}, which {NO_MEMBER}. The VMs are now on {current}, and Pulumi would "
                f"rebuild them. Run {up}, which records the new host and keeps the VMs"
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


def _id_conflicts(settings: Settings, recorded: Recorded, client: Client) -> Iterator[Finding]:
    """Yield a problem for each new VM ID or address that the node's ``Claim`` would find in use."""
    claims = recorded.of("Claim")
    for name, node in settings.vms.items():
        claim = claims.get(name, {})
        ids, held = [node.vm_id, *([node.data.holder_id] if node.data else [])], claim.get("addresses") or []
        addresses = [nic.address for nic in node.nics]
        if node.adopted or (ids, addresses) == (claim.get("vm_ids"), held):
            continue
        marker = ownership.Marker(settings.project, settings.stack, name, claim.get("claim") or "")
        try:
            ownership.check_free(ownership.inventory(client), marker, ids, addresses, held=held)
        except ownership.TakenError as error:
            yield Finding.refusal(str(error).replace(" Nothing was changed.", "").removesuffix("."))


def _device_problems(settings: Settings, node: Node, recorded: Recorded, client: Client) -> Iterator[Finding]:
    """Yield the findings of a node's devices.

    A problem blocks the run only if the node is new or changes, so that an unplugged device does not block deployments.
    """
    vm, member = recorded.vms.get(node.name, {}), recorded.of("Member").get(node.name, {})
    unchanged = (
        [device.get("mapping") for device in vm.get("usbs") or [] if node.usb] == node.usb
        and member.get("hardware") == machine_for(settings, node).hardware
        and recorded.of("FirstBoot").get(node.name, {}).get("generation") == node.generation
    )
    for found in devices.examine(settings, node, client.read):
        yield found.blocking_if(not unchanged)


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


def _migration_warning(node: Node, host: str, recorded: Recorded, client: Client) -> Finding:
    stale = "" if recorded.vms[node.name]["nodeName"] == host else ". To change its VM, Pulumi needs --refresh"
    return Finding.note(
        f"{node.name} was migrated to {host}, and stays there. {failover.migration_hint(node, host, client.read)}{stale}"
    )


def _restart_problems(
    settings: Settings, node: Node, host: str, recorded: Recorded, client: Client
) -> Iterator[Finding]:
    """Yield a problem if a hardware change would stop a migrated VM whose current host cannot access all of its files."""
    member, first_boot = (recorded.of(kind).get(node.name) for kind in ("Member", "FirstBoot"))
    if member is None or (first_boot is not None and first_boot["generation"] != node.generation):
        return  # The VM is rebuilt on its declared host.
    disk = recorded.of("HostState").get(node.name, {}).get("disk") or {}
    same_hardware = member.get("hardware") == machine_for(settings, node).hardware
    if same_hardware and (node.data is None or disk.get("size") == node.data.size):
        return
    if missing := failover.unshared_storage(settings, node, client.read):
        yield Finding.refusal(
            f"{node.name} was migrated to {host} and could not start there after the hardware change: "
            f"{', '.join(missing)}, which {host} cannot access. Migrate the VM back to {node.host}, or undo the change"
        )
