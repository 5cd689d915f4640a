"""What ``destroy`` deletes: the VMs in a stack's state, compared with what Proxmox VE has under their ids."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from proxmox_swarm.proxmox.adoption import own_disks
from proxmox_swarm.proxmox.api.client import Client, Guest
from proxmox_swarm.proxmox.ownership import Marker
from proxmox_swarm.runner import killed_run
from proxmox_swarm.runner.progress import STACK
from proxmox_swarm.runner.state import OURS, Json, claims, host_of, name_of, node_of, own_vms, resources_of


@dataclass(frozen=True)
class Vm:
    """A VM of the state. ``guest`` has its id in Proxmox VE now; it is ``foreign`` if the id was reused."""

    resource: Json
    guest: Guest | None
    config: Mapping[str, Any] = field(default_factory=dict)
    foreign: bool = False

    @property
    def existing(self) -> Guest | None:
        """The guest, if it is this VM."""
        return None if self.foreign else self.guest


def survey(client: Client, state: Json, resources: Sequence[Json]) -> list[Vm]:
    """Look up these VMs of a state. Raises ProxmoxError."""
    guests = {guest.vm_id: guest for guest in client.guests()}
    found = []
    for resource in resources:
        guest = guests.get(_vm_id(resource))
        if guest is None:
            found.append(Vm(resource, None))
            continue
        config = client.config(guest)
        marker = Marker.find(str(config.get("description", "")))
        # Notes can be edited, so a VM without any marker is recognised by its name.
        ours = marker.claim in claims(state) if marker else config.get("name") == name_of(resource)
        found.append(Vm(resource, guest, config, foreign=not ours))
    if any(vm.guest is None for vm in found):
        client.require_sight_of_all()  # a VM that the token cannot see must not be forgotten
    return found


def record(state: Json, vms: Sequence[Vm]) -> None:
    """Tell the provider where each VM is, and to skip those that are gone.

    It deletes by recorded host and id. It fails for a VM that is missing there, and would delete one that reuses the id.
    """
    found = {vm.resource["urn"]: vm.existing for vm in vms}
    for resource in own_vms(state):
        if resource["urn"] not in found:
            continue
        if guest := found[resource["urn"]]:
            resource["outputs"]["nodeName"] = guest.host
        else:
            resource["retainOnDelete"] = True


def summary(state: Json, vms: Sequence[Vm]) -> list[str]:
    """One line for each VM and data disk, then the stacks and the rest."""
    resources = resources_of(state)
    rows = sorted((row for vm in vms for row in _rows(vm)), key=lambda row: (row[0] == "skipped", row[0] != "VM"))
    rows += [("VM", f"{name} (unfinished, from a killed run)") for name in killed_run.half_made(state)]
    if stacks := [name_of(r) for r in resources if r["type"] == STACK]:
        rows.append(("stacks", f"{', '.join(stacks)}, with their volumes on these VMs"))
    if any(r["type"] == f"{OURS}Cluster" for r in resources):
        rows.append(("swarm", "its networks, secrets and configs, and every service in it"))
    # What the user's own program added. Our resources are dynamic, or belong to the cluster component.
    added = [r for r in resources if r.get("custom") and not r["type"].startswith((OURS, "pulumi:"))]
    if others := [name_of(r) for r in added if "swarm:index:SwarmCluster$" not in r["urn"]]:
        rows.append(("other", ", ".join(others)))
    rows.append(("files", "the stack's cloud images and snippets on the hosts"))
    return [f"  {kind:<10} {text}" for kind, text in rows]


def _rows(vm: Vm) -> Iterator[tuple[str, str]]:
    name, node = name_of(vm.resource), node_of(vm.resource)
    if vm.guest is None:
        yield "skipped", f"{name}: VM {_vm_id(vm.resource)} no longer exists on {host_of(vm.resource)}"
        return
    if vm.foreign:
        yield "skipped", f"{name}: its id now belongs to {vm.guest}, which is not this stack's and is kept"
        return
    if vm.resource.get("retainOnDelete"):
        yield "skipped", f"{name}: {vm.guest} is kept, because it has Pulumi's option retainOnDelete"
        return
    where = f"{vm.guest.vm_id} on {vm.guest.host}"
    if name == node:
        yield "VM", f"{name} ({where})"
    else:
        yield "data disk", f"of {node}: {_disk(str(vm.config.get('scsi0', '')))} (VM {where})"
    for key, text in own_disks(vm.guest, vm.config).items():
        yield "disk", f"{key} of {name}: {_disk(text)}"


def _disk(text: str) -> str:
    """Size and storage out of ``local-lvm:vm-4600-disk-0,discard=on,size=20G``."""
    volume, *options = text.split(",")
    size = next((option.removeprefix("size=") for option in options if option.startswith("size=")), "")
    if size[-1:] in ("K", "M", "G", "T"):
        size = f"{size[:-1]} {size[-1]}iB"
    return f"{size or 'unknown size'} in {volume.partition(':')[0] or 'no storage'}"


def _vm_id(resource: Json) -> int:
    return int(resource["inputs"]["vmId"])
