name: homelab
description: A Docker Swarm on Proxmox VE that is declared in Python
runtime:
  name: python
  options:
    toolchain: pip
    virtualenv: .venv
config:
  imageUrl:
    type: string
    description: The cloud image of the VMs. Use a dated URL, whose content does not change.
    default: https://cloud.debian.org/images/cloud/trixie/20260914-2601/debian-13-genericcloud-amd64-20260914-2601.qcow2
  imageSha512:
    type: string
    description: The checksum of the image, from the file SHA512SUMS beside it.
    default: 95e110dfcdbd0ed8a82a75ed9579802f9950cabf51a810dcc6388e81bc778188713878b9f28d583a0ea602fbf48b35996ae9ad37f584166d8fbd6489df248f53
  sshKey:
    type: string
    description: The SSH public key that can log in to the nodes.
