"""The VMs of the lab's Proxmox VE: their configuration, and the real machines behind them."""
