"""The arguments of ``SwarmCluster``: the settings, with their keys in snake_case.

Each class is a ``TypedDict``, so ``ImageArgs(size=3, ...)`` and ``{"size": 3, ...}`` are the same value. None omits a key.
This file is generated from ``settings/schema/`` by ``components/arguments/generate.py``. Do not edit it.
"""

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Literal, Required, TypedDict

from pulumi import Input

__all__ = [
    "AccessArgs",
    "AllowArgs",
    "AptCacheArgs",
    "BackupArgs",
    "DeadlinesArgs",
    "DnsArgs",
    "DockerArgs",
    "DockerStackArgs",
    "ExemptArgs",
    "ExistingHostArgs",
    "FirewallArgs",
    "GuardsArgs",
    "HaArgs",
    "HooksArgs",
    "ImageArgs",
    "LabelRuleArgs",
    "LdapArgs",
    "ManagerQuorumArgs",
    "NetworkArgs",
    "NetworkMountArgs",
    "NodeArgs",
    "OsArgs",
    "OverlayArgs",
    "PolicyArgs",
    "PoolArgs",
    "ProxmoxArgs",
    "ProxmoxHostArgs",
    "RegistryArgs",
    "RepositoryArgs",
    "RollingArgs",
    "RotateArgs",
    "SecretSourceArgs",
    "SharedVolumeArgs",
    "StartupArgs",
    "SwarmClusterArgs",
    "SwarmSettingsArgs",
    "VirtualIpArgs",
    "WorkerPoolArgs",
]


class LdapArgs(TypedDict, total=False):
    """Lets users log in to the nodes with their [accounts from an LDAP
    directory](host-features.md#accounts-from-ldap).
    """

    uris: Required[Sequence[str]]
    """The LDAP servers, in the order in which the nodes try them."""
    start_tls: bool | None
    """Encrypts connections to `ldap://` servers (port 389) with StartTLS."""
    ca: str | None
    """The PEM file of the certificate authority that signed the certificates of the LDAP servers."""
    base: Required[str]
    """The search base, which contains the users (`posixAccount`) and groups (`posixGroup`)."""
    schema: Literal["rfc2307", "rfc2307bis"] | None
    """The LDAP schema. Groups list their members in `memberUid` with `rfc2307`, and in `member` with `rfc2307bis`."""
    bind: str | None
    """The distinguished name of the account that the nodes use to read the directory."""
    password: str | None
    """The name of the secret that contains the password of the `bind` account."""
    login: Required[Sequence[str]]
    """The groups whose members can log in."""
    sudo: Sequence[str] | None
    """The groups whose members can use `sudo` with their own password. Each must also be listed in `login`."""
    ssh: Required[Sequence[Literal["publickey", "password"]]]
    """The SSH authentication methods for LDAP users: `publickey` (with the `sshPublicKey` attribute), `password`, or
    both.
    """


class AccessArgs(TypedDict, total=False):
    """The accounts and SSH keys that can log in to the nodes."""

    user: str | None
    """The name of the account on every node. The account has sudo without a password, and cannot log in with a
    password.
    """
    keys: Input[Sequence[Input[str]]] | None
    """The SSH public keys that can log in. `up` adds and revokes keys on running nodes."""
    ldap: LdapArgs | None
    """Logins with accounts from an LDAP directory."""


class BackupArgs(TypedDict, total=False):
    """[Scheduled backups](disaster-recovery.md#back-up-on-a-schedule) of the swarm, the Pulumi state and the
    project. Run `proxmox-swarm backup-timer` to install the timer.
    """

    folder: Required[str]
    """The folder for the backups, on the computer that runs the timer. Choose storage that survives the loss of that
    computer.
    """
    schedule: str | None
    """How often a backup is made. Weekly backups run on Sundays."""
    at: str | None
    """The local time of day at which the backup starts. Hourly backups use only the minutes."""
    keep: int | None
    """The number of backups to keep in the folder."""
    max_age: str | None
    """The maximum age of the last backup. `status` warns if the last backup is older."""


class LabelRuleArgs(TypedDict, total=False):
    """A [label rule](labels.md), declared under a pool or a node. Each run reads a fact from the node and sets the
    label's value from it.
    """

    fact: Required[Literal["architecture", "cpus", "memory", "gpus", "gpuVendor", "data"]]
    """The fact to read from the node."""
    at_least: float | str | None
    """The minimum at which the label is `true` instead of `false`: a count for `cpus` and `gpus`, or a nominal size
    in GiB for `memory`. The fact `memory` requires this key.
    """
    vendor: Literal["nvidia", "amd", "intel"] | None
    """Counts only the GPUs of this vendor. This key applies only to the fact `gpus`."""
    path: str | None
    """The path that the fact `data` checks, and requires. The label is `true` if the path is a file or a non-empty
    folder.
    """


