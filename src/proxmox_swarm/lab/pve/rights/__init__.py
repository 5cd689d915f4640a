"""Users, roles and tokens of the lab's Proxmox VE, and what they may do."""
