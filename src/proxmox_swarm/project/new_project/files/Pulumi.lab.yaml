# Settings of the lab: a simulated Proxmox VE cluster with real Docker nodes, on this computer.
# `proxmox-swarm up` starts the lab and creates the swarm below. For your own hosts, `proxmox-swarm setup` writes
# Pulumi.prod.yaml. Reference of all keys and defaults: docs/settings.md
config:
  # The lab writes this file when it starts. It sets the image and the SSH keys.
  swarm:include: ['${PROXMOX_SWARM_LAB:-.lab}/settings.yaml']
  swarm:proxmox:
    endpoints: ['https://192.168.2.11:8006', 'https://192.168.2.12:8006', 'https://192.168.2.13:8006']
    hosts:
      pve01: {datastore: tank, ssh: 192.168.2.11}
      pve02: {datastore: local-lvm, ssh: 192.168.2.12}
      pve03: {datastore: tank, ssh: 192.168.2.13}
    protect: false
  swarm:networks:
    main: {vlan: 4, subnet: 192.168.4.0/24, gateway: 192.168.4.1}
  swarm:pools: # nodes manager-1 to manager-3, at 192.168.4.30 to .32
    manager: {role: manager, count: 3, memory: 1, id: 4100, ip: 30, hosts: [pve01, pve02, pve03]}
  swarm:os:
    dns: {servers: [192.168.2.4]}
  swarm:docker:
    daemon: {insecure-registries: ['192.168.2.20:5000'], registry-mirrors: ['http://192.168.2.20:5000']}
  swarm:guards:
    volumeLoss: false # a rebuild that deletes a service's volume requires `up --allow-data-loss NODE`
  swarm:cluster:
    keepOldVersions: 1 # old versions to keep of each secret and config, for `stacks rollback`
  swarm:stacks:
    web: {readAs: compose} # deploys stacks/web/compose.yaml; `proxmox-swarm stacks add` lists shipped stacks
