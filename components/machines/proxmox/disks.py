"""Preflight checks of the nodes' actual disks. Pulumi would attach a stale or empty disk, or fail midway."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from dataclasses import dataclass

from proxmox_swarm.common import hints
from proxmox_swarm.common.effects import Effect, Impact
from proxmox_swarm.common.finding import Finding
from proxmox_swarm.components.machines.proxmox import rebuild, rebuild_reasons
from proxmox_swarm.proxmox import disk_checks, restored_vm
from proxmox_swarm.proxmox.api.client import Client
from proxmox_swarm.proxmox.data_disk import ActualDisk, Condition, repair_command
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.state import State
from proxmox_swarm.state.rebuilds import digest_in


@dataclass(frozen=True)
class Drift:
    """A difference between a node and its settings that `up` does not remove."""

    node: str
    finding: Finding


def examine(
    settings: Settings, recorded: State, excluded: Collection[str], client: Client, offline: Collection[str]
) -> Iterator[Drift | Finding]:
    """Yield the drift of existing nodes, and a warning for each deleted data disk that the run creates again."""
    first_boots, hosts, vms = recorded.first_boots, recorded.hosts, recorded.vms
    for found in disk_checks.read(settings, client, offline) if first_boots else ():
        node, name, disk = found.node, found.node.name, found.data
        if name in excluded or name not in first_boots:
            continue
        # A new image rebuilds every node, so it is no request to give up this node's data.
        requested = found.guest is None or rebuild.built_generation(name, recorded) != node.generation
        gets_new_vm = requested or bool(rebuild_reasons.reasons(settings, node, recorded))
        findings = [None if gets_new_vm else found.oversized_boot(), found.oversized_data()]
        if node.generation == first_boots[name].generation:
            findings.append(_older_vm(settings, found, recorded, client))
        if disk is not None:
            mounted = hosts[name].data_disk if name in hosts else None
            was_mounted = mounted is not None and mounted.serial == disk.serial
            was_attached = was_mounted or (name in vms and len(vms[name].disks) > 1)
            deleted = disk.condition is Condition.LOST or (disk.condition is Condition.ABSENT and was_mounted)
            if deleted and requested and disk.of_holder is None:
                text = f"gets an empty data disk: holder VM {disk.holder_id} was deleted with all volumes and files"
                yield Finding.of(Effect("node", name, Impact.DATA, text))
            elif deleted:
                findings.append(disk.loss(name, settings.stack))
            elif disk.condition is Condition.IN_ORDER or (
                disk.condition is Condition.DETACHED and (gets_new_vm or not was_attached)  # this run attaches it
            ):
                findings.append(_outdated_state(settings, name, disk, recorded))
            else:
                findings.append(disk.finding(name, settings.stack))
        yield from (Drift(name, finding) for finding in findings if finding and finding.problem)


def _older_vm(settings: Settings, found: disk_checks.NodeDisks, recorded: State, client: Client) -> Finding | None:
    """Report a VM that was restored from before its last rebuild. Its first-boot file differs, which replaces a VM."""
    name, named = found.node.name, restored_vm.first_boot_file(found.config)
    snippet = recorded.snippets.get(name)
    if found.guest is None or snippet is None or snippet.host != found.guest.host:
        return None
    if digest_in(named) == digest_in(snippet.id):  # a move to this host is unfinished
        return None
    if not restored_vm.predates_rebuild(client, found.guest, found.config, snippet.id):
        return None
    return Finding(
        f"VM of {name}",
        f"needs the deleted first-boot file {named}, as after a restore from before its last rebuild",
        f"run `{repair_command(settings.stack, name)}`, which keeps the VM",
    )


def _outdated_state(settings: Settings, name: str, disk: ActualDisk, recorded: State) -> Finding | None:
    """Report that the state names another volume than the holder VM has. A rebuild would attach that volume."""
    vms = recorded.vms
    holder = next((vm for vm in vms.values() if vm.vm_id == disk.holder_id), None)
    if holder is None or disk.held is None:
        return None
    # A refresh blanks the entry of a detached disk, and the provider then fails to update the VM.
    slots = [entry.slot for entry in vms[name].disks] if name in vms else []
    if disk.held.volume in holder.volumes and (disk.used is None or all(slots)):
        return None
    return Finding(
        f"data disk of {name}",
        f"is now {disk.held.volume}, which the Pulumi state has not recorded",
        f"run `{hints.command(settings.stack, 'refresh')}`",
    )
