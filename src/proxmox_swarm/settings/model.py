"""The resolved settings of a cluster, with all defaults filled in and all references checked.

The keys are declared in :mod:`proxmox_swarm.settings.schema`. This module adds the values that are derived from several
keys. Only :func:`proxmox_swarm.settings.load` creates these objects, so they are always valid.
Memory and disk sizes are in GiB, and durations are in seconds.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from functools import cached_property
from graphlib import TopologicalSorter
from typing import ClassVar

from pydantic import SecretStr

from proxmox_swarm.common.marker import marker_of
from proxmox_swarm.settings import schema
from proxmox_swarm.settings.derive import STORAGE, disk_serial, holder_name
from proxmox_swarm.settings.secret_commands import FromCommand


@dataclass(frozen=True)
class Nic:
    """A network interface of a node, with its static address."""

    network: str
    bridge: str
    vlan: int | None
    mac: str
    address: str
    prefix: int
    gateway: str | None
    mtu: int | None
    #: Whether the settings declare the MAC address. Otherwise it is derived from the VM ID and the VLAN tag.
    declared_mac: bool = False


@dataclass(frozen=True)
class DataDisk:
    """A disk that survives a rebuild of its node, because it belongs to a holder VM that never starts."""

    size: int
    datastore: str
    holder_id: int
    holder_name: str
    serial: str
    mount: str


class Node(schema.Node):
    """A swarm node that runs in a VM: its settings merged with those of its pool, and its network interfaces."""

    name: str
    nics: tuple[Nic, ...]

    @property
    def address(self) -> str:
        """The node's address on its first network, used for SSH, for swarm traffic and as the advertise address."""
        return self.nics[0].address

    @property
    def addresses(self) -> list[str]:
        """The node's address on each of its networks, in order."""
        return [nic.address for nic in self.nics]

    @property
    def data(self) -> DataDisk | None:
        """The node's data disk, or None if it has none."""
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
        """Return the node's address on ``network`` for overlay traffic, or "" if that traffic uses :attr:`address`."""
        found = next((nic.address for nic in self.nics if nic.network == network), self.address)
        return "" if found == self.address else found


class HostNode(schema.ExistingHost):
    """A swarm node on an existing host: its settings merged with those of its pool."""

    name: str

    #: The host's interfaces and disks are not declared, and it existed before the stack.
    nics: ClassVar[tuple[Nic, ...]] = ()
    data: ClassVar[None] = None
    adopted: ClassVar[bool] = True

    @property
    def addresses(self) -> list[str]:
        """A list with the host's declared address."""
        return [self.address]

    def data_path_address(self, _network: str) -> str:
        """Return "", because overlay traffic always uses the host's declared address."""
        return ""


AnyNode = Node | HostNode


@dataclass(frozen=True)
class Settings:
    """The validated settings of one Pulumi stack.

    Nodes and Proxmox VE hosts are in natural order of their names (app-2 before app-10). Their order in the file is
    unknown, because Pulumi passes mappings in alphabetical order.
    """

    project: str
    stack: str
    #: The Proxmox VE cluster. It has no endpoints and no hosts if the section is omitted.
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
    #: Each secret's value, the counter of its generated value, or the command that prints its value.
    secrets: Mapping[str, SecretStr | schema.Generate | FromCommand]
    registries: Mapping[str, schema.Registry]
    stacks: Mapping[str, schema.Stack]
    #: The command line of each secret that comes from a command. In the Pulumi program, ``secrets`` has its output.
    secret_commands: Mapping[str, str] = field(default_factory=dict, kw_only=True)
    #: The names of each Docker stack's ``env`` variables that the Pulumi program got as secrets.
    secret_variables: Mapping[str, frozenset[str]] = field(default_factory=dict, kw_only=True)
    #: The raw settings that these were resolved from, merged with their included files. They may contain secrets.
    raw: Mapping[str, object] = field(default_factory=dict, kw_only=True, repr=False, compare=False)
    #: Whether the settings were read from the stack file. Otherwise they are declared in Python.
    from_file: bool = field(default=False, kw_only=True, compare=False)

    #: The marker, if the state or Proxmox VE has decided it. Otherwise it follows from the names.
    fixed_marker: str = field(default="", kw_only=True)

    @property
    def source(self) -> str:
        """The place where the user changes the settings, for messages."""
        return f"Pulumi.{self.stack}.yaml" if self.from_file else "the Pulumi program"

    def with_variables(self, variables: Mapping[str, Mapping[str, str]]) -> Settings:
        """Return the settings with more values in the ``env`` of Docker stacks."""
        stacks = {n: s.model_copy(update={"env": {**s.env, **variables.get(n, {})}}) for n, s in self.stacks.items()}
        return replace(self, stacks=stacks)

    def typed_secret(self, name: str | None) -> str | None:
        """Return the value of a secret, or None if ``name`` is None or the secret is generated.

        Raises TypeError if the secret comes from a command that has not been run.
        """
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
        """The names of all Docker stacks, each after the stacks in its ``after`` list."""
        return tuple(TopologicalSorter({name: stack.after for name, stack in self.stacks.items()}).static_order())

    @property
    def file_servers(self) -> Mapping[str, str]:
        """The storage address of each node that stores a copy of the GlusterFS volumes, by node name."""
        names = next((volume.nodes for volume in self.glusterfs.values()), [])
        return {name: self.storage_address(self.nodes[name]) for name in sorted(names)}

    @property
    def mounts(self) -> tuple[schema.NetworkMount, ...]:
        """The file systems that every node mounts: ``os.mounts`` and the GlusterFS volumes."""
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
        """Return the node's address on the network ``storage`` if all nodes are on it, otherwise its first address."""
        found = [nic.address for other in self.nodes.values() for nic in other.nics if nic.network == STORAGE]
        own = next((nic.address for nic in node.nics if nic.network == STORAGE), node.address)
        return own if len(found) == len(self.nodes) else node.address

    @property
    def marker(self) -> str:
        """The Proxmox VE tag that marks every VM of this stack, and starts the names of its files. It never changes."""
        return self.fixed_marker or self.host_marker

    @property
    def host_marker(self) -> str:
        """The name by which an existing host knows this stack. It follows a rename of the stack."""
        return marker_of(self.project, self.stack)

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
