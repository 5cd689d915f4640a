"""``proxmox-swarm setup``: create settings and credentials from the address of one Proxmox VE host."""
