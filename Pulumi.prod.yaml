# Settings for production: a cluster of seven nodes. Replace the example names, hosts and addresses with your own.
#
# For all keys and their defaults, see docs/settings.md. For the first steps on a real Proxmox VE, see docs/install.md.
# Credentials come from the environment, never from this file. Set PROXMOX_VE_API_TOKEN and, to upload snippets over SSH,
# PROXMOX_VE_SSH_USERNAME and PROXMOX_VE_SSH_AGENT=true (without it, the agent at SSH_AUTH_SOCK is not used).
# Keep the `swarm:` prefix on every top-level key and add no empty lines, so that `pulumi config set` changes only one line.
config:
  swarm:proxmox:
    endpoints: ['https://pve01:8006', 'https://pve02:8006', 'https://pve03:8006'] # the first reachable endpoint is used
    hosts: # VM disks go to `datastore`; the image and snippets go to `local` unless you set `images` and `snippets`
      pve01: {datastore: tank}
      pve02: {datastore: local-lvm} # this host has no space on ZFS
      pve03: {datastore: tank}
    # Set url and sha512 to an image from a dated directory of cloud.debian.org/images/cloud/trixie/. Do not use `latest`,
    # whose content changes; dated directories are kept for a few months only. To get the digest, run
    # `curl -s <directory>/SHA512SUMS | grep genericcloud-amd64`. `size` is the virtual size in GiB, from `qemu-img info`.
    image:
      url: https://cloud.debian.org/images/cloud/trixie/20260914-2601/debian-13-genericcloud-amd64-20260914-2601.qcow2
      sha512: 95e110dfcdbd0ed8a82a75ed9579802f9950cabf51a810dcc6388e81bc778188713878b9f28d583a0ea602fbf48b35996ae9ad37f584166d8fbd6489df248f53
      size: 3
    parallel: 2 # VMs created at once on each host; more cause lock timeouts in Proxmox VE
    protect: true # prevents the deletion of VMs and data disks; rolling replacement still works
  # The networks use the VLAN-aware bridge vmbr0. A node has the same last octet on each of its networks.
  swarm:networks:
    main: {vlan: 4, subnet: 192.168.4.0/24, gateway: 192.168.4.1} # management, application and swarm traffic
    storage: {vlan: 12, subnet: 192.168.12.0/24} # replication traffic; not routed, because it has no gateway
  # Every pool inherits from `default`, and a node can override any of these keys. Memory and disk sizes are in GiB.
  # A new image rebuilds every node, which deletes the volumes of nodes without `data`. Give each node that stores data a
  # data disk, and set guards.volumeLoss to false, so that `up` refuses to delete a volume that is in use.
  swarm:pools:
    default: {role: worker, cpu: 4, memory: 8, boot: 30, networks: [main, storage]} # SSH and the swarm use the first network
    app: {role: manager, boot: 50} # managers that also run applications
    infra: {labels: {storage: ssd}} # databases and storage services; label values are strings
    mgmt: {memory: 6} # Portainer and other web interfaces
  # Each key is the node's host name. A majority of the managers must not run on the same Proxmox VE host.
  swarm:nodes:
    docker-app-1: {pool: app, host: pve01, id: 4100, ip: 30} # 192.168.4.30 and 192.168.12.30
    docker-app-2: {pool: app, host: pve02, id: 4101, ip: 31}
    docker-app-3: {pool: app, host: pve03, id: 4102, ip: 32}
    docker-infra-1: {pool: infra, host: pve01, id: 4200, ip: 40, data: 50} # the data disk survives rebuilds; its holder VM has the ID 4700
    docker-infra-2: {pool: infra, host: pve02, id: 4201, ip: 41, data: 100}
    docker-infra-3: {pool: infra, host: pve03, id: 4202, ip: 42, data: 200}
    swarmpit-mgmt: {pool: mgmt, host: pve01, id: 4300, ip: 50, labels: {portainer.data: "true"}} # quoted, because label values are strings
  # The account on every node. It logs in with SSH keys only and has passwordless sudo.
  swarm:access:
    user: ansible
    keys:
      - ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAKYnp5dx6trJn0rTM0UWOuFSqsr5+X12QS2CeTCtPs6 replace by yours # a placeholder without a private key
  # You can change these settings at any time; no VM is replaced.
  swarm:os:
    dns: {servers: [192.168.2.4, 192.168.4.5, 192.168.4.6]}
    aptCache: {url: 'http://apt-cacher.lan:3142'}
  # Merged with the defaults: json-file logs (3 files of 100m) and overlay2. live-restore is rejected, because it breaks a swarm.
  swarm:docker:
    daemon:
      default-address-pools: [{base: 172.20.0.0/16, size: 24}]
      # registry-mirrors: ['http://192.168.4.50:5000'] # all nodes share one Docker Hub rate limit; see docs/shipped-stacks.md#mirror
    prune: weekly # removes images that no container uses
  # The range for the subnets of overlay networks. It cannot change after the swarm is created, and must not overlap any LAN.
  swarm:cluster:
    addressPool: 10.201.0.0/16
  # Overlay networks that several Docker stacks share. Declare them with `external: true` in a Compose file.
  swarm:overlays:
    lemp-overlay: {}
  # Generated secrets are stored encrypted in the Pulumi state. Increase the number to generate a new value.
  # To set a value yourself, run: proxmox-swarm secret set NAME
  swarm:secrets:
    lemp_db_password: {generate: 1}
    lemp_db_root_password: {generate: 1}
  # The Docker stacks to deploy, each from stacks/<name>/compose.yaml. docs/stacks.md has more: portainer, monitoring, traefik, postgres, …
  swarm:stacks:
    storage: {} # MariaDB, on the node that has its volume
    core: {after: [storage]} # PHP
    edge: {after: [core]} # nginx on every node, port 80
