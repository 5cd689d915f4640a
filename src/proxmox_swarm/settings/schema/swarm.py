"""Settings for the operating system, the Docker Engine, the swarm, deadlines, rolling changes and guards."""

from __future__ import annotations

from typing import Any

from proxmox_swarm.settings.daemon import merged
from proxmox_swarm.settings.schema.backup import Backup
from proxmox_swarm.settings.schema.firewall import Firewall
from proxmox_swarm.settings.schema.hook import Hooks
from proxmox_swarm.settings.schema.mount import NetworkMount
from proxmox_swarm.settings.schema.types import (
    DURATION,
    LABELS,
    Address,
    CertificateExpiry,
    Deadline,
    Domain,
    EngineVersion,
    Heartbeat,
    KernelModule,
    KernelParameters,
    Keys,
    Labels,
    Maybe,
    Name,
    RepositoryUrl,
    Schedule,
    SigningKey,
    Subnets,
    SwarmId,
    Undeclared,
    UpdateWindow,
    Url,
    key,
)
from proxmox_swarm.settings.schema.virtual_ip import VirtualIp

ROTATION = "a whole number, 1 or more"


class Dns(Keys):
    """`os.dns`: The DNS configuration of the nodes."""

    servers: list[Address] = key(
        "The IP addresses of one to three name servers, in the order in which the nodes query them.",
        "a list of one to three distinct IP addresses (the glibc resolver uses at most three)",
        example="[192.168.2.4, 192.168.4.5]",
        min_length=1,
        max_length=3,
    )
    search: list[Domain] = key(
        "The search domains, which are appended to short host names.",
        "a list of domain names",
        default=list,
        example="[example.org]",
    )


class AptCache(Keys):
    """`os.aptCache`: A caching proxy from which the nodes download APT packages."""

    url: Url = key("The URL of the proxy.", "an http or https URL", example="http://apt-cacher.example.org:3142")


class Os(Keys):
    """`os`: The operating system settings of every node. A change is applied in place and rebuilds no VM."""

    dns: Maybe[Dns] = key(
        "The name servers and search domains of the nodes.",
        "a mapping with servers and search",
        default=None,
        example="{servers: [192.168.2.4]}",
        otherwise="the name servers of the node's Proxmox VE host",
    )
    apt_cache: Maybe[AptCache] = key(
        "A caching proxy for APT packages.",
        "a mapping with url",
        default=None,
        example="{url: 'http://apt-cacher.example.org:3142'}",
        otherwise="no proxy",
    )
    sysctl: KernelParameters = key(
        "The kernel parameters to set. A parameter that you remove keeps its value until the node reboots.",
        "a mapping of parameter name to a whole number or text, such as {vm.max_map_count: 262144}",
        default=dict,
        example="{vm.max_map_count: 262144}",
    )
    modules: list[KernelModule] = key(
        "The kernel modules to load. A module that you remove stays loaded until the node reboots.",
        "a list of kernel module names",
        default=list,
        example="[wireguard]",
    )
    update_window: Maybe[UpdateWindow] = key(
        "The maintenance window in which `proxmox-swarm update` may start to update a node, such as `Sat,Sun "
        "02:00-05:00 Europe/Berlin`. The days and the time zone are optional.",
        "a time range with optional days and an optional time zone, such as Mon-Fri 22:00-02:00 Europe/Berlin",
        default=None,
        example="Sat,Sun 02:00-05:00",
        otherwise="any time",
    )
    firewall: Maybe[Firewall] = key(
        "A firewall on every node. Without it, all ports are open.",
        "a mapping with allow and ssh",
        default=None,
        example="{allow: [{ports: [80, 443]}]}",
        otherwise="no firewall",
    )
    mounts: list[NetworkMount] = key(
        "The network file systems that every node mounts.",
        "a list of mappings with source, path, type and options",
        default=list,
        example="[{source: 'nas:/export/media', path: /mnt/media}]",
    )