class HooksArgs(TypedDict, total=False):
    """Your own shell commands, declared under `cluster`, a pool or a node. They run as root on the node, with the
    variables `NODE_NAME` and `NODE_ADDRESS` set. A hook runs again when its commands or variables change.
    """

    before_join: str | None
    """Commands that run before the node joins the swarm. If they fail, the node does not join."""
    after_join: str | None
    """Commands that run after the node has joined the swarm."""
    after_up: str | None
    """Commands that run at the end of each `up` that joins a node or changes a service."""
    timeout: str | None
    """The timeout for each hook."""
    before_leave: str | None
    """Commands that run before the node is removed or rebuilt, if the node is reachable."""
    secrets: Mapping[str, str] | None
    """Environment variables for the commands, each set to the value of the named secret."""
    env: Mapping[str, Input[str]] | None
    """Environment variables for the commands, with plain text values."""
    local: bool | None
    """Runs the commands in the project folder on the computer that runs `up`, instead of on the node. Credentials in
    your shell's environment are not passed to the commands.
    """


class _Member(TypedDict, total=False):
    """The keys that pools, VMs and existing hosts share."""

    availability: Literal["active", "pause", "drain"] | None
    """The scheduling state of the node. `active` accepts new tasks, `pause` accepts none, and `drain` also moves
    running tasks to other nodes.
    """
    labels: Mapping[str, str] | None
    """The node labels, for placement constraints. The labels of `pools.default`, the node's pool and the node are
    merged, and later ones take precedence.
    """
    label_rules: Mapping[str, LabelRuleArgs] | None
    """Rules that set labels from facts about the node. They are merged like `labels`, and an entry in `labels`
    overrides the rule of the same name.
    """
    hooks: HooksArgs | None
    """Your own shell commands, which run when the node joins or leaves the swarm."""
    user: str | None
    """The SSH account on an existing host. It must be `root` or have sudo without a password. VMs always use
    `access.user`.
    """
    port: int | None
    """The SSH port of an existing host. VMs always use port 22."""
    may_be_offline: bool | None
    """Allows a worker on an existing host to be offline. `up` then skips the worker, and a later `up` applies its
    changes.
    """


class ExistingHostArgs(_Member, total=False):
    """A node with an `address` runs on an existing host, which is any Linux computer that you can reach by SSH. The
    node inherits the keys below from its pool, and ignores the pool's keys for VMs.
    """

    role: Literal["manager", "worker"] | None
    """The role of the node in the swarm. A change promotes or demotes the node in place."""
    pool: str | None
    """The pool from which the node inherits its settings."""
    address: Required[str]
    """The IPv4 address or DNS name of the host, used for both SSH and swarm traffic."""
    host_key: Required[Input[str]]
    """The public SSH host key of the host. The connection is refused if the host presents a different key."""


class AllowArgs(TypedDict, total=False):
    """Each list entry opens ports to a set of source addresses."""

    ports: Required[Sequence[int | str]]
    """The ports to open, either published by services or used by the node itself. The default protocol is TCP."""
    from_: Sequence[str] | None
    """The addresses and subnets that can connect to the ports."""


class FirewallArgs(TypedDict, total=False):
    """A [firewall](host-features.md#firewall) on every node. It drops traffic from outside the swarm, also to
    published ports, unless a key below allows it.
    """

    allow: Sequence[AllowArgs] | None
    """The ports that are open."""
    ssh: Sequence[str] | None
    """The addresses and subnets that can connect by SSH and ping the nodes. `up` rolls back rules that would block
    its own SSH connection.
    """
    proxmox: bool | None
    """Also applies the rules in the Proxmox VE firewall of each VM. This is not supported for imported VMs."""


class SharedVolumeArgs(TypedDict, total=False):
    """A GlusterFS volume for [shared files](volumes.md#shared-files). Three nodes each store a copy, so the files
    survive the loss of one node.
    """

    nodes: Required[Sequence[str]]
    """The three nodes that store a copy on their data disks. All volumes must use the same three nodes."""
    path: Required[str]
    """The mount point of the volume on every node."""


