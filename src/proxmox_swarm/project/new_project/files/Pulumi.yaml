name: swarm
description: A Docker Swarm on Proxmox VE, from the virtual machines to the running stacks, in one graph
requiredPulumiVersion: ">=3.259.0"
runtime:
  name: python
  options:
    toolchain: pip
    virtualenv: .venv

# The top-level keys of a stack file (Pulumi.<stack>.yaml). The program validates them. They lack `type: object`, which an
# old Pulumi CLI rejects before it can be told which version is needed. Reference of all keys and defaults: docs/settings.md
config:
  proxmox:
    description: "The Proxmox VE cluster: API endpoints, hosts, storages and the cloud image. Contains no credentials."
    default: {}
  networks:
    description: "Networks by name: VLAN, subnet, gateway, bridge."
    default: {}
  pools:
    description: "Settings that groups of nodes share: role, CPU, memory, disks, networks, labels. Every pool inherits from default."
    default: {}
  nodes:
    description: "Nodes by name: a VM (host, id, ip) or an existing host (address, hostKey). A node can override the keys of its pool."
    default: {}
  access:
    description: "The account on every node and the SSH public keys that may log in."
    default: {}
  os:
    description: "Operating system settings of every node: DNS, APT cache, kernel parameters, firewall, mounts."
    default: {}
  docker:
    description: "The Docker Engine version to install, and keys to add to daemon.json."
    default: {}
  cluster:
    description: "Settings of the swarm itself: address pool, Raft, certificates, task history."
    default: {}
  deadlines:
    description: "Timeouts for the steps of up, such as boot, join, drain and role."
    default: {}
  rolling:
    description: "Rolling changes: the number of workers that can be unavailable at the same time (maxUnavailable)."
    default: {}
  guards:
    description: "Switches that turn off safety checks, such as evenManagers, fewerManagers and managersOnOneHost."
    default: {}
  policy:
    description: "Rules that every preview checks, such as imagesPinned (off, advise or refuse), and their exceptions."
    default: {}
  glusterfs:
    description: "Replicated GlusterFS volumes by name: the three nodes that store a copy, and the mount point."
    default: {}
  include:
    type: array
    items:
      type: string
    description: "YAML files with more settings. Values in the stack file take precedence."
    default: []
  secrets:
    description: "Secrets by name: encrypted by proxmox-swarm secret set NAME, or {generate: 1}, or {command: [...]}."
    default: {}
  overlays:
    description: "Overlay networks that Docker stacks share, by name."
    default: {}
  registries:
    description: "Registry credentials by host name. Each password is the name of a secret."
    default: {}
  stacks:
    description: "Docker stacks to deploy, by name: Compose file, order, variables."
    default: {}