class Repository(Keys):
    """`docker.repository`: A mirror of Docker's package repository. A change restarts nothing."""

    url: RepositoryUrl = key(
        "The URL that replaces `https://download.docker.com/linux`. Each node appends `/debian`, `/ubuntu` or `/rhel`.",
        "an http or https URL",
        example="https://mirror.example.org/docker-ce/linux",
    )
    key: Maybe[SigningKey] = key(
        "The OpenPGP public key of a mirror that signs packages with its own key. Write the output of `gpg --armor "
        "--export` as a YAML block (`key: |`).",
        "the output of `gpg --armor --export`, as a YAML block (`key: |`)",
        default=None,
        example='"-----BEGIN PGP PUBLIC KEY BLOCK-----…"',
        otherwise="Docker's key, downloaded from the mirror and verified by its fingerprint",
    )


class Docker(Keys):
    """`docker`: The Docker Engine on every node."""

    daemon: dict[str, Any] = key(
        "Keys for `daemon.json`, merged with the defaults: the `json-file` log driver with 3 files of 100m, and the "
        "`overlay2` storage driver. Keys that would break a swarm, such as `live-restore`, are rejected. If a change "
        "requires a restart of Docker, each node is drained first.",
        "a mapping with keys of Docker's daemon.json",
        default=dict,
        example="{default-address-pools: [{base: 172.20.0.0/16, size: 24}]}",
        otherwise="only the defaults",
    )
    version: Maybe[EngineVersion] = key(
        "The Docker Engine version to install from Docker's repository, if the image does not include Docker. System "
        "updates do not change the version. A higher version [upgrades the engines](nodes.md#upgrade-docker-engine), "
        "workers first.",
        'a Docker Engine version with three numbers, in quotes, such as "29.8.2"',
        default=None,
        example='"29.8.2"',
        otherwise="the newest version in Docker's repository",
    )
    repository: Maybe[Repository] = key(
        "A mirror to install Docker from.",
        "a mapping with url and key",
        default=None,
        example="{url: 'https://mirror.example.org/docker-ce/linux'}",
        otherwise="download.docker.com",
    )
    prune: Maybe[Schedule] = key(
        "How often each node removes [unused images](host-features.md#remove-unused-images) that are older than a week.",
        "daily, weekly or monthly",
        default=None,
        example="weekly",
        otherwise="never",
    )

    @property
    def daemon_json(self) -> dict[str, object]:
        """The content of ``daemon.json`` on a VM that the stack created: the defaults, overridden by ``daemon``."""
        return merged(self.daemon)


class Rotate(Keys):
    """`cluster.rotate`: A counter for each credential of the swarm. Increase a counter to rotate the credential once; a
    lower number is refused. Nodes stay in the swarm during a rotation.
    """

    worker: int = key("Rotates the join token for workers.", ROTATION, default=1, example="2", ge=1)
    manager: int = key("Rotates the join token for managers.", ROTATION, default=1, example="2", ge=1)
    ca: int = key(
        "Rotates the root CA, which gives every node a new certificate and changes both join tokens. Every node must "
        "be online.",
        ROTATION,
        default=1,
        example="2",
        ge=1,
    )
    unlock_key: int = key(
        "Rotates the key that unlocks the managers if `cluster.autolock` is enabled.",
        ROTATION,
        default=1,
        example="2",
        ge=1,
    )