class ImageArgs(TypedDict, total=False):
    """The cloud image from which the boot disk of every VM is created. A different image rebuilds the VMs, one after
    another.
    """

    url: Required[str]
    """The URL from which each Proxmox VE host downloads the image. Use a dated URL, because the file behind a
    `latest` URL changes.
    """
    sha512: Required[str]
    """The SHA-512 checksum of the image. Proxmox VE verifies it after the download."""
    format: Literal["qcow2", "raw"] | None
    """The disk format of the image, required if the file name ends in `.img`. Ubuntu's `.img` files are qcow2."""
    size: Required[int]
    """The virtual size of the image in GiB, rounded up, as `qemu-img info` shows it. Every boot disk must be at
    least this large.
    """


class ProxmoxHostArgs(TypedDict, total=False):
    """A Proxmox VE host. `<host>` is its node name in Proxmox VE."""

    datastore: Required[str]
    """The default Proxmox VE storage for the disks of VMs on this host. A change rebuilds the VMs that do not set
    their own `datastore`.
    """
    datastores: Sequence[str] | None
    """Additional storages of this host that nodes can use as `datastore` or `dataDatastore`."""
    images: str | None
    """The storage to which the cloud image is downloaded. Its content types must include `import`."""
    snippets: str | None
    """The storage for the first-boot (cloud-init) files of the VMs. Its content types must include `snippets`."""
    ssh: str | None
    """The SSH address of the host, used to upload first-boot files. Append `:port` if the port is not 22."""


class ProxmoxArgs(TypedDict, total=False):
    """The Proxmox VE cluster that runs the VMs. A stack that has only existing hosts can omit this section."""

    endpoints: Required[Sequence[str]]
    """The URLs of the Proxmox VE API, one for each host. The first URL that responds is used."""
    hosts: Required[Mapping[str, ProxmoxHostArgs]]
    """The Proxmox VE hosts that can run nodes."""
    image: Required[ImageArgs]
    """The cloud image for the boot disks."""
    parallel: int | None
    """The number of VMs that are created at the same time on one host. Too many parallel tasks cause lock timeouts
    in Proxmox VE.
    """
    resource_pool: str | None
    """The Proxmox VE resource pool to which the VMs are added. The pool must already exist."""
    link: str | None
    """A URL that is added to the notes of each new VM, such as a link to the repository with these settings."""
    mac_seed: str | None
    """A seed for the generated MAC addresses, which keeps them unique if two stacks on one network use the same VM
    IDs. `setup` writes a seed for a new stack. A change rebuilds every VM.
    """
    insecure: bool | None
    """Skips the verification of the API's TLS certificate. It is safer to set `SSL_CERT_FILE` to the CA certificate
    instead.
    """
    protect: bool | None
    """Requires a confirmation before a VM or data disk is deleted. Rebuilds do not need this confirmation."""


class NetworkArgs(TypedDict, total=False):
    """A network that VMs are attached to. Pools and nodes refer to it by the name `<network>`."""

    subnet: Required[str]
    """The IPv4 subnet of the network, in CIDR notation."""
    vlan: int | None
    """The VLAN tag of the VMs' network interfaces. The bridge must be VLAN-aware."""
    gateway: str | None
    """The default gateway of the VMs. Only one of a node's networks can have a gateway. A change restarts the VMs."""
    bridge: str | None
    """The Proxmox VE bridge to which the VMs' network interfaces are attached."""
    mtu: int | None
    """The MTU of the VMs' network interfaces, in bytes. A change restarts the VMs."""


class HaArgs(TypedDict, total=False):
    """Proxmox VE high availability (HA), declared under a pool or a node; `ha: {}` enables it with the defaults. If
    the VM's host fails, Proxmox VE starts the VM on another host, and moves it back when its host returns. Every
    host needs access to the VM's disks (a replicated boot disk is enough) and to its first-boot file
    (`snippets`). On Proxmox VE 9, managers are kept on separate hosts if there are more hosts than managers. With
    HA, a host that loses contact with the other hosts reboots itself.
    """

    state: Literal["started", "ignored"] | None
    """The HA state to request. With `ignored`, HA does not act on the VM, so that you can manage it manually for a
    while.
    """
    group: str | None
    """The HA group of the VM, **required** on Proxmox VE 8. On Proxmox VE 9, `up` creates HA rules instead."""
    max_restart: int | None
    """The number of times that HA retries a failed start on the same host."""
    max_relocate: int | None
    """The number of other hosts that HA tries after the retries on the same host have failed."""


