"""Pulumi gives a delete only the recorded outputs, so each ``check`` records its declaration in the provider process.

A delete must know what the program declares now: whether it is a removal or half of a replacement, which managers stay,
and which versions of a secret are in use. An input cannot carry that, because a delete gets the inputs of the last run,
and the provider process gets nothing else from the program. All dynamic resources share one process, and Pulumi checks
every declared resource before it deletes a removed resource. A delete-before-replace may run before later resources are
checked. A ``destroy`` checks nothing, so nothing is declared.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any


@dataclass
class Declarations:
    """The declarations that this run's checks have recorded. Threads share them: copy a collection before iterating."""

    #: The managers' addresses by name. None in a ``destroy``, and with ``--target``, where Pulumi checks only the targets.
    managers: dict[str, str] | None = None
    #: The logins of the declared managers, by swarm ID. A project that only deploys to a swarm has them too.
    manager_logins: dict[str, Sequence[Mapping[str, Any]]] = field(default_factory=dict)
    #: The lists ``managers`` and ``nodes`` of the workloads, by swarm ID; see ``base.shared_logins``.
    swarm_logins: dict[str, dict[str, Any]] = field(default_factory=dict)
    #: The logins of the managers in the state, if this run changes which nodes are managers.
    former_managers: Sequence[Mapping[str, Any]] = ()
    #: The declared nodes. A rebuild deletes a node's resources before the node's member is checked.
    members: set[str] = field(default_factory=set)
    #: The login of each existing host, by node.
    logins: dict[str, Mapping[str, Any]] = field(default_factory=dict)
    #: The declared host features, as (feature, node, instance). The instance is "" if a node can have only one.
    features: set[tuple[str, str, str]] = field(default_factory=set)
    #: The nodes that are declared without a start order. A start order on such a VM was set manually.
    without_start_order: set[str] = field(default_factory=set)
    #: The nodes whose VM a rebuild deletes without purge, which keeps the VM ID in its backup jobs.
    without_purge: set[str] = field(default_factory=set)
    #: The devices of each node, such as ``usb/zigbee``.
    devices: dict[str, list[str]] = field(default_factory=dict)
    #: How each VM's data is guarded in a rebuild; see ``nodes.node_data.guard_input``.
    data_guards: dict[str, Mapping[str, Any]] = field(default_factory=dict)
    networks: set[str] = field(default_factory=set)
    external_networks: set[str] = field(default_factory=set)
    #: For each secret or config, by kind and name: its versions, each with the number of old versions to keep.
    versions: dict[tuple[str, str], dict[str, int]] = field(default_factory=dict)
    #: The volumes that each stack owns or mounts, by the stack's volume prefix.
    volumes: dict[str, set[str]] = field(default_factory=dict)

    def is_whole_run(self) -> bool:
        """Return whether Pulumi checks every resource. ``ClusterSettings`` is checked early, and records the managers."""
        return self.managers is not None
