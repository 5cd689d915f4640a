"""Whether a stack creates its swarm."""

from proxmox_swarm.settings.model import Settings


def takes_over_swarm(settings: Settings) -> bool:
    """Return whether the first ``up`` finds a swarm that is already running."""
    return bool(settings.cluster.adopt) or any(node.adopted for node in settings.vms.values())
