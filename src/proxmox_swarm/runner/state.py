"""Read an exported Pulumi state: which node a resource belongs to, its host and its dependencies."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from proxmox_swarm.components.machines.proxmox.rebuild import built_for
from proxmox_swarm.host.target import Target, known_as

VM = "proxmoxve:index/vmLegacy:VmLegacy"
SNIPPET = "proxmoxve:index/fileLegacy:FileLegacy"
OURS = "pulumi-python:dynamic/swarm:"
FIRST_BOOT = f"{OURS}FirstBoot"
HOST_STATE = f"{OURS}HostState"
MEMBER = f"{OURS}Member"
CLUSTER = f"{OURS}Cluster"
PROXMOX = "proxmoxve:"
Json = dict[str, Any]


def resources_of(state: Json) -> list[Json]:
    """All recorded resources."""
    found: list[Json] = state.get("resources") or []
    return found


def creating(state: Json) -> list[Json]:
    """The resources that were being created when the last run ended."""
    pending: list[Json] = state.get("pending_operations") or []
    return [operation["resource"] for operation in pending if operation["type"] == "creating"]


def vm_hosts(state: Json) -> dict[str, str]:
    """The Proxmox VE host of each node's machine, as recorded."""
    found = (r for r in resources_of(state) if r["type"] == VM and not r.get("delete"))
    return {name_of(r): str(host_of(r)) for r in found if name_of(r) == node_of(r)}


def hosts_of_nodes(state: Json) -> dict[str, list[str]]:
    """The hosts that each node with a machine needs: that of its VM, and those it was built for, which have its files."""
    found = {node: [host] for node, host in vm_hosts(state).items()}
    for resource in resources_of(state):
        if resource.get("delete") or (node := node_of(resource)) not in found:
            continue
        if resource["type"] == SNIPPET:
            found[node].append(str(host_of(resource)))
        elif built := built_for(str(resource.get("replacementTrigger"))):
            found[node].append(built[1])
    return found


def own_vms(state: Json) -> list[Json]:
    """The VMs of nodes and of their data disks, without any that a user's program added."""
    return [r for r in resources_of(state) if f"$swarm:index:VirtualMachine${VM}::" in r["urn"]]


def claims(state: Json) -> set[str]:
    """The claim ids that mark this stack's VMs."""
    outputs = (r.get("outputs") or {} for r in resources_of(state) if r["type"] == f"{OURS}Claim")
    return {found["claim"] for found in outputs if "claim" in found}


def booted_nodes(state: Json) -> list[Target]:
    """The SSH target of each node that has booted."""
    found = (r.get("inputs") or {} for r in resources_of(state) if r["type"] == HOST_STATE)
    return [Target.of(at) for at in found if at.get("host_key")]


def known_hosts(state: Json) -> list[str]:
    """The booted nodes' host keys, as lines of a known-hosts file."""
    return [f"{known_as(target.address, target.port)} {target.host_key}" for target in booted_nodes(state)]


def host_of(resource: Json) -> str | None:
    """The Proxmox VE host that a resource is on."""
    host: str | None = (resource.get("inputs") or {}).get("nodeName")
    return host


def name_of(resource: Json) -> str:
    """A resource's name, the last part of its URN."""
    return str(resource["urn"]).rpartition("::")[2]


def changes_protection(old: Json | None, new: Json | None) -> bool:
    """Whether a step sets or lifts ``protect``. If nothing else changes, Pulumi calls that step ``same``."""
    return old is not None and new is not None and bool(old.get("protect")) != bool(new.get("protect"))


def node_of(resource: Json) -> str | None:
    """The node that a resource belongs to: its ``node`` input, else its component's name."""
    if node := (resource.get("inputs") or {}).get("node"):
        return str(node)
    parent = str(resource.get("parent") or "")
    return parent.rpartition("::")[2] if "$swarm:index:VirtualMachine::" in parent else None


def drop_references(resource: Json, urns: set[str]) -> bool:
    """Remove a resource's dependencies on these URNs. Returns whether there were any."""
    depends: list[str] = resource.get("dependencies") or []
    by_property: dict[str, list[str] | None] = resource.get("propertyDependencies") or {}
    kept = [urn for urn in depends if urn not in urns]
    kept_by = {key: [urn for urn in found or [] if urn not in urns] for key, found in by_property.items()}
    changed = kept != depends or any(kept_by[key] != (found or []) for key, found in by_property.items())
    if changed:
        resource["dependencies"], resource["propertyDependencies"] = kept, kept_by
    return changed


def with_urns(value: Any, urns: Mapping[str, str]) -> Any:
    """A copy of a part of the state, with the new URN wherever an old one is."""
    if isinstance(value, dict):
        return {key: with_urns(inner, urns) for key, inner in value.items()}
    if isinstance(value, list):
        return [with_urns(inner, urns) for inner in value]
    return urns.get(value, value) if isinstance(value, str) else value


def unfinished_vms(state: dict[str, Any]) -> dict[str, int]:
    """VMs that were being created and are not recorded, with their ids: resource and VM have the same name."""
    # One that is replaced stays recorded, marked, while its successor is made: the old machine is deleted first.
    made = {r["urn"] for r in resources_of(state) if not (r.get("pendingReplacement") or r.get("delete"))}
    vms = [r for r in creating(state) if r["urn"] not in made and f"{VM}::" in r["urn"]]
    return {name_of(r): int((r.get("inputs") or {}).get("vmId") or 0) for r in vms}


def recorded_hosts(state: Json) -> set[str]:
    """The hosts that have a recorded or pending resource."""
    return {host for resource in [*resources_of(state), *creating(state)] if (host := host_of(resource))}


def vm_id_of(resource: Json) -> int:
    """The id of a VM resource."""
    return int(resource["inputs"]["vmId"])
