"""Which hosts of the Proxmox VE cluster cannot be worked on now, and why."""

from __future__ import annotations

import concurrent.futures
from collections.abc import Collection
from typing import TYPE_CHECKING

from proxmox_swarm.proxmox.api.client import Client

if TYPE_CHECKING:
    from proxmox_swarm.settings.model import Settings

OFFLINE = "is offline"
NO_MEMBER = "is not a member of the Proxmox VE cluster"


def absent(client: Client, names: Collection[str]) -> dict[str, str]:
    """Those of the hosts that nothing can be asked of, each with the reason in words. Raises ProxmoxError.

    The cluster's own list counts first: for a host it calls offline a request would cost its patience.
    """
    if not names:
        return {}
    members = client.hosts()

    def why(name: str) -> str:
        if name not in members:
            return NO_MEMBER
        if members[name] == "offline":
            return OFFLINE
        reason = client.unreached(name)
        return f"does not answer ({reason})" if reason else ""

    with concurrent.futures.ThreadPoolExecutor(len(names)) as pool:
        found = dict(zip(names, pool.map(why, names), strict=True))
    return {name: reason for name, reason in sorted(found.items()) if reason}


def whereabouts(settings: Settings, client: Client) -> dict[str, str]:
    """The host of each declared node's VM that exists: known by its tag, or by its name if the tag was removed."""
    guests = {guest.vm_id: guest for guest in client.guests()}
    return {
        name: guest.host
        for name, node in settings.vms.items()
        if (guest := guests.get(node.vm_id)) and (settings.marker in guest.tags or guest.name == name)
    }
