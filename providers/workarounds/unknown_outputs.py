"""A preview makes every output of an updated resource unknown. This module records which outputs really change.

An output without a value is unknown in every preview, and an unknown input normally counts as a change. For the outputs
below, a preview would then list all members for one rebuild, and all resources of a node in every run. All dynamic
resources of a run share one process, and Pulumi checks and compares a resource before the resources that use its outputs.
So the provider of an output records here that the output gets a new value.
"""

from __future__ import annotations

from dataclasses import dataclass, field


@dataclass
class ChangingOutputs:
    """For each output, the nodes for which this run may give it a new value."""

    #: ``FirstBoot.host_public_key``
    host_key: set[str] = field(default_factory=set)
    #: ``HostState.recreated``
    recreated: set[str] = field(default_factory=set)
    #: ``Member.node_id``
    node_id: set[str] = field(default_factory=set)