class StartupArgs(TypedDict, total=False):
    """The order in which a Proxmox VE host starts and stops the VM when the host boots or shuts down, declared under
    a pool or a node. It has no effect on imported VMs or on VMs with `ha`.
    """

    order: Required[int]
    """The position of the VM in the start order. VMs with lower numbers start first and stop last."""
    up: int | None
    """The delay in seconds between the start of this VM and the start of the next guest."""
    down: int | None
    """The timeout in seconds for the shutdown of this VM."""


class _Vm(_Member, total=False):
    """The defaults for all nodes. Every other pool inherits these keys, and so does a node that names no pool."""

    cpu: int | None
    """The number of virtual CPUs. A change restarts the VM."""
    cpu_type: str | None
    """The Proxmox VE CPU type; `host` passes the host's CPU through. MongoDB and many AI images need `x86-64-v3`,
    which requires Intel Haswell, AMD Zen or newer. A change restarts the VM. An imported VM keeps its CPU type.
    """
    memory: float | str | None
    """The memory of the VM in GiB. A change restarts the VM."""
    boot: float | str | None
    """The size of the boot disk in GiB, at least `proxmox.image.size`. The disk can only grow, and a change restarts
    the VM.
    """
    networks: Sequence[str] | None
    """The networks to which the VM is attached, in order. The first network carries SSH and swarm traffic, and
    provides the advertise address. A change rebuilds the VM.
    """
    ha: HaArgs | None
    """Proxmox VE high availability, which restarts the VM on another host if its host fails."""
    startup: StartupArgs | None
    """The order in which the Proxmox VE host starts and stops the VM."""
    pci: Sequence[str] | None
    """The PCI [devices](devices.md) to pass through to the VM, such as a GPU, by the names of their Proxmox VE
    resource mappings. A change restarts the VM.
    """
    usb: Sequence[str] | None
    """The USB [devices](devices.md) to pass through to the VM, by the names of their Proxmox VE resource mappings.
    They are attached without a restart.
    """
    datastore: str | None
    """The Proxmox VE storage for the VM's disks. A change rebuilds the VM."""
    data: float | str | None
    """The size in GiB of a data disk, which stores Docker's volumes and survives when the VM is rebuilt. You can add
    or enlarge the disk later. **A change to 0 deletes the disk** and rebuilds the VM.
    """
    data_mount: str | None
    """The mount point of the data disk."""
    data_datastore: str | None
    """The Proxmox VE storage for the data disk. An existing disk cannot be moved: delete it with `data: 0`, then
    declare a new disk.
    """


class _Pool(_Vm, total=False):
    """Settings that a group of nodes shares. A node can override any inherited key. A pool with `count` also
    declares its nodes, so `nodes` needs an entry only for a node that differs from the others.
    """

    count: int | None
    """The number of nodes that the pool declares, named `<pool>-1` to `<pool>-<count>`. Lowering the number removes
    the last nodes.
    """
    without: Sequence[int] | None
    """The node numbers to skip. Use this key to remove a node other than the last."""
    id: int | None
    """The VM ID of `<pool>-1`. The following nodes get consecutive IDs."""
    ip: int | None
    """The last octet of the address of `<pool>-1`. The following nodes get consecutive addresses."""
    hosts: Sequence[str] | None
    """The Proxmox VE hosts to which the nodes are assigned, round-robin. A change rebuilds every node that it
    assigns to a different host. To add a host without moving nodes, list one host per node: `[pve01, pve02,
    pve01, pve03]`.
    """


class NodeArgs(_Vm, total=False):
    """A node that runs in a VM. `<node>` is its host name, and its name in Proxmox VE and in the swarm."""

    role: Literal["manager", "worker"] | None
    """The role of the node in the swarm. A change promotes or demotes the node in place."""
    pool: str | None
    """The pool from which the node inherits its settings."""
    host: str | None
    """The Proxmox VE host that runs the VM. A change rebuilds the VM on the new host."""
    id: int | None
    """The ID of the VM in Proxmox VE."""
    ip: int | Mapping[str, int | str] | None
    """The last octet of the node's address on all its networks, or a mapping from each network to a last octet or a
    full address. A change rebuilds the VM.
    """
    data_id: int | None
    """The ID of the holder VM, which owns the data disk. The holder VM never starts, and is kept when the node is
    rebuilt.
    """
    macs: Mapping[str, str] | None
    """Fixed MAC addresses for the VM's network interfaces, by network name."""
    generation: int | None
    """A counter that you increase to rebuild the VM from the image. A rebuild deletes Docker's volumes, unless they
    are on a data disk.
    """
    renamed_from: str | None
    """The previous name of the node. With this key, a [renamed node](nodes.md#rename-a-node) keeps its VM and its
    data.
    """
    host_key: Input[str] | None
    """The public SSH host key of an existing VM. Set it to [import](import.md) that VM instead of creating a new
    one.
    """
    discard: Sequence[str] | None
    """The additional disks of an imported VM that a rebuild may delete. The rebuild is refused if the VM has a disk
    that is neither its boot disk nor listed here.
    """


