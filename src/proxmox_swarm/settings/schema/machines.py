"""Settings for the machines: Proxmox VE, networks, pools and nodes."""

from __future__ import annotations

from typing import Literal

from pydantic import field_validator

from proxmox_swarm.settings.derive import HOLDER_OFFSET, image_extension, natural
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
    """`proxmox.image`: The cloud image from which the boot disk of every VM is created. A different image rebuilds the
    VMs, one after another.
    """

    url: Url = key(
        "The URL from which each Proxmox VE host downloads the image. Use a dated URL, because the file behind a "
        "`latest` URL changes.",
        "an http or https URL whose path ends in .qcow2, .raw or .vmdk, or in .img with a `format`",
        example="https://cloud.debian.org/images/cloud/trixie/20260914-2601/debian-13-genericcloud-amd64-20260914-2601.qcow2",
    )
    sha512: Sha512 = key(
        "The SHA-512 checksum of the image. Proxmox VE verifies it after the download.",
        "128 hexadecimal digits, as in the SHA512SUMS file next to the image",
        example="95e110df…",
    )
    format: Maybe[Literal["qcow2", "raw"]] = key(
        "The disk format of the image, required if the file name ends in `.img`. Ubuntu's `.img` files are qcow2.",
        "qcow2 or raw",
        default=None,
        example="qcow2",
        otherwise="the file extension in the URL",
    )
    size: int = key(
        "The virtual size of the image in GiB, rounded up, as `qemu-img info` shows it. Every boot disk must be at "
        "least this large.",
        "a whole number of GiB, 1 to 1024",
        example="3",
        ge=1,
        le=1024,
    )

    @property
    def kind(self) -> str:
        """The disk format of the image, as Proxmox VE names it."""
        return self.format or image_extension(self.url)


class ProxmoxHost(Keys):
    """`proxmox.hosts.<host>`: A Proxmox VE host. `<host>` is its node name in Proxmox VE."""

    datastore: Datastore = key(
        "The default Proxmox VE storage for the disks of VMs on this host. A change rebuilds the VMs that do not set "
        "their own `datastore`.",
        DATASTORE,
        example="tank",
    )
    datastores: list[Datastore] = key(
        "Additional storages of this host that nodes can use as `datastore` or `dataDatastore`.",
        "a list of Proxmox VE storages",
        default=list,
        example="[local-lvm]",
    )
    images: Datastore = key(
        "The storage to which the cloud image is downloaded. Its content types must include `import`.",
        DATASTORE,
        default="local",
        example="local",
    )
    snippets: Datastore = key(
        "The storage for the first-boot (cloud-init) files of the VMs. Its content types must include `snippets`.",
        DATASTORE,
        default="local",
        example="local",
    )
    ssh: Maybe[SshAddress] = key(
        "The SSH address of the host, used to upload first-boot files. Append `:port` if the port is not 22.",
        "a host name or IP address, with `:port` if the port is not 22",
        default=None,
        example="192.168.2.11",
        otherwise="the address that Proxmox VE reports for the host",
    )


class Proxmox(Keys):
    """`proxmox`: The Proxmox VE cluster that runs the VMs. A stack that has only existing hosts can omit this section."""

    endpoints: list[Endpoint] = key(
        "The URLs of the Proxmox VE API, one for each host. The first URL that responds is used.",
        "a list of distinct https URLs without a path",
        example="['https://pve01:8006', 'https://pve02:8006']",
        min_length=1,
    )
    hosts: dict[Name, ProxmoxHost] = key(
        "The Proxmox VE hosts that can run nodes.",
        "a mapping with at least one host, from its node name in Proxmox VE to its settings",
        example="{pve01: {datastore: tank}}",
        min_length=1,
    )
    image: Image = key(
        "The cloud image for the boot disks.",
        "a mapping with url, sha512 and size",
        example="{url: …, sha512: …, size: 3}",
    )
    parallel: int = key(
        "The number of VMs that are created at the same time on one host. Too many parallel tasks cause lock "
        "timeouts in Proxmox VE.",
        "a whole number, 1 to 16",
        default=2,
        example="2",
        ge=1,
        le=16,
    )
    resource_pool: Maybe[ResourcePool] = key(
        "The Proxmox VE resource pool to which the VMs are added. The pool must already exist.",
        "the name of a Proxmox VE resource pool",
        default=None,
        example="swarm",
        otherwise="no pool",
    )
    link: Maybe[Url] = key(
        "A URL that is added to the notes of each new VM, such as a link to the repository with these settings.",
        "an http or https URL",
        default=None,
        example="https://git.example.org/swarm",
        otherwise="none",
    )
    mac_seed: Maybe[Name] = key(
        "A seed for the generated MAC addresses, which keeps them unique if two stacks on one network use the same "
        "VM IDs. `setup` writes a seed for a new stack. A change rebuilds every VM.",
        "up to 63 letters, digits, `-` and `_`",
        default=None,
        example="x3f9a1c07",
        otherwise="none",
    )
    insecure: bool = key(
        "Skips the verification of the API's TLS certificate. It is safer to set `SSL_CERT_FILE` to the CA "
        "certificate instead.",
        "true or false",
        default=False,
        example="false",
    )
    protect: bool = key(
        "Requires a confirmation before a VM or data disk is deleted. Rebuilds do not need this confirmation.",
        "true or false",
        default=True,
        example="true",
    )

    @field_validator("hosts")
    @classmethod
    def _sort_hosts(cls, hosts: dict[str, ProxmoxHost]) -> dict[str, ProxmoxHost]:
        return dict(sorted(hosts.items(), key=lambda item: natural(item[0])))


