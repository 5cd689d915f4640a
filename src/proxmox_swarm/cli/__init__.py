"""The ``proxmox-swarm`` command: ``up`` and its like for every stack, and operations that are not declarations."""
