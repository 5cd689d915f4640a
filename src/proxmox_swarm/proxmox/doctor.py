"""Check that a Proxmox VE cluster has everything that the settings require. The checks change nothing."""

from __future__ import annotations

from collections.abc import Container, Iterator, Mapping, Sequence
from typing import Any

from proxmox_swarm.common.finding import Finding as Finding
from proxmox_swarm.common.plural import counted
from proxmox_swarm.proxmox import devices
from proxmox_swarm.proxmox.api.client import GIB, Ask, ProxmoxError, tags_of
from proxmox_swarm.proxmox.bridges import check_vlans
from proxmox_swarm.proxmox.failover import check_ha
from proxmox_swarm.proxmox.grants import grant, role_changes
from proxmox_swarm.proxmox.ownership import Marker
from proxmox_swarm.proxmox.rights import NO_PROPAGATION, privileges, release, required_roles
from proxmox_swarm.proxmox.storage_types import can_hold
from proxmox_swarm.proxmox.survey import configured_addresses
from proxmox_swarm.settings.derive import holder_name
from proxmox_swarm.settings.model import Node, Settings

#: The approximate size of a cloud image in GiB.
CLOUD_IMAGE_GIB = 1
OLDEST = (8, 4)
#: Proxmox VE lists only the bridges and storages on which the caller has a privilege.
_GRANT_HINT = "if it exists, run `proxmox-swarm setup` to grant the missing privilege"


def examine(
    settings: Settings, version: str, ask: Ask, user: str = "USER", unchanged: Container[str] = ()
) -> Iterator[Finding]:
    """Yield the findings of all checks, likely causes first. ``user`` is the Proxmox VE user of the credentials."""
    yield check_version(version)
    members = {str(entry["node"]): entry for entry in ask("nodes")}
    online = sum(member.get("status") == "online" for member in members.values())
    if online * 2 <= len(members):
        fix = "start the other hosts. A two-host cluster needs a QDevice (`pvecm qdevice setup`) to survive losing one"
        problem = f"{online} of {counted(members, 'host')} online, so the cluster is read-only unless it has a QDevice"
        yield Finding("quorum", problem, fix)
    listed = ask("cluster/resources", type="vm")
    guests = {int(entry["vmid"]): str(entry.get("name", "")) for entry in listed}
    yield from check_privileges(required_roles(settings, version), version, ask, user)
    yield from check_ha(settings, version, ask)
    yield from _check_firewall(settings, ask)
    yield _check_ids(settings, {int(entry["vmid"]): entry for entry in listed}, ask)
    yield _check_addresses(settings, guests, configured_addresses(listed, ask))
    for host in settings.proxmox.hosts:
        nodes = [node for node in settings.vms.values() if node.host == host]
        if host not in members:
            names = ", ".join(sorted(members))
            yield Finding(f"host {host}", f"not in the cluster, which has {names}", "correct proxmox.hosts")
        elif members[host].get("status") != "online":
            offline = Finding(f"host {host}", "offline", "start it, or continue without it: `up` excludes its nodes")
            yield offline.blocking_if(any(node.vm_id not in guests for node in nodes))  # `up` cannot create a VM there
        else:
            if "maxmem" in members[host]:  # reported only with Sys.Audit, which is otherwise not required
                yield _check_memory(host, members[host], nodes)
            yield from _check_storages(settings, host, [n for n in settings.vms.values() if n.vm_id not in guests], ask)
            yield from _check_bridges(host, nodes, ask)
            for node in nodes:
                yield from devices.examine(settings, node, ask, unchanged=node.name in unchanged)


def check_version(version: str) -> Finding:
    """Check that this version of Proxmox VE is supported."""
    problem = (
        "older than 8.4, which is the first release that imports cloud images" if release(version) < OLDEST else ""
    )
    return Finding(f"Proxmox VE {version}", problem, "upgrade the hosts to 8.4 or newer")


