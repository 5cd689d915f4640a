"""The output attributes of components. ``deploy`` gives the same attributes to the components that it leaves unchanged."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from typing import Any

import pulumi

from proxmox_swarm.settings.model import AnyNode, Node


def once_ready(value: Any, resources: Iterable[pulumi.Resource]) -> pulumi.Output[Any]:
    """Return an output that depends on the resources. A preview knows it whenever it knows the value."""
    return pulumi.Output.all(value, *(resource.urn for resource in resources)).apply(lambda found: found[0])


class GroupOutputs:
    """The outputs of the managers, or of a pool of workers. The lists are in the order of the nodes' names."""

    node_names: pulumi.Output[list[str]]
    #: The ID of each node in the swarm.
    node_ids: pulumi.Output[list[str]]
    #: The address of each node on its first network.
    addresses: pulumi.Output[list[str]]


def set_for_group(group: GroupOutputs, nodes: Iterable[AnyNode], members: Mapping[str, Any]) -> None:
    """Set a group's outputs, for those of the nodes that have a ``Member``."""
    own = {node.name: node for node in nodes if node.name in members}
    after = [members[name] for name in own]
    group.node_names = once_ready(list(own), after)
    group.node_ids = once_ready([member.node_id for member in after], after)
    group.addresses = once_ready([node.address for node in own.values()], after)


class VmOutputs:
    """The outputs of a node's VM."""

    #: The ID of the VM in Proxmox VE.
    vm_id: pulumi.Output[int]
    #: The Proxmox VE host that the VM is declared on.
    host: pulumi.Output[str]
    #: The VM's address on its first network.
    address: pulumi.Output[str]
    #: The VM's address on each of its networks.
    addresses: pulumi.Output[list[str]]
    #: The VM's public SSH host key.
    host_key: pulumi.Output[str]


def set_for_vm(vm: VmOutputs, node: Node, host_key: pulumi.Input[str], after: Collection[pulumi.Resource]) -> None:
    """Set a VM's outputs, which wait for ``after``."""
    values = (node.vm_id, node.host, node.address, node.addresses, host_key)
    vm.vm_id, vm.host, vm.address, vm.addresses, vm.host_key = (once_ready(value, after) for value in values)
