"""The part of the preflight that asks Proxmox VE: offline and renamed hosts, migrated VMs, HA, the start order."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping

from proxmox_swarm.components.internal.recorded import Recorded
from proxmox_swarm.components.machines.kinds import machine_for
from proxmox_swarm.proxmox import devices, failover, ownership
from proxmox_swarm.proxmox.api.client import Client, ProxmoxError
from proxmox_swarm.proxmox.api.connection import user
from proxmox_swarm.proxmox.hosts import NO_MEMBER, absent, whereabouts
from proxmox_swarm.proxmox.rights import orders_start
from proxmox_swarm.settings.model import Node, Settings


def examine(
    settings: Settings, recorded: Recorded, excluded: Collection[str], endpoint: str, *, preview: bool
) -> tuple[list[str], list[str]]:
    """The reasons to refuse the run, and the warnings. The run leaves the ``excluded`` nodes alone."""
    homes = _homes(settings, recorded)
    try:
        endpoints = list(dict.fromkeys([endpoint, *settings.proxmox.endpoints]))
        client = Client(endpoints, insecure=settings.proxmox.insecure)
        located = whereabouts(settings, client)
        used = {node.host for node in settings.vms.values()} | {vm["nodeName"] for vm in recorded.vms.values()}
        offline = absent(client, {*used, *homes.values(), *located.values()})
        problems = list(_offline(settings, recorded, excluded, offline, located))
        problems += [*_failover(settings, client), *_start_order(settings, client)]
        if preview and not offline:  # in `up` the claims ask
            problems += _taken(settings, recorded, client)
        warnings: list[str] = []
        for node in settings.vms.values():
            if node.devices and node.name not in excluded and node.host not in offline:
                for text, blocks in _devices(settings, node, recorded, client):
                    (problems if blocks else warnings).append(text)
        for name, host in located.items():
            node = settings.vms[name]
            if homes.get(name) == node.host != host and name not in excluded and node.host not in offline:
                warnings.append(_migrated(node, host, recorded, client))
                problems += _restart_elsewhere(settings, node, host, recorded, client)
    except ProxmoxError as error:
        # Services can be deployed without Proxmox VE. A move and a renamed host look the same.
        moving = [name for name, node in settings.vms.items() if homes.get(name, node.host) != node.host]
        if moving and not preview:
            return [f"the host of {', '.join(moving)} has changed, and Proxmox VE cannot be asked: {error}"], []
        return [], [f"hosts, HA and rights were not checked: {error}"]
    return problems, warnings


def _homes(settings: Settings, recorded: Recorded) -> dict[str, str]:
    """The host that each existing node was built for: that of its first-boot file, which no migration moves."""
    vms, snippets = recorded.vms, recorded.snippets
    homes = {name: snippets.get(name, vms[name])["nodeName"] for name in recorded.of("Claim") if name in vms}
    return homes | {name: node.host for name, node in settings.vms.items() if node.adopted and name in homes}


def _offline(
    settings: Settings,
    recorded: Recorded,
    excluded: Collection[str],
    offline: Mapping[str, str],
    located: Mapping[str, str],
) -> Iterator[str]:
    """A program cannot exclude resources or edit the state, which is what these hosts need."""
    up = f"`proxmox-swarm up --stack {settings.stack}`"
    homes, vms = _homes(settings, recorded), recorded.vms
    for name, node in settings.vms.items():
        if node.host in offline and homes.get(name) != node.host:
            yield (
                f"{name} is declared on {node.host}, which {offline[node.host]}: it cannot be created there now. Declare "
                f"it on another host, or remove it until {node.host} is back"
            )
    for name, home in homes.items():
        now, declared = located.get(name), settings.vms[name].host if name in settings.vms else None
        host = next((host for host in (vms[name]["nodeName"], home, now) if host in offline), None)
        if host is None:
            continue
        renamed = offline[host] == NO_MEMBER and now is not None and now not in offline
        if renamed and declared == host:
            yield (
                f"{host} {NO_MEMBER}, and its VMs are on {now} now. If it was renamed, write {now} in place of {host} in "
                f"Pulumi.{settings.stack}.yaml, under proxmox.hosts and at its nodes. Then run {up}, which keeps the VMs"
            )
        elif renamed and declared == now:
            yield (
                f"the state has VMs on {host}, which {NO_MEMBER}. They are on {now} now, and Pulumi would rebuild them. "
                f"Run {up}, which records the new host and keeps the VMs"
            )
        elif declared != home:
            change = f"declared on {declared} now" if declared else "not in the settings any more"
            yield (
                f"{name} is {change}, but its VM is on {host}, which {offline[host]} and may come back with it. Declare it "
                f"on {home} until then. If {host} is gone for good: "
                f"`proxmox-swarm forget-host {host} --stack {settings.stack}`, then run this again"
            )
        elif name not in excluded:
            yield f"{host} {offline[host]}, and Pulumi would fail at its nodes. Run {up}, which excludes them"


def _taken(settings: Settings, recorded: Recorded, client: Client) -> Iterator[str]:
    """New ids and addresses that the node's claim would find in use."""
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
            yield str(error).replace(" Nothing was changed.", "").removesuffix(".")


