"""Convert the nodes and VMs of an existing swarm into settings. This module makes no requests."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from ipaddress import IPv4Address, ip_address, ip_network
from typing import Any

import yaml

from proxmox_swarm.proxmox import adoption, drives
from proxmox_swarm.proxmox.adoption import ActualNic, DeclaredNic, DeclaredVm
from proxmox_swarm.proxmox.api.client import Guest
from proxmox_swarm.settings import daemon, schema
from proxmox_swarm.settings.checks.values import IMPLAUSIBLE_BOOT, IMPLAUSIBLE_MEMORY
from proxmox_swarm.settings.derive import address_on, natural
from proxmox_swarm.settings.rules.networks import DEFAULT_ADDRESS_POOL
from proxmox_swarm.swarm.status.existing_swarm import FoundNode, FoundSwarm

GIB = {"K": 2**-20, "M": 2**-10, "G": 1, "T": 2**10}


@dataclass(frozen=True)
class Machine:
    """A VM with its configuration and, if it has a guest agent, its addresses by MAC address."""

    guest: Guest
    config: Mapping[str, Any]
    told: Mapping[str, set[str]] | None


@dataclass(frozen=True)
class InspectedNode:
    """A node with its host key, daemon.json and VM. ``trouble`` is the error if the node could not be inspected."""

    node: FoundNode
    host_key: str = ""
    daemon: Mapping[str, object] = field(default_factory=dict)
    machine: Machine | None = None
    trouble: str = ""


@dataclass(frozen=True)
class ImportedNode:
    """A node's settings, the VM properties that `up` will expect (``wanted``), and the problems to fix first (``notes``)."""

    name: str
    settings: Mapping[str, Any]
    wanted: DeclaredVm | None
    notes: tuple[str, ...]


@dataclass(frozen=True)
class _Card:
    nic: ActualNic
    network: str
    address: str


def name_of(node: FoundNode) -> str:
    """Return a node's name for the settings: its host name without the domain."""
    return node.name.partition(".")[0].lower()


def declare(
    inspected: InspectedNode, networks: Mapping[str, schema.Network], hosts: Mapping[str, schema.ProxmoxHost]
) -> ImportedNode:
    """Return the settings that describe a node."""
    node, machine = inspected.node, inspected.machine
    notes = [inspected.trouble] if inspected.trouble else []
    settings: dict[str, Any] = {"role": node.role}
    if node.availability != "active":
        settings["availability"] = node.availability
    wanted = None
    if machine is None:
        notes.append(
            f"no VM on Proxmox VE has the name {name_of(node)} or the address {node.address}. If the node is not a VM on "
            f"Proxmox VE, declare it as an existing host: replace `data: 0` in its line with `address: {node.address}`"
        )
    else:
        cards, interface_notes = _interfaces(machine, networks, node.address)
        notes += interface_notes
        settings |= _hardware(machine, hosts, notes)
        settings |= _network(cards, networks)
        cpu, memory = adoption.hardware(machine.config)
        nics = tuple(DeclaredNic(c.nic.bridge, c.nic.vlan, c.address, c.nic.mac) for c in cards)
        wanted = DeclaredVm(machine.guest.vm_id, cpu, memory, nics, "")
    settings |= {"data": 0, "labels": dict(node.labels), "hostKey": inspected.host_key}
    return ImportedNode(
        name_of(node), {k: v for k, v in settings.items() if v not in ("", {}, [])}, wanted, tuple(notes)
    )


def lines(
    swarm: FoundSwarm,
    found: Sequence[ImportedNode],
    daemons: Sequence[Mapping[str, object]],
    networks: Mapping[str, schema.Network],
    project: str,
) -> list[str]:
    """Return the lines to add under ``config`` in ``Pulumi.<stack>.yaml``."""
    written = [f"  {project}:nodes:"]
    for entry in sorted(found, key=lambda entry: natural(entry.name)):
        written.append(f"    {entry.name}: {_flow(entry.settings)}")
    if cluster := cluster_settings(swarm):
        written.append(f"  {project}:cluster: {_flow(cluster)}")
    pools = [ip_network(pool) for pool in swarm.address_pool]
    if any(pool.overlaps(network.subnet) for pool in pools for network in networks.values()):
        written.append(f"  {project}:guards: {{overlappingAddressPool: true}}")
    if common := common_daemon(daemons):
        written.append(f"  {project}:docker: {_flow({'daemon': common})}")
    return written


