"""The program's decisions that need only the settings and the state, for ``doctor``."""

from __future__ import annotations

from collections.abc import Iterator

from proxmox_swarm.common.finding import Finding
from proxmox_swarm.components.machines.proxmox import host_checks, identities
from proxmox_swarm.components.machines.proxmox import preflight as vms
from proxmox_swarm.components.planning.checks import host_admission, managers
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.state import State


def examine(settings: Settings, recorded: State) -> Iterator[Finding]:
    """Yield the changes of nodes that the program refuses, except those that may be renames, which `up` records first."""
    if identities.renames(settings, recorded.claims):
        return
    if found := vms.names_and_generations(settings, recorded, ()):
        yield from found
        return
    if settings.vms and recorded.proxmox_hosts <= settings.proxmox.hosts.keys():
        yield from vms.moved_data_disks(settings, recorded)
    yield from managers.unsafe_plan(settings, recorded)
    yield from host_admission.changed_identities(settings, recorded)


def with_unchanged_devices(settings: Settings, recorded: State) -> set[str]:
    """Return the nodes that have devices, and that the next `up` does not change."""
    with_devices = (node for node in settings.vms.values() if node.devices)
    return {node.name for node in with_devices if host_checks.is_unchanged(settings, node, recorded)}
