"""What a node is given besides its place in the swarm: its claim, first boot, system, firewall, mounts and hooks."""
