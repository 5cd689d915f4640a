"""The rules about managers, on the settings."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator

from proxmox_swarm.compose.policy.breach import Breach
from proxmox_swarm.settings.model import Settings


def breaches(settings: Settings) -> Iterator[Breach]:
    """Find managers that share a host or are not protected from deletion."""
    if not settings.manager_vms:
        return
    most = -(-len(settings.manager_vms) // len(settings.proxmox.hosts))
    by_host: dict[str, list[str]] = defaultdict(list)
    for node in settings.manager_vms:
        by_host[node.host].append(node.name)
        if len(by_host[node.host]) > most:
            others = ", ".join(by_host[node.host][:-1])
            text = (
                f"it is on {node.host}, as {others}: the loss of that host would take more managers than it has to. Declare "
                "it on another host"
            )
            yield Breach("managersSpread", text, node=node.name, place=f"nodes.{node.name}.host")
    if not settings.proxmox.protect:
        text = "protect is false: a line that is deleted by mistake deletes a manager with its disks. Write true"
        yield Breach("managersProtected", text, place="proxmox.protect")
