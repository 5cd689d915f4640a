"""What messages call the swarm's nodes. Existing hosts keep their host names, so several can have the same."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection

from proxmox_swarm.swarm.engine.api import Json
from proxmox_swarm.swarm.engine.nodes import address_of, hostname_of


def by_id(everyone: Collection[Json]) -> dict[str, str]:
    """Each node's host name, with its address if a node at another address has that name too."""
    places = {node["ID"]: (hostname_of(node), address_of(node)) for node in everyone}
    counts = Counter(name for name, _ in set(places.values()))
    return {key: name if counts[name] == 1 else f"{name} ({address})" for key, (name, address) in places.items()}