class NetworkMountArgs(TypedDict, total=False):
    """Each list entry is a network file system that every node mounts. Services use it as a bind mount, such as
    `volumes: [/mnt/media:/media]`. While the file server is offline, only the containers that use the mount wait
    for it.
    """

    source: Required[str]
    """The server and path to mount: `nas:/export` for NFS, `server:/volume` for GlusterFS, or `monitor1,monitor2:/`
    for CephFS.
    """
    path: Required[str]
    """The mount point on the nodes."""
    type: Literal["nfs", "nfs4", "glusterfs", "ceph"] | None
    """The file system type. `nfs` uses the newest NFS version that both the node and the server support."""
    options: str | None
    """The mount options, in the format of `/etc/fstab`."""
    user: str | None
    """The CephFS user name without `client.`, required for `type: ceph`. To create the user `swarm`, run `ceph fs
    authorize cephfs client.swarm / rw`.
    """
    secret: str | None
    """The name of the secret that contains the key of the CephFS user, required for `type: ceph`."""


class ExemptArgs(TypedDict, total=False):
    """Each list entry exempts a service or a node from one policy rule."""

    rule: Required[str]
    """The name of the policy rule."""
    service: str | None
    """The full name of the exempt service, in the form `STACK_SERVICE`."""
    node: str | None
    """The name of the exempt node, for a rule about nodes."""
    reason: Required[str]
    """The reason for the exception, as free text."""


class PolicyArgs(TypedDict, total=False):
    """Rules that every preview checks. Set each rule to `off`, to `advise` (a violation prints a warning) or to
    `refuse` (a violation stops the run).
    """

    managers_spread: str | None
    """Managers must be spread evenly across the Proxmox VE hosts."""
    managers_protected: str | None
    """`proxmox.protect` must be `true`, so that managers are protected from deletion."""
    images_pinned: str | None
    """Every image must have a digest, or a tag other than `latest`."""
    privileged: str | None
    """Services must not add Linux capabilities to Docker's default set."""
    host_network: str | None
    """Services must not use the `host` network."""
    docker_socket: str | None
    """Services must not mount the Docker socket, or a folder that contains it."""
    limits: str | None
    """Every service must have a memory limit."""
    published_ports: str | None
    """Services must not publish ports other than 80, 443 and `cluster.virtualIp.port`."""
    exceptions: Sequence[ExemptArgs] | None
    """The services and nodes that are exempt from a rule."""


class DnsArgs(TypedDict, total=False):
    """The DNS configuration of the nodes."""

    servers: Required[Sequence[str]]
    """The IP addresses of one to three name servers, in the order in which the nodes query them."""
    search: Sequence[str] | None
    """The search domains, which are appended to short host names."""


class AptCacheArgs(TypedDict, total=False):
    """A caching proxy from which the nodes download APT packages."""

    url: Required[str]
    """The URL of the proxy."""


class OsArgs(TypedDict, total=False):
    """The operating system settings of every node. A change is applied in place and rebuilds no VM."""

    dns: DnsArgs | None
    """The name servers and search domains of the nodes."""
    apt_cache: AptCacheArgs | None
    """A caching proxy for APT packages."""
    sysctl: Mapping[str, int | str] | None
    """The kernel parameters to set. A parameter that you remove keeps its value until the node reboots."""
    modules: Sequence[str] | None
    """The kernel modules to load. A module that you remove stays loaded until the node reboots."""
    update_window: str | None
    """The maintenance window in which `proxmox-swarm update` may start to update a node, such as `Sat,Sun
    02:00-05:00 Europe/Berlin`. The days and the time zone are optional.
    """
    firewall: FirewallArgs | None
    """A firewall on every node. Without it, all ports are open."""
    mounts: Sequence[NetworkMountArgs] | None
    """The network file systems that every node mounts."""


class RepositoryArgs(TypedDict, total=False):
    """A mirror of Docker's package repository. A change restarts nothing."""

    url: Required[str]
    """The URL that replaces `https://download.docker.com/linux`. Each node appends `/debian`, `/ubuntu` or `/rhel`."""
    key: Input[str] | None
    """The OpenPGP public key of a mirror that signs packages with its own key. Write the output of `gpg --armor
    --export` as a YAML block (`key: |`).
    """


