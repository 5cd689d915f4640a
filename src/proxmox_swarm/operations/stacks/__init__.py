"""``proxmox-swarm stacks``: one command a file, and what they share."""
