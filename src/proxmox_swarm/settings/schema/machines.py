"""Settings of the machines, as written: Proxmox VE, networks, pools and nodes."""

from __future__ import annotations

from typing import Literal

from pydantic import field_validator

from proxmox_swarm.settings.derive import HOLDER_OFFSET, image_ending, natural
from proxmox_swarm.settings.schema.member import Member
from proxmox_swarm.settings.schema.types import (
    DATASTORE,
    Address4,
    BootSize,
    CpuType,
    DataSize,
    Datastore,
    DeviceMapping,
    Disk,
    Endpoint,
    HaGroup,
    HostKey,
    HostName,
    HostPart,
    Interface,
    Keys,
    Mac,
    Maybe,
    Memory,
    Mount,
    Name,
    NodeSubnet,
    ResourcePool,
    Sha512,
    SshAddress,
    Url,
    key,
)


class Image(Keys):
    """`proxmox.image`: the cloud image that every node's boot disk starts from."""

    url: Url = key(
        "Where every Proxmox VE host downloads the image. Use a dated URL: what is behind `latest` changes.",
        "an http or https URL whose path ends in .qcow2, .raw or .vmdk, or in .img with a `format`",
        example="https://cloud.debian.org/images/cloud/trixie/20260914-2601/debian-13-genericcloud-amd64-20260914-2601.qcow2",
    )
    sha512: Sha512 = key(
        "The image's digest, checked by Proxmox VE after the download.",
        "128 hexadecimal digits, as in the SHA512SUMS file beside the image",
        example="95e110df…",
    )
    format: Maybe[Literal["qcow2", "raw"]] = key(
        "What the file holds, if its name does not tell. Ubuntu's `.img` files are qcow2.",
        "qcow2 or raw",
        default=None,
        example="qcow2",
        otherwise="by the end of the URL's path: `.qcow2`, `.raw` or `.vmdk`",
    )
    size: int = key(
        "The image's virtual size in GiB, rounded up (`qemu-img info`). No boot disk may be smaller.",
        "a whole number of GiB, 1 to 1024",
        example="3",
        ge=1,
        le=1024,
    )

    @property
    def kind(self) -> str:
        """What the file holds, as Proxmox VE calls it."""
        return self.format or image_ending(self.url)


class ProxmoxHost(Keys):
    """`proxmox.hosts.<host>`: one Proxmox VE host; the key is its node name in Proxmox VE."""

    datastore: Datastore = key(
        "Where the disks of this host's machines are kept. A change rebuilds the machines that name none themselves.",
        DATASTORE,
        example="tank",
    )
    datastores: list[Datastore] = key(
        "Other datastores of this host that nodes may name.",
        "a list of Proxmox VE storages",
        default=list,
        example="[local-lvm]",
    )
    images: Datastore = key(
        "Where the cloud image is downloaded to; its content types include `import`.",
        DATASTORE,
        default="local",
        example="local",
    )
    snippets: Datastore = key(
        "Where first-boot files are put; its content types include `snippets`.",
        DATASTORE,
        default="local",
        example="local",
    )
    ssh: Maybe[SshAddress] = key(
        "Where the host answers SSH. First-boot files are copied that way.",
        "a host name or IP address, with `:port` where it is not 22",
        default=None,
        example="192.168.2.11",
        otherwise="the address that Proxmox VE reports for the host",
    )