class DockerArgs(TypedDict, total=False):
    """The Docker Engine on every node."""

    daemon: Mapping[str, Any] | None
    """Keys for `daemon.json`, merged with the defaults: the `json-file` log driver with 3 files of 100m, and the
    `overlay2` storage driver. Keys that would break a swarm, such as `live-restore`, are rejected. If a change
    requires a restart of Docker, each node is drained first.
    """
    version: str | None
    """The Docker Engine version to install from Docker's repository, if the image does not include Docker. System
    updates do not change the version. A higher version [upgrades the engines](nodes.md#upgrade-docker-engine),
    workers first.
    """
    repository: RepositoryArgs | None
    """A mirror to install Docker from."""
    prune: str | None
    """How often each node removes [unused images](host-features.md#remove-unused-images) that are older than a week."""


class RotateArgs(TypedDict, total=False):
    """A counter for each credential of the swarm. Increase a counter to rotate the credential once; a lower number
    is refused. Nodes stay in the swarm during a rotation.
    """

    worker: int | None
    """Rotates the join token for workers."""
    manager: int | None
    """Rotates the join token for managers."""
    ca: int | None
    """Rotates the root CA, which gives every node a new certificate and changes both join tokens. Every node must be
    online.
    """
    unlock_key: int | None
    """Rotates the key that unlocks the managers if `cluster.autolock` is enabled."""


class VirtualIpArgs(TypedDict, total=False):
    """A virtual IP address through which clients reach the swarm. keepalived (VRRP) assigns the address to one
    healthy manager.
    """

    address: Required[str]
    """The virtual IP address, which must be a free address on the managers' first network. If the manager that has
    it fails, another manager takes it over within seconds.
    """
    port: int | None
    """A port that must accept connections on a manager before that manager can have the address, such as the port of
    your reverse proxy.
    """


class SwarmSettingsArgs(TypedDict, total=False):
    """The settings of the swarm itself. `addressPool`, `subnetSize`, `dataPathPort` and `dataPath` are fixed when
    the swarm is created, and the preview refuses to change them.
    """

    address_pool: str | Sequence[str] | None
    """The IPv4 subnet, or list of subnets, from which overlay networks get their subnets. Choose a range that none
    of your LANs uses.
    """
    subnet_size: int | None
    """The prefix length of the subnet that each overlay network gets from `addressPool`."""
    data_path_port: int | None
    """The UDP port for overlay network (VXLAN) traffic."""
    data_path: str | None
    """The name of the network that carries overlay traffic. A node's address on this network is set when the node
    joins the swarm.
    """
    election_tick: int | None
    """The number of Raft ticks without a heartbeat after which an election starts. Docker stores this value, but
    still uses 10.
    """
    heartbeat_tick: int | None
    """The number of Raft ticks between two heartbeats of the leader. Docker stores this value, but still uses 1."""
    snapshot_interval: int | None
    """The number of Raft log entries between two snapshots."""
    keep_old_snapshots: int | None
    """The number of Raft snapshots to keep in addition to the current snapshot."""
    keep_old_versions: int | None
    """The number of previous versions of each secret and config to keep in the swarm, for `proxmox-swarm stacks
    rollback`.
    """
    task_history: int | None
    """The number of finished tasks to keep for each replica."""
    certificate_expiry: str | None
    """The validity period of node certificates. Docker renews each certificate before it expires."""
    dispatcher_heartbeat: str | None
    """The interval at which each node sends a heartbeat to the managers. A node counts as down after about three
    missed heartbeats.
    """
    labels: Mapping[str, str] | None
    """The labels of the swarm itself. If this key is set, all other labels of the swarm are removed."""
    autolock: bool | None
    """Encrypts the managers' keys at rest. **After a restart, a manager stays locked** until you run [`proxmox-swarm
    unlock`](operations.md#autolock).
    """
    hooks: HooksArgs | None
    """Hooks for every node, in addition to the node's own hooks. `afterUp` runs only once, for the first manager."""
    virtual_ip: VirtualIpArgs | None
    """A virtual IP address that moves to a healthy manager."""
    backup: BackupArgs | None
    """Scheduled backups of the swarm, the Pulumi state and the project."""
    rotate: RotateArgs | None
    """Counters that rotate the join tokens, the root CA and the unlock key."""
    undeclared: str | None
    """The action for swarm nodes that this stack does not manage. `report` only lists them, and `remove` removes the
    nodes that a preview has listed.
    """
    adopt: str | None
    """The ID of a swarm that the stack's existing hosts already belong to. The first `up` takes over that swarm.
    Without this key, `up` refuses hosts that are in a swarm.
    """


