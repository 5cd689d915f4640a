"""The ``proxmox-swarm`` command line: arguments, prompts and output."""
