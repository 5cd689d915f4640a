"""Rules that a stack's owner has set: what runs well, and is not wanted. Known in a preview, without asking any node."""

from proxmox_swarm.compose.policy.verdicts import judge

__all__ = ["judge"]