class DeadlinesArgs(TypedDict, total=False):
    """The timeouts of the steps that `up` waits for. A step that takes longer fails with an error."""

    boot: str | None
    """The timeout for SSH and Docker to respond after a VM starts."""
    join: str | None
    """The timeout for a node to join the swarm and become ready."""
    drain: str | None
    """The timeout for a drained node's tasks to stop, and for their services to converge on other nodes."""
    role: str | None
    """The timeout for the promotion or demotion of a node."""
    deploy: str | None
    """The timeout for a service to converge to its declared state."""
    rotation: str | None
    """The timeout for all nodes to get a certificate from the new CA after a rotation."""


class RollingArgs(TypedDict, total=False):
    """The pace at which rebuilds, VM restarts and Docker restarts are applied to the nodes."""

    max_unavailable: int | None
    """The number of workers that can be unavailable at the same time, with at most `proxmox.parallel` on one Proxmox
    VE host. It cannot exceed the number of workers. Managers are always changed one at a time.
    """


class GuardsArgs(TypedDict, total=False):
    """Each key turns off a safety check, for a risk that you accept."""

    even_managers: bool | None
    """Allows an even number of managers. An even number tolerates no more failures than the next lower odd number."""
    fewer_managers: bool | None
    """Allows one run to lower the number of managers by removing or demoting a majority of them. `up` still removes
    them one at a time.
    """
    managers_on_one_host: bool | None
    """Allows so many managers on one Proxmox VE host that the swarm loses its quorum if that host fails. It also
    allows several GlusterFS copies per host.
    """
    overlapping_address_pool: bool | None
    """Allows `cluster.addressPool` to overlap a network of the nodes, which can be the case in an imported swarm."""
    volume_loss: bool | None
    """Allows a rebuild to delete the named volumes of deployed services. The plan lists them in any case. If false,
    as in new stack files, the rebuild requires `up --allow-data-loss NODE`, as it always does for other data.
    """


class OverlayArgs(TypedDict, total=False):
    """An overlay network that Docker stacks share. A Compose file refers to it with `external: true`. The name
    `ingress` configures the network of the routing mesh. Any change recreates the network and the services that
    use it.
    """

    attachable: bool | None
    """Allows standalone containers to attach to the network."""
    encrypted: bool | None
    """Encrypts the network's traffic between nodes with IPsec. Every node needs Docker 29.8.2 or newer, and IP
    protocol 50 (ESP) must be open between the nodes.
    """
    internal: bool | None
    """Blocks connections from the network to external addresses."""
    subnet: str | None
    """The IPv4 subnet of the network."""
    gateway: str | None
    """The gateway address of the network. This key requires `subnet`."""
    mtu: int | None
    """The MTU in bytes of the underlying network between the nodes. The MTU of the overlay itself is 50 bytes lower."""
    labels: Mapping[str, str] | None
    """The labels of the network."""


class SecretSourceArgs(TypedDict, total=False):
    """A secret whose value is generated, or is printed by a command. To store your own value instead, use
    [`proxmox-swarm secret set`](secrets.md).
    """

    generate: int | None
    """Generates a random value once and stores it, encrypted, in the Pulumi state. Increase the number to generate a
    new value.
    """
    command: Sequence[str] | None
    """A program that prints the value, followed by its arguments, as an alternative to `generate`. `up` runs the
    program in the project folder, without a shell.
    """
    timeout: str | None
    """The timeout for `command`."""


class RegistryArgs(TypedDict, total=False):
    """The credentials that nodes use to pull images from the registry `<host>`. Use `docker.io` for Docker Hub."""

    username: Required[str]
    """The user name for the registry."""
    password: Required[str]
    """The name of the secret that contains the password or access token."""


