"""The trigger that rebuilds a node's VM, and the name of its first-boot file. Commands read both from the state."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from proxmox_swarm.settings.model import Node, Settings

if TYPE_CHECKING:
    from proxmox_swarm.components.internal.recorded import Outputs, Recorded

#: The trigger of an imported VM. It names no image, because a new image rebuilds only the VMs created from an image.
ADOPTED = "adopted"
ENDING, OTHER_ENDING = ".yaml", "-b.yaml"


def trigger(settings: Settings, node: Node) -> str:
    """Return the VM's replacement trigger. The text is readable, so that a preview shows the reason for a rebuild."""
    if node.adopted:
        return ADOPTED
    nics = ",".join(f"{nic.address}/{nic.prefix}@{nic.vlan}" for nic in node.nics)
    # The guest's network configuration matches interfaces by MAC address, so a change in place would cut every node off.
    seed = f" macSeed {settings.proxmox.mac_seed}" if settings.proxmox.mac_seed else ""
    return f"image {settings.proxmox.image.sha512[:12]} generation {node.generation} host {node.host} nics {nics}{seed}"


def built_for(text: str) -> tuple[int, str] | None:
    """Return the generation and the host from a trigger, or None for the trigger of an imported VM."""
    found = re.search(r" generation (\d+) host (\S+) ", text)
    return (int(found[1]), found[2]) if found else None


def built_generation(node: str, recorded: Recorded) -> int | None:
    """Return the generation of a node's VM, or None if it has no VM or a rebuild has not replaced it yet."""
    first_boot = recorded.of("FirstBoot").get(node)
    if first_boot is None or first_boot["digest"] != digest_in(file_of(recorded.vms.get(node, {}))):
        return None
    return int(first_boot["generation"])


def file_of(vm: Outputs) -> str:
    """Return the ID of the first-boot file that a recorded VM uses, or "" if it uses none."""
    return str((vm.get("initialization") or {}).get("userDataFileId") or "")


def digest_in(file_id: str) -> str | None:
    """Return the user-data digest in the name of a first-boot file, or None if the name has no digest."""
    found = re.search(rf"-([0-9a-f]{{12}})(?:{re.escape(ENDING)}|{re.escape(OTHER_ENDING)})$", file_id)
    return found[1] if found else None


def file_stem(settings: Settings, node: str, recorded: Recorded) -> str:
    """Return the node name in the first-boot file's name. A renamed node keeps the old one: a new file replaces the VM."""
    snippet = recorded.snippets.get(node)
    name = str(snippet.get("id")) if snippet else file_of(recorded.vms.get(node, {}))
    found = re.search(rf"/{re.escape(settings.marker)}-(.+)-{digest_in(name)}", name)
    return found[1] if found else node


def file_ending(node: Node, recorded: Recorded) -> str:
    """Return the suffix of a node's first-boot file name. The suffix alternates whenever a name would be reused.

    Pulumi deletes a replaced file at the end of the next successful run, even if a new file has taken its name. That
    happens when a node moves to another host with the same shared storage, or returns to an earlier generation.
    """
    snippet = recorded.snippets.get(node.name)
    name = str(snippet.get("id")) if snippet else file_of(recorded.vms.get(node.name, {}))
    moves = snippet is not None and snippet["nodeName"] != node.host
    goes_back = node.generation < recorded.of("FirstBoot").get(node.name, {}).get("generation", 0)
    return OTHER_ENDING if name.endswith(OTHER_ENDING) != (moves or goes_back) else ENDING


def needs_other_file(settings: Settings, node: Node, first_boot: Outputs, snippet: Outputs) -> bool:
    """Return whether the settings require a different first-boot file than the recorded file."""
    recorded = (first_boot["generation"], snippet["nodeName"], snippet["datastoreId"])
    return recorded != (node.generation, node.host, settings.proxmox.hosts[node.host].snippets)
