"""Check a node's resource mappings. Proxmox VE accepts any mapping name, and fails only when the VM starts."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from proxmox_swarm.common import manual
from proxmox_swarm.common.finding import Finding
from proxmox_swarm.common.plural import counted
from proxmox_swarm.proxmox.api.client import Ask
from proxmox_swarm.settings.model import Node, Settings

_MENU = "Datacenter, Resource Mappings"


def examine(settings: Settings, node: Node, ask: Ask, *, unchanged: bool = False) -> Iterator[Finding]:
    """Check each declared device on the node's host, which must be online. Raises ProxmoxError.

    The problems of an ``unchanged`` node are warnings, so that an unplugged device does not block deployments.
    """
    for kind, names in node.devices.items():
        listed = {entry["id"]: entry for entry in ask(f"cluster/mapping/{kind}", **{"check-node": node.host})}
        for name in dict.fromkeys(names):
            problem, fix = _problem(settings, node, kind, name, listed, ask)
            yield Finding(f"{kind.upper()} device {name} of {node.name}", problem, fix, warning=unchanged)
    if node.devices and "genericcloud" in settings.proxmox.image.url:
        yield Finding(
            f"drivers of {node.name}",
            "the kernel of Debian's genericcloud image has no GPU or USB drivers",
            f"install the full kernel on this node, or use the generic image: {manual.page('devices#drivers')}",
            warning=True,
        )


def _problem(
    settings: Settings, node: Node, kind: str, name: str, listed: Mapping[str, Any], ask: Ask
) -> tuple[str, str]:
    path = f"/mapping/{kind}/{name}"
    grant = f"run `proxmox-swarm setup` to grant the role SwarmDevices on {path}"
    if name not in listed:
        return "the mapping does not exist, or the token cannot access it", f"create it under {_MENU}, then {grant}"
    if "Mapping.Use" not in ((ask("access/permissions", path=path) or {}).get(path) or {}):
        return "the token lacks Mapping.Use", grant
    entry = listed[name]
    # The PCI list calls its diagnostics `checks`, the USB list `errors`.
    if messages := [found["message"].strip().rstrip(".") for found in entry.get("checks") or entry.get("errors") or []]:
        return (
            f"{node.host} reports: {'; '.join(messages)}",
            f"plug the device in, or correct the mapping under {_MENU}",
        )
    available = sum(f"node={node.host}" in text.split(",") for text in entry["map"])
    neighbours = (other for other in settings.vms.values() if other.host == node.host)
    users = [other.name for other in neighbours for used in other.devices.get(kind, ()) if used == name]
    if len(users) > available:
        problem = (
            f"the mapping has {counted(available, 'device')} on {node.host}, but is declared for {', '.join(users)}"
        )
        return problem, "declare each device for one node only"
    return "", ""