class Cluster(Keys):
    """`cluster`: The settings of the swarm itself. `addressPool`, `subnetSize`, `dataPathPort` and `dataPath` are fixed
    when the swarm is created, and the preview refuses to change them.
    """

    address_pool: Subnets = key(
        "The IPv4 subnet, or list of subnets, from which overlay networks get their subnets. Choose a range that "
        "none of your LANs uses.",
        "an IPv4 subnet or a list of subnets that do not overlap each other, `networks` or Docker's address pools",
        default=None,
        example="10.201.0.0/16",
        otherwise="Docker's default, `10.0.0.0/8`",
    )
    subnet_size: int = key(
        "The prefix length of the subnet that each overlay network gets from `addressPool`.",
        "a whole number from the prefix length of the address pool to 29",
        default=24,
        example="24",
        le=29,
        ge=8,
    )
    data_path_port: int = key(
        "The UDP port for overlay network (VXLAN) traffic.",
        "a whole number, 1024 to 49151",
        default=4789,
        example="7789",
        ge=1024,
        le=49151,
    )
    data_path: Name = key(
        "The name of the network that carries overlay traffic. A node's address on this network is set when the node "
        "joins the swarm.",
        "a key of `networks` that every node is on",
        default=None,
        example="storage",
        otherwise="each node's first network",
    )
    election_tick: Maybe[int] = key(
        "The number of Raft ticks without a heartbeat after which an election starts. Docker stores this value, but "
        "still uses 10.",
        "a whole number above heartbeatTick, up to 1000",
        default=None,
        example="10",
        otherwise="Docker's default, `10`",
        ge=1,
        le=1000,
    )
    heartbeat_tick: Maybe[int] = key(
        "The number of Raft ticks between two heartbeats of the leader. Docker stores this value, but still uses 1.",
        "a whole number, 1 to 100",
        default=None,
        example="1",
        otherwise="Docker's default, `1`",
        ge=1,
        le=100,
    )
    snapshot_interval: Maybe[int] = key(
        "The number of Raft log entries between two snapshots.",
        "a whole number, 1 or more",
        default=None,
        example="10000",
        otherwise="Docker's default, `10000`",
        ge=1,
    )
    keep_old_snapshots: Maybe[int] = key(
        "The number of Raft snapshots to keep in addition to the current snapshot.",
        "a whole number, 0 or more",
        default=None,
        example="0",
        otherwise="Docker's default, `0`",
        ge=0,
    )
    keep_old_versions: int = key(
        "The number of previous versions of each secret and config to keep in the swarm, for `proxmox-swarm stacks "
        "rollback`.",
        "a whole number, 0 or more",
        default=0,
        example="1",
        ge=0,
    )
    task_history: Maybe[int] = key(
        "The number of finished tasks to keep for each replica.",
        "a whole number, 0 or more",
        default=None,
        example="5",
        otherwise="Docker's default, `5`",
        ge=0,
    )
    certificate_expiry: Maybe[CertificateExpiry] = key(
        "The validity period of node certificates. Docker renews each certificate before it expires.",
        f"1h to 3650d: {DURATION}",
        default=None,
        example="90d",
        otherwise="Docker's default, `90d`",
    )
    dispatcher_heartbeat: Maybe[Heartbeat] = key(
        "The interval at which each node sends a heartbeat to the managers. A node counts as down after about three "
        "missed heartbeats.",
        f"1s to 1h: {DURATION}",
        default=None,
        example="5s",
        otherwise="Docker's default, `5s`",
    )
    labels: Maybe[Labels] = key(
        "The labels of the swarm itself. If this key is set, all other labels of the swarm are removed.",
        LABELS,
        default=None,
        example="{environment: production}",
        otherwise="not managed",
    )
    autolock: bool = key(
        "Encrypts the managers' keys at rest. **After a restart, a manager stays locked** until you run "
        "[`proxmox-swarm unlock`](operations.md#autolock).",
        "true or false",
        default=False,
        example="true",
    )
    hooks: Maybe[Hooks] = key(
        "Hooks for every node, in addition to the node's own hooks. `afterUp` runs only once, for the first manager.",
        "a mapping with beforeJoin, afterJoin, beforeLeave and afterUp",
        default=None,
        example="{local: true, afterUp: ./smoke-test.sh}",
        otherwise="none",
    )
    virtual_ip: Maybe[VirtualIp] = key(
        "A virtual IP address that moves to a healthy manager.",
        "a mapping with address and port",
        default=None,
        example="{address: 192.168.4.20, port: 443}",
        otherwise="none",
    )
    backup: Maybe[Backup] = key(
        "Scheduled backups of the swarm, the Pulumi state and the project.",
        "a mapping with folder, schedule, at, keep and maxAge",
        default=None,
        example="{folder: /mnt/nas/swarm}",
        otherwise="none",
    )
    rotate: Rotate = key(
        "Counters that rotate the join tokens, the root CA and the unlock key.",
        "a mapping with worker, manager, ca and unlockKey",
        default=Rotate,
        example="{worker: 2, manager: 2}",
        otherwise="nothing is rotated",
    )
    undeclared: Undeclared = key(
        "The action for swarm nodes that this stack does not manage. `report` only lists them, and `remove` removes "
        "the nodes that a preview has listed.",
        "report or remove",
        default="report",
        example="report",
    )
    adopt: Maybe[SwarmId] = key(
        "The ID of a swarm that the stack's existing hosts already belong to. The first `up` takes over that swarm. "
        "Without this key, `up` refuses hosts that are in a swarm.",
        "a swarm ID: the ClusterID that `docker info` shows on a manager",
        default=None,
        example="p2kq7hd0x3v5m1c8r4n6t9wyz",
        otherwise="a new swarm is created",
    )


