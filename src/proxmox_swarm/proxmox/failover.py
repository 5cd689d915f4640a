"""Machines under HA: whether they could start on another host, which it tries in any case, and how they come back."""

from __future__ import annotations

from collections.abc import Iterator

from proxmox_swarm.common.finding import Finding
from proxmox_swarm.proxmox.adoption import DISK, boot_disk
from proxmox_swarm.proxmox.api.client import Ask, ProxmoxError
from proxmox_swarm.settings.model import Node, Settings

BOOT = "boot disk"


def obstacles(settings: Settings, version: str, ask: Ask) -> Iterator[Finding]:
    """What was looked at, for each node that is to be under HA; nothing is asked where there is none. Raises ProxmoxError."""
    nodes = [node for node in settings.vms.values() if node.ha]
    if not nodes:
        return
    shared = _shared(ask)
    replicated = {int(job["guest"]) for job in ask("cluster/replication")}
    old = int(version.partition(".")[0]) < 9
    groups = _groups(ask) if old and any(node.ha and node.ha.group for node in nodes) else None
    for node in nodes:
        yield _group(node, groups, old=old)
        own = _as_found(node, ask) if node.adopted else _declared(settings, node)
        if node.vm_id in replicated:
            own.pop(BOOT, None)
        lacking = [f"its {what} is on {name}" for what, name in own.items() if name not in shared]
        yield Finding(
            f"HA of {node.name}",
            f"could not start on another host: {', '.join(lacking)}, which other hosts do not see" if lacking else "",
            f"keep it on a shared storage ({', '.join(sorted(shared)) or 'there is none'}): `datastore`, `dataDatastore`, "
            f"proxmox.hosts.{node.host}.snippets; or take `ha` away",
        )


def left_behind(settings: Settings, node: Node, ask: Ask) -> list[str]:
    """What a migration does not take along, and the VM needs at its next start. Raises ProxmoxError."""
    shared = _shared(ask)
    needed = {} if node.adopted else _declared(settings, node)
    return [f"its {what} is on {name}" for what, name in needed.items() if what != BOOT and name not in shared]


def _shared(ask: Ask) -> set[str]:
    return {str(entry["storage"]) for entry in ask("cluster/resources", type="storage") if entry.get("shared")}


def way_back(node: Node, host: str, ask: Ask) -> str:
    """What brings a node's machine home from the ``host`` that it is on. Raises ProxmoxError."""
    # Asked, not read from the settings: people put machines under HA by hand, too.
    states = {int(entry["vmid"]): entry.get("hastate") for entry in ask("cluster/resources", type="vm")}
    if states.get(node.vm_id) in (None, "ignored"):
        return f"Migrate it back to {node.host}; declaring `host: {host}` rebuilds it there"
    if _in_maintenance(node.host, ask):
        end = f"ha-manager crm-command node-maintenance disable {node.host}"
        return f"{node.host} is in maintenance: HA moves it back after `{end}`"
    return (
        f"HA places it. If it does not return although `ha-manager status` shows {node.host} out of maintenance: "
        f"`ha-manager migrate vm:{node.vm_id} {node.host}`"
    )


def _in_maintenance(host: str, ask: Ask) -> bool:
    try:
        status = ask("cluster/ha/status/manager_status")["manager_status"]
    except ProxmoxError:  # it takes Sys.Audit, which we have with `ha` alone
        return False
    return bool(status.get("node_status", {}).get(host) == "maintenance")


def _groups(ask: Ask) -> set[str] | None:
    """The HA groups there are; None where we may not list them, which is told among the rights."""
    try:
        return {str(entry["group"]) for entry in ask("cluster/ha/groups")}
    except ProxmoxError:
        return None


def _group(node: Node, groups: set[str] | None, *, old: bool) -> Finding:
    """What prefers its own host: a group in version 8, rules later."""
    what, group = f"HA of {node.name}", node.ha.group if node.ha else None
    if not old:
        problem = f"group {group}: Proxmox VE 9 has rules instead" if group else ""
        return Finding(what, problem, "take `group` away")
    if group is None:
        problem = "Proxmox VE 8 has no HA rules, and no group is named"
    elif groups is not None and group not in groups:  # it would be taken, and no host preferred
        problem = f"there is no group {group}"
    else:
        problem = ""
    # Of this host alone: among several of one priority a machine stays where it was moved to.
    own = f"prefer-{node.host}"
    fix = f"`ha-manager groupadd {own} --nodes {node.host}` on a host, then `ha: {{group: {own}}}` for this node"
    return Finding(what, problem, fix)


def _declared(settings: Settings, node: Node) -> dict[str, str]:
    """What a machine needs at each start, and the storage that it is on."""
    data = {"data disk": node.data.datastore} if node.data else {}
    return {BOOT: str(node.datastore), **data, "first-boot file": settings.proxmox.hosts[node.host].snippets}


def _as_found(node: Node, ask: Ask) -> dict[str, str]:
    """The same of an adopted machine, which has the disks that it had; nothing while its host is away."""
    try:
        config = ask(f"nodes/{node.host}/qemu/{node.vm_id}/config")
    except ProxmoxError:
        return {}
    disks = {
        key: str(value) for key, value in config.items() if DISK.fullmatch(key) and "media=cdrom" not in str(value)
    }
    boot = boot_disk(config, disks)
    return {BOOT if key == boot else f"disk {key}": text.partition(":")[0] for key, text in disks.items()}
