"""Validate the network settings that the Docker CLI passes to the engine unchecked."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from ipaddress import ip_network

from proxmox_swarm.compose.document import Table
from proxmox_swarm.compose.report import Report
from proxmox_swarm.swarm.engine.object_views import Network
from proxmox_swarm.swarm.objects.network_spec import MTU

#: The size of the largest IP packet.
_MAX_MTU = 65535


def check(networks: Mapping[str, Network], tree: Table, report: Report) -> None:
    """Report invalid MTUs and subnets. ``networks`` contains the interpolated network specs, by full name."""
    declared = {network.text("name") or f"{report.stack}_{key}": network for key, network in tree.tables("networks")}
    for full_name, body in networks.items():
        for key, why, hint in _errors(body):
            report.refuse(
                declared.get(full_name, tree).entries.get(key, tree).place, f"network {full_name}: {why}", hint
            )


def _errors(network: Network) -> Iterator[tuple[str, str, str]]:
    mtu = network.options.get(MTU) or "0"
    if not re.fullmatch(r"\s*\+?[0-9]{1,9}\s*", mtu) or int(mtu) > _MAX_MTU:
        yield "driver_opts", f"{MTU} is {mtu!r}", "Use a number of bytes, such as 1450, or remove the option."
    for subnet in network.subnets:
        if not _is_subnet(subnet):
            yield "ipam", f"subnet is {subnet!r}", "Use CIDR notation, such as 10.20.0.0/24."


def _is_subnet(text: str) -> bool:
    try:
        ip_network(text, strict=False)
    except ValueError:
        return False
    return text.partition("/")[2].isdecimal()