class Proxmox(Keys):
    """`proxmox`: the Proxmox VE cluster."""

    endpoints: list[Endpoint] = key(
        "The API's addresses, one for each host. The first that answers is used.",
        "a list of https URLs without a path, each once",
        example="['https://pve01:8006', 'https://pve02:8006']",
        min_length=1,
    )
    hosts: dict[Name, ProxmoxHost] = key(
        "The Proxmox VE hosts that nodes may be put on.",
        "a mapping of host name (as Proxmox VE names its node) to its settings, at least one",
        example="{pve01: {datastore: tank}}",
        min_length=1,
    )
    image: Image = key(
        "The cloud image.", "a mapping with url, sha512 and size", example="{url: …, sha512: …, size: 3}"
    )
    parallel: int = key(
        "How many machines of one host are made at once. With too many tasks Proxmox VE has lock timeouts.",
        "a whole number, 1 to 16",
        default=2,
        example="2",
        ge=1,
        le=16,
    )
    resource_pool: Maybe[ResourcePool] = key(
        "The machines' Proxmox VE resource pool; it must exist.",
        "the name of a Proxmox VE resource pool",
        default=None,
        example="swarm",
        otherwise="no pool",
    )
    link: Maybe[Url] = key(
        "A link in each new machine's notes, such as to these settings.",
        "an http or https URL",
        default=None,
        example="https://git.example.org/swarm",
        otherwise="none",
    )
    mac_seed: Maybe[Name] = key(
        "Mixed into derived MAC addresses, so that stacks with equal ids on one network get different ones. `setup` "
        "writes one for a new stack. A change rebuilds every node.",
        "up to 63 letters, digits, `-` and `_`",
        default=None,
        example="x3f9a1c07",
        otherwise="none",
    )
    insecure: bool = key(
        "Do not verify the API's certificate. Better: give the CA by `SSL_CERT_FILE`.",
        "true or false",
        default=False,
        example="false",
    )
    protect: bool = key(
        "Delete machines and data disks only after somebody has agreed. Rebuilds go on without asking.",
        "true or false",
        default=True,
        example="true",
    )

    @field_validator("hosts")
    @classmethod
    def _in_order(cls, hosts: dict[str, ProxmoxHost]) -> dict[str, ProxmoxHost]:
        return dict(sorted(hosts.items(), key=lambda item: natural(item[0])))


class Network(Keys):
    """`networks.<network>`: one network; the key is how pools and nodes call it."""

    subnet: NodeSubnet = key(
        "The network's addresses.", "an IPv4 subnet /8 to /30, such as 192.168.4.0/24", example="192.168.4.0/24"
    )
    vlan: Maybe[int] = key(
        "The VLAN tag of the nodes' interfaces; the bridge must be VLAN-aware.",
        "a whole number, 1 to 4094",
        default=None,
        example="4",
        otherwise="untagged",
        ge=1,
        le=4094,
    )
    gateway: Maybe[Address4] = key(
        "The nodes' default route. Only one of a node's networks may have a gateway.",
        "an IPv4 address inside the subnet",
        default=None,
        example="192.168.4.1",
        otherwise="no route",
    )
    bridge: Interface = key(
        "The Proxmox VE bridge.",
        "the name of a network interface, up to 15 characters",
        default="vmbr0",
        example="vmbr0",
    )
    mtu: Maybe[int] = key(
        "The interfaces' MTU.",
        "a whole number, 576 to 65520",
        default=None,
        example="9000",
        otherwise="the bridge's; 1500 on Proxmox VE 8",
        ge=576,
        le=65520,
    )


class Ha(Keys):
    """`ha` of a pool or node: with `{}`, Proxmox VE starts the machine on another host when its own dies, and moves it home
    when that is back. All hosts must see its disks (a replicated boot disk will do) and its first-boot file (`snippets`). On
    version 9, no two managers share a host where there are more hosts than managers. A host that is cut off from the others
    restarts itself.
    """

    state: Literal["started", "ignored"] = key(
        "The requested state: `ignored` leaves the machine to you for a while.",
        "started or ignored",
        default="started",
        example="ignored",
    )
    group: Maybe[HaGroup] = key(
        "An HA group: **required** on Proxmox VE 8. On 9, `up` makes rules instead.",
        "the name of an HA group",
        default=None,
        example="swarm",
        otherwise="none",
    )
    max_restart: Maybe[int] = key(
        "How often a start that fails is tried again on the same host.",
        "a whole number, 0 to 10",
        default=None,
        example="2",
        otherwise="1",
        ge=0,
        le=10,
    )
    max_relocate: Maybe[int] = key(
        "How many other hosts are tried after that.",
        "a whole number, 0 to 10",
        default=None,
        example="2",
        otherwise="1",
        ge=0,
        le=10,
    )


class Startup(Keys):
    """`startup` of a pool or node: its turn when its host boots or shuts down. No effect on HA or imported machines."""

    order: int = key(
        "Lower numbers start first and stop last.", "a whole number, 0 to 9999", example="2", ge=0, le=9999
    )
    up: Maybe[int] = key(
        "Seconds until the next guest starts.",
        "a whole number, 0 to 86400",
        default=None,
        example="30",
        otherwise="0",
        ge=0,
        le=86400,
    )
    down: Maybe[int] = key(
        "Seconds its shutdown may take.",
        "a whole number, 0 to 86400",
        default=None,
        example="120",
        otherwise="Proxmox VE's",
        ge=0,
        le=86400,
    )


