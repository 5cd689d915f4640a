"""Compose files written from what runs: the way back of :mod:`proxmox_swarm.compose.compose`."""