class DockerStackArgs(TypedDict, total=False):
    """A Docker stack to deploy from a Compose file. Only the stacks listed here are deployed. If you delete an
    entry, `up` removes that stack from the swarm.
    """

    file: str | Path | None
    """The path of the Compose file, relative to the project."""
    files: Sequence[str | Path] | None
    """Several Compose files to use instead of `file`, each merged over the earlier ones. Relative paths in all files
    start from the folder of the first file.
    """
    after: Sequence[str] | None
    """The Docker stacks that must be running before this stack is deployed."""
    env: Mapping[str, Input[str]] | None
    """The values of the variables in the Compose file."""
    env_file: str | Path | Sequence[str | Path] | None
    """One or more files with values for the variables in the Compose file. Values in `env` take precedence."""
    profiles: Sequence[str] | None
    """The Compose profiles to enable. Services with these profiles are deployed in addition to the services without
    a profile.
    """
    read_as: Literal["compose", "stack"] | None
    """Whether the files are read like `docker compose` or like `docker stack deploy`, [where the two
    differ](compose.md#two-readings). Changing it can change the passwords of a running application.
    """
    data_folders: str | Path | Sequence[str | Path] | None
    """The mounted relative folders that are [stored on a node](compose.md#data-folders), even if the project has
    files in them.
    """
    timeout: str | None
    """The timeout for each service of the stack to converge to its declared state."""
    remove_volumes: bool | None
    """Deletes the stack's named volumes when the stack is removed."""
    renamed_from: str | None
    """The original name of a renamed stack. The volumes keep that name and their data, so do not remove this key
    later.
    """


class PoolArgs(_Pool, total=False):
    """A pool of either role, or the defaults of all nodes."""

    role: Literal["manager", "worker"] | None
    """The role of the node in the swarm. A change promotes or demotes the node in place."""


class ManagerQuorumArgs(_Pool, total=False):
    """The managers: a pool with the role `manager`."""

    name: str | None
    """The name of the pool, `manager` by default. Its nodes are named `<name>-1` to `<name>-<count>`."""


class WorkerPoolArgs(_Pool, total=False):
    """A pool with the role `worker`."""


class SwarmClusterArgs(TypedDict, total=False):
    """Everything that a cluster declares."""

    managers: ManagerQuorumArgs | None
    """The managers."""
    worker_pools: Mapping[str, WorkerPoolArgs] | None
    """The pools of workers, by name."""
    proxmox: ProxmoxArgs | None
    """The Proxmox VE cluster that runs the VMs. A stack that has only existing hosts can omit this section."""
    networks: Mapping[str, NetworkArgs] | None
    """A network that VMs are attached to. Pools and nodes refer to it by the name `<network>`."""
    pools: Mapping[str, PoolArgs] | None
    """The defaults of all nodes, named `default`, and any other pools."""
    nodes: Mapping[str, NodeArgs | ExistingHostArgs] | None
    """Single VMs and existing hosts, by name."""
    access: AccessArgs | None
    """The accounts and SSH keys that can log in to the nodes."""
    os: OsArgs | None
    """The operating system settings of every node. A change is applied in place and rebuilds no VM."""
    docker: DockerArgs | None
    """The Docker Engine on every node."""
    cluster: SwarmSettingsArgs | None
    """The settings of the swarm itself. `addressPool`, `subnetSize`, `dataPathPort` and `dataPath` are fixed when
    the swarm is created, and the preview refuses to change them.
    """
    deadlines: DeadlinesArgs | None
    """The timeouts of the steps that `up` waits for. A step that takes longer fails with an error."""
    rolling: RollingArgs | None
    """The pace at which rebuilds, VM restarts and Docker restarts are applied to the nodes."""
    guards: GuardsArgs | None
    """Each key turns off a safety check, for a risk that you accept."""
    policy: PolicyArgs | None
    """Rules that every preview checks. Set each rule to `off`, to `advise` (a violation prints a warning) or to
    `refuse` (a violation stops the run).
    """
    glusterfs: Mapping[str, SharedVolumeArgs] | None
    """A GlusterFS volume for [shared files](volumes.md#shared-files). Three nodes each store a copy, so the files
    survive the loss of one node.
    """
    overlays: Mapping[str, OverlayArgs] | None
    """An overlay network that Docker stacks share. A Compose file refers to it with `external: true`. The name
    `ingress` configures the network of the routing mesh. Any change recreates the network and the services that
    use it.
    """
    secrets: Mapping[str, Input[str] | SecretSourceArgs] | None
    """The value or the source of each secret, by name."""
    registries: Mapping[str, RegistryArgs] | None
    """The credentials that nodes use to pull images from the registry `<host>`. Use `docker.io` for Docker Hub."""
    stacks: Mapping[str, DockerStackArgs] | None
    """A Docker stack to deploy from a Compose file. Only the stacks listed here are deployed. If you delete an
    entry, `up` removes that stack from the swarm.
    """
    include: Sequence[str | Path] | None
    """YAML files with more settings. The arguments take precedence."""
