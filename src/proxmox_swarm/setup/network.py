"""Choose the network of the nodes. The default is the network of the Proxmox VE hosts."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv4Interface, IPv4Network
from itertools import chain

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.common.plural import counted
from proxmox_swarm.proxmox import name_servers
from proxmox_swarm.proxmox.bridges import check_vlans
from proxmox_swarm.proxmox.ownership import responding_addresses
from proxmox_swarm.proxmox.shell import Shell, SshError
from proxmox_swarm.proxmox.survey import Bridge, Host, Survey
from proxmox_swarm.settings.checks.network import node_subnet
from proxmox_swarm.settings.derive import address_on
from proxmox_swarm.setup.answers import Answers, say

#: A function that returns which of the given addresses are in use, each with a description of what uses it.
Probe = Callable[[Sequence[str]], dict[str, str]]
#: The minimum number of addresses that one probe checks.
_BATCH = 32


@dataclass(frozen=True)
class Network:
    """The nodes' network. ``first`` is the last octet of the first node's address."""

    bridge: str
    vlan: int | None
    subnet: IPv4Network
    gateway: str
    first: int
    #: The name servers of the nodes. Empty if the nodes use the name servers of their Proxmox VE hosts.
    name_servers: tuple[str, ...] = ()

    def address(self, number: int) -> str:
        """Return the address of the node with this zero-based index."""
        return str(address_on(self.subnet, self.first + number))


def ask(found: Survey, hosts: Sequence[Host], given: Answers, nodes: int, shell: Shell | None) -> Network:
    """Ask for the network settings. ``shell`` is a host to probe addresses from. Raises CommandError for invalid answers."""
    bridge = _bridge(hosts, given)
    vlan = int(given.text("vlan", str(bridge.vlan or 0), lambda tag: _require_vlan(tag, bridge.name, hosts))) or None
    # Rented servers often have a /32 address, which provides no subnet for the nodes.
    own = IPv4Interface(bridge.address).network if bridge.address and vlan == bridge.vlan else None
    host_subnet = own if own and own.prefixlen <= 30 else None
    subnet = IPv4Network(given.text("subnet", str(host_subnet) if host_subnet else None, node_subnet))
    default = bridge.gateway or None if subnet == host_subnet else None
    gateway = given.text("gateway", default, lambda address: _require_inside(subnet, IPv4Address(address)))
    taken = {**_dhcp_range(subnet, given), **found.addresses, gateway: "the gateway"}
    probe = _prober(shell, bridge.name, vlan)
    first = _free_octet(subnet, taken, nodes, probe) if given.given("firstAddress") is None else 0

    def check(answer: str) -> None:
        _require_free(subnet, taken, int(answer), nodes)
        _require_free(subnet, probe(_block(subnet, int(answer), nodes)), int(answer), nodes)

    first = int(given.text("firstAddress", str(first), check))
    return Network(bridge.name, vlan, subnet, gateway, first, _name_servers(hosts, gateway, given))


def _bridge(hosts: Sequence[Host], given: Answers) -> Bridge:
    """Choose a bridge that exists on all hosts, by default the one with the host's address. Raises CommandError."""
    shared = set.intersection(*({bridge.name for bridge in host.bridges} for host in hosts))
    found = {bridge.name: bridge for bridge in hosts[0].bridges if bridge.name in shared}
    if not found:
        bridges = "; ".join(f"{host.name} has {', '.join(b.name for b in host.bridges) or 'none'}" for host in hosts)
        raise CommandError(
            f"the Proxmox VE hosts have no bridge in common: {bridges}. Create a bridge with the same name, such as "
            "vmbr0, on each host (System > Network), then run `setup` again"
        )
    best = max(found.values(), key=lambda bridge: (bool(bridge.gateway), bool(bridge.address)))

    def check(answer: str) -> None:
        if answer not in found:
            raise ValueError(f"choose a bridge that exists on every host: {', '.join(found)}")

    return found[given.text("bridge", best.name, check)] if len(found) > 1 or given.given("bridge") else best


def _require_vlan(answer: str, name: str, hosts: Sequence[Host]) -> None:
    """Raise ValueError unless the bridge carries the VLAN on every host."""
    if not (answer.strip().isdecimal() and int(answer) <= 4094):
        raise ValueError("expected a VLAN tag from 1 to 4094, or 0 for untagged")
    vlans = [int(answer)] if int(answer) else []
    for host in hosts:
        finding = check_vlans(host.name, next(b.listed for b in host.bridges if b.name == name), vlans)
        if finding.blocks:
            raise ValueError(f"{finding.what}: {finding.problem}. Answer 0 for the untagged network, or {finding.fix}")


def _require_inside(subnet: IPv4Network, address: IPv4Address) -> None:
    if address not in subnet or address in (subnet.network_address, subnet.broadcast_address):
        raise ValueError(f"{address} is not a usable host address in {subnet}")


def _dhcp_range(subnet: IPv4Network, given: Answers) -> dict[str, str]:
    """Ask for the DHCP range and return its addresses. No default is safe: a FRITZ!Box uses 20 to 200, others fewer."""
    if not given.person and given.given("dhcp") is None:
        if given.given("firstAddress") is None:
            say(
                "note         no `dhcp` range was given: make sure that your DHCP server does not "
                "assign the nodes' addresses"
            )
        return {}
    answer = given.text("dhcp", check=lambda answer: _ranges(subnet, answer))
    return {
        address: "in the DHCP range"
        for first, last in _ranges(subnet, answer)
        for address in _block(subnet, 0, 256)
        if first <= IPv4Address(address) <= last
    }


