"""From one address of a Proxmox VE host to settings and credentials: what ``proxmox-swarm setup`` is made of."""
