"""Settings of what runs on the machines, as written: system, Docker, the swarm, deadlines, rolling, guards."""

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
    """`os.dns`: name resolution on the nodes."""

    servers: list[Address] = key(
        "Name servers in the order they are asked.",
        "a list of one to three IP addresses, each once (the resolver of glibc reads no more)",
        example="[192.168.2.4, 192.168.4.5]",
        min_length=1,
        max_length=3,
    )
    search: list[Domain] = key(
        "Domains added to short names.", "a list of domain names", default=list, example="[example.org]"
    )


class AptCache(Keys):
    """`os.aptCache`: a proxy for Debian packages."""

    url: Url = key("The proxy's address.", "an http or https URL", example="http://apt-cacher.example.org:3142")


class Os(Keys):
    """`os`: every node's operating system. A change replaces no machine."""

    dns: Maybe[Dns] = key(
        "Name resolution.",
        "a mapping with servers and search",
        default=None,
        example="{servers: [192.168.2.4]}",
        otherwise="the name servers of the node's Proxmox VE host",
    )
    apt_cache: Maybe[AptCache] = key(
        "A proxy for Debian packages.",
        "a mapping with url",
        default=None,
        example="{url: 'http://apt-cacher.example.org:3142'}",
        otherwise="no proxy",
    )
    sysctl: KernelParameters = key(
        "Kernel parameters. One that you remove keeps its value until the next start.",
        "a mapping of parameter to a whole number or text, such as {vm.max_map_count: 262144}",
        default=dict,
        example="{vm.max_map_count: 262144}",
    )
    modules: list[KernelModule] = key(
        "Kernel modules to load. One that you remove stays until the next start.",
        "a list of names of kernel modules",
        default=list,
        example="[wireguard]",
    )
    update_window: Maybe[UpdateWindow] = key(
        "When `update` may start on a node: `Sat,Sun 02:00-05:00 Europe/Berlin`.",
        "days, times and a time zone, of which the times alone will do: Mon-Fri 22:00-02:00 Europe/Berlin",
        default=None,
        example="Sat,Sun 02:00-05:00",
        otherwise="any time",
    )
    firewall: Maybe[Firewall] = key(
        "A firewall on every node.",
        "a mapping with allow and ssh",
        default=None,
        example="{allow: [{ports: [80, 443]}]}",
        otherwise="none: all is open",
    )
    mounts: list[NetworkMount] = key(
        "Network file systems on every node.",
        "a list of mappings with source, path, type and options",
        default=list,
        example="[{source: 'nas:/export/media', path: /mnt/media}]",
    )


class Repository(Keys):
    """`docker.repository`: a mirror of Docker's package repository."""

    url: RepositoryUrl = key(
        "Replaces `https://download.docker.com/linux`. A node appends `/debian`, `/ubuntu` or `/rhel`.",
        "an http or https URL",
        example="https://mirror.example.org/docker-ce/linux",
    )
    key: Maybe[SigningKey] = key(
        "The public key of a mirror that signs with its own key.",
        "the output of `gpg --armor --export`, as a YAML block (`key: |`)",
        default=None,
        example='"-----BEGIN PGP PUBLIC KEY BLOCK-----…"',
        otherwise="Docker's key, read from the mirror and checked against its fingerprint",
    )


class Docker(Keys):
    """`docker`: the engine on every node."""

    daemon: dict[str, Any] = key(
        "`daemon.json`, added to the defaults: log driver json-file with 3 files of 100m, storage driver overlay2. "
        "Keys that break a swarm are refused, `live-restore` first of all.",
        "a mapping of keys of Docker's daemon.json",
        default=dict,
        example="{default-address-pools: [{base: 172.20.0.0/16, size: 24}]}",
        otherwise="the defaults",
    )
    version: Maybe[EngineVersion] = key(
        "The engine to install from Docker's repository, if the image has none. System updates leave it as it is; a higher "
        "version here [upgrades it](operations.md#rolling-updates).",
        'an engine version of three numbers, in quotes, such as "29.8.2"',
        default=None,
        example='"29.8.2"',
        otherwise="the newest that Docker's repository has",
    )
    repository: Maybe[Repository] = key(
        "A mirror to install Docker from. A change restarts nothing.",
        "a mapping with url and key",
        default=None,
        example="{url: 'https://mirror.example.org/docker-ce/linux'}",
        otherwise="download.docker.com",
    )
    prune: Maybe[Schedule] = key(
        "How often each node removes [unused images](operations.md#images) that are older than a week.",
        "daily, weekly or monthly",
        default=None,
        example="weekly",
        otherwise="never",
    )

    @property
    def daemon_json(self) -> dict[str, object]:
        """What is in ``daemon.json`` on a node that we made: the defaults with the declared keys over them."""
        return merged(self.daemon)