def common_daemon(daemons: Sequence[Mapping[str, object]]) -> dict[str, object]:
    """Return the entries of daemon.json that are equal on all nodes and valid in the settings."""
    if not daemons:
        return {}
    first, *others = daemons
    shared = {key: value for key, value in first.items() if all(other.get(key, ...) == value for other in others)}
    return {key: value for key, value in sorted(shared.items()) if not list(daemon.check({key: value}))}


def cluster_settings(swarm: FoundSwarm) -> dict[str, Any]:
    """Return the ``cluster`` settings in which a swarm differs from the defaults."""
    found: dict[str, Any] = {}
    if swarm.address_pool and swarm.address_pool != (str(DEFAULT_ADDRESS_POOL),):
        found["addressPool"] = list(swarm.address_pool)
    if swarm.subnet_size != schema.Cluster().subnet_size:
        found["subnetSize"] = swarm.subnet_size
    if swarm.data_path_port != schema.Cluster().data_path_port:
        found["dataPathPort"] = swarm.data_path_port
    if swarm.autolock:
        found["autolock"] = True
    return found


def _hardware(machine: Machine, hosts: Mapping[str, schema.ProxmoxHost], notes: list[str]) -> dict[str, Any]:
    cpu, memory = adoption.hardware(machine.config)
    found: dict[str, Any] = {"host": machine.guest.host, "id": machine.guest.vm_id, "cpu": cpu}
    found["memory"] = _size(memory / 1024 if memory % 1024 else memory // 1024, IMPLAUSIBLE_MEMORY)
    host = hosts.get(machine.guest.host)
    if host is None:
        notes.append(f"its Proxmox VE host {machine.guest.host} is not declared under proxmox.hosts")
    disks = {key: str(value) for key, value in machine.config.items() if drives.DISK.fullmatch(key)}
    disks = {key: text for key, text in disks.items() if "media=cdrom" not in text}
    boot = adoption.boot_disk(machine.config, disks)
    if boot is not None:
        size = re.search(r"\bsize=(\d+)([KMGT])", disks[boot])
        if size:
            found["boot"] = _size(max(1, round(int(size[1]) * GIB[size[2]])), IMPLAUSIBLE_BOOT)
        store = disks[boot].partition(":")[0]
        if host is not None and store in host.datastores:
            found["datastore"] = store
    return found


def _interfaces(
    machine: Machine, networks: Mapping[str, schema.Network], address: str
) -> tuple[list[_Card], list[str]]:
    """Return the interfaces on declared networks, with the swarm's interface first, and notes about the other interfaces."""
    cards, notes = [], []
    for nic in adoption.network_cards(machine.config):
        name = next((n for n, net in networks.items() if (net.bridge, net.vlan) == (nic.bridge, nic.vlan)), None)
        if name is None:
            vlan = "no VLAN" if nic.vlan is None else f"VLAN {nic.vlan}"
            notes.append(f"{nic.key} is on {nic.bridge}, {vlan}: no such network is declared")
            continue
        reported = adoption.configured_address(machine.config, nic) or (machine.told or {}).get(nic.mac) or set()
        in_subnet = [text for text in sorted({*reported, address}) if ip_address(text) in networks[name].subnet]
        if in_subnet:
            cards.append(_Card(nic, name, address if address in in_subnet else in_subnet[0]))
        else:
            notes.append(f"{nic.key}: neither cloud-init nor the guest agent reports an address on network {name}")
    if address not in [card.address for card in cards]:
        notes.append(f"none of its interfaces on a declared network has its swarm address {address}")
    return sorted(cards, key=lambda card: card.address != address), notes


def _network(cards: Sequence[_Card], networks: Mapping[str, schema.Network]) -> dict[str, Any]:
    parts: dict[str, int | str] = {}
    for card in cards:
        last = int(card.address.rpartition(".")[2])
        by_octet = address_on(networks[card.network].subnet, last) == IPv4Address(card.address)
        parts[card.network] = last if by_octet else card.address
    same = len(set(parts.values())) == 1 and isinstance(next(iter(parts.values())), int)
    return {
        "networks": [card.network for card in cards],
        "ip": next(iter(parts.values())) if same else parts,
        "macs": {card.network: card.nic.mac for card in cards},
    }


def _flow(value: Mapping[str, Any]) -> str:
    text: str = yaml.safe_dump(dict(value), default_flow_style=True, sort_keys=False, width=100_000)
    return text.strip()


def _size(gib: float, needs_unit_from: int) -> float | str:
    return gib if gib < needs_unit_from else f"{gib}G"
