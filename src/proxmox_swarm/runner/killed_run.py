"""What a run that was killed leaves in state and on Proxmox VE: a lock, operations it never finished, half-made machines."""

from __future__ import annotations

from collections.abc import Collection
from typing import Any

from proxmox_swarm.proxmox.api.client import Client
from proxmox_swarm.proxmox.ownership import Marker
from proxmox_swarm.runner.lock import refusal
from proxmox_swarm.runner.sessions import alive
from proxmox_swarm.runner.stack import Stack
from proxmox_swarm.runner.state import VM, claims, host_of
from proxmox_swarm.settings.model import Settings


def release_lock(stack: Stack) -> bool:
    """Cancel the stack's locks when the processes that took them are dead; refuse while one lives. Whether there were any."""
    locks = stack.locks()
    for lock in locks:
        if not lock.is_here or alive(lock.pid):
            raise refusal(stack.name, lock)
    if locks:
        stack.run("cancel", "--yes")  # takes away all of them
    return bool(locks)


def unfinished(state: dict[str, Any]) -> list[str]:
    """The URNs of operations that the state still calls pending."""
    pending: list[dict[str, Any]] = state.get("pending_operations") or []
    return [operation["resource"]["urn"] for operation in pending]


def wait_for_tasks(state: dict[str, Any], settings: Settings, away: Collection[str] = ()) -> None:
    """Wait until Proxmox VE has ended what an earlier run began with this stack's machines, on hosts that are not ``away``.

    A machine that is being deleted is still listed: a refresh would take it for one that is there. Raises ProxmoxError.
    """
    resources: list[dict[str, Any]] = state.get("resources") or []
    pending: list[dict[str, Any]] = state.get("pending_operations") or []
    machines: set[tuple[str, int]] = set()
    for resource in [*resources, *(operation["resource"] for operation in pending)]:
        values = {**(resource.get("inputs") or {}), **(resource.get("outputs") or {})}
        if resource["type"] == VM and values.get("vmId") and (host := host_of(resource)):
            machines.add((host, int(values["vmId"])))
    hosts = {host for host, _ in machines} - set(away)
    if hosts:
        client = Client(settings.proxmox.endpoints, insecure=settings.proxmox.insecure)
        client.wait_for_tasks(hosts, {vm_id for _, vm_id in machines}, timeout=settings.deadlines.boot)


def remove_half_made(state: dict[str, Any], settings: Settings) -> list[str]:
    """Remove machines whose creation was never finished: made with an earlier run's settings, maybe half imported.

    Only a VM that carries a claim held by this stack's own state is touched, and none that the state holds as made: a change
    that was interrupted is no reason to lose a machine. Proxmox VE goes on with a task when its client is gone, so the VM's
    lock is waited for first. Returns the names of what was removed.
    """
    unrecorded = half_made(state)
    if not unrecorded:
        return []
    client = Client(settings.proxmox.endpoints, insecure=settings.proxmox.insecure)
    removed = []
    of_id = {vm_id: name for name, vm_id in unrecorded.items()}
    for guest in client.guests():
        # Proxmox VE's list has the name of a new machine only after seconds.
        name = guest.name or of_id.get(guest.vm_id)
        if name not in unrecorded:
            continue
        marker = Marker.find(str(client.config(guest).get("description", "")))
        if marker is None or marker.claim not in claims(state):
            continue
        client.wait_unlocked(guest, timeout=settings.deadlines.boot)
        client.destroy(guest, timeout=settings.deadlines.boot)
        removed.append(name)
    return removed


def half_made(state: dict[str, Any]) -> dict[str, int]:
    """VMs that were being created and are not recorded, with their ids: resource and VM have the same name."""
    pending: list[dict[str, Any]] = state.get("pending_operations") or []
    resources: list[dict[str, Any]] = state.get("resources") or []
    # One that is replaced stays recorded, marked, while its successor is made: the old machine is deleted first.
    made = {r["urn"] for r in resources if not (r.get("pendingReplacement") or r.get("delete"))}
    creating = {o["resource"]["urn"]: o["resource"].get("inputs") or {} for o in pending if o["type"] == "creating"}
    return {
        urn.rpartition("::")[2]: int(inputs.get("vmId") or 0)
        for urn, inputs in creating.items()
        if urn not in made and f"{VM}::" in urn
    }
