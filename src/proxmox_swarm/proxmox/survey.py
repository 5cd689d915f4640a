"""What a Proxmox VE cluster has: hosts, storages, bridges, and what is taken."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from ipaddress import IPv6Address, ip_address
from typing import Any

from proxmox_swarm.proxmox.api.client import GIB, Ask, ProxmoxError
from proxmox_swarm.settings.checks.network import is_address


@dataclass(frozen=True)
class Storage:
    """A storage as one host has it; ``free`` in GiB."""

    name: str
    type: str
    content: frozenset[str]
    free: float
    shared: bool = False


@dataclass(frozen=True)
class Bridge:
    """A bridge of a host, with the host's own IPv4 address on it, such as 192.168.2.11/24, where it has one.

    ``vlan`` is where that address is, if not among the untagged traffic.
    """

    name: str
    address: str
    gateway: str
    vlan: int | None
    #: as the API lists it
    listed: Mapping[str, Any] = field(compare=False)


@dataclass(frozen=True)
class Host:
    """A host that is online; ``free`` memory in GiB. ``address`` is the one that the cluster lists for it."""

    name: str
    address: str
    free: float
    storages: tuple[Storage, ...]
    bridges: tuple[Bridge, ...]
    #: whether this host answered the survey's requests
    answered: bool
    #: of the certificate that its API presents: the names in it, the host's own first
    names: tuple[str, ...]
    #: of all its certificates
    fingerprints: frozenset[str]
    #: PEM of what has to be trusted for its certificate, unless a third party signed that
    authorities: tuple[str, ...]
    name_servers: tuple[str, ...]
    #: the storages that are enabled and not active
    offline: tuple[str, ...]


@dataclass(frozen=True)
class Survey:
    """All of a cluster. ``missing`` are hosts that cannot be asked, with the reason; ``addresses`` who has them."""

    version: str
    hosts: tuple[Host, ...]
    missing: Mapping[str, str]
    ids: frozenset[int]
    addresses: Mapping[str, str]


def look_around(ask: Ask) -> Survey:
    """Read it all. Raises ProxmoxError."""
    members = {str(entry["node"]): entry for entry in ask("nodes")}
    listed = {str(entry["name"]): entry for entry in ask("cluster/status") if entry["type"] == "node"}
    status = {name: str(entry.get("ip", "")) for name, entry in listed.items()}
    guests = ask("cluster/resources", type="vm")
    hosts: list[Host] = []
    missing: dict[str, str] = {}
    for name, member in sorted(members.items()):
        if member.get("status") != "online":
            missing[name] = str(member.get("status", "unknown"))
            continue
        try:
            hosts.append(_host(name, listed.get(name, {}), member, ask))
        except ProxmoxError as error:  # the cluster hears of it, and its API does not answer
            missing[name] = str(error)
    addresses = {
        **{bridge.gateway: "a gateway" for host in hosts for bridge in host.bridges},
        **{address: f"guest {vm_id}" for address, vm_id in configured_addresses(guests, ask)},
        **{bridge.address.partition("/")[0]: f"host {host.name}" for host in hosts for bridge in host.bridges},
        **{address: f"host {name}" for name, address in status.items()},
    }
    return Survey(
        version=str(ask("version")["version"]),
        hosts=tuple(hosts),
        missing=missing,
        ids=frozenset(int(guest["vmid"]) for guest in guests),
        addresses={address: who for address, who in addresses.items() if address},
    )


def _host(name: str, status: Mapping[str, Any], member: Mapping[str, Any], ask: Ask) -> Host:
    address, listed = str(status.get("ip", "")), ask(f"nodes/{name}/storage")
    storages = tuple(
        Storage(
            str(entry["storage"]),
            str(entry.get("type", "")),
            frozenset(str(entry.get("content", "")).split(",")),
            int(entry.get("avail", 0)) / GIB,
            bool(entry.get("shared")),
        )
        for entry in listed
        if entry.get("active", 1)
    )
    bridges = tuple(_bridges(ask(f"nodes/{name}/network")))
    if ":" in address or not address:  # nodes have IPv4, so whoever reaches them has it too
        address = next((bridge.address.partition("/")[0] for bridge in bridges if bridge.address), address or name)
    free = (int(member.get("maxmem", 0)) - int(member.get("mem", 0))) / GIB
    certificates, dns = ask(f"nodes/{name}/certificates/info"), ask(f"nodes/{name}/dns")
    return Host(
        name,
        address,
        free,
        storages,
        bridges,
        answered=bool(status.get("local")),
        names=_names(name, certificates),
        fingerprints=frozenset(str(entry.get("fingerprint", "")).upper() for entry in certificates),
        authorities=tuple(entry["pem"].strip() for entry in certificates if entry.get("pem") and _is_authority(entry)),
        name_servers=tuple(str(dns[key]) for key in ("dns1", "dns2", "dns3") if dns.get(key)),
        offline=tuple(str(e["storage"]) for e in listed if e.get("enabled", 1) and not e.get("active", 1)),
    )


def _bridges(listed: list[Mapping[str, Any]]) -> Iterator[Bridge]:
    """The bridges among a host's interfaces. Its own address may be on one, or on a VLAN's interface above it."""
    for entry in sorted(listed, key=lambda entry: str(entry["iface"])):
        if entry.get("type") not in ("bridge", "OVSBridge"):
            continue
        above = [other for other in listed if entry["iface"] in (other.get("vlan-raw-device"), other.get("ovs_bridge"))]
        own = max([entry, *above], key=lambda entry: (bool(entry.get("gateway")), bool(entry.get("cidr"))))
        tag = own.get("vlan-id") or own.get("ovs_tag")
        yield Bridge(
            str(entry["iface"]),
            str(own.get("cidr", "")),
            str(own.get("gateway", "")),
            int(tag) if tag else None,
            entry,
        )


def _names(host: str, certificates: Sequence[Mapping[str, Any]]) -> tuple[str, ...]:
    """The names and addresses in the certificate that a host's API presents: the most specific of its own names first."""
    listed = {entry.get("filename"): entry.get("san") or [] for entry in certificates}
    all_names = [_plain(str(name)) for name in listed.get("pveproxy-ssl.pem") or listed.get("pve-ssl.pem") or ()]
    names = [name.replace("*", host.lower(), 1) for name in all_names if name not in ("localhost", "127.0.0.1", "::1")]
    return tuple(sorted(names, key=lambda name: (name.partition(".")[0] != host.lower(), "." not in name)))


