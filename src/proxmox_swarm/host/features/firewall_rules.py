"""The firewall's rules, as iptables-restore reads them.

They are in ``mangle``'s PREROUTING: every packet from outside passes there with the port it was sent to, before Docker's
DNAT gives it another one. So one rule holds for the routing mesh, ports in mode host, and programs on the node itself; and
dockerd, which owns chains in ``nat`` and ``filter``, neither flushes it nor comes before it.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from ipaddress import ip_network

from proxmox_swarm.host.features.glusterfs import PORTS
from proxmox_swarm.host.files import HEAD

#: All our chains begin with it.
CHAIN = "PROXMOX-SWARM"
NODES = f"{CHAIN}-NODES"
OPEN = f"{CHAIN}-OPEN"
#: Where lo and Docker's bridges come from: docker0, docker_gwbridge, br-<network's id>.
INSIDE = ("lo", "docker+", "br-+")
#: The kernel's list of nodes that are just joining or leaving: let in for an hour, whatever the rules know of them.
GUESTS = "proxmox-swarm"
HOUR = 3600
#: In the kernel log, before each packet that is dropped.
LOGGED = "proxmox-swarm drops "


def rules(
    opened: Mapping[str, Sequence[str]],
    nodes: Iterable[str],
    *,
    data_path_port: int,
    shared_address: bool,
    files: bool = False,
) -> dict[str, str]:
    """The rules for each of both programs, iptables and ip6tables.

    ``opened`` has the subnets that reach each port (``80/tcp``, ``ping``), ``nodes`` are the swarm's addresses. The order of
    either makes no difference: Pulumi hands mappings over in any. With ``files`` nodes reach GlusterFS's servers.
    """
    # To every node, not to managers alone: nobody else listens on 2377, and a change of role needs no change here.
    ports = ["icmp", "esp", *(["vrrp"] if shared_address else [])]
    ports += ["tcp --dport 2377", "tcp --dport 7946", "udp --dport 7946", f"udp --dport {data_path_port}"]
    ports += [f"tcp --dport {port}" for port in PORTS if files]
    swarm = [
        *(f"-A {CHAIN} -s {address} -g {NODES}" for address in sorted(nodes)),
        f"-A {CHAIN} -m recent --name {GUESTS} --rcheck --seconds {HOUR} -g {NODES}",
        *(f"-A {NODES} -p {port} -j RETURN" for port in ports),
        f"-A {NODES} -g {OPEN}",
    ]
    # Without these an interface has no IPv6 at all: neighbours, routers, and the answers of a DHCP server.
    basics = [f"-A {CHAIN} -p icmpv6 -j RETURN", f"-A {CHAIN} -s fe80::/10 -p udp --dport 546 -j RETURN"]
    return {"iptables": _table(swarm, opened, 4), "ip6tables": _table(basics, opened, 6)}


def _table(own: Iterable[str], opened: Mapping[str, Sequence[str]], version: int) -> str:
    """``-g`` instead of ``-j``: RETURN then leaves all our chains, and other people's rules behind them still apply."""
    lines = [
        "*mangle",
        *(f":{chain} - [0:0]" for chain in (CHAIN, NODES, OPEN)),
        *(f"-A {CHAIN} -i {interface} -j RETURN" for interface in INSIDE),
        f"-A {CHAIN} -m conntrack --ctstate RELATED,ESTABLISHED -j RETURN",
        *own,
        f"-A {CHAIN} -g {OPEN}",
        *(
            f"-A {OPEN} -s {subnet} -p {_match(port, version)} -j RETURN"
            for port, subnets in sorted(opened.items())
            for subnet in subnets
            if ip_network(subnet).version == version
        ),
        # Not what is sent to everybody on the network: it would use the limit up.
        f"-A {OPEN} -m addrtype --dst-type LOCAL -m conntrack --ctstate NEW -m limit --limit 10/min "
        f'-j LOG --log-prefix "{LOGGED}"',
        f"-A {OPEN} -j DROP",
        "COMMIT",
    ]
    return HEAD + "\n".join(lines) + "\n"


def _match(port: str, version: int) -> str:
    if port == "ping":
        return "icmp --icmp-type echo-request" if version == 4 else "icmpv6 --icmpv6-type echo-request"
    number, _, protocol = port.partition("/")
    return f"{protocol} --dport {number}"