class Rotate(Keys):
    """`cluster.rotate`: a number for each thing that can be rotated. A higher number rotates it once; a lower one is
    refused. Nodes stay in the swarm."""

    worker: int = key("The join token of workers.", ROTATION, default=1, example="2", ge=1)
    manager: int = key("The join token of managers.", ROTATION, default=1, example="2", ge=1)
    ca: int = key(
        "The root CA: every node gets a new certificate, and both join tokens change. Every node must be up.",
        ROTATION,
        default=1,
        example="2",
        ge=1,
    )
    unlock_key: int = key(
        "The key that unlocks managers, with `cluster.autolock`.",
        ROTATION,
        default=1,
        example="2",
        ge=1,
    )


class Cluster(Keys):
    """`cluster`: settings of the swarm itself. The first four are fixed: preview refuses to change them."""

    address_pool: Subnets = key(
        "Where overlay networks take their subnets from: a range that no LAN uses.",
        "an IPv4 subnet or a list of them, not overlapping each other, `networks` or Docker's own pools",
        default=None,
        example="10.201.0.0/16",
        otherwise="10.0.0.0/8, as the engine has it",
    )
    subnet_size: int = key(
        "Prefix length of each overlay network.",
        "a whole number from the pool's prefix length to 29",
        default=24,
        example="24",
        le=29,
        ge=8,
    )
    data_path_port: int = key(
        "UDP port of overlay traffic.",
        "a whole number, 1024 to 49151",
        default=4789,
        example="7789",
        ge=1024,
        le=49151,
    )
    data_path: Name = key(
        "The network that carries overlay traffic. A node gets its address there when it joins.",
        "a key of `networks` that every node is on",
        default=None,
        example="storage",
        otherwise="each node's first network",
    )
    election_tick: Maybe[int] = key(
        "Raft ticks before an election. Docker records it and goes by 10.",
        "a whole number above heartbeatTick, up to 1000",
        default=None,
        example="10",
        otherwise="the engine's, 10",
        ge=1,
        le=1000,
    )
    heartbeat_tick: Maybe[int] = key(
        "Raft ticks between the leader's heartbeats. Docker goes by 1.",
        "a whole number, 1 to 100",
        default=None,
        example="1",
        otherwise="the engine's, 1",
        ge=1,
        le=100,
    )
    snapshot_interval: Maybe[int] = key(
        "Raft log entries between snapshots.",
        "a whole number, 1 or more",
        default=None,
        example="10000",
        otherwise="the engine's, 10000",
        ge=1,
    )
    keep_old_snapshots: Maybe[int] = key(
        "Old snapshots to keep.",
        "a whole number, 0 or more",
        default=None,
        example="0",
        otherwise="the engine's, 0",
        ge=0,
    )
    keep_old_versions: int = key(
        "How many former versions of each secret and config stay in the swarm, for `stacks rollback`.",
        "a whole number, 0 or more",
        default=0,
        example="1",
        ge=0,
    )
    task_history: Maybe[int] = key(
        "Finished tasks kept for each replica.",
        "a whole number, 0 or more",
        default=None,
        example="5",
        otherwise="the engine's, 5",
        ge=0,
    )
    certificate_expiry: Maybe[CertificateExpiry] = key(
        "How long a node's certificate is valid. It is renewed before that.",
        f"1h to 3650d: {DURATION}",
        default=None,
        example="90d",
        otherwise="the engine's, 90d",
    )
    dispatcher_heartbeat: Maybe[Heartbeat] = key(
        "How often a node reports. After about three missed reports it counts as down.",
        f"1s to 1h: {DURATION}",
        default=None,
        example="5s",
        otherwise="the engine's, 5s",
    )
    labels: Maybe[Labels] = key(
        "Labels of the swarm, these and no others.",
        LABELS,
        default=None,
        example="{environment: production}",
        otherwise="left as they are",
    )
    autolock: bool = key(
        "Encrypt the managers' keys at rest. **After a restart, each manager waits** until you run "
        "[`unlock`](operations.md#tokens-certificates-autolock).",
        "true or false",
        default=False,
        example="true",
    )
    hooks: Maybe[Hooks] = key(
        "Hooks of every node, beside its own. `afterUp` runs once, for the first manager.",
        "a mapping with beforeJoin, afterJoin, beforeLeave and afterUp",
        default=None,
        example="{local: true, afterUp: ./smoke-test.sh}",
        otherwise="none",
    )
    virtual_ip: Maybe[VirtualIp] = key(
        "One address that always answers.",
        "a mapping with address and port",
        default=None,
        example="{address: 192.168.4.20, port: 443}",
        otherwise="none",
    )
    backup: Maybe[Backup] = key(
        "Scheduled backups.",
        "a mapping with folder, schedule, at, keep and maxAge",
        default=None,
        example="{folder: /mnt/nas/swarm}",
        otherwise="none",
    )
    rotate: Rotate = key(
        "What to rotate, by numbers that go up.",
        "a mapping with worker, manager, ca and unlockKey",
        default=Rotate,
        example="{worker: 2, manager: 2}",
        otherwise="nothing is rotated",
    )
    undeclared: Undeclared = key(
        "What to do with nodes in the swarm that this stack does not manage: report them, or remove those that a preview has "
        "named.",
        "report or remove",
        default="report",
        example="report",
    )
    adopt: Maybe[SwarmId] = key(
        "The id of a swarm that the stack's existing hosts are in already. The first `up` takes that swarm over; without "
        "this key it refuses such hosts.",
        "a swarm's id, as `docker info` shows it for ClusterID on a manager",
        default=None,
        example="p2kq7hd0x3v5m1c8r4n6t9wyz",
        otherwise="a new swarm",
    )


