"""Storages of the lab's Proxmox VE, and the disks on them."""
