"""The commands, one or a few related ones per file. ``proxmox_swarm.cli.main`` lists them."""