def _failover(settings: Settings, client: Client) -> Iterator[str]:
    """HA would move a VM even to a host where it cannot start."""
    for found in failover.obstacles(settings, client.version, client.read):
        if found.problem:
            yield f"{found.what}: {found.problem} → {found.fix}"


def _devices(settings: Settings, node: Node, recorded: Recorded, client: Client) -> Iterator[tuple[str, bool]]:
    """What is wrong with a node's devices, and whether that refuses the run.

    Only a node that is new or changes refuses it, so that an unplugged device does not block deployments.
    """
    vm, member = recorded.vms.get(node.name, {}), recorded.of("Member").get(node.name, {})
    unchanged = (
        [device.get("mapping") for device in vm.get("usbs") or [] if node.usb] == node.usb
        and member.get("hardware") == machine_for(settings, node).hardware
        and recorded.of("FirstBoot").get(node.name, {}).get("generation") == node.generation
    )
    for found in devices.examine(settings, node, client.read):
        if found.problem:
            yield f"{found.what}: {found.problem} → {found.fix}", found.blocks and not unchanged


def _start_order(settings: Settings, client: Client) -> Iterator[str]:
    """Without the right, a rebuild would delete the VM and then fail to create the next."""
    if not orders_start(settings):
        return
    from proxmox_swarm.proxmox.doctor import rights

    [found] = rights({"/": ["SwarmStartup"]}, client.version, client.read, user())
    if found.problem:
        yield (
            f"`startup` cannot be set: {user()} {found.problem} on / at {client.endpoint}. "
            f"As root on a host: `{found.fix}`"
        )


def _migrated(node: Node, host: str, recorded: Recorded, client: Client) -> str:
    stale = "" if recorded.vms[node.name]["nodeName"] == host else ". To change its VM, Pulumi needs --refresh"
    return f"{node.name} is on {host} now, and stays there. {failover.way_back(node, host, client.read)}{stale}"


def _restart_elsewhere(settings: Settings, node: Node, host: str, recorded: Recorded, client: Client) -> Iterator[str]:
    """A migrated VM that is switched off for a change starts again only if its host sees all of its files."""
    member, first_boot = (recorded.of(kind).get(node.name) for kind in ("Member", "FirstBoot"))
    if member is None or (first_boot is not None and first_boot["generation"] != node.generation):
        return  # it is rebuilt on its own host
    disk = recorded.of("HostState").get(node.name, {}).get("disk") or {}
    same_hardware = member.get("hardware") == machine_for(settings, node).hardware
    if same_hardware and (node.data is None or disk.get("size") == node.data.size):
        return
    if lacking := failover.left_behind(settings, node, client.read):
        yield (
            f"{node.name} was migrated to {host} and could not start there after its hardware is changed: "
            f"{', '.join(lacking)}, which {host} does not see. Migrate it back to {node.host}, or undo the change"
        )
