"""The power state of our machines in Proxmox VE, which tells a node that is off from one that is silent; power cycles."""

from __future__ import annotations

import concurrent.futures
from collections.abc import Callable, Mapping, Sequence

from proxmox_swarm.proxmox.api.client import Client, ProxmoxError, VmNotFree
from proxmox_swarm.proxmox.ownership import Marker


class NotStarted(ProxmoxError):
    """A power cycle has left the VM off."""


def power_of(machines: Mapping[str, int], endpoints: Sequence[str], *, insecure: bool) -> dict[str, str]:
    """``running``, ``stopped``, ``absent``, or why that is not known, by node; ``machines`` are their VM ids.

    Each is asked of its host: the cluster's own list is seconds old, and for minutes shows machines of a dead host running.
    A machine on a host that is away is not shown to be off. Raises nothing.
    """
    try:
        client = Client(endpoints, insecure=insecure)
        client.require_sight_of_all()
        guests = {guest.vm_id: guest for guest in client.guests()}
        hosts = client.hosts()
    except ProxmoxError as error:
        return dict.fromkeys(machines, str(error).partition("\n")[0])

    def ask(node: str) -> str:
        guest = guests.get(machines[node])
        if guest is None:
            return "absent"
        try:
            now = client.status(guest) if hosts.get(guest.host) == "online" else {}
        except ProxmoxError:
            now = {}
        name = now.get("name") or guest.name
        if name not in (node, ""):
            return f"VM {guest.vm_id} is {name}"
        if now.get("qmpstatus") == "prelaunch":  # a backup starts one that is off, paused
            return "stopped"
        return str(now["status"]) if now.get("status") in ("running", "stopped") else f"unknown on {guest.host}"

    with concurrent.futures.ThreadPoolExecutor(len(machines) or 1) as pool:
        return dict(zip(machines, pool.map(ask, machines), strict=True))


def wait_until_free(
    vm_id: int, endpoints: Sequence[str], *, insecure: bool, timeout: float, say: Callable[[str], None]
) -> None:
    """Wait until a machine can be switched off and on: no backup or the like has it in hand, and there is quorum.

    Raises VmNotFree, and nothing where Proxmox VE does not answer or has no such machine: what comes next says so itself.
    """
    try:
        client = Client(endpoints, insecure=insecure)
        guest = next((g for g in client.guests() if g.vm_id == vm_id), None)
        if guest is not None:
            client.wait_unlocked(guest, timeout=timeout, say=say)
            client.require_writable(guest)
    except VmNotFree:
        raise
    except ProxmoxError:
        return


def is_booting(vm_id: int, endpoints: Sequence[str], *, insecure: bool, within: float) -> bool:
    """Whether a machine was started less than so many seconds ago, by Proxmox VE's word. Raises nothing."""
    try:
        client = Client(endpoints, insecure=insecure)
        guest = next((g for g in client.guests() if g.vm_id == vm_id), None)
        now = client.status(guest) if guest else {}
    except ProxmoxError:
        return False
    return now.get("status") == "running" and int(now.get("uptime", 0)) < within


def is_pending(vm_id: int, endpoints: Sequence[str], *, insecure: bool) -> bool:
    """Whether a machine needs a start for its configuration to be in force; True where that is unknown. Raises nothing."""
    try:
        client = Client(endpoints, insecure=insecure)
        guest = next((g for g in client.guests() if g.vm_id == vm_id), None)
        if guest is None or client.status(guest).get("status") != "running":
            return True
        options = client.read(f"nodes/{guest.host}/qemu/{vm_id}/pending")
    except ProxmoxError:
        return True
    return any("pending" in option or option.get("delete") for option in options)


def power_cycle(node: str, vm_id: int, endpoints: Sequence[str], *, insecure: bool, timeout: float) -> None:
    """Switch a node's machine off and on, within ``timeout`` seconds each: what is pending in Proxmox VE is then in force.

    Raises NotStarted; ProxmoxError, also where the VM does not carry our marker for this node.
    """
    client = Client(endpoints, insecure=insecure)
    guest = next((g for g in client.guests() if g.vm_id == vm_id), None)
    if guest is None:
        raise ProxmoxError(f"{node}: VM {vm_id} no longer exists in Proxmox VE. Run `up` again")
    marker = Marker.find(str(client.config(guest).get("description", "")))
    if marker is None or marker.node != node:
        raise ProxmoxError(
            f"{node}: {guest} is not its machine: its notes do not carry this node's marker. Nothing was changed. "
            "Run `up` again"
        )
    try:
        client.power_cycle(guest, timeout=timeout)
    except ProxmoxError as error:
        if power_of({node: vm_id}, endpoints, insecure=insecure)[node] == "stopped":
            raise NotStarted(str(error)) from error
        raise