def _ranges(subnet: IPv4Network, answer: str) -> list[tuple[IPv4Address, IPv4Address]]:
    """Parse ranges of last octets or full addresses, separated by commas or spaces. Raises ValueError."""
    if answer.strip().lower() in ("none", "no", "false"):
        return []
    ranges = []
    for part in re.split(r"[,\s]+", re.sub(r"\s*-\s*", "-", answer.strip())):
        if not (ends := re.fullmatch(r"\.?([\d.]+)-\.?([\d.]+)", part)):
            raise ValueError("expected the first and last address of the range, such as 20-200, or `none`")
        prefix = str(subnet.network_address).rpartition(".")[0]
        first, last = (IPv4Address(end if "." in end else f"{prefix}.{end}") for end in ends.groups())
        if not (first <= last and first in subnet and last in subnet):
            raise ValueError(f"{first} to {last} is not a valid range in {subnet}")
        ranges.append((first, last))
    return ranges


def _name_servers(hosts: Sequence[Host], gateway: str, given: Answers) -> tuple[str, ...]:
    """Ask for name servers if the nodes cannot use those of the hosts. An empty result means that they can."""
    findings = [name_servers.check(host.name, host.name_servers, new_nodes=True) for host in hosts]
    if not any(finding.problem for finding in findings) and given.given("dns") is None:
        return ()
    for finding in findings:
        if finding.problem:
            say(f"note         {finding.what}: {finding.problem}")
    usable = dict.fromkeys(server for host in hosts for server in host.name_servers if name_servers.is_usable(server))

    def servers(answer: str) -> tuple[str, ...]:
        named = tuple(dict.fromkeys(answer.replace(",", " ").split()))
        if not 1 <= len(named) <= 3 or any(map(name_servers.is_host_only, named)):
            raise ValueError("expected one to three IP addresses that the nodes can reach")
        return named

    return servers(given.text("dns", " ".join([*usable][:3]) or gateway, servers))


def _prober(shell: Shell | None, bridge: str, vlan: int | None) -> Probe:
    """Return a caching probe that checks addresses by ARP from a Proxmox VE host, and on port 22 from this computer."""
    users: dict[str, str] = {}
    if shell is None:
        say("note         no Proxmox VE host accepts your SSH key yet, so the addresses are not probed by ARP")

    def probe(addresses: Sequence[str]) -> dict[str, str]:
        nonlocal shell
        if new := [address for address in addresses if address not in users]:
            users.update(
                dict.fromkeys(new, "") | dict.fromkeys(responding_addresses(new), "a device responds on port 22")
            )
            try:
                replies = shell.arp(bridge, vlan, new) if shell else {}
            except SshError as error:
                say(f"note         the addresses are not probed by ARP: {error}")
                shell, replies = None, {}
            users.update({address: f"the device {mac} responds to ARP" for address, mac in replies.items()})
        return {address: users[address] for address in addresses if users[address]}

    return probe


def _block(subnet: IPv4Network, first: int, count: int) -> list[str]:
    """Return up to ``count`` consecutive addresses in the subnet, starting at the last octet ``first``."""
    block = (address_on(subnet, octet) for octet in range(first, min(first + count, 256)))
    return [str(address) for address in block if address in subnet]


def _free_octet(subnet: IPv4Network, taken: Mapping[str, str], count: int, probe: Probe) -> int:
    """Return the last octet at which ``count`` consecutive addresses are unused and silent. Raises CommandError."""
    in_use: dict[str, str] = {}
    for first in chain(range(30, 256), range(1, 30)):
        try:
            _require_free(subnet, {**taken, **in_use}, first, count)
        except ValueError:
            continue
        in_use |= probe([address for address in _block(subnet, first, max(count, _BATCH)) if address not in taken])
        if not in_use.keys() & _block(subnet, first, count):
            return first
    on_port = sum("port 22" in user for user in in_use.values())
    firewall_hint = (
        f". Port 22 responded at {counted(on_port, 'address', 'addresses')}. If a firewall rejects these connections, "
        "configure it to drop them instead"
    ) * bool(on_port)
    raise CommandError(
        f"{subnet} does not have {counted(count, 'consecutive free address', 'consecutive free addresses')}. Choose "
        f"fewer `workers` or another `subnet`, or make the DHCP range smaller{firewall_hint}"
    )


def _require_free(subnet: IPv4Network, taken: Mapping[str, str], first: int, count: int) -> None:
    """Raise ValueError unless nodes can use all ``count`` addresses that start at the last octet ``first``."""
    if not 0 <= first <= 256 - count:
        raise ValueError(
            f"{counted(count, 'node')} would need the last octets {first} to {first + count - 1}, but the range is 0 "
            "to 255"
        )
    for octet in range(first, first + count):
        address = address_on(subnet, octet)
        _require_inside(subnet, address)
        if user := taken.get(str(address)):
            raise ValueError(f"{counted(count, 'node')} would need {address}, which is not free ({user})")
