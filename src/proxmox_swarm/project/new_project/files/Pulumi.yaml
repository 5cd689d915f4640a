name: swarm
description: A Docker Swarm on Proxmox VE, from the virtual machines to the running stacks, in one graph
runtime:
  name: python
  options:
    toolchain: pip
    virtualenv: .venv

# What a stack's file (Pulumi.<stack>.yaml) may hold. Pulumi checks the outermost type only; everything inside is checked
# by the program, and described key by key in docs/settings.md. Keys with a default may be left out.
config:
  proxmox:
    type: object
    description: "The Proxmox VE cluster: endpoints, hosts with their datastores, image, machines made at once. No credentials."
    default: {}
  networks:
    type: object
    description: "Networks by name: VLAN, subnet, gateway, bridge."
    default: {}
  pools:
    type: object
    description: "What groups of nodes have in common: role, CPU, memory, disks, networks, labels. Every pool starts from default."
    default: {}
  nodes:
    type: object
    description: "Nodes by name: a VM (host, id, ip) or an existing host (address, hostKey), and anything of the pool to override."
    default: {}
  access:
    type: object
    description: "The account on every node and the SSH public keys that may log in."
    default: {}
  os:
    type: object
    description: "Every node's DNS servers and APT cache; may change at any time."
    default: {}
  docker:
    type: object
    description: "Docker's daemon.json, added to the defaults, and the version to install."
    default: {}
  cluster:
    type: object
    description: "The swarm's own settings: address pool, raft, certificates, task history."
    default: {}
  deadlines:
    type: object
    description: "How long each wait may take: boot, join, drain, role."
    default: {}
  rolling:
    type: object
    description: "How many workers may be out at the same moment: maxUnavailable."
    default: {}
  guards:
    type: object
    description: "Words that say a risk is meant: evenManagers, fewerManagers, managersOnOneHost."
    default: {}
  policy:
    type: object
    description: "Rules that each preview looks at, such as imagesPinned: off, advise or refuse; and exceptions."
    default: {}
  glusterfs:
    type: object
    description: "File systems that outlive a node, by name: the three nodes that keep a copy, and the folder."
    default: {}
  include:
    type: array
    items:
      type: string
    description: "YAML files with more settings; what the stack itself says wins over them."
    default: []
  secrets:
    type: object
    description: "Secrets of stacks: encrypted by proxmox-swarm secret set NAME, or {generate: 1}, or {command: [...]}."
    default: {}
  overlays:
    type: object
    description: "Overlay networks that stacks share, by name."
    default: {}
  registries:
    type: object
    description: "Logins at registries, by host; passwords are named secrets."
    default: {}
  stacks:
    type: object
    description: "Stacks that are deployed, by name: Compose file, order, variables."
    default: {}
