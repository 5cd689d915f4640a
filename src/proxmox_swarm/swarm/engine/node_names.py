"""Node names for messages. Existing hosts keep their host names, so several nodes can have the same name."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection

from proxmox_swarm.swarm.engine.node_view import Node


def by_id(all_nodes: Collection[Node]) -> dict[str, str]:
    """Return each node's host name by node id. The address is added if a node at another address has the same name."""
    identities = {node.id: (node.hostname, node.address) for node in all_nodes}
    counts = Counter(name for name, _ in set(identities.values()))
    return {key: name if counts[name] == 1 else f"{name} ({address})" for key, (name, address) in identities.items()}