class Deadlines(Keys):
    """`deadlines`: The timeouts of the steps that `up` waits for. A step that takes longer fails with an error."""

    boot: Deadline = key(
        "The timeout for SSH and Docker to respond after a VM starts.",
        f"1s to 1d: {DURATION}",
        default=300,
        example="5m",
        otherwise="5m",
    )
    join: Deadline = key(
        "The timeout for a node to join the swarm and become ready.",
        f"1s to 1d: {DURATION}",
        default=120,
        example="2m",
        otherwise="2m",
    )
    drain: Deadline = key(
        "The timeout for a drained node's tasks to stop, and for their services to converge on other nodes.",
        f"1s to 1d: {DURATION}",
        default=600,
        example="10m",
        otherwise="10m",
    )
    role: Deadline = key(
        "The timeout for the promotion or demotion of a node.",
        f"1s to 1d: {DURATION}",
        default=120,
        example="2m",
        otherwise="2m",
    )
    deploy: Deadline = key(
        "The timeout for a service to converge to its declared state.",
        f"1s to 1d: {DURATION}",
        default=600,
        example="10m",
        otherwise="10m",
    )
    rotation: Deadline = key(
        "The timeout for all nodes to get a certificate from the new CA after a rotation.",
        f"1s to 1d: {DURATION}",
        default=300,
        example="5m",
        otherwise="5m",
    )


class Rolling(Keys):
    """`rolling`: The pace at which rebuilds, VM restarts and Docker restarts are applied to the nodes."""

    max_unavailable: int = key(
        "The number of workers that can be unavailable at the same time, with at most `proxmox.parallel` on one "
        "Proxmox VE host. It cannot exceed the number of workers. Managers are always changed one at a time.",
        "a whole number, 1 to the number of workers",
        default=1,
        example="2",
        ge=1,
    )


class Guards(Keys):
    """`guards`: Each key turns off a safety check, for a risk that you accept."""

    even_managers: bool = key(
        "Allows an even number of managers. An even number tolerates no more failures than the next lower odd number.",
        "true or false",
        default=False,
        example="true",
    )
    fewer_managers: bool = key(
        "Allows one run to lower the number of managers by removing or demoting a majority of them. `up` still removes "
        "them one at a time.",
        "true or false",
        default=False,
        example="true",
    )
    managers_on_one_host: bool = key(
        "Allows so many managers on one Proxmox VE host that the swarm loses its quorum if that host fails. It also "
        "allows several GlusterFS copies per host.",
        "true or false",
        default=False,
        example="true",
    )
    overlapping_address_pool: bool = key(
        "Allows `cluster.addressPool` to overlap a network of the nodes, which can be the case in an imported swarm.",
        "true or false",
        default=False,
        example="true",
    )
    volume_loss: bool = key(
        "Allows a rebuild to delete the named volumes of deployed services. The plan lists them in any case. If false, "
        "as in new stack files, the rebuild requires `up --allow-data-loss NODE`, as it always does for other data.",
        "true or false",
        default=True,
        example="false",
    )