def check_privileges(needed: Mapping[str, Sequence[str]], version: str, ask: Ask, user: str) -> Iterator[Finding]:
    """Check that the credentials have the roles ``needed`` on each path. Each fix is the command that grants the role."""
    changes = {role: change.command for role, change in role_changes(needed, version, ask)}
    for path, roles in needed.items():
        granted = (ask("access/permissions", path=path) or {}).get(path) or {}
        for role in roles:
            # The API returns with each privilege whether it propagates to child paths.
            effective = [name for name, propagated in granted.items() if propagated or path in NO_PROPAGATION]
            missing = [name for name in privileges(role, version) if name not in effective]
            fix = grant(path, user, role)
            fix = f"{changes[role]} && {fix}" if role in changes else fix
            yield Finding(f"privileges on {path}", f"lacks {', '.join(missing)}" if missing else "", fix)


def _check_firewall(settings: Settings, ask: Ask) -> Iterator[Finding]:
    """Check the datacenter firewall, which VM firewalls need. We never enable it: it also closes the hosts' own ports."""
    if settings.os.firewall is None or not settings.os.firewall.proxmox:
        return
    subject = "datacenter firewall"
    try:
        enabled = int(ask("cluster/firewall/options").get("enable", 0))
    except ProxmoxError:
        yield Finding(
            f"{subject} not checked (requires Sys.Audit on /): make sure that `pve-firewall status` says enabled"
        )
        return
    fix = "allow access to the hosts first (Datacenter, Firewall), then run `pvesh set /cluster/firewall/options --enable 1`"
    yield Finding(subject, "" if enabled else "disabled, so the rules of os.firewall.proxmox have no effect", fix)


def _check_ids(settings: Settings, guests: Mapping[int, Mapping[str, Any]], ask: Ask) -> Finding:
    """Check that no other guest uses a declared VM id."""
    taken = [
        f"{vm_id} is used by '{guests[vm_id]['name']}'"
        for node in settings.vms.values()
        for vm_id in filter(None, (node.vm_id, node.holder_id))
        if vm_id in guests and _is_foreign(settings, node, guests[vm_id], ask)
    ]
    return Finding("VM ids", ", ".join(taken), "give these nodes another `id`")


def _is_foreign(settings: Settings, node: Node, guest: Mapping[str, Any], ask: Ask) -> bool:
    """Return whether the guest with a node's ID is known to be another's. As for `up`, the same name is not enough."""
    if not (name := guest.get("name")):  # its host has not reported it
        return False
    if not any(name in (own, holder_name(own)) for own in (node.name, node.renamed_from) if own):
        return True
    if node.adopted or settings.marker in tags_of(guest):
        return False
    try:
        config = ask(f"nodes/{guest['node']}/{guest.get('type', 'qemu')}/{guest['vmid']}/config")
    except ProxmoxError:  # its host is offline
        return False
    marker = Marker.find(str(config.get("description", "")))
    return marker is None or marker.tag != settings.marker


def _check_addresses(settings: Settings, guests: Mapping[int, str], used: Iterator[tuple[str, int]]) -> Finding:
    """Check that no guest is configured with a new node's address. ``used`` is read only if there are new nodes."""
    missing = {nic.address: node for node in settings.vms.values() if node.vm_id not in guests for nic in node.nics}
    taken = [
        f"{address} of {missing[address].name} is used by guest {vm_id} {guests[vm_id]}".rstrip()
        for address, vm_id in (used if missing else ())
        if address in missing and guests[vm_id] != missing[address].name  # skip a node whose VM id changes
    ]
    return Finding("addresses", ", ".join(taken), "give these nodes another `ip`")


def _check_memory(host: str, member: Mapping[str, Any], nodes: Sequence[Node]) -> Finding:
    """Check that a host has enough memory for all its nodes, ignoring other guests."""
    declared, total = sum(node.memory for node in nodes), int(member["maxmem"]) / GIB
    problem = f"the host has {total:.0f} GiB, but its nodes declare {declared:g} GiB" if declared > total else ""
    return Finding(f"memory of {host}", problem, "give the nodes less `memory`, or another `host`")


