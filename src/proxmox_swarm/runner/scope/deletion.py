"""List the VMs that ``destroy`` deletes, and prepare the state for it."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from proxmox_swarm.runner.machines import Vm
from proxmox_swarm.runner.resource_steps import noun_of
from proxmox_swarm.state import Kind, State
from proxmox_swarm.state.steps import PreviewStep
from proxmox_swarm.state.swarm import RecordedMember


def record(state: State, vms: Sequence[Vm]) -> None:
    """Record each VM's current host in the state, and mark VMs that no longer exist as retained.

    The provider deletes by recorded host and id. It fails if the VM is missing, and would delete a VM that reuses the id.
    """
    guests = {vm.resource.urn: vm.existing for vm in vms}
    for resource in state.own_vms:
        if resource.urn not in guests:
            continue
        if guest := guests[resource.urn]:
            resource.outputs["nodeName"] = guest.host
        else:
            resource.retained = True


def summary(state: State, vms: Sequence[Vm]) -> list[str]:
    """Return the lines that list what ``destroy`` deletes: each VM and data disk, the Docker stacks, and the rest."""
    resources = state.resources
    rows = sorted((row for vm in vms for row in _rows(vm)), key=lambda row: (row[0] == "skipped", row[0] != "VM"))
    rows += [("VM", f"{name} (unfinished, from a killed run)") for name in state.unfinished_vms]
    if hosts := sorted(r.name for r in state.all(RecordedMember) if r.on_existing_host):
        rows.append(("nodes", f"{', '.join(hosts)}: existing hosts leave the swarm and keep their data"))
    if stacks := sorted(r.name for r in resources if r.type == Kind.STACK):
        rows.append(
            ("stacks", f"{', '.join(stacks)}{'' if hosts and not vms else ', with their volumes on these VMs'}")
        )
    if state.cluster:
        rows.append(("swarm", "its networks, secrets and configs, and every service in it"))
    # List the resources of the user's own program. Our resources are dynamic, or belong to the cluster component.
    added = [r for r in resources if r.custom and not (r.is_dynamic or r.is_builtin)]
    if others := [f"{r.name} (protected)" if r.protected else r.name for r in added if not r.in_cluster]:
        rows.append(("other", ", ".join(sorted(others))))
    if not hosts or state.proxmox_hosts:
        rows.append(("files", "the stack's cloud images and snippets on the Proxmox VE hosts"))
    return [f"  {kind:<10} {text}" for kind, text in rows]


def partial_summary(steps: Sequence[PreviewStep]) -> list[str]:
    """Return one line for each kind of resource that the preview of a partial ``destroy`` deletes."""
    names: dict[str, list[str]] = {}
    for step in steps:
        if step.operation == "delete" and (old := step.resource).custom and not old.retained:
            names.setdefault(noun_of(old), []).append(old.name)
    return [f"  {noun:<10} {', '.join(sorted(found))}" for noun, found in sorted(names.items())] or ["  nothing"]


def _rows(vm: Vm) -> Iterator[tuple[str, str]]:
    name, node = vm.resource.name, vm.resource.node
    if vm.guest is None:
        yield "skipped", f"{name}: VM {vm.resource.vm_id} no longer exists on {vm.resource.host}"
        return
    if vm.foreign:
        yield "skipped", f"{name}: its id now belongs to {vm.guest}, which this stack does not manage"
        return
    if vm.resource.retained:
        yield "skipped", f"{name}: {vm.guest} is kept, because it has Pulumi's option retainOnDelete"
        return
    location = f"{vm.guest.vm_id} on {vm.guest.host}"
    if name == node:
        yield "VM", f"{name} ({location})"
    else:
        yield "data disk", f"of {node}: {_describe_disk(str(vm.config.get('scsi0', '')))} (VM {location})"
    for key, text in vm.extra_disks.items():
        yield "disk", f"{key} of {name}: {_describe_disk(text)}"


def _describe_disk(text: str) -> str:
    """Return the size and storage of a disk option such as ``local-lvm:vm-4600-disk-0,discard=on,size=20G``."""
    volume, *options = text.split(",")
    size = next((option.removeprefix("size=") for option in options if option.startswith("size=")), "")
    if size[-1:] in ("K", "M", "G", "T"):
        size = f"{size[:-1]} {size[-1]}iB"
    return f"{size or 'unknown size'} in {volume.partition(':')[0] or 'no storage'}"
