"""Machines that are VMs on Proxmox VE. No other component imports the Proxmox VE client or SDK."""
