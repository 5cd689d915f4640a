"""The cluster as its settings describe it: every default filled in, every name looked up, nothing left to guess.

The keys themselves are the models of :mod:`proxmox_swarm.settings.schema`; here is only what follows from several of them.
Made by :func:`proxmox_swarm.settings.load` and by nothing else, so whoever holds one may trust it.
Units: memory and disks in GiB, durations in seconds.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import cached_property
from graphlib import TopologicalSorter
from typing import ClassVar

from pydantic import SecretStr

from proxmox_swarm.settings import schema
from proxmox_swarm.settings.derive import STORAGE, disk_serial, holder_name
from proxmox_swarm.settings.secret_commands import FromCommand


@dataclass(frozen=True)
class Nic:
    """One network interface of a node, with its fixed address."""

    network: str
    bridge: str
    vlan: int | None
    mac: str
    address: str
    prefix: int
    gateway: str | None
    mtu: int | None
    #: whether settings name the MAC address, which is otherwise made from the id and the VLAN
    declared_mac: bool = False


@dataclass(frozen=True)
class DataDisk:
    """A disk that outlives its machine: it belongs to a holder VM that is never started."""

    size: int
    datastore: str
    holder_id: int
    holder_name: str
    serial: str
    mount: str


class Node(schema.Node):
    """One swarm node and the virtual machine it runs on: its keys, those of its pool under them, and its interfaces."""

    name: str
    nics: tuple[Nic, ...]

    @property
    def address(self) -> str:
        """The address on the first network: SSH, advertise address, swarm traffic."""
        return self.nics[0].address

    @property
    def addresses(self) -> list[str]:
        """The address on each network."""
        return [nic.address for nic in self.nics]

    @property
    def data(self) -> DataDisk | None:
        """The data disk, where the node has one."""
        if self.holder_id is None:
            return None
        return DataDisk(
            size=self.data_size,
            datastore=self.data_datastore or self.datastore,
            holder_id=self.holder_id,
            holder_name=holder_name(self.name),
            serial=disk_serial(self.holder_id),
            mount=self.data_mount,
        )

    def data_path_address(self, network: str) -> str:
        """The address for overlay traffic where that has a network of its own; "" where it goes with the rest."""
        found = next((nic.address for nic in self.nics if nic.network == network), self.address)
        return "" if found == self.address else found


class HostNode(schema.ExistingHost):
    """One swarm node on an existing host: its keys, and those of its pool under them."""

    name: str

    #: The host's interfaces and disks are not declared, and it existed before the stack.
    nics: ClassVar[tuple[Nic, ...]] = ()
    data: ClassVar[None] = None
    adopted: ClassVar[bool] = True

    @property
    def addresses(self) -> list[str]:
        """The one address that the stack knows."""
        return [self.address]

    def data_path_address(self, _network: str) -> str:
        """Always "": overlay traffic uses the host's one address."""
        return ""


AnyNode = Node | HostNode


@dataclass(frozen=True)
class Settings:
    """Everything one stack declares.

    Nodes and hosts are in natural order of their names (app-2 before app-10): Pulumi hands mappings over alphabetically,
    so the file's own order is not known.
    """

    project: str
    stack: str
    #: without endpoints and hosts if the section is not written
    proxmox: schema.Proxmox
    nodes: Mapping[str, AnyNode]
    access: schema.Access
    os: schema.Os
    docker: schema.Docker
    cluster: schema.Cluster
    deadlines: schema.Deadlines
    rolling: schema.Rolling
    guards: schema.Guards
    policy: schema.Policy
    glusterfs: Mapping[str, schema.SharedVolume]
    overlays: Mapping[str, schema.Overlay]
    #: the values, or the number of the random one that is made, or the command that prints it
    secrets: Mapping[str, SecretStr | schema.Generate | FromCommand]
    registries: Mapping[str, schema.Registry]
    stacks: Mapping[str, schema.Stack]
    #: In the program, ``secrets`` has the values that commands have printed, and this has their command lines.
    secret_commands: Mapping[str, str] = field(default_factory=dict, kw_only=True)

    def typed_secret(self, name: str | None) -> str | None:
        """The value of a secret that is not a random one, for what knows it from elsewhere."""
        secret = self.secrets[name] if name else None
        if isinstance(secret, FromCommand):
            raise TypeError(f"secret {name} comes from a command: use components.stack_config.read_settings()")
        return secret.get_secret_value() if isinstance(secret, SecretStr) else None

    @cached_property
    def vms(self) -> Mapping[str, Node]:
        """The nodes that are VMs on Proxmox VE."""
        return {name: node for name, node in self.nodes.items() if isinstance(node, Node)}

    @cached_property
    def hosts(self) -> Mapping[str, HostNode]:
        """The nodes that are existing hosts."""
        return {name: node for name, node in self.nodes.items() if isinstance(node, HostNode)}

    @property
    def stacks_in_order(self) -> tuple[str, ...]:
        """The names of all stacks, each after those it comes after."""
        return tuple(TopologicalSorter({name: stack.after for name, stack in self.stacks.items()}).static_order())

    @property
    def file_servers(self) -> Mapping[str, str]:
        """The nodes that keep copies of GlusterFS's volumes, each with its address for that."""
        names = next((volume.nodes for volume in self.glusterfs.values()), [])
        return {name: self.storage_address(self.nodes[name]) for name in sorted(names)}

    @property
    def mounts(self) -> tuple[schema.NetworkMount, ...]:
        """What every node mounts: what is declared, and GlusterFS's volumes."""
        first, *others = [*self.file_servers.values()] or [""]
        shared = (
            schema.NetworkMount(
                source=f"{first}:/{name}",
                path=volume.path,
                type="glusterfs",
                options=f"backup-volfile-servers={':'.join(others)}",
            )
            for name, volume in self.glusterfs.items()
        )
        return (*self.os.mounts, *shared)

    def storage_address(self, node: AnyNode) -> str:
        """The address for files: on the network for storage if all nodes are on it, else the first one."""
        found = [nic.address for other in self.nodes.values() for nic in other.nics if nic.network == STORAGE]
        own = next((nic.address for nic in node.nics if nic.network == STORAGE), node.address)
        return own if len(found) == len(self.nodes) else node.address

    @property
    def marker(self) -> str:
        """The tag that every VM of this stack carries on Proxmox VE."""
        return f"{self.project}-{self.stack}".lower()

    @property
    def managers(self) -> tuple[AnyNode, ...]:
        """The managers in the order of :attr:`nodes`."""
        return tuple(n for n in self.nodes.values() if n.role == "manager")

    @property
    def manager_vms(self) -> tuple[Node, ...]:
        """The managers that are VMs."""
        return tuple(n for n in self.vms.values() if n.role == "manager")

    @property
    def workers(self) -> tuple[AnyNode, ...]:
        """The workers in the order of :attr:`nodes`."""
        return tuple(n for n in self.nodes.values() if n.role == "worker")