def _is_authority(certificate: Mapping[str, Any]) -> bool:
    """The cluster's own, or a host's that has signed itself."""
    name, issuer = certificate.get("filename"), certificate.get("issuer")
    return name == "pve-root-ca.pem" or (
        name == "pveproxy-ssl.pem" and bool(issuer) and issuer == certificate.get("subject")
    )


def bracketed(address: str) -> str:
    """A name or address as URLs have it."""
    return f"[{address}]" if is_address(address) and isinstance(ip_address(address), IPv6Address) else address


def _plain(name: str) -> str:
    """Certificates write all the zeros of an IPv6 address."""
    return str(ip_address(name)) if is_address(name) else name.lower()


def configured_addresses(guests: Sequence[Mapping[str, Any]], ask: Ask) -> Iterator[tuple[str, int]]:
    """The fixed addresses that guests are configured with, each with the guest's id.

    One that a guest has set by itself is not seen.
    """
    for guest in guests:
        try:
            config = ask(f"nodes/{guest['node']}/{guest.get('type', 'qemu')}/{guest['vmid']}/config")
        except ProxmoxError:  # its host is off
            continue
        for key, value in config.items():
            if re.fullmatch(r"(?:ipconfig|net)\d+", key) and (found := re.search(r"\bip=([\d.]+)/", str(value))):
                yield found[1], int(guest["vmid"])