class Deadlines(Keys):
    """`deadlines`: how long each wait may take before it is an error."""

    boot: Deadline = key(
        "From the machine's start to SSH and Docker answering.",
        f"1s to 1d: {DURATION}",
        default=300,
        example="5m",
        otherwise="5m",
    )
    join: Deadline = key(
        "For a node to be in the swarm and ready.", f"1s to 1d: {DURATION}", default=120, example="2m", otherwise="2m"
    )
    drain: Deadline = key(
        "For a node's tasks to stop and their services to converge elsewhere.",
        f"1s to 1d: {DURATION}",
        default=600,
        example="10m",
        otherwise="10m",
    )
    role: Deadline = key(
        "For a promotion or demotion to be done.", f"1s to 1d: {DURATION}", default=120, example="2m", otherwise="2m"
    )
    deploy: Deadline = key(
        "For a service to run as declared.", f"1s to 1d: {DURATION}", default=600, example="10m", otherwise="10m"
    )
    rotation: Deadline = key(
        "For every node to have a certificate of a new CA.",
        f"1s to 1d: {DURATION}",
        default=300,
        example="5m",
        otherwise="5m",
    )


class Rolling(Keys):
    """`rolling`: how rebuilds, power cycles and restarts of engines go from node to node."""

    max_unavailable: int = key(
        "How many workers may be out at once, of one host never more than `proxmox.parallel`. Managers always go one by one.",
        "a whole number, 1 to the number of workers",
        default=1,
        example="2",
        ge=1,
    )


class Guards(Keys):
    """`guards`: explicit consent to a risk."""

    even_managers: bool = key(
        "Allow an even number of managers: it tolerates no more failures than one manager fewer.",
        "true or false",
        default=False,
        example="true",
    )
    fewer_managers: bool = key(
        "Let one plan remove a majority of the managers. `up` still takes them one at a time.",
        "true or false",
        default=False,
        example="true",
    )
    managers_on_one_host: bool = key(
        "Allow that the loss of one Proxmox VE host costs the quorum.",
        "true or false",
        default=False,
        example="true",
    )
    overlapping_address_pool: bool = key(
        "Allow that the address pool overlaps a network of the nodes, as it may in an imported swarm.",
        "true or false",
        default=False,
        example="true",
    )
