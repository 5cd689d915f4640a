"""Find out who owns a VM id or an address, using the marker that identifies managed VMs.

Proxmox VE rejects a VM id that is in use, but the Pulumi provider treats that error as success when it retries. It then
resizes the other VM, and would later destroy it (measured). Ownership is therefore checked before a VM is created.
"""

from __future__ import annotations

import concurrent.futures
import re
import socket
import threading
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from proxmox_swarm.common import manual
from proxmox_swarm.common.finding import Finding
from proxmox_swarm.proxmox import hosts
from proxmox_swarm.proxmox.api.client import Client, Guest, ProxmoxError, tags_of

PROBE_TIMEOUT = 0.5
PROBE_PORT = 22
SNAPSHOT_SECONDS = 5.0


class TakenError(ProxmoxError):
    """A VM id or an address is in use by a machine that this stack does not manage."""

    def __init__(self, problem: str, fix: str) -> None:
        super().__init__(f"{problem}. Nothing was changed. {fix}")
        self.finding = Finding.refusal(f"{problem}. {fix.removesuffix('.')}")


@dataclass(frozen=True)
class Marker:
    """The line in every managed VM's description: its project, stack and node, and a claim id only that stack knows."""

    project: str
    stack: str
    node: str
    claim: str
    #: The VM's tag if it is not PROJECT-STACK, as after a rename of the stack. Otherwise None.
    other_tag: str | None = None

    def __str__(self) -> str:
        tag = f" tag={self.other_tag}" if self.other_tag else ""
        return f"proxmox-swarm project={self.project} stack={self.stack} node={self.node} claim={self.claim}{tag}"

    @property
    def tag(self) -> str:
        """The stack's VM tag."""
        return self.other_tag or f"{self.project}-{self.stack}".lower()

    @classmethod
    def find(cls, description: str) -> Marker | None:
        """Return the marker in a VM's description, or None if it has no marker."""
        match = re.search(r"proxmox-swarm project=(\S+) stack=(\S+) node=(\S+) claim=(\S+)(?: tag=(\S+))?", description)
        return cls(*match.groups()) if match else None


@dataclass(frozen=True)
class Inventory:
    """Every guest of the Proxmox VE cluster with its configuration.

    ``unavailable`` maps each offline or unreadable host with guests to the reason. Its guests' configurations are missing.
    """

    guests: tuple[Guest, ...]
    configs: Mapping[int, Mapping[str, Any]]
    unavailable: Mapping[str, str] = field(default_factory=dict)

    def by_id(self, vm_id: int) -> Guest | None:
        """Return the guest with this id, or None."""
        return next((g for g in self.guests if g.vm_id == vm_id), None)

    def marker(self, guest: Guest) -> Marker | None:
        """Return the marker in a guest's description, or None."""
        return Marker.find(str(self.configs.get(guest.vm_id, {}).get("description", "")))

    def untagged(self, marker: Marker, vm_ids: Sequence[int]) -> list[Guest]:
        """Return the given VMs that have this marker but lack its tag, which identifies managed VMs in guest lists."""
        guests = [guest for vm_id in vm_ids if (guest := self.by_id(vm_id))]
        return [guest for guest in guests if self.marker(guest) == marker and marker.tag not in guest.tags]

    def by_address(self, address: str) -> Guest | None:
        """Return the guest that is configured with this address, or None."""
        return next((g for g in self.guests if address in _addresses(self.configs.get(g.vm_id, {}))), None)


_cache: dict[str, tuple[float, Inventory]] = {}
_cache_lock = threading.Lock()


def inventory(client: Client) -> Inventory:
    """Read every guest's configuration. This takes one request per guest, so the result is cached for a few seconds."""
    with _cache_lock:
        cached = _cache.get(client.endpoint)
        if cached and time.monotonic() - cached[0] < SNAPSHOT_SECONDS:
            return cached[1]
        client.require_all_guests_visible()
        guests = client.guests()
        offline = hosts.unavailable_hosts(client, {guest.host for guest in guests})
        reachable = [guest for guest in guests if guest.host not in offline]
        with concurrent.futures.ThreadPoolExecutor(8) as pool:
            configs = list(pool.map(lambda g: _config_or_empty(client, g), reachable))
        result = Inventory(guests, {g.vm_id: c for g, c in zip(reachable, configs, strict=True)}, offline)
        _cache[client.endpoint] = (time.monotonic(), result)
        return result


def check_free(
    found: Inventory, marker: Marker, vm_ids: Sequence[int], addresses: Sequence[str], *, held: Sequence[str] = ()
) -> str:
    """Verify that VM ids and addresses are free or already belong to this claim, and return ``"free"`` or ``"ours"``.

    ``held`` lists the addresses that the claim already has, on which its own VM may respond. Raises TakenError, which
    names the current user of the id or address. Changes nothing.
    """
    owned = False
    for vm_id in vm_ids:
        guest = found.by_id(vm_id)
        if guest is None:
            continue
        other = found.marker(guest)
        if other is None or other.claim != marker.claim:
            if other is None and found.configs.get(vm_id, {}).get("lock") == "create":
                raise _unfinished_error(marker, guest)
            if other is None and vm_id in found.configs and held and guest.name in (marker.node, f"{marker.node}-data"):
                raise TakenError(
                    f"{guest} belonged to {marker.node}, but the ownership marker is missing from its notes",
                    f"Add this line to its notes again: {marker}",
                )
            raise _taken_error(f"VM id {vm_id}", marker, guest, other, found.unavailable.get(guest.host))
        owned = True
    unassigned: list[str] = []
    for address in addresses:
        guest = found.by_address(address)
        if guest is None:
            unassigned.append(address)
            continue
        other = found.marker(guest)
        if guest.vm_id not in vm_ids and (other is None or other.claim != marker.claim):
            raise _taken_error(f"address {address}", marker, guest, other, None)
    _require_no_response(marker, [address for address in unassigned if address not in held])
    return "ours" if owned else "free"