class Pool(Member):
    """`pools.default`: what every pool starts from, and every node without one."""

    cpu: int = key("Virtual CPUs.", "a whole number, 1 to 512", default=2, example="4", ge=1, le=512)
    cpu_type: CpuType = key(
        "Kind of CPU. MongoDB and many AI images need `x86-64-v3`, which takes Intel Haswell, AMD Zen or newer. `host` is "
        "the host's own. An imported machine keeps what it has.",
        "a CPU type of Proxmox VE, such as x86-64-v3, host or custom-mine",
        default="x86-64-v2-AES",
        example="x86-64-v3",
    )
    memory: Memory = key(
        "Memory in GiB.",
        "a number of GiB, 0.25 to 4096, in whole MiB; or with a unit, 512M, 8G",
        default=4,
        example="8",
    )
    boot: BootSize = key(
        "Size of the boot disk in GiB; not below `proxmox.image.size`.",
        "a whole number of GiB, 1 to 65536",
        default=20,
        example="50",
        ge=1,
        le=65536,
    )
    networks: Maybe[list[Name]] = key(
        "The networks the nodes are on, in order. The first carries SSH and the swarm: its address is the one advertised.",
        "a list of keys of `networks`, at least one, each once",
        default=None,
        example="[main, storage]",
        otherwise="the only network, where there is one",
        min_length=1,
    )
    ha: Maybe[Ha] = key(
        "Restart the machine on another host when its own dies.",
        "a mapping with state, group, maxRestart and maxRelocate; {} for the defaults",
        default=None,
        example="{}",
        otherwise="no HA",
    )
    startup: Maybe[Startup] = key(
        "Start order on its host.",
        "a mapping with order, up and down",
        default=None,
        example="{order: 2, up: 30}",
        otherwise="left as it is",
    )
    pci: list[DeviceMapping] = key(
        "PCI [devices](devices.md) to pass through, such as a GPU. A change restarts the VM.",
        "a list of up to 16 PCI resource mappings of Proxmox VE",
        default=list,
        example="[gpu]",
        max_length=16,
    )
    usb: list[DeviceMapping] = key(
        "USB [devices](devices.md) to pass through. They are plugged in while the VM runs.",
        "a list of up to 4 USB resource mappings of Proxmox VE",
        default=list,
        example="[zigbee]",
        max_length=4,
    )
    datastore: Datastore = key(
        "Where the machine's disks are kept. A change rebuilds it.",
        "a datastore that the node's host declares",
        default=None,
        example="tank",
        otherwise="the host's `datastore`",
    )
    data_size: DataSize = key(
        "Size in GiB of a data disk, which holds Docker's volumes and outlives the machine. You may add or enlarge it later; "
        "0 deletes it and rebuilds the machine.",
        "a whole number of GiB, 0 to 65536",
        default=0,
        example="100",
        otherwise="0, no data disk",
        called="data",
        ge=0,
        le=65536,
    )
    data_mount: Mount = key(
        "Where the data disk is mounted.",
        "an absolute path that hides nothing of the system",
        default="/var/lib/data",
        example="/var/lib/data",
    )
    data_datastore: Maybe[Datastore] = key(
        "Where the data disk is kept. It cannot move: delete it with `data: 0`, then declare the new one.",
        "a datastore that the node's host declares",
        default=None,
        example="tank",
        otherwise="the datastore of the boot disk",
    )


