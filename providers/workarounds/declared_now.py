"""Pulumi gives a delete only the recorded outputs, so each ``check`` records its declaration here, in the process.

A delete must know what the program declares now: whether it is a removal or half of a replacement, which managers stay,
which versions of a secret are in use. An input cannot carry that, because the inputs of a delete are those of the last
run, and the provider process gets nothing else from the program. All our resources share one process, and Pulumi checks
every declared resource before it deletes a removed one. A delete-before-replace may run before later resources are checked.
In a ``destroy`` nothing is checked, so nothing is declared.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field

from proxmox_swarm.host.target import Target
from proxmox_swarm.providers.support.base import Props, targets


@dataclass
class Declarations:
    """What the checks of one run have seen so far. Threads share it: copy a collection before you iterate over it."""

    #: The managers' addresses by name. None in a ``destroy``, and with ``--target``, where Pulumi checks only the targets.
    managers: dict[str, str] | None = None
    #: The managers that the last refresh found unreachable, until the diff of each one's member. Only previews show it.
    offline_managers: set[str] = field(default_factory=set)
    #: The nodes that stay. What a rebuild deletes is deleted before the node's member is checked.
    members: set[str] = field(default_factory=set)
    #: Feature, node, and the instance of a feature that a node can have several of.
    features: set[tuple[str, str, str]] = field(default_factory=set)
    #: The nodes that are declared without a start order, so that one on their VM was set by hand.
    without_start_order: set[str] = field(default_factory=set)
    #: The nodes whose VM a rebuild deletes without purge, which keeps it in its backup jobs.
    without_purge: set[str] = field(default_factory=set)
    #: The devices of each node, such as ``usb/zigbee``.
    devices: dict[str, list[str]] = field(default_factory=dict)
    networks: set[str] = field(default_factory=set)
    #: The id of each network that its diff found unchanged. A preview hides it if the network records another login.
    kept_networks: dict[str, str] = field(default_factory=dict)
    external_networks: set[str] = field(default_factory=set)
    #: For each secret or config, by kind and name: its versions, each with the number of old versions to keep.
    versions: dict[tuple[str, str], dict[str, int]] = field(default_factory=dict)
    #: The volumes that each stack owns or mounts, by the stack's volume prefix.
    volumes: dict[str, set[str]] = field(default_factory=dict)

    def is_whole_run(self) -> bool:
        """Whether Pulumi checks every resource. The swarm's settings, which record the managers, come first."""
        return self.managers is not None

    def leaving(self, recorded: Sequence[Props]) -> list[Target]:
        """The recorded managers whose name and address no declared manager has."""
        if self.managers is None:
            return []
        names, addresses = set(self.managers), set(self.managers.values())
        return [
            target
            for target in targets(recorded)
            if target.node not in names and target.declared.address not in addresses
        ]


run = Declarations()