class Network(Keys):
    """`networks.<network>`: A network that VMs are attached to. Pools and nodes refer to it by the name `<network>`."""

    subnet: NodeSubnet = key(
        "The IPv4 subnet of the network, in CIDR notation.",
        "an IPv4 subnet from /8 to /30, such as 192.168.4.0/24",
        example="192.168.4.0/24",
    )
    vlan: Maybe[int] = key(
        "The VLAN tag of the VMs' network interfaces. The bridge must be VLAN-aware.",
        "a whole number, 1 to 4094",
        default=None,
        example="4",
        otherwise="untagged",
        ge=1,
        le=4094,
    )
    gateway: Maybe[Address4] = key(
        "The default gateway of the VMs. Only one of a node's networks can have a gateway. A change restarts the VMs.",
        "an IPv4 address inside the subnet",
        default=None,
        example="192.168.4.1",
        otherwise="no default route",
    )
    bridge: Interface = key(
        "The Proxmox VE bridge to which the VMs' network interfaces are attached.",
        "the name of a network interface, up to 15 characters",
        default="vmbr0",
        example="vmbr0",
    )
    mtu: Maybe[int] = key(
        "The MTU of the VMs' network interfaces, in bytes. A change restarts the VMs.",
        "a whole number, 576 to 65520",
        default=None,
        example="9000",
        otherwise="the MTU of the bridge, or 1500 on Proxmox VE 8",
        ge=576,
        le=65520,
    )


class Ha(Keys):
    """`ha`: Proxmox VE high availability (HA), declared under a pool or a node; `ha: {}` enables it with the defaults.
    If the VM's host fails, Proxmox VE starts the VM on another host, and moves it back when its host returns. Every
    host needs access to the VM's disks (a replicated boot disk is enough) and to its first-boot file (`snippets`). On
    Proxmox VE 9, managers are kept on separate hosts if there are more hosts than managers. With HA, a host that loses
    contact with the other hosts reboots itself.
    """

    state: Literal["started", "ignored"] = key(
        "The HA state to request. With `ignored`, HA does not act on the VM, so that you can manage it manually for "
        "a while.",
        "started or ignored",
        default="started",
        example="ignored",
    )
    group: Maybe[HaGroup] = key(
        "The HA group of the VM, **required** on Proxmox VE 8. On Proxmox VE 9, `up` creates HA rules instead.",
        "the name of an HA group",
        default=None,
        example="swarm",
        otherwise="none",
    )
    max_restart: Maybe[int] = key(
        "The number of times that HA retries a failed start on the same host.",
        "a whole number, 0 to 10",
        default=None,
        example="2",
        otherwise="1",
        ge=0,
        le=10,
    )
    max_relocate: Maybe[int] = key(
        "The number of other hosts that HA tries after the retries on the same host have failed.",
        "a whole number, 0 to 10",
        default=None,
        example="2",
        otherwise="1",
        ge=0,
        le=10,
    )


class Startup(Keys):
    """`startup`: The order in which a Proxmox VE host starts and stops the VM when the host boots or shuts down,
    declared under a pool or a node. It has no effect on imported VMs or on VMs with `ha`.
    """

    order: int = key(
        "The position of the VM in the start order. VMs with lower numbers start first and stop last.",
        "a whole number, 0 to 9999",
        example="2",
        ge=0,
        le=9999,
    )
    up: Maybe[int] = key(
        "The delay in seconds between the start of this VM and the start of the next guest.",
        "a whole number, 0 to 86400",
        default=None,
        example="30",
        otherwise="0",
        ge=0,
        le=86400,
    )
    down: Maybe[int] = key(
        "The timeout in seconds for the shutdown of this VM.",
        "a whole number, 0 to 86400",
        default=None,
        example="120",
        otherwise="the Proxmox VE default",
        ge=0,
        le=86400,
    )