class NumberedPool(Pool):
    """`pools.<pool>`: what a group of nodes has in common; a node may override any key. With `count` it makes its nodes
    itself, and `nodes` has only what is different about one of them.
    """

    count: Maybe[int] = key(
        "Makes nodes `<pool>-1` to `<pool>-<count>`. A lower number removes the last ones.",
        "a whole number, 0 to 200",
        default=None,
        example="4",
        otherwise="every node is listed in `nodes`",
        ge=0,
        le=200,
    )
    without: list[int] = key(
        "Numbers to leave out. So you can remove a node in the middle.",
        "a list of whole numbers",
        default=list,
        example="[2]",
    )
    first_id: Maybe[int] = key(
        "The `id` of `<pool>-1`. Each further node has the next one.",
        "a whole number, 100 to 999999999",
        default=None,
        example="4200",
        otherwise="**required** with `count`",
        called="id",
        ge=100,
        le=999_999_999,
    )
    first_ip: Maybe[int] = key(
        "The last octet of its address, in the same way.",
        "a whole number, 0 to 255",
        default=None,
        example="40",
        otherwise="**required** with `count`",
        called="ip",
        ge=0,
        le=255,
    )
    hosts: list[Name] = key(
        "The hosts that get the nodes in turn. A node that a changed list puts elsewhere is rebuilt. To add a host for new "
        "nodes only, write out the turns: `[pve01, pve02, pve01, pve03]`.",
        "a list of keys of `proxmox.hosts`",
        default=list,
        example="[pve01, pve02, pve03]",
        otherwise="the only host; **required** where there are several",
    )


class Node(Pool):
    """`nodes.<node>`: a node that is a VM; the key is its host name and its name in Proxmox VE and in the swarm."""

    pool: Name = key("The pool whose settings the node takes.", "a key of `pools`", default="default", example="app")
    host: Name = key("The Proxmox VE host the machine is on.", "a key of `proxmox.hosts`", example="pve01")
    vm_id: int = key(
        "The machine's id in Proxmox VE.",
        "a whole number, 100 to 999999999, used once",
        example="4100",
        called="id",
        ge=100,
        le=999_999_999,
    )
    ip: HostPart = key(
        "The last octet of the node's address on all its networks, or a mapping with one for each.",
        "0 to 255 for all networks, or a mapping of each of the node's networks to one",
        example="30",
    )
    data_id: Maybe[int] = key(
        "The id of the VM that owns the data disk. It is never started, and stays when the node is rebuilt.",
        "a whole number, 100 to 999999999, used once",
        default=None,
        example="4700",
        otherwise="`id` + 500",
        ge=100,
        le=999_999_999,
    )
    macs: dict[Name, Mac] = key(
        "MAC addresses by network, if they have to be certain ones.",
        "a mapping of the node's networks to unicast MAC addresses such as BC:24:11:00:41:00, in quotes",
        default=dict,
        example="{main: 'BC:24:11:00:41:00'}",
        otherwise="made from `id` and the VLAN",
    )
    generation: int = key(
        "A higher number rebuilds the machine. Docker's volumes are lost, unless they are on a data disk.",
        "a whole number, 1 or more",
        default=1,
        example="2",
        ge=1,
    )
    renamed_from: Maybe[HostName] = key(
        "The node's previous name. With it, a [renamed node](operations.md#rename-a-node) keeps its machine and data.",
        "a former key of `nodes`",
        default=None,
        example="app-1",
        otherwise="not renamed",
    )
    host_key: Maybe[HostKey] = key(
        "The SSH host key of a machine that is [imported](import.md) as it is.",
        "an ssh-ed25519 public key, as the machine has it in /etc/ssh/ssh_host_ed25519_key.pub",
        default=None,
        example="ssh-ed25519 AAAAC3…",
        otherwise="the machine is made from the image",
    )
    discard: list[Disk] = key(
        "Disks of an imported machine, besides its boot disk, that a rebuild may destroy.",
        "a list of disks as Proxmox VE calls them, such as scsi1",
        default=list,
        example="[scsi1]",
        otherwise="none: with such disks the rebuild is refused",
    )

    @property
    def adopted(self) -> bool:
        """Whether the machine is one that was there before and is taken as it is."""
        return self.host_key is not None and self.generation == 1

    @property
    def devices(self) -> dict[str, list[str]]:
        """The resource mappings by kind, ``pci`` or ``usb``. A kind without any is left out."""
        return {kind: list(names) for kind, names in (("pci", self.pci), ("usb", self.usb)) if names}

    @property
    def purged_on_rebuild(self) -> bool:
        """Whether a rebuild deletes the VM with purge, which removes its id from Proxmox VE's backup jobs.

        A VM under HA may be replicated, and Proxmox VE deletes such a VM only with purge.
        """
        return self.ha is not None

    @property
    def holder_id(self) -> int | None:
        """The id of the machine that owns the data disk; None where the node has none."""
        if self.data_size == 0:
            return None
        return self.vm_id + HOLDER_OFFSET if self.data_id is None else self.data_id
