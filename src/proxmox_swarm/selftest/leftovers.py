"""Find and remove a test cluster's resources on Proxmox VE by their marker, since a killed run leaves an incomplete state."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.proxmox.api.client import Client, Guest, ProxmoxError
from proxmox_swarm.proxmox.ownership import Marker
from proxmox_swarm.settings import Settings


def vm_ids(settings: Settings) -> list[int]:
    """The ids of all VMs, those of the nodes before those that own their data disks."""
    nodes = settings.vms.values()
    return [*(node.vm_id for node in nodes), *(node.data.holder_id for node in nodes if node.data)]


def is_own_task(settings: Settings, subject: str) -> bool:
    """Whether the ``id`` of a task is one of the cluster's VMs or files."""
    return subject in map(str, vm_ids(settings)) or f"{settings.marker}-" in subject


def find(client: Client, settings: Settings) -> list[str]:
    """Every VM, disk and file of the cluster. Raises ProxmoxError."""
    volumes = [*_files(client, settings), *disks(client, settings)]
    guests = [str(guest) for guest in _guests(client, settings) if _is_own(client, settings, guest)]
    return [*guests, *(f"{volume} on {host}" for host, volume in volumes)]


def remove(client: Client, settings: Settings) -> None:
    """Remove the cluster's VMs, with their disks, and its files. Raises ProxmoxError that names what is left.

    A host or a VM that fails does not keep the rest from being removed.
    """
    timeout, errors = settings.deadlines.boot, []

    @contextmanager
    def noted() -> Iterator[None]:
        try:
            yield
        except ProxmoxError as error:
            errors.append(str(error))

    for host in settings.proxmox.hosts:
        # Proxmox VE finishes a task whose client is gone, and a VM has no marker before its task ends.
        with noted():
            Deadline.after(timeout).poll(partial(_is_idle, client, settings, host), 1)
    for guest in _guests(client, settings):
        with noted():
            if _is_own(client, settings, guest):
                client.destroy(guest, timeout=timeout)
    for host in settings.proxmox.hosts:
        with noted():  # listed host by host: a shared storage shows the same file on each
            for volume in _files_on(client, settings, host):
                client.delete_file(host, volume, timeout=timeout)
    try:
        left = ", ".join(find(client, settings))
    except ProxmoxError as error:
        left = f"not known: {error}"
    if left:
        raise ProxmoxError("\n".join([f"what is left of {settings.marker} in Proxmox VE: {left}", *errors]))


def disks(client: Client, settings: Settings) -> Iterator[tuple[str, str]]:
    """Host and volume of each disk that belongs to one of the cluster's VM ids."""
    for host, storage in dict.fromkeys((node.host, node.datastore) for node in settings.vms.values()):
        for volume in client.read(f"nodes/{host}/storage/{storage}/content", content="images"):
            if int(volume.get("vmid") or 0) in vm_ids(settings):
                yield host, volume["volid"]


def _is_idle(client: Client, settings: Settings, host: str) -> bool | None:
    """True once no task of the cluster runs on a host, else None."""
    active = client.read(f"nodes/{host}/tasks", source="active")
    return None if any("endtime" not in t and is_own_task(settings, str(t.get("id"))) for t in active) else True


def _guests(client: Client, settings: Settings) -> list[Guest]:
    """The VMs that have one of the cluster's ids, in the order of :func:`vm_ids`."""
    listed = {guest.vm_id: guest for guest in client.guests()}
    return [listed[vm_id] for vm_id in vm_ids(settings) if vm_id in listed]


def _is_own(client: Client, settings: Settings, guest: Guest) -> bool:
    """Whether a VM has this stack's marker. The stack's name is random, so no other VM has that."""
    marker = Marker.find(str(client.config(guest).get("description", "")))
    return marker is not None and marker.tag == settings.marker


def _files(client: Client, settings: Settings) -> Iterator[tuple[str, str]]:
    return ((host, volume) for host in settings.proxmox.hosts for volume in _files_on(client, settings, host))


def _files_on(client: Client, settings: Settings, host: str) -> Iterator[str]:
    keys = settings.proxmox.hosts[host]
    for storage, content in ((keys.images, "import"), (keys.snippets, "snippets")):
        for file in client.read(f"nodes/{host}/storage/{storage}/content", content=content):
            if file["volid"].startswith(f"{storage}:{content}/{settings.marker}-"):
                yield file["volid"]