class Pool(Member):
    """`pools.default`: The defaults for all nodes. Every other pool inherits these keys, and so does a node that names
    no pool.
    """

    cpu: int = key(
        "The number of virtual CPUs. A change restarts the VM.",
        "a whole number, 1 to 512",
        default=2,
        example="4",
        ge=1,
        le=512,
    )
    cpu_type: CpuType = key(
        "The Proxmox VE CPU type; `host` passes the host's CPU through. MongoDB and many AI images need `x86-64-v3`, "
        "which requires Intel Haswell, AMD Zen or newer. A change restarts the VM. An imported VM keeps its CPU type.",
        "a Proxmox VE CPU type, such as x86-64-v3, host or custom-mine",
        default="x86-64-v2-AES",
        example="x86-64-v3",
    )
    memory: Memory = key(
        "The memory of the VM in GiB. A change restarts the VM.",
        "0.25 to 4096 GiB in steps of 1 MiB, as a number of GiB or with a unit (512M, 8G)",
        default=4,
        example="8",
    )
    boot: BootSize = key(
        "The size of the boot disk in GiB, at least `proxmox.image.size`. The disk can only grow, and a change "
        "restarts the VM.",
        "a whole number of GiB, 1 to 65536",
        default=20,
        example="50",
        ge=1,
        le=65536,
    )
    networks: Maybe[list[Name]] = key(
        "The networks to which the VM is attached, in order. The first network carries SSH and swarm traffic, and "
        "provides the advertise address. A change rebuilds the VM.",
        "a list of one or more distinct keys of `networks`",
        default=None,
        example="[main, storage]",
        otherwise="the only network; **required** if there are several",
        min_length=1,
    )
    ha: Maybe[Ha] = key(
        "Proxmox VE high availability, which restarts the VM on another host if its host fails.",
        "a mapping with state, group, maxRestart and maxRelocate, or {} for the defaults",
        default=None,
        example="{}",
        otherwise="no HA",
    )
    startup: Maybe[Startup] = key(
        "The order in which the Proxmox VE host starts and stops the VM.",
        "a mapping with order, up and down",
        default=None,
        example="{order: 2, up: 30}",
        otherwise="not managed",
    )
    pci: list[DeviceMapping] = key(
        "The PCI [devices](devices.md) to pass through to the VM, such as a GPU, by the names of their Proxmox VE "
        "resource mappings. A change restarts the VM.",
        "a list of up to 16 Proxmox VE resource mappings for PCI devices",
        default=list,
        example="[gpu]",
        max_length=16,
    )
    usb: list[DeviceMapping] = key(
        "The USB [devices](devices.md) to pass through to the VM, by the names of their Proxmox VE resource "
        "mappings. They are attached without a restart.",
        "a list of up to 4 Proxmox VE resource mappings for USB devices",
        default=list,
        example="[zigbee]",
        max_length=4,
    )
    datastore: Datastore = key(
        "The Proxmox VE storage for the VM's disks. A change rebuilds the VM.",
        "a datastore that is declared for the node's Proxmox VE host",
        default=None,
        example="tank",
        otherwise="the host's `datastore`",
    )
    data_size: DataSize = key(
        "The size in GiB of a data disk, which stores Docker's volumes and survives when the VM is rebuilt. You can "
        "add or enlarge the disk later. **A change to 0 deletes the disk** and rebuilds the VM.",
        "a whole number of GiB, 0 to 65536",
        default=0,
        example="100",
        otherwise="`0`, no data disk",
        called="data",
        ge=0,
        le=65536,
    )
    data_mount: Mount = key(
        "The mount point of the data disk.",
        "an absolute path that is not a system directory",
        default="/var/lib/data",
        example="/var/lib/data",
    )
    data_datastore: Maybe[Datastore] = key(
        "The Proxmox VE storage for the data disk. An existing disk cannot be moved: delete it with `data: 0`, then "
        "declare a new disk.",
        "a datastore that is declared for the node's Proxmox VE host",
        default=None,
        example="tank",
        otherwise="the datastore of the boot disk",
    )


