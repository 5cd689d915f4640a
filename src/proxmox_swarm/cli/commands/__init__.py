"""The commands, one or a closely related few a file; ``proxmox_swarm.cli.main`` lists them."""
