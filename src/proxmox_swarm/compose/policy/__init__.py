"""Check the rules in the ``policy`` settings, in a preview and without contacting any node."""

from proxmox_swarm.compose.policy.verdicts import judge

__all__ = ["judge"]
