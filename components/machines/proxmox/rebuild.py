"""The trigger that rebuilds a node's VM, and the name of its first-boot file. Commands read both from the state."""

from __future__ import annotations

import re

from proxmox_swarm.settings.model import Node, Settings
from proxmox_swarm.state import Kind, State, rebuilds
from proxmox_swarm.state.machines import Build, RecordedFirstBoot, RecordedSnippet, RecordedVm
from proxmox_swarm.state.rebuilds import ENDING as ENDING
from proxmox_swarm.state.rebuilds import OTHER_ENDING, boots_with
from proxmox_swarm.state.rebuilds import digest_in as digest_in
from proxmox_swarm.state.resource import Json

#: The trigger of an imported VM. It names no image, because a new image rebuilds only the VMs created from an image.
ADOPTED = "adopted"
built_for = Build.of


def trigger(settings: Settings, node: Node) -> str:
    """Return the VM's replacement trigger. The text is readable, so that a preview shows the reason for a rebuild."""
    if node.adopted:
        return ADOPTED
    nics = ",".join(f"{nic.address}/{nic.prefix}@{nic.vlan}" for nic in node.nics)
    # The guest's network configuration matches interfaces by MAC address, so a change in place would cut every node off.
    seed = f" macSeed {settings.proxmox.mac_seed}" if settings.proxmox.mac_seed else ""
    return f"image {settings.proxmox.image.sha512[:12]} generation {node.generation} host {node.host} nics {nics}{seed}"


def built_generation(node: str, recorded: State) -> int | None:
    """Return the generation of a node's VM, or None if it has no VM or a rebuild has not replaced it yet."""
    first_boot, vm = recorded.first_boots.get(node), recorded.vms.get(node)
    return first_boot.generation if first_boot and vm and boots_with(vm, first_boot) else None


def file_of(vm: Json) -> str:
    """Return the ID of the first-boot file in a VM's outputs, or "" if it uses none. Kept for existing programs."""
    return RecordedVm({"outputs": vm}).first_boot_file


def needs_other_file(settings: Settings, node: Node, first_boot: Json, snippet: Json) -> bool:
    """Return whether the settings require another first-boot file than these outputs. Kept for existing programs."""
    file = RecordedSnippet({"type": Kind.SNIPPET, "outputs": snippet})
    return rebuilds.needs_other_file(settings, node, RecordedFirstBoot({"outputs": first_boot}), file)


def file_stem(settings: Settings, node: str, recorded: State) -> str:
    """Return the node name in the first-boot file's name. A renamed node keeps the old one: a new file replaces the VM."""
    name = _recorded_file(node, recorded)
    found = re.search(rf"/{re.escape(settings.marker)}-(.+)-{digest_in(name)}", name)
    return found[1] if found else node


def file_ending(node: Node, recorded: State) -> str:
    """Return the suffix of a node's first-boot file name. The suffix alternates whenever a name would be reused.

    Pulumi deletes a replaced file at the end of the next successful run, even if a new file has taken its name. That
    happens when a node moves to another host with the same shared storage, or returns to an earlier generation.
    """
    snippet, first_boot = recorded.snippets.get(node.name), recorded.first_boots.get(node.name)
    name = _recorded_file(node.name, recorded)
    moves = snippet is not None and snippet.host != node.host
    goes_back = first_boot is not None and node.generation < first_boot.generation
    return OTHER_ENDING if name.endswith(OTHER_ENDING) != (moves or goes_back) else ENDING


def _recorded_file(node: str, recorded: State) -> str:
    if snippet := recorded.snippets.get(node):
        return snippet.id
    return vm.first_boot_file if (vm := recorded.vms.get(node)) else ""
