"""Update a stack's state before Pulumi runs.

``refresh``, ``destroy`` and every delete use the recorded values, not the values that the program declares now.
"""

from __future__ import annotations

import copy
import json
from collections.abc import Callable, Collection

from proxmox_swarm.components.machines.proxmox import rebuild
from proxmox_swarm.runner import machines
from proxmox_swarm.runner.stack import Stack
from proxmox_swarm.runner.state import MANAGED_TYPE_PREFIX, Json, name_of, node_of, own_vms, resources_of
from proxmox_swarm.settings.model import Settings

#: The provider that ``SwarmCluster`` creates. A user's program may have others, for other clusters.
PROVIDER = "swarm:index:SwarmCluster$pulumi:providers:proxmoxve::proxmox"
UNREFERENCED = "deleteUnreferencedDisksOnDestroy"
PURGE = "purgeOnDestroy"


def update(stack: Stack, settings: Settings, state: Json, also: Callable[[Json], None] = lambda _: None) -> None:
    """Record a working endpoint and the VMs' disk slots and deletion options, and apply ``also``, if that is a change.

    Writing drops the state's pending operations, so clean up after a killed run first. Raises CommandError.
    """
    use_endpoint = use_working_endpoint(settings, state)

    def change(deployment: Json) -> bool:
        before = copy.deepcopy(deployment)
        use_endpoint(deployment)
        for vm in own_vms(deployment):
            record_option(vm, UNREFERENCED, False)  # older states have the provider's default
            _name_blank_disks(vm)
            if name_of(vm) == node_of(vm):
                node = settings.vms.get(name_of(vm))
                record_option(vm, PURGE, node is None or node.purged_on_rebuild)
        also(deployment)
        return deployment != before

    if change(copy.deepcopy(state)):
        stack.edit(change)


def use_working_endpoint(settings: Settings, state: Json) -> Callable[[Json], bool]:
    """Return a state edit that records a reachable endpoint. The edit returns whether it changed anything."""
    working = _other_endpoint(settings, state)

    def change(deployment: Json) -> bool:
        if working is not None:
            _use_endpoint(deployment, settings, working)
        return working is not None

    return change


def _other_endpoint(settings: Settings, state: Json) -> str | None:
    return machines.replacement_endpoint(
        settings, [provider["inputs"].get("endpoint") for provider in _providers(state)]
    )


def _use_endpoint(state: Json, settings: Settings, working: str) -> None:
    for provider in _providers(state):
        for values in _values(provider):
            values["endpoint"] = working
            values["insecure"] = json.dumps(settings.proxmox.insecure)  # a provider's inputs are text
    # Our own resources record all endpoints and try them in turn, but the settings may name new ones.
    for resource in resources_of(state):
        if resource["type"].startswith(MANAGED_TYPE_PREFIX):
            for values in _values(resource):
                api = values.get("proxmox") or values
                if isinstance(api, dict) and "endpoints" in api:
                    api.update(endpoints=list(settings.proxmox.endpoints), insecure=settings.proxmox.insecure)


def purge(state: Json, urns: Collection[str]) -> None:
    """Make deleting these VMs also remove them from backup jobs, which fail for an id that no longer exists."""
    for vm in own_vms(state):
        if vm["urn"] in urns:
            record_option(vm, PURGE, True)


def record_option(vm: Json, option: str, value: bool) -> None:
    """Record an option that decides how the provider deletes a VM; see ``components.virtual_machine``."""
    for values in _values(vm):
        values[option] = value
    if option in (defaults := vm.get("inputs", {}).get("__defaults") or []):
        defaults.remove(option)


def _name_blank_disks(vm: Json) -> None:
    """Let the next refresh find a disk again that an earlier refresh missed.

    The provider reads only the slots in the state, and blanks the entry of an empty slot, including the slot's name
    (terraform-provider-proxmox, disk.go, Read).
    """
    if vm.get("replacementTrigger") == rebuild.ADOPTED:
        return
    for values in _values(vm):
        for index, disk in enumerate(values.get("disks") or ()):
            if not (disk or {}).get("interface"):
                values["disks"][index] = {**(disk or {}), "interface": f"scsi{index}"}
                values.pop("__pulumi_raw_state_delta", None)  # optional, and describes the blank entry


def _providers(state: Json) -> list[Json]:
    return [resource for resource in resources_of(state) if resource["urn"].endswith(PROVIDER)]


def _values(resource: Json) -> list[Json]:
    return [values for side in ("inputs", "outputs") if (values := resource.get(side))]
