"""The three hosts of the lab's Proxmox VE: their power, SSH, quorum and reports."""
