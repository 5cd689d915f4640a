"""What rebuilds a node's VM, and what its first-boot file is called. The command reads both from the state."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from proxmox_swarm.settings.model import Node, Settings

if TYPE_CHECKING:
    from proxmox_swarm.components.internal.recorded import Outputs, Recorded

#: The trigger of an adopted machine. It has no image: a new one rebuilds only what was made from one.
ADOPTED = "adopted"
ENDING, OTHER_ENDING = ".yaml", "-b.yaml"


def trigger(settings: Settings, node: Node) -> str:
    """The VM's replacement trigger. It is readable, so that a preview shows the reason for a rebuild."""
    if node.adopted:
        return ADOPTED
    nics = ",".join(f"{nic.address}/{nic.prefix}@{nic.vlan}" for nic in node.nics)
    # The guest's network configuration matches interfaces by MAC address, so a change in place would cut every node off.
    seed = f" macSeed {settings.proxmox.mac_seed}" if settings.proxmox.mac_seed else ""
    return f"image {settings.proxmox.image.sha512[:12]} generation {node.generation} host {node.host} nics {nics}{seed}"


def built_for(text: str) -> tuple[int, str] | None:
    """The generation and the host in a trigger; None for an adopted machine's."""
    found = re.search(r" generation (\d+) host (\S+) ", text)
    return (int(found[1]), found[2]) if found else None


def file_of(vm: Outputs) -> str:
    """The id of the first-boot file that a recorded VM starts with, or ""."""
    return str((vm.get("initialization") or {}).get("userDataFileId") or "")


def digest_in(file_id: str) -> str | None:
    """The digest of the user-data that a first-boot file is named after."""
    found = re.search(rf"-([0-9a-f]{{12}})(?:{re.escape(ENDING)}|{re.escape(OTHER_ENDING)})$", file_id)
    return found[1] if found else None


def file_stem(settings: Settings, node: str, recorded: Recorded) -> str:
    """The node's name in that of its first-boot file. A renamed node keeps it: another file would replace the VM."""
    snippet = recorded.snippets.get(node)
    name = str(snippet.get("id")) if snippet else file_of(recorded.vms.get(node, {}))
    found = re.search(rf"/{re.escape(settings.marker)}-(.+)-{digest_in(name)}", name)
    return found[1] if found else node


def file_ending(node: Node, recorded: Recorded) -> str:
    """The end of the name of a node's first-boot file. It alternates when the same name would come up again.

    Pulumi deletes a replaced file at the end of the next successful run, even if a new one has taken its name: that of
    the previous host on a shared storage, or that of an earlier generation.
    """
    snippet = recorded.snippets.get(node.name)
    name = str(snippet.get("id")) if snippet else file_of(recorded.vms.get(node.name, {}))
    moves = snippet is not None and snippet["nodeName"] != node.host
    goes_back = node.generation < recorded.of("FirstBoot").get(node.name, {}).get("generation", 0)
    return OTHER_ENDING if name.endswith(OTHER_ENDING) != (moves or goes_back) else ENDING


def needs_other_file(settings: Settings, node: Node, first_boot: Outputs, snippet: Outputs) -> bool:
    """Whether the settings ask for another first-boot file than the recorded one."""
    recorded = (first_boot["generation"], snippet["nodeName"], snippet["datastoreId"])
    return recorded != (node.generation, node.host, settings.proxmox.hosts[node.host].snippets)
