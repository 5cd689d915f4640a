"""Adopt an existing VM: verify that it matches the settings, without changing its hardware or its guest system.

Adoption only adds our marker to the VM's notes and our tag to its tags, so that later runs recognize the VM as managed.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from proxmox_swarm.common.plural import counted, form
from proxmox_swarm.proxmox.api.client import Client, Guest, ProxmoxError, tags_of
from proxmox_swarm.proxmox.drives import DISK, UNUSED
from proxmox_swarm.proxmox.ownership import Inventory, Marker

#: Proxmox VE's defaults for options that a VM's configuration omits (from its API description, ``qemu`` config).
DEFAULT_CORES, DEFAULT_MEMORY = 1, 512


class AdoptionError(ProxmoxError):
    """The existing VM does not match the settings, or rebuilding it would destroy disks."""


@dataclass(frozen=True)
class DeclaredNic:
    """A declared network interface. ``mac`` is None unless the settings specify it."""

    bridge: str
    vlan: int | None
    address: str
    mac: str | None


@dataclass(frozen=True)
class DeclaredVm:
    """The declared properties of a VM to adopt. ``memory`` is in MiB."""

    vm_id: int
    cpu: int
    memory: int
    nics: tuple[DeclaredNic, ...]
    tag: str


@dataclass(frozen=True)
class ActualNic:
    """An actual network card of a VM: its key (such as ``net0``), MAC address in upper case, bridge and VLAN."""

    key: str
    mac: str
    bridge: str
    vlan: int | None


def adopt(client: Client, inventory: Inventory, marker: Marker, wanted: DeclaredVm) -> dict[str, str]:
    """Verify that VM ``wanted.vm_id`` matches the settings, mark it as managed, and return its :func:`own_disks`.

    Raises AdoptionError listing every mismatch. In that case the VM is not changed.
    """
    guest = inventory.by_id(wanted.vm_id)
    if guest is None:
        raise AdoptionError(
            f"{marker.node} has a hostKey, so its VM should exist, but Proxmox VE has no VM {wanted.vm_id}. "
            "Correct the node's id, or remove hostKey to create a new VM."
        )
    config = client.config(guest)
    problems = [*_foreign_marker(marker, config), *differences(client, marker.node, guest, config, wanted)]
    if problems:
        raise AdoptionError(
            f"{guest} does not match the settings of {marker.node}: {'; '.join(problems)}. Nothing was changed. "
            "Correct the settings of this node."
        )
    client.set_notes(
        guest,
        description=_with_marker(str(config.get("description", "")), marker),
        tags=sorted({*tags_of(config), wanted.tag}),
    )
    return own_disks(guest, config)


def hardware(config: Mapping[str, Any]) -> tuple[int, int]:
    """Return the cores per socket and the memory in MiB of a VM's configuration."""
    memory = str(config.get("memory") or DEFAULT_MEMORY).removeprefix("current=")
    return int(config.get("cores") or DEFAULT_CORES), int(memory)


def own_disks(guest: Guest, config: Mapping[str, Any]) -> dict[str, str]:
    """Return the disks that are deleted with a VM, except its boot disk, as configuration key and value."""
    disks = {key: str(value) for key, value in config.items() if DISK.fullmatch(key) or UNUSED.fullmatch(key)}
    owned = {
        key: text
        for key, text in disks.items()
        if "media=cdrom" not in text and re.search(rf"\bvm-{guest.vm_id}-(?!cloudinit)", text)
    }
    boot = boot_disk(config, owned)
    return {key: text for key, text in sorted(owned.items()) if key != boot}


def boot_disk(config: Mapping[str, Any], disks: Mapping[str, str]) -> str | None:
    """Return the key of the boot disk among ``disks``: the first in the boot order, or else the first by name."""
    order = str(config.get("boot", "")).rpartition("order=")[2].split(";")
    return next((key for key in order if key in disks), min(filter(DISK.fullmatch, disks), default=None))


def check_rebuild(node: str, disks: Mapping[str, str], discard: Sequence[str]) -> None:
    """Raise AdoptionError if rebuilding an adopted VM would destroy disks that are not listed in ``discard``."""
    lost = {key: text for key, text in disks.items() if key not in discard}
    if lost:
        listed = ", ".join(f"{key} ({text.partition(',')[0]})" for key, text in lost.items())
        names = ", ".join(sorted({*discard, *lost}))
        raise AdoptionError(
            f"rebuilding {node} would destroy {form(lost, 'a disk', 'disks')} of its VM: {listed}. Nothing was changed. "
            f"Back up the data you need and set `discard: [{names}]` on {node}, or restore its previous `generation`."
        )


