"""Write Compose files from running services: the reverse of :mod:`proxmox_swarm.compose.compose`."""
