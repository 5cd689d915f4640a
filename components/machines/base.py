"""``Machine``: the interface between a node and the VM or existing host that it runs on."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Container, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple, Protocol

import pulumi

from proxmox_swarm.providers.base.inputs import Address
from proxmox_swarm.settings.model import AnyNode, Settings

Resources = Sequence[pulumi.Resource]


class Lane(NamedTuple):
    """A group of machines that share hardware. At most ``width`` of them are created or changed at the same time."""

    name: str
    width: int


class Capacity(NamedTuple):
    """The CPU cores and the memory, in GiB, that a machine offers to services."""

    cpu: int
    memory: float


class Platform(Protocol):
    """The resources that the machines of one kind share, such as a provider and images."""

    def finish(self) -> None:
        """Declare the resources that depend on several machines."""


@dataclass(frozen=True)
class Context:
    """The values that all machines of one cluster share. ``NodePlan`` describes the fields."""

    parent: pulumi.Resource
    endpoint: str
    excluded_nodes: Container[str]
    datastores: Mapping[str, str] | None
    file_endings: Mapping[str, str]
    file_stems: Mapping[str, str]
    rekeyed: Container[str]
    devices: Mapping[str, dict[str, list[str]]] = field(default_factory=dict)
    #: The ID of the stack's swarm, or "" before the swarm exists.
    swarm_id: str = ""
    #: The platforms, by name. The first machine that needs a platform adds it, so an unused platform has no resources.
    platforms: dict[str, Platform] = field(default_factory=dict)
    #: The nodes whose loss of data the program has already reported and allowed.
    data_examined: Container[str] = ()
    protection: Mapping[str, bool | None] = field(default_factory=dict)


class Machine(ABC):
    """The VM or existing host of one node. The defaults describe a host that is reached only over SSH.

    The constructor registers no resource, so the properties can be read before the run. ``SwarmCluster`` then calls
    ``check``, ``attach`` and ``declare``, in that order.
    """

    #: Whether the machine existed before the stack. It then keeps its own Docker Engine and ``daemon.json`` keys.
    adopted = True
    #: Whether the machine has another owner and outlives its node. It gets only declared settings, and is never rebuilt.
    shared = False

    #: The SSH host public key. Set by ``attach``.
    host_key: pulumi.Input[str]
    #: The SSH keys that the machine first booted with, if the stack created it. Set by ``attach``.
    first_keys: pulumi.Output[list[str]] | None = None

    #: The machine's ID. In a preview it is unknown exactly when the machine is replaced, which also replaces every
    #: resource on the machine. Set by ``declare``.
    id: pulumi.Input[str]
    #: The parent of the node's ``HostState``. Set by ``declare``.
    parent: pulumi.Resource
    #: The resource whose deletion removes everything on the machine, for ``deleted_with``. None if the machine is kept.
    resource: pulumi.Resource | None = None
    #: The ``disk`` input of ``HostState``, if there is a data disk. Set by ``declare``.
    data_disk: dict[str, Any] | None = None

    def __init__(self, settings: Settings, node: AnyNode) -> None:
        self.settings = settings
        self.node = node

    @property
    def address(self) -> dict[str, pulumi.Input[str]]:
        """The SSH login that providers use. Available after ``attach``."""
        node = self.node
        return {
            "node": node.name,
            "address": node.address,
            "user": node.user,
            "host_key": self.host_key,
            **({"may_be_offline": "true"} if node.may_be_offline else {}),
        }

    @property
    def identities(self) -> list[str]:
        """The addresses and fingerprints that identify this machine's node in the swarm's node list."""
        return [self.node.address]

    @property
    def capacity(self) -> Capacity | None:
        """The size that reservations are checked against. If None, the member records the size that the engine reports."""
        return None

    @property
    def lane(self) -> Lane:
        """The machine's lane in the rolling order."""
        return Lane(self.node.name, 1)

    @property
    def protected(self) -> bool:
        """Whether Pulumi refuses to delete the machine and, for a manager, the swarm."""
        return False

    @property
    def control(self) -> dict[str, Any] | None:
        """The input from which providers build a ``MachineControl``, or None if the power cannot be controlled."""
        return None

    @property
    def hardware(self) -> dict[str, Any]:
        """The settings that take effect at the next power cycle."""
        return {}

    @property
    def replace_trigger(self) -> dict[str, Any]:
        """The values whose change replaces the machine. Available after ``attach``."""
        return {}

    @property
    def outputs(self) -> dict[str, Any]:
        """The machine's part of the node's entry in the ``nodes`` output. Available after ``attach``."""
        return {}

    def check(self) -> None:  # noqa: B027 - optional
        """Raise pulumi.RunError for settings that this kind of machine does not support."""

    @abstractmethod
    def attach(self, context: Context) -> None:
        """Set the host key. Every node needs the managers' keys, so all machines are attached before any is declared."""

    @abstractmethod
    def declare(self, after: Resources, first: Resources = ()) -> None:
        """Declare the machine. The machine itself waits for ``after``, and all of its resources wait for ``first``."""

    def firewall(self, after: Resources) -> Resources:
        """Declare the platform's firewall for the machine, if the platform has one."""
        return []

    def departure(self, managers: Sequence[Address], cluster_id: pulumi.Input[str], after: Resources) -> Resources:
        """Declare the resources that make the machine leave a destroyed swarm. A machine that is deleted needs none."""
        return []
