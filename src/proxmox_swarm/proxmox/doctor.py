"""Look whether a Proxmox VE cluster has all that the settings ask of it. Changes nothing."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from proxmox_swarm.common.finding import Finding as Finding
from proxmox_swarm.proxmox import devices
from proxmox_swarm.proxmox.api.client import GIB, Ask, ProxmoxError
from proxmox_swarm.proxmox.bridges import check_vlans
from proxmox_swarm.proxmox.failover import obstacles
from proxmox_swarm.proxmox.grants import grant, role_changes
from proxmox_swarm.proxmox.rights import ITSELF, privileges, release, wanted
from proxmox_swarm.proxmox.storage_types import can_hold
from proxmox_swarm.proxmox.survey import configured_addresses
from proxmox_swarm.settings.model import Node, Settings

#: GiB that a cloud image takes, about.
IMAGE = 1
OLDEST = (8, 4)
#: Proxmox VE lists only the bridges and storages that the caller has a right on.
_HIDDEN = "if it exists, `proxmox-swarm setup` grants the missing right"


def examine(settings: Settings, version: str, ask: Ask, user: str = "USER") -> Iterator[Finding]:
    """Everything in order: what comes first is often the cause of what comes after. ``user`` is whose rights we have."""
    yield check_version(version)
    members = {str(entry["node"]): entry for entry in ask("nodes")}
    online = sum(member.get("status") == "online" for member in members.values())
    if online * 2 <= len(members):
        fix = "start the others. For a cluster of two: a QDevice (`pvecm qdevice setup`), so that either may be off"
        yield Finding(
            "quorum", f"{online} of {len(members)} hosts online: unless a QDevice votes, nothing changes", fix
        )
    listed = ask("cluster/resources", type="vm")
    guests = {int(entry["vmid"]): str(entry.get("name", "")) for entry in listed}
    yield from rights(wanted(settings, version), version, ask, user)
    yield from obstacles(settings, version, ask)
    yield from _firewall(settings, ask)
    yield _ids(settings, guests)
    yield _addresses(settings, guests, configured_addresses(listed, ask))
    for host in settings.proxmox.hosts:
        if host not in members:
            there = ", ".join(sorted(members))
            yield Finding(f"host {host}", f"not in the cluster, which has {there}", "correct swarm:proxmox.hosts")
        elif members[host].get("status") != "online":
            yield Finding(f"host {host}", "offline", "start it; or go on without it: `up` leaves out what is on it")
        else:
            nodes = [node for node in settings.vms.values() if node.host == host]
            if "maxmem" in members[host]:  # told to those alone who have Sys.Audit, which is not needed otherwise
                yield _memory(host, members[host], nodes)
            yield from _storages(settings, host, [n for n in settings.vms.values() if n.vm_id not in guests], ask)
            yield from _bridges(host, nodes, ask)
            for node in nodes:
                yield from devices.examine(settings, node, ask)


def check_version(version: str) -> Finding:
    """Whether this version of Proxmox VE will do."""
    problem = (
        "older than 8.4, which is the first release that imports cloud images" if release(version) < OLDEST else ""
    )
    return Finding(f"Proxmox VE {version}", problem, "upgrade the hosts to 8.4 or newer")


def rights(needed: Mapping[str, Sequence[str]], version: str, ask: Ask, user: str) -> Iterator[Finding]:
    """The privileges of our credentials, for the roles ``needed`` on each path, and the commands that grant them."""
    changes = {role: change.command for role, change in role_changes(needed, version, ask)}
    for path, roles in needed.items():
        granted = (ask("access/permissions", path=path) or {}).get(path) or {}
        for role in roles:
            # Told with each is whether it holds below the path, too.
            held = [name for name, below in granted.items() if below or path in ITSELF]
            missing = [name for name in privileges(role, version) if name not in held]
            fix = grant(path, user, role)
            fix = f"{changes[role]} && {fix}" if role in changes else fix
            yield Finding(f"rights on {path}", f"lacks {', '.join(missing)}" if missing else "", fix)


def _firewall(settings: Settings, ask: Ask) -> Iterator[Finding]:
    """The switch above all VMs' firewalls. It is not ours to turn on: it closes the hosts' own ports, too."""
    if settings.os.firewall is None or not settings.os.firewall.proxmox:
        return
    what = "the datacentre's firewall"
    try:
        enabled = int(ask("cluster/firewall/options").get("enable", 0))
    except ProxmoxError:
        yield Finding(f"{what} not looked at (it takes Sys.Audit on /): `pve-firewall status` must say enabled")
        return
    fix = (
        "allow access to the hosts first (Datacenter, Firewall), then `pvesh set /cluster/firewall/options --enable 1`"
    )
    yield Finding(what, "" if enabled else "off, so the rules of os.firewall.proxmox filter nothing", fix)


def _ids(settings: Settings, guests: Mapping[int, str]) -> Finding:
    """VM ids that somebody else has."""
    wanted = {node.vm_id: node.name for node in settings.vms.values()}
    wanted |= {node.data.holder_id: node.data.holder_name for node in settings.vms.values() if node.data}
    taken = [
        f"{vm_id} is '{guests[vm_id]}'" for vm_id, name in wanted.items() if guests.get(vm_id, name) not in (name, "")
    ]
    return Finding("VM ids", ", ".join(taken), "give these nodes another `id`")


def _addresses(settings: Settings, guests: Mapping[int, str], used: Iterator[tuple[str, int]]) -> Finding:
    """Addresses of nodes to be made that somebody else is configured with; ``used`` is read only where there are any."""
    missing = {nic.address: node for node in settings.vms.values() if node.vm_id not in guests for nic in node.nics}
    taken = [
        f"{address} of {missing[address].name} is that of guest {vm_id} {guests[vm_id]}".rstrip()
        for address, vm_id in (used if missing else ())
        if address in missing and guests[vm_id] != missing[address].name  # one that gets another id
    ]
    return Finding("addresses", ", ".join(taken), "give these nodes another `ip`")


def _memory(host: str, member: Mapping[str, Any], nodes: Sequence[Node]) -> Finding:
    """Whether a host could run all of its nodes if it had nothing else."""
    wanted, there = sum(node.memory for node in nodes), int(member["maxmem"]) / GIB
    told = f"{there:.0f} GiB, and its nodes are to have {wanted:g}" if wanted > there else ""
    return Finding(f"memory of {host}", told, "give them less `memory`, or another `host`")


def _storages(settings: Settings, host: str, missing: Sequence[Node], ask: Ask) -> Iterator[Finding]:
    """The storages of a host: there, active, for what they are used, with room for the machines that are ``missing``."""
    keys = settings.proxmox.hosts[host]
    own = [node for node in missing if node.host == host]
    content: dict[str, set[str]] = {keys.images: {"import"}}
    for name, kind in [(keys.snippets, "snippets"), *((name, "images") for name in (keys.datastore, *_sizes(own)))]:
        content.setdefault(name, set()).add(kind)
    try:
        listed = {str(entry["storage"]): entry for entry in ask(f"nodes/{host}/storage")}
    except ProxmoxError as error:
        yield Finding(f"storages of {host}", f"could not be listed: {error}")
        return
    for name, kinds in content.items():
        what, found = f"storage {name} of {host}", listed.get(name)
        if found is None:
            problem = f"not there, or not for these credentials, which see {', '.join(sorted(listed)) or 'none'}"
            yield Finding(what, problem, f"{_HIDDEN}. Otherwise correct swarm:proxmox.hosts.{host}")
        elif not int(found.get("enabled", 1)):
            fix = f"allow it there (Datacenter, Storage, {name}: Nodes, Enable), or correct swarm:proxmox.hosts.{host}"
            yield Finding(what, "disabled, or not for this host", fix)
        elif not int(found.get("active", 1)):
            yield Finding(what, "not active", f"on {host}: pvesm status")
        elif lacking := kinds - (has := _content(found)):
            if not can_hold(str(found.get("type", "")), has, kinds):
                able = ", ".join(n for n, e in listed.items() if can_hold(str(e["type"]), _content(e), kinds)) or "none"
                problem = f"a {found.get('type')} storage never takes {', '.join(sorted(lacking))}"
                yield Finding(what, problem, f"name another one under swarm:proxmox.hosts.{host}; there: {able}")
                continue
            fix = f"pvesm set {name} --content {','.join(sorted(has | lacking))}"
            yield Finding(what, f"does not take {', '.join(sorted(lacking))}", fix)
        else:
            free = int(found.get("avail", 0)) / GIB
            room = _sizes(missing if found.get("shared") else own).get(name, 0)
            if name == keys.images and len(own) == sum(node.host == host for node in settings.vms.values()):
                room += IMAGE  # no node is there yet, so nor is the image
            short = f"{free:.0f} GiB free, and what is to be made there may grow to {room}" if room > free else ""
            yield Finding(what, short, "make room, or declare smaller disks or another storage")


def _sizes(nodes: Sequence[Node]) -> dict[str, int]:
    """By storage, GiB of all disks."""
    room: dict[str, int] = {}
    for node in nodes:
        room[node.datastore] = room.get(node.datastore, 0) + node.boot
        if node.data:
            room[node.data.datastore] = room.get(node.data.datastore, 0) + node.data.size
    return room


def _content(listed: Mapping[str, Any]) -> set[str]:
    return set(str(listed.get("content", "")).split(","))


def _bridges(host: str, nodes: Sequence[Node], ask: Ask) -> Iterator[Finding]:
    """The bridges that nodes are connected to."""
    wanted: dict[str, set[int]] = {}
    for nic in (nic for node in nodes for nic in node.nics):
        wanted.setdefault(nic.bridge, set()).update([nic.vlan] if nic.vlan else [])
    if not wanted:
        return
    try:
        listed = {str(entry["iface"]): entry for entry in ask(f"nodes/{host}/network", type="any_bridge")}
    except ProxmoxError as error:
        yield Finding(f"bridges of {host}", f"could not be listed: {error}")
        return
    for name, vlans in wanted.items():
        found = listed.get(name)
        if found is None:
            fix = f"{_HIDDEN}. Otherwise create it, or name another one under swarm:networks"
            yield Finding(f"bridge {name} of {host}", "not there, or hidden from these credentials", fix)
        else:
            yield check_vlans(host, found, vlans)
