"""Programs that run on a node: one file each, ``main(args) -> result`` in plain JSON values.

They are sent over SSH by :mod:`proxmox_swarm.host.script` and run by the node's own python3; nothing is installed. So they
import only ``shared`` and the standard library, as it is in Python 3.9: AlmaLinux 9 and Rocky Linux 9 have no newer one.
"""
