"""Which of a host's name servers its guests can use.

Without ``os.dns`` a node gets a copy of its host's /etc/resolv.conf (PVE::QemuServer::Cloudinit).
"""

from __future__ import annotations

from collections.abc import Sequence
from ipaddress import ip_address, ip_network

from proxmox_swarm.common.finding import Finding

#: Answered by the Tailscale client on the host itself.
_TAILSCALE = (ip_address("100.100.100.100"), ip_address("fd7a:115c:a1e0::53"))
#: Used by VPNs, which a guest is not in, and by some internet providers.
_SHARED = ip_network("100.64.0.0/10")


def is_host_only(server: str) -> bool:
    """Whether a server is certain to be out of a guest's reach."""
    try:
        address = ip_address(server)
    except ValueError:
        return True
    return address.is_loopback or address.is_unspecified or address in _TAILSCALE


def is_usable(server: str) -> bool:
    """Whether nothing suggests that a node, which has IPv4 only, cannot reach a server."""
    return not is_host_only(server) and ip_address(server).version == 4 and ip_address(server) not in _SHARED


def check(host: str, servers: Sequence[str], *, new_nodes: bool) -> Finding:
    """Whether the nodes on a host can resolve names with its servers. Nodes that exist may have older ones."""
    what = f"name servers of {host}"
    doubtful = [server for server in servers if not is_usable(server)]
    if servers and not doubtful:
        return Finding(what)
    hopeless = all(map(is_host_only, servers))
    problem = (
        f"nodes inherit {', '.join(doubtful)}, which a guest {'cannot' if hopeless else 'may not'} reach"
        if servers
        else "the host has none for its nodes to inherit"
    )
    fix = "give the nodes their own, such as your router: `swarm:os: {dns: {servers: [ADDRESS]}}`"
    return Finding(what, problem, fix, warning=not (hopeless and new_nodes))
