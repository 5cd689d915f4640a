"""``Machine``: what a node needs from the computer that it runs on."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Container, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple, Protocol

import pulumi

from proxmox_swarm.providers.support.base import Address
from proxmox_swarm.settings.model import AnyNode, Settings

Resources = Sequence[pulumi.Resource]


class Lane(NamedTuple):
    """Machines that share hardware. At most ``width`` of them are created or changed at the same time."""

    name: str
    width: int


class Capacity(NamedTuple):
    """What a machine offers to services: CPU cores, and memory in GiB."""

    cpu: int
    memory: float


class Platform(Protocol):
    """The resources that the machines of one kind share, such as a provider and images."""

    def finish(self) -> None:
        """Declare the resources that depend on several machines."""


@dataclass(frozen=True)
class Context:
    """What the machines of one cluster are given. ``SwarmCluster`` describes the fields."""

    parent: pulumi.Resource
    endpoint: str
    excluded_nodes: Container[str]
    datastores: Mapping[str, str] | None
    file_endings: Mapping[str, str]
    file_stems: Mapping[str, str]
    rekeyed: Container[str]
    devices: Mapping[str, dict[str, list[str]]] = field(default_factory=dict)
    #: The id of the stack's swarm; "" before it exists.
    swarm_id: str = ""
    #: Each is added by the first machine that needs it, so a platform without machines has no resources.
    platforms: dict[str, Platform] = field(default_factory=dict)


class Machine(ABC):
    """The computer of one node. The defaults suit a host that is only reached by SSH.

    The constructor registers no resource, so the properties can be read before the run. ``SwarmCluster`` then calls
    ``check``, ``attach`` and ``declare``, in that order.
    """

    #: Whether the machine existed before the stack. It then keeps its own Docker engine and ``daemon.json`` keys.
    adopted = True
    #: Whether the machine has another owner and outlives its node. It gets only what is declared, and is never rebuilt.
    shared = False

    #: The SSH host public key. Set by ``attach``.
    host_key: pulumi.Input[str]
    #: The SSH keys that the machine first booted with, if the stack created it. Set by ``attach``.
    first_keys: pulumi.Output[list[str]] | None = None

    #: Unknown in a preview exactly when the machine is replaced, which replaces all that is on it. Set by ``declare``.
    id: pulumi.Input[str]
    #: The parent of the node's ``HostState``. Set by ``declare``.
    parent: pulumi.Resource
    #: For ``deleted_with``: deleting it removes all that is on the machine. None if the machine outlives its node.
    resource: pulumi.Resource | None = None
    #: The ``disk`` input of ``HostState``, if there is a data disk. Set by ``declare``.
    data_disk: dict[str, Any] | None = None

    def __init__(self, settings: Settings, node: AnyNode) -> None:
        self.settings = settings
        self.node = node

    @property
    def address(self) -> dict[str, pulumi.Input[str]]:
        """How providers log in. Available after ``attach``."""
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
        """What marks a node in the swarm's list as this machine's."""
        return [self.node.address]

    @property
    def capacity(self) -> Capacity | None:
        """The size that reservations are checked against. Without one, the member records what its engine reports."""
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
        """The input from which providers get their ``MachineControl``; None if the power cannot be controlled."""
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
        """Provide the host key. Every node needs the keys of the managers, so this precedes the first ``declare``."""

    @abstractmethod
    def declare(self, after: Resources, first: Resources = ()) -> None:
        """Declare the machine. It is created or changed after ``after``; all its parts wait for ``first``."""

    def firewall(self, after: Resources) -> Resources:
        """Declare the firewall in front of the machine, if it has one."""
        return []

    def departure(self, managers: Sequence[Address], cluster_id: pulumi.Input[str], after: Resources) -> Resources:
        """Declare what takes the machine out of a swarm that is destroyed. A machine that is deleted needs nothing."""
        return []