def _foreign_marker(marker: Marker, config: Mapping[str, Any]) -> Iterator[str]:
    other = Marker.find(str(config.get("description", "")))
    # A marker for the same node is fine: the state was lost, or a run was killed after it marked the VM.
    if other is not None and (other.project, other.stack, other.node) != (marker.project, marker.stack, marker.node):
        yield (
            f"its notes mark it as node {other.node} of stack {other.project}/{other.stack} (if that stack no longer "
            "exists, remove the marker line from the notes)"
        )


def differences(
    client: Client, node: str, guest: Guest, config: Mapping[str, Any], wanted: DeclaredVm
) -> Iterator[str]:
    """Yield a message for each difference between a VM and its settings."""
    if guest.kind != "qemu":
        yield "it is a container"
        return
    if guest.name != node:
        yield f"its name is '{guest.name}'"
    if guest.status != "running":
        yield f"it is {guest.status} (start it: only a running VM can be checked)"
    cores, memory = hardware(config)
    if cores != wanted.cpu:
        sockets = int(config.get("sockets") or 1)
        per_socket = f" on each of {sockets} sockets" if sockets > 1 else ""
        yield f"it has {counted(cores, 'core')}{per_socket}, declared cpu: {wanted.cpu}"
    if memory != wanted.memory:
        yield f"it has {memory / 1024:g} GiB, declared memory: {wanted.memory / 1024:g}"
    agent_addresses = client.addresses(guest)
    if agent_addresses is None and _agent_enabled(str(config.get("agent", ""))):
        yield "its guest agent is enabled but does not respond (start it in the VM, or disable it in Proxmox VE)"
    for nic in wanted.nics:
        device, problem = _match_card(config, nic)
        if device is None:
            yield problem
            continue
        configured = configured_address(config, device)
        if configured is None:
            configured = (agent_addresses or {}).get(device.mac)
        if configured is None:
            if nic.mac is None:
                yield (
                    f"neither cloud-init nor a guest agent reports the address of {device.key}: add its MAC address, "
                    f"{device.mac}, under macs"
                )
        elif nic.address not in configured:
            yield f"{device.key} has {' and '.join(sorted(configured)) or 'no address'}, declared {nic.address}"


def _match_card(config: Mapping[str, Any], nic: DeclaredNic) -> tuple[ActualNic | None, str]:
    """Return the card that matches a declared interface by MAC address or by bridge and VLAN, or None and the reason."""
    devices = list(network_cards(config))
    network = f"{nic.bridge}, {'no VLAN' if nic.vlan is None else f'VLAN {nic.vlan}'}"
    if nic.mac is not None:
        device = next((d for d in devices if d.mac == nic.mac.upper()), None)
        if device is None:
            return None, f"none of its interfaces has the MAC address {nic.mac}"
        if (device.bridge, device.vlan) != (nic.bridge, nic.vlan):
            vlan = "no VLAN" if device.vlan is None else f"VLAN {device.vlan}"
            return None, f"{device.key} is on {device.bridge}, {vlan}, declared {network}"
        return device, ""
    device = next((d for d in devices if (d.bridge, d.vlan) == (nic.bridge, nic.vlan)), None)
    return device, f"none of its interfaces is on {network}"


def network_cards(config: Mapping[str, Any]) -> Iterator[ActualNic]:
    """Yield the network cards of a VM, in order."""
    for key in sorted((k for k in config if re.fullmatch(r"net\d+", k)), key=lambda k: int(k[3:])):
        options = dict(part.partition("=")[::2] for part in str(config[key]).split(","))
        mac = next((v for v in options.values() if re.fullmatch(r"([0-9A-Fa-f]{2}:){5}[0-9A-Fa-f]{2}", v)), "")
        vlan = options.get("tag")
        yield ActualNic(key, mac.upper(), options.get("bridge", ""), int(vlan) if vlan else None)


def configured_address(config: Mapping[str, Any], device: ActualNic) -> set[str] | None:
    """Return the IPv4 address that cloud-init gives a network card, as a set, or None if it gives no static address."""
    text = str(config.get(f"ipconfig{device.key[3:]}", ""))
    match = re.search(r"\bip=([0-9.]+)(/\d+)?", text)
    return {match[1]} if match else None


def _agent_enabled(option: str) -> bool:
    return bool(re.match(r"(enabled=)?1\b", option))


def _with_marker(notes: str, marker: Marker) -> str:
    """Return the notes with our marker as the last line, replacing any earlier marker."""
    kept = [line for line in notes.rstrip().splitlines() if Marker.find(line) is None]
    return "\n".join([*kept, str(marker)])
