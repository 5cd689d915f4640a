"""Resource types and URNs. Both are stored in every state, so a changed value replaces resources."""

from __future__ import annotations

from enum import StrEnum

DYNAMIC = "pulumi-python:dynamic/swarm:"
COMPONENT = "swarm:index:"
PROXMOX = "proxmoxve:"
PROVIDER = "pulumi:providers:"


class Kind(StrEnum):
    """The resource types that this project refers to. A state can also contain the types of a user's own resources."""

    #: The resource that has the stack's outputs.
    ROOT = "pulumi:pulumi:Stack"

    SWARM_CLUSTER = f"{COMPONENT}SwarmCluster"
    VIRTUAL_MACHINE = f"{COMPONENT}VirtualMachine"
    MANAGER_QUORUM = f"{COMPONENT}ManagerQuorum"
    WORKER_POOL = f"{COMPONENT}WorkerPool"
    NODE_COMMAND = f"{COMPONENT}NodeCommand"
    WORKLOADS = f"{COMPONENT}Workloads"
    STACK = f"{COMPONENT}Stack"

    PROXMOX_PROVIDER = f"{PROVIDER}proxmoxve"
    VM = f"{PROXMOX}index/vmLegacy:VmLegacy"
    SNIPPET = f"{PROXMOX}index/fileLegacy:FileLegacy"
    IMAGE = f"{PROXMOX}download/file:File"
    HA = f"{PROXMOX}index/haresource:Haresource"

    CLAIM = f"{DYNAMIC}Claim"
    HOST_CLAIM = f"{DYNAMIC}HostClaim"
    FIRST_BOOT = f"{DYNAMIC}FirstBoot"
    HOST_STATE = f"{DYNAMIC}HostState"
    VM_FIREWALL = f"{DYNAMIC}VmFirewall"
    FIREWALL_PEER = f"{DYNAMIC}FirewallPeer"
    FIREWALL = f"{DYNAMIC}Firewall"
    GLUSTER_SERVER = f"{DYNAMIC}GlusterServer"
    GLUSTER_VOLUME = f"{DYNAMIC}GlusterVolume"
    LDAP = f"{DYNAMIC}Ldap"
    MOUNT = f"{DYNAMIC}Mount"
    VIRTUAL_IP = f"{DYNAMIC}VirtualIp"
    BEFORE_JOIN = f"{DYNAMIC}BeforeJoin"
    IN_SWARM = f"{DYNAMIC}InSwarm"
    AFTER_UP = f"{DYNAMIC}AfterUp"
    CLUSTER = f"{DYNAMIC}Cluster"
    CLUSTER_SETTINGS = f"{DYNAMIC}ClusterSettings"
    MEMBER = f"{DYNAMIC}Member"
    DEPARTURE = f"{DYNAMIC}Departure"
    UNDECLARED = f"{DYNAMIC}Undeclared"
    AUTOLOCK = f"{DYNAMIC}Autolock"
    CA_ROTATION = f"{DYNAMIC}CaRotation"
    TOKEN_ROTATION = f"{DYNAMIC}TokenRotation"
    SAVED_STATE = f"{DYNAMIC}SavedState"
    RESTORED_STATE = f"{DYNAMIC}RestoredState"
    SERVICE = f"{DYNAMIC}Service"
    NETWORK = f"{DYNAMIC}Network"
    SECRET = f"{DYNAMIC}Secret"
    CONFIG = f"{DYNAMIC}Config"
    GENERATED = f"{DYNAMIC}Generated"
    EXTERNAL = f"{DYNAMIC}External"
    IMAGES = f"{DYNAMIC}Images"
    VOLUMES = f"{DYNAMIC}Volumes"


def dynamic_type(name: str) -> str:
    """Return the type of this project's dynamic resource with a class name such as ``Mount``."""
    return DYNAMIC + name


def short_type(kind: str) -> str:
    """Return the last part of a type, such as ``Member`` or ``VmLegacy``."""
    return kind.rpartition(":")[2]


class Urn(str):
    """A resource's identity: ``urn:pulumi:STACK::PROJECT::ANCESTOR_TYPE$...$TYPE::NAME``."""

    __slots__ = ()

    @classmethod
    def of(cls, stack: str, project: str, *types: str, name: str) -> Urn:
        """Return the URN of a resource. ``types`` are those of its ancestors, outermost first, and then its own."""
        return cls(f"urn:pulumi:{stack}::{project}::{'$'.join(types)}::{name}")

    @property
    def name(self) -> str:
        """The resource's name."""
        return self.split("::", 3)[-1]

    @property
    def types(self) -> tuple[str, ...]:
        """The types of the resource's ancestors, outermost first and without the root, followed by its own type."""
        return tuple(self.removesuffix(f"::{self.name}").rpartition("::")[2].split("$"))

    @property
    def type(self) -> str:
        """The resource's own type."""
        return self.types[-1]

    @property
    def pattern(self) -> str:
        """The pattern for ``--target`` or ``--exclude`` that matches this resource, without the stack and project."""
        return f"**::{'$'.join(self.types)}::{self.name}"

    def within(self, component: Kind) -> bool:
        """Return whether any ancestor has this type."""
        return component in self.types[:-1]

    def child_of(self, component: Kind) -> bool:
        """Return whether the parent has this type."""
        return self.types[-2:-1] == (component,)

    def child(self, kind: Kind, name: str) -> Urn:
        """Return the URN of a resource that has this one as its parent."""
        return Urn(f"{self.removesuffix(f'::{self.name}')}${kind}::{name}")

    def renamed(self, name: str) -> Urn:
        """Return the URN of a resource that differs only in its name."""
        return Urn(self.removesuffix(self.name) + name)


def pattern_within(component: Kind, name: str) -> str:
    """Return the URN pattern for the resources with this name anywhere below a component, which may have a parent."""
    return f"**{component}$**::{name}"


def pattern_of(kind: Kind, name: str) -> str:
    """Return the URN pattern for the resource with this type and name that is part of any component."""
    return f"**${kind}::{name}"
