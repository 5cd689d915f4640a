"""Check that VMs under HA can start on another host, which HA attempts regardless, and explain how to move them back."""

from __future__ import annotations

from collections.abc import Iterator

from proxmox_swarm.common.finding import Finding
from proxmox_swarm.proxmox import replication
from proxmox_swarm.proxmox.adoption import boot_disk
from proxmox_swarm.proxmox.api.client import Ask, ProxmoxError
from proxmox_swarm.proxmox.drives import DISK
from proxmox_swarm.settings.model import Node, Settings

BOOT = "boot disk"


def check_ha(settings: Settings, version: str, ask: Ask) -> Iterator[Finding]:
    """Yield the findings for each node that declares ``ha``. Makes no request if there is none. Raises ProxmoxError."""
    nodes = [node for node in settings.vms.values() if node.ha]
    if not nodes:
        return
    shared = _shared_storages(ask)
    zfs = {
        entry["storage"] for entry in ask("cluster/resources", type="storage") if entry.get("plugintype") == "zfspool"
    }
    replicated = {job.vm_id for job in replication.jobs(ask)}
    before_v9 = int(version.partition(".")[0]) < 9
    groups = _groups(ask) if before_v9 and any(node.ha and node.ha.group for node in nodes) else None
    for node in nodes:
        yield _check_group(node, groups, before_v9=before_v9)
        storages = _actual_storages(node, ask) if node.adopted else _declared_storages(settings, node)
        if node.vm_id in replicated:
            storages.pop(BOOT, None)
        elif storages.get(BOOT) in zfs - shared:  # A job needs an existing VM, and a rebuild needs a VM without a job.
            yield Finding(
                f"HA of {node.name}",
                f"cannot start on another host until its boot disk on {storages.pop(BOOT)} is replicated",
                f"once the VM exists, run `{replication.Job(node.vm_id, 0, 'OTHER_HOST').create}` on {node.host}",
                warning=True,
            )
        lacking = [f"its {item} is on {name}" for item, name in storages.items() if name not in shared]
        yield Finding(
            f"HA of {node.name}",
            f"cannot start on another host: {', '.join(lacking)}, which other hosts cannot access" if lacking else "",
            f"use a shared storage ({', '.join(sorted(shared)) or 'none exists'}) for `datastore`, `dataDatastore` and "
            f"proxmox.hosts.{node.host}.snippets, or remove `ha`",
        )


def unshared_storage(settings: Settings, node: Node, ask: Ask) -> list[str]:
    """Describe the disks and files that a VM needs to start and that a migration does not move. Raises ProxmoxError."""
    shared = _shared_storages(ask)
    needed = {} if node.adopted else _declared_storages(settings, node)
    return [f"its {item} is on {name}" for item, name in needed.items() if item != BOOT and name not in shared]


def _shared_storages(ask: Ask) -> set[str]:
    return {str(entry["storage"]) for entry in ask("cluster/resources", type="storage") if entry.get("shared")}


def migration_hint(node: Node, host: str, ask: Ask) -> str:
    """Return a hint on how to move a node's VM from ``host`` back to its declared host. Raises ProxmoxError."""
    # Query Proxmox VE instead of the settings, because users also put VMs under HA manually.
    states = {int(entry["vmid"]): entry.get("hastate") for entry in ask("cluster/resources", type="vm")}
    if states.get(node.vm_id) in (None, "ignored"):
        return f"Migrate it back to {node.host}, or declare `host: {host}` to rebuild it on that host"
    if _in_maintenance(node.host, ask):
        end = f"ha-manager crm-command node-maintenance disable {node.host}"
        return f"{node.host} is in maintenance mode. HA moves the VM back after `{end}`"
    return (
        f"HA decides where the VM runs. If it does not return although `ha-manager status` shows that {node.host} is not "
        f"in maintenance mode, run `ha-manager migrate vm:{node.vm_id} {node.host}`"
    )


def _in_maintenance(host: str, ask: Ask) -> bool:
    try:
        status = ask("cluster/ha/status/manager_status")["manager_status"]
    except ProxmoxError:  # this requires Sys.Audit, which is granted only if a node declares `ha`
        return False
    return bool(status.get("node_status", {}).get(host) == "maintenance")


def _groups(ask: Ask) -> set[str] | None:
    """Return the names of the HA groups, or None if listing fails. The privilege check reports a missing privilege."""
    try:
        return {str(entry["group"]) for entry in ask("cluster/ha/groups")}
    except ProxmoxError:
        return None


def _check_group(node: Node, groups: set[str] | None, *, before_v9: bool) -> Finding:
    """Check how HA prefers the node's declared host: by a group in Proxmox VE 8, and by a rule in later versions."""
    subject, group = f"HA of {node.name}", node.ha.group if node.ha else None
    if not before_v9:
        problem = f"group {group} is declared, but Proxmox VE 9 uses HA rules instead of groups" if group else ""
        return Finding(subject, problem, "remove `group` from `ha`")
    if group is None:
        problem = "no HA group is declared, and Proxmox VE 8 has no HA rules"
    elif groups is not None and group not in groups:  # Proxmox VE would accept the name and prefer no host
        problem = f"the HA group {group} does not exist"
    else:
        problem = ""
    # The group has only this host. With several hosts of equal priority, a VM stays where it was moved to.
    suggested = f"prefer-{node.host}"
    fix = (
        f"run `ha-manager groupadd {suggested} --nodes {node.host}` on a Proxmox VE host, "
        f"then set `ha: {{group: {suggested}}}` on this node"
    )
    return Finding(subject, problem, fix)


def _declared_storages(settings: Settings, node: Node) -> dict[str, str]:
    """Return the declared storage of each disk and file that a node's VM needs to start."""
    data = {"data disk": node.data.datastore} if node.data else {}
    return {BOOT: str(node.datastore), **data, "first-boot file": settings.proxmox.hosts[node.host].snippets}


def _actual_storages(node: Node, ask: Ask) -> dict[str, str]:
    """Return the actual storage of each disk of an adopted VM. The result is empty while its host is offline."""
    try:
        config = ask(f"nodes/{node.host}/qemu/{node.vm_id}/config")
    except ProxmoxError:
        return {}
    disks = {
        key: str(value) for key, value in config.items() if DISK.fullmatch(key) and "media=cdrom" not in str(value)
    }
    boot = boot_disk(config, disks)
    return {BOOT if key == boot else f"disk {key}": text.partition(":")[0] for key, text in disks.items()}
