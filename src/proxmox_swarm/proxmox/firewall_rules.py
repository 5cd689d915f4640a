"""Translate :mod:`proxmox_swarm.host.features.firewall_rules` into rules for a VM's firewall in Proxmox VE."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from ipaddress import ip_network

from proxmox_swarm.host.features.firewall_rules import TRANSFER_RANGE
from proxmox_swarm.host.features.glusterfs import PORTS

#: The comment of our rules, and the name of each VM's IP set with the nodes' addresses.
MANAGED_NAME = "proxmox-swarm"
#: Outgoing traffic is not filtered, as on the node: the virtual IP and macvlan networks use additional addresses.
OPTIONS: Mapping[str, str] = {
    "enable": "1",
    "policy_in": "DROP",
    "ipfilter": "0",
    "macfilter": "0",
    "dhcp": "1",
    "ndp": "1",
}

Rule = dict[str, str]


def rules(
    opened: Mapping[str, Sequence[str]],
    *,
    data_path_port: int,
    shared_address: bool,
    files: bool,
    transfers: bool = False,
) -> list[Rule]:
    """Return the rules for incoming traffic. All are ACCEPT rules, so their order does not matter."""
    protocols = ["icmp", "esp", *(["vrrp"] if shared_address else [])]
    among_nodes = [
        *({"proto": protocol} for protocol in protocols),
        {"proto": "tcp", "dport": "2377"},
        {"proto": "tcp", "dport": "7946"},
        {"proto": "udp", "dport": "7946"},
        {"proto": "udp", "dport": str(data_path_port)},
        *({"proto": "tcp", "dport": ports} for ports in PORTS if files),
        *([{"proto": "tcp", "dport": TRANSFER_RANGE}] if transfers else []),
    ]
    matches = [
        *({**match, "source": f"+guest/{MANAGED_NAME}"} for match in among_nodes),
        {"proto": "ipv6-icmp"},
        *(_port_match(port, subnet) for port, subnets in sorted(opened.items()) for subnet in dict.fromkeys(subnets)),
    ]
    return [{"type": "in", "action": "ACCEPT", "enable": "1", "comment": MANAGED_NAME, **match} for match in matches]


def _port_match(port: str, subnet: str) -> Rule:
    if port == "ping":
        protocol = "icmp" if ip_network(subnet).version == 4 else "ipv6-icmp"
        return {"proto": protocol, "icmp-type": "echo-request", "source": subnet}
    number, _, protocol = port.partition("/")
    return {"proto": protocol, "dport": number, "source": subnet}