def rename(client: Client, found: Inventory, marker: Marker, vm_ids: Sequence[int]) -> None:
    """Write the new name of a node or stack into its VMs' marker, keeping the rest of their notes. Raises ProxmoxError."""
    for guest in filter(None, map(found.by_id, vm_ids)):
        current = found.marker(guest)
        if current is not None and current.claim == marker.claim and current != marker:
            config = client.config(guest)
            notes = str(config["description"]).replace(str(current), str(marker))
            client.set_notes(guest, description=notes, tags=list({*tags_of(config), marker.tag}))


def _require_no_response(marker: Marker, addresses: Sequence[str]) -> None:
    """Raise TakenError if a machine responds at one of these addresses, which no guest is configured with."""
    for address in responding_addresses(addresses):
        raise TakenError(
            f"address {address} of {marker.node} is already in use: a machine responds on port {PROBE_PORT}. No guest in "
            "Proxmox VE is configured with this address, so that machine is outside Proxmox VE or sets its own address",
            f"Change the address of {marker.node}, or of the other machine.",
        )


def responding_addresses(addresses: Sequence[str]) -> list[str]:
    """Return the addresses at which a machine accepts or refuses a connection to the SSH port."""
    with concurrent.futures.ThreadPoolExecutor(max(1, len(addresses))) as pool:
        return [address for address, answers in zip(addresses, pool.map(_answers, addresses), strict=True) if answers]


def _answers(address: str) -> bool:
    try:
        with socket.create_connection((address, PROBE_PORT), PROBE_TIMEOUT):
            return True
    except ConnectionRefusedError:
        return True
    except OSError:
        return False


def _unfinished_error(marker: Marker, guest: Guest) -> TakenError:
    """Return the error for a VM with a ``create`` lock. It has no name or notes until its disks have been created."""
    # Delete the unreferenced disks too: the next VM's cloud-init drive would have the same name.
    remove = f"qm unlock {guest.vm_id} && qm destroy {guest.vm_id} --purge 1 --destroy-unreferenced-disks 1"
    return TakenError(
        f"VM id {guest.vm_id} of {marker.node} is already in use by {guest}: it is being created, or its creation was "
        "interrupted by a host failure",
        f"If no task on {guest.host} is working on it, run "
        f"`{remove}` as root on that host, then retry. That command requires all storages of the host to be online "
        "(`pvesm status`). Otherwise choose another id.",
    )


def _taken_error(
    subject: str, marker: Marker, guest: Guest, other: Marker | None, offline_reason: str | None
) -> TakenError:
    choose = f"choose another {subject.rpartition(' ')[0]}"  # the subject is "VM id N" or "address A"
    if offline_reason:
        owner = f"{guest.host} {offline_reason}, so its owner cannot be read"
        fix = (
            f"wait until {guest.host} is online, or {choose}. If {guest.host} is permanently lost, remove it "
            f"from the Proxmox VE cluster: on an online host, run `pvecm delnode {guest.host}`, then "
            f"`rm -r /etc/pve/nodes/{guest.host}`. See {manual.page('disaster-recovery#proxmox-ve-host-lost')}"
        )
    elif other is None:
        owner, fix = "this project did not create it", f"{choose}, or remove that guest"
    elif (other.project, other.stack, other.node) == (marker.project, marker.stack, marker.node):
        owner = (
            "it is marked as this node, but its claim is not in this stack's state (was the state lost or restored?)"
        )
        fix = (
            f"restore the state. If you have no backup of it, adopt the VM ({manual.page('import')}), or "
            "remove the VM if you need nothing on it"
        )
    else:
        owner = f"it belongs to node {other.node} of stack {other.project}/{other.stack}"
        fix = choose
    return TakenError(
        f"{subject} of {marker.node} is already in use by {guest}: {owner}", f"{fix[0].upper()}{fix[1:]}."
    )


def _config_or_empty(client: Client, guest: Guest) -> Mapping[str, Any]:
    try:
        return client.config(guest)
    except ProxmoxError:
        return {}  # the guest was just removed, or its host went down; its id still counts as in use


def _addresses(config: Mapping[str, Any]) -> set[str]:
    addresses: set[str] = set()
    for key, value in config.items():
        if re.fullmatch(r"(ipconfig|net)\d+", key):
            addresses.update(re.findall(r"\bip6?=([0-9a-fA-F.:]+)(?:/\d+)?", str(value)))
    return addresses