def _check_storages(settings: Settings, host: str, missing: Sequence[Node], ask: Ask) -> Iterator[Finding]:
    """Check that a host's storages exist, are active, allow the needed content, and have room for ``missing`` VMs."""
    host_settings = settings.proxmox.hosts[host]
    local = [node for node in missing if node.host == host]
    content: dict[str, set[str]] = {host_settings.images: {"import"}}
    for name, kind in [
        (host_settings.snippets, "snippets"),
        *((name, "images") for name in (host_settings.datastore, *_sizes(local))),
    ]:
        content.setdefault(name, set()).add(kind)
    try:
        listed = {str(entry["storage"]): entry for entry in ask(f"nodes/{host}/storage")}
    except ProxmoxError as error:
        yield Finding(f"storages of {host}", f"could not be listed: {error}")
        return
    for name, kinds in content.items():
        subject, entry = f"storage {name} of {host}", listed.get(name)
        if entry is None:
            problem = f"missing, or hidden from these credentials (visible: {', '.join(sorted(listed)) or 'none'})"
            yield Finding(subject, problem, f"{_GRANT_HINT}. Otherwise correct proxmox.hosts.{host}")
        elif not int(entry.get("enabled", 1)):
            fix = f"enable it for {host} (Datacenter, Storage, {name}: Nodes, Enable), or correct proxmox.hosts.{host}"
            yield Finding(subject, "disabled, or restricted to other hosts", fix)
        elif not int(entry.get("active", 1)):
            yield Finding(subject, "not active", f"run `pvesm status` on {host} to see why")
        elif lacking := kinds - (has := _content(entry)):
            if not can_hold(str(entry.get("type", "")), has, kinds):
                suitable = (
                    ", ".join(n for n, e in listed.items() if can_hold(str(e["type"]), _content(e), kinds)) or "none"
                )
                problem = f"a storage of type {entry.get('type')} cannot store {', '.join(sorted(lacking))} content"
                yield Finding(
                    subject, problem, f"choose another storage in proxmox.hosts.{host} (suitable: {suitable})"
                )
                continue
            fix = f"pvesm set {name} --content {','.join(sorted(has | lacking))}"
            yield Finding(subject, f"does not allow {', '.join(sorted(lacking))} content", fix)
        else:
            free = int(entry.get("avail", 0)) / GIB
            needed = _sizes(missing if entry.get("shared") else local).get(name, 0)
            if name == host_settings.images and len(local) == sum(node.host == host for node in settings.vms.values()):
                needed += CLOUD_IMAGE_GIB  # the host has no nodes yet, so the image is not downloaded either
            problem = f"{free:.0f} GiB free, but the new VMs need up to {needed} GiB" if needed > free else ""
            yield Finding(subject, problem, "free some space, or declare smaller disks or another storage")


def _sizes(nodes: Sequence[Node]) -> dict[str, int]:
    """Return the total size in GiB of the nodes' disks, by storage."""
    needed: dict[str, int] = {}
    for node in nodes:
        needed[node.datastore] = needed.get(node.datastore, 0) + node.boot
        if node.data:
            needed[node.data.datastore] = needed.get(node.data.datastore, 0) + node.data.size
    return needed


def _content(listed: Mapping[str, Any]) -> set[str]:
    return set(str(listed.get("content", "")).split(","))


def _check_bridges(host: str, nodes: Sequence[Node], ask: Ask) -> Iterator[Finding]:
    """Check that the nodes' bridges exist on a host and carry their VLANs."""
    vlans_by_bridge: dict[str, set[int]] = {}
    for nic in (nic for node in nodes for nic in node.nics):
        vlans_by_bridge.setdefault(nic.bridge, set()).update([nic.vlan] if nic.vlan else [])
    if not vlans_by_bridge:
        return
    try:
        listed = {str(entry["iface"]): entry for entry in ask(f"nodes/{host}/network", type="any_bridge")}
    except ProxmoxError as error:
        yield Finding(f"bridges of {host}", f"could not be listed: {error}")
        return
    for name, vlans in vlans_by_bridge.items():
        entry = listed.get(name)
        if entry is None:
            fix = f"{_GRANT_HINT}. Otherwise create it, or choose another bridge in `networks`"
            yield Finding(f"bridge {name} of {host}", "missing, or hidden from these credentials", fix)
        else:
            yield check_vlans(host, entry, vlans)
