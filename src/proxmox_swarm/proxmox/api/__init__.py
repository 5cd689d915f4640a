"""Proxmox VE's API: how it is reached and called, and what its errors mean."""