class NumberedPool(Pool):
    """`pools.<pool>`: Settings that a group of nodes shares. A node can override any inherited key. A pool with `count`
    also declares its nodes, so `nodes` needs an entry only for a node that differs from the others.
    """

    count: Maybe[int] = key(
        "The number of nodes that the pool declares, named `<pool>-1` to `<pool>-<count>`. Lowering the number "
        "removes the last nodes.",
        "a whole number, 0 to 200",
        default=None,
        example="4",
        otherwise="the pool's nodes are listed in `nodes`",
        ge=0,
        le=200,
    )
    without: list[int] = key(
        "The node numbers to skip. Use this key to remove a node other than the last.",
        "a list of whole numbers",
        default=list,
        example="[2]",
    )
    first_id: Maybe[int] = key(
        "The VM ID of `<pool>-1`. The following nodes get consecutive IDs.",
        "a whole number, 100 to 999999999",
        default=None,
        example="4200",
        otherwise="**required** with `count`",
        called="id",
        ge=100,
        le=999_999_999,
    )
    first_ip: Maybe[int] = key(
        "The last octet of the address of `<pool>-1`. The following nodes get consecutive addresses.",
        "a whole number, 0 to 255",
        default=None,
        example="40",
        otherwise="**required** with `count`",
        called="ip",
        ge=0,
        le=255,
    )
    hosts: list[Name] = key(
        "The Proxmox VE hosts to which the nodes are assigned, round-robin. A change rebuilds every node that it "
        "assigns to a different host. To add a host without moving nodes, list one host per node: `[pve01, pve02, "
        "pve01, pve03]`.",
        "a list of keys of `proxmox.hosts`",
        default=list,
        example="[pve01, pve02, pve03]",
        otherwise="the only host; **required** if there are several",
    )


class Node(Pool):
    """`nodes.<node>`: A node that runs in a VM. `<node>` is its host name, and its name in Proxmox VE and in the swarm."""

    pool: Name = key(
        "The pool from which the node inherits its settings.", "a key of `pools`", default="default", example="app"
    )
    host: Name = key(
        "The Proxmox VE host that runs the VM. A change rebuilds the VM on the new host.",
        "a key of `proxmox.hosts`",
        example="pve01",
    )
    vm_id: int = key(
        "The ID of the VM in Proxmox VE.",
        "a unique whole number, 100 to 999999999",
        example="4100",
        called="id",
        ge=100,
        le=999_999_999,
    )
    ip: HostPart = key(
        "The last octet of the node's address on all its networks, or a mapping from each network to a last octet or "
        "a full address. A change rebuilds the VM.",
        "a last octet (0 to 255) for all networks, or a mapping from each of the node's networks to a last octet or "
        "an address",
        example="30",
    )
    data_id: Maybe[int] = key(
        "The ID of the holder VM, which owns the data disk. The holder VM never starts, and is kept when "
        "the node is rebuilt.",
        "a unique whole number, 100 to 999999999",
        default=None,
        example="4700",
        otherwise="`id` + 500",
        ge=100,
        le=999_999_999,
    )
    macs: dict[Name, Mac] = key(
        "Fixed MAC addresses for the VM's network interfaces, by network name.",
        'a mapping from the node\'s networks to unicast MAC addresses in quotes, such as "BC:24:11:00:41:00"',
        default=dict,
        example="{main: 'BC:24:11:00:41:00'}",
        otherwise="derived from `id` and the VLAN tag",
    )
    generation: int = key(
        "A counter that you increase to rebuild the VM from the image. A rebuild deletes Docker's volumes, unless "
        "they are on a data disk.",
        "a whole number, 1 or more",
        default=1,
        example="2",
        ge=1,
    )
    renamed_from: Maybe[HostName] = key(
        "The previous name of the node. With this key, a [renamed node](nodes.md#rename-a-node) keeps its VM "
        "and its data.",
        "a former key of `nodes`",
        default=None,
        example="app-1",
        otherwise="not renamed",
    )
    host_key: Maybe[HostKey] = key(
        "The public SSH host key of an existing VM. Set it to [import](import.md) that VM instead of "
        "creating a new one.",
        "an ssh-ed25519 public key: the content of /etc/ssh/ssh_host_ed25519_key.pub on the VM",
        default=None,
        example="ssh-ed25519 AAAAC3…",
        otherwise="the VM is created from the image",
    )
    discard: list[Disk] = key(
        "The additional disks of an imported VM that a rebuild may delete. The rebuild is refused if the VM has a "
        "disk that is neither its boot disk nor listed here.",
        "a list of Proxmox VE disk names, such as [scsi1]",
        default=list,
        example="[scsi1]",
        otherwise="none",
    )

    @property
    def adopted(self) -> bool:
        """Whether the VM is imported and has not been rebuilt since."""
        return self.host_key is not None and self.generation == 1

    @property
    def devices(self) -> dict[str, list[str]]:
        """The resource mappings by kind (``pci`` or ``usb``). Kinds without a mapping are omitted."""
        return {kind: list(names) for kind, names in (("pci", self.pci), ("usb", self.usb)) if names}

    @property
    def purged_on_rebuild(self) -> bool:
        """Whether a rebuild deletes the VM with purge, which removes its id from Proxmox VE's backup jobs.

        A VM under HA may be replicated, and Proxmox VE deletes such a VM only with purge.
        """
        return self.ha is not None

    @property
    def holder_id(self) -> int | None:
        """The ID of the holder VM that owns the data disk, or None if the node has no data disk."""
        if self.data_size == 0:
            return None
        return self.vm_id + HOLDER_OFFSET if self.data_id is None else self.data_id
