"""Render a node's firewall rules in the format of iptables-restore.

The rules are in the PREROUTING chain of the ``mangle`` table, which every incoming packet passes with its original port,
before Docker's DNAT. One rule therefore covers the routing mesh, ports in host mode and programs on the node. dockerd,
whose chains are in ``nat`` and ``filter``, neither flushes these rules nor takes precedence over them.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from ipaddress import ip_network

from proxmox_swarm.host.features.glusterfs import PORTS
from proxmox_swarm.host.files import HEAD

#: The name of the main chain, and the prefix of all other managed chains.
CHAIN = "PROXMOX-SWARM"
NODES = f"{CHAIN}-NODES"
OPEN = f"{CHAIN}-OPEN"
#: The interfaces whose traffic is always accepted: loopback and Docker's bridges (docker0, docker_gwbridge, br-<id>).
INTERNAL_INTERFACES = ("lo", "docker+", "br-+")
#: The name of the xt_recent list of nodes that are joining or leaving. They count as swarm nodes for an hour.
GUESTS = "proxmox-swarm"
HOUR = 3600
#: The TCP ports on which a node waits for the data of another node. Each is in use only until that node has connected.
TRANSFER_PORTS = range(7950, 7958)
TRANSFER_RANGE = f"{TRANSFER_PORTS[0]}:{TRANSFER_PORTS[-1]}"
#: The prefix of the kernel log line for a dropped packet.
LOG_PREFIX = "proxmox-swarm drops "


def rules(
    opened: Mapping[str, Sequence[str]],
    nodes: Iterable[str],
    *,
    data_path_port: int,
    shared_address: bool,
    files: bool = False,
    transfers: bool = False,
) -> dict[str, str]:
    """Return the rule sets for iptables and ip6tables, by program name.

    ``opened`` maps each port (``80/tcp``, ``ping``) to the subnets that may reach it, and ``nodes`` are the addresses of
    the swarm's nodes. Both are sorted, because Pulumi passes mappings in any order. With ``files``, the nodes may also
    reach the GlusterFS ports, and with ``transfers`` the ``TRANSFER_PORTS``.
    """
    # Port 2377 is open on workers too: nothing listens on it there, and a role change then needs no new rules.
    ports = ["icmp", "esp", *(["vrrp"] if shared_address else [])]
    ports += ["tcp --dport 2377", "tcp --dport 7946", "udp --dport 7946", f"udp --dport {data_path_port}"]
    ports += [f"tcp --dport {port}" for port in PORTS if files]
    ports += [f"tcp --dport {TRANSFER_RANGE}"] if transfers else []
    swarm = [
        *(f"-A {CHAIN} -s {address} -g {NODES}" for address in sorted(nodes)),
        f"-A {CHAIN} -m recent --name {GUESTS} --rcheck --seconds {HOUR} -g {NODES}",
        *(f"-A {NODES} -p {port} -j RETURN" for port in ports),
        f"-A {NODES} -g {OPEN}",
    ]
    # IPv6 does not work without these: neighbor discovery, router advertisements and DHCPv6 replies.
    basics = [f"-A {CHAIN} -p icmpv6 -j RETURN", f"-A {CHAIN} -s fe80::/10 -p udp --dport 546 -j RETURN"]
    return {"iptables": _table(swarm, opened, 4), "ip6tables": _table(basics, opened, 6)}


def _table(base_rules: Iterable[str], opened: Mapping[str, Sequence[str]], version: int) -> str:
    """Render the mangle table. With ``-g`` instead of ``-j``, RETURN leaves all managed chains and later rules apply."""
    lines = [
        "*mangle",
        *(f":{chain} - [0:0]" for chain in (CHAIN, NODES, OPEN)),
        *(f"-A {CHAIN} -i {interface} -j RETURN" for interface in INTERNAL_INTERFACES),
        f"-A {CHAIN} -m conntrack --ctstate RELATED,ESTABLISHED -j RETURN",
        *base_rules,
        f"-A {CHAIN} -g {OPEN}",
        *(
            f"-A {OPEN} -s {subnet} -p {_match(port, version)} -j RETURN"
            for port, subnets in sorted(opened.items())
            for subnet in subnets
            if ip_network(subnet).version == version
        ),
        # Broadcast and multicast packets are not logged, because they would use up the rate limit.
        f"-A {OPEN} -m addrtype --dst-type LOCAL -m conntrack --ctstate NEW -m limit --limit 10/min "
        f'-j LOG --log-prefix "{LOG_PREFIX}"',
        f"-A {OPEN} -j DROP",
        "COMMIT",
    ]
    return HEAD + "\n".join(lines) + "\n"


def _match(port: str, version: int) -> str:
    if port == "ping":
        return "icmp --icmp-type echo-request" if version == 4 else "icmpv6 --icmpv6-type echo-request"
    number, _, protocol = port.partition("/")
    return f"{protocol} --dport {number}"
