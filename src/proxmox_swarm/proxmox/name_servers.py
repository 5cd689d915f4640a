"""Check which of a Proxmox VE host's name servers its guests can use.

Without ``os.dns`` a node gets a copy of its host's /etc/resolv.conf (PVE::QemuServer::Cloudinit).
"""

from __future__ import annotations

from collections.abc import Sequence
from ipaddress import ip_address, ip_network

from proxmox_swarm.common.finding import Finding

#: Addresses that the Tailscale client serves on the host itself.
_TAILSCALE = (ip_address("100.100.100.100"), ip_address("fd7a:115c:a1e0::53"))
#: The shared address space. VPNs use it, which a guest is not part of, and so do some internet providers.
_SHARED = ip_network("100.64.0.0/10")


def is_host_only(server: str) -> bool:
    """Return whether a name server is certainly unreachable from a guest."""
    try:
        address = ip_address(server)
    except ValueError:
        return True
    return address.is_loopback or address.is_unspecified or address in _TAILSCALE


def is_usable(server: str) -> bool:
    """Return whether a node, which has only IPv4, can probably reach a name server."""
    return not is_host_only(server) and ip_address(server).version == 4 and ip_address(server) not in _SHARED


def check(host: str, servers: Sequence[str], *, new_nodes: bool) -> Finding:
    """Check that nodes can use their host's name servers. Existing nodes may have older ones, so they only warn."""
    subject = f"name servers of {host}"
    doubtful = [server for server in servers if not is_usable(server)]
    if servers and not doubtful:
        return Finding(subject)
    all_unreachable = all(map(is_host_only, servers))
    problem = (
        f"nodes inherit {', '.join(doubtful)}, which a guest {'cannot' if all_unreachable else 'might not'} reach"
        if servers
        else "the host has no name server that its nodes could inherit"
    )
    fix = "declare a name server for the nodes, such as your router: `os: {dns: {servers: [ADDRESS]}}`"
    return Finding(subject, problem, fix, warning=not (all_unreachable and new_nodes))
