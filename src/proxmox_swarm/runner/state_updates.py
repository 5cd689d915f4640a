"""Update a stack's state before Pulumi runs.

``refresh``, ``destroy`` and every delete use the recorded values, not the values that the program declares now.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Collection

from proxmox_swarm.components.machines.proxmox import rebuild
from proxmox_swarm.runner import machines
from proxmox_swarm.runner.stack import Stack
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.state import Kind, Resource, State
from proxmox_swarm.state.machines import RecordedVm

UNREFERENCED = "deleteUnreferencedDisksOnDestroy"
PURGE = "purgeOnDestroy"


def update(stack: Stack, settings: Settings, state: State, also: Callable[[State], None] = lambda _: None) -> None:
    """Record a working endpoint and the VMs' disk slots and deletion options, and apply ``also``, if that is a change.

    Writing drops the state's pending operations, so clean up after a killed run first. Raises CommandError.
    """
    use_endpoint = use_working_endpoint(settings, state)

    def change(deployment: State) -> bool:
        before = deployment.copy()
        use_endpoint(deployment)
        for vm in deployment.own_vms:
            record_option(vm, UNREFERENCED, False)  # older states have the provider's default
            _name_blank_disks(vm)
            if vm.is_node:
                node = settings.vms.get(vm.name)
                record_option(vm, PURGE, node is None or node.purged_on_rebuild)
        also(deployment)
        return deployment != before

    if change(state.copy()):
        stack.edit(change)


def use_working_endpoint(settings: Settings, state: State) -> Callable[[State], bool]:
    """Return a state edit that records a reachable endpoint. The edit returns whether it changed anything."""
    working = _other_endpoint(settings, state)

    def change(deployment: State) -> bool:
        if working is not None:
            _use_endpoint(deployment, settings, working)
        return working is not None

    return change


def _other_endpoint(settings: Settings, state: State) -> str | None:
    return machines.replacement_endpoint(
        settings, [provider.inputs.get("endpoint", "") for provider in _providers(state)]
    )


def _use_endpoint(state: State, settings: Settings, working: str) -> None:
    for provider in _providers(state):
        for values in provider.sides:
            values["endpoint"] = working
            values["insecure"] = json.dumps(settings.proxmox.insecure)  # a provider's inputs are text
    # Our own resources record all endpoints and try them in turn, but the settings may name new ones.
    for resource in state.resources:
        if resource.is_dynamic:
            for values in resource.sides:
                api = values.get("proxmox") or values
                if isinstance(api, dict) and "endpoints" in api:
                    api.update(endpoints=list(settings.proxmox.endpoints), insecure=settings.proxmox.insecure)


def purge(state: State, urns: Collection[str]) -> None:
    """Make deleting these VMs also remove them from backup jobs, which fail for an id that no longer exists."""
    for vm in state.own_vms:
        if vm.urn in urns:
            record_option(vm, PURGE, True)


def record_option(vm: RecordedVm, option: str, value: bool) -> None:
    """Record an option that decides how the provider deletes a VM; see ``components.virtual_machine``."""
    for values in vm.sides:
        values[option] = value
    if option in (defaults := vm.inputs.get("__defaults") or []):
        defaults.remove(option)


def _name_blank_disks(vm: RecordedVm) -> None:
    """Let the next refresh find a disk again that an earlier refresh missed.

    The provider reads only the slots in the state, and blanks the entry of an empty slot, including the slot's name
    (terraform-provider-proxmox, disk.go, Read).
    """
    if vm.trigger == rebuild.ADOPTED:
        return
    for values in vm.sides:
        for index, disk in enumerate(values.get("disks") or ()):
            if not (disk or {}).get("interface"):
                values["disks"][index] = {**(disk or {}), "interface": f"scsi{index}"}
                values.pop("__pulumi_raw_state_delta", None)  # optional, and describes the blank entry


def _providers(state: State) -> list[Resource]:
    """Return the provider that ``SwarmCluster`` creates. A user's program may have others, for other clusters."""
    providers = (r for r in state.resources if r.type == Kind.PROXMOX_PROVIDER)
    return [r for r in providers if r.urn.child_of(Kind.SWARM_CLUSTER) and r.name == "proxmox"]
