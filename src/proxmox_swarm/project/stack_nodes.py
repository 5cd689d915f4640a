"""A stack's nodes and their SSH targets, from the settings and the stack's outputs."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from proxmox_swarm.common import hints
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.host.locate import locate, locate_all
from proxmox_swarm.host.target import Target
from proxmox_swarm.runner.environment import open_stack
from proxmox_swarm.runner.stack_settings import read_settings
from proxmox_swarm.settings import Settings
from proxmox_swarm.settings.model import AnyNode
from proxmox_swarm.swarm.engine.leads import leads_from
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.status.report import DeclaredNode


@dataclass(frozen=True)
class RecordedManager:
    """A manager as of the last finished `up`. ``vm_id`` is None if its machine is not managed."""

    target: Target
    vm_id: int | None


@dataclass(frozen=True)
class StackNodes:
    """A stack that was brought up at least once. ``targets`` has the nodes whose host key is known.

    ``ids`` are the nodes' ids in the swarm, as far as they are recorded; ``recorded`` are the managers as they are.
    """

    settings: Settings
    cluster_id: str
    targets: Mapping[str, Target]
    ids: Mapping[str, str] = field(default_factory=dict)
    recorded: tuple[RecordedManager, ...] = ()

    @property
    def managers(self) -> list[Target]:
        """The declared managers that can be reached."""
        return [self.targets[node.name] for node in self.settings.managers if node.name in self.targets]

    @property
    def swarm(self) -> Swarm:
        """The swarm, reached through the declared managers."""
        return Swarm(self.managers, self.cluster_id)

    @property
    def all_managers(self) -> list[Target]:
        """Every target where a manager may run: the declared ones, then those that are only recorded.

        One that no `up` has brought up has no host key.
        """
        places = [
            self.targets.get(n.name, Target(n.name, n.address, n.user, "", n.port)) for n in self.settings.managers
        ]
        known = {(place.node, place.address) for place in places}
        return places + [r.target for r in self.recorded if (r.target.node, r.target.address) not in known]

    @property
    def manager_machines(self) -> list[tuple[str, int]]:
        """The name and VM id of every machine where a manager may run, recorded ones first."""
        recorded = [(manager.target.node, manager.vm_id) for manager in self.recorded if manager.vm_id is not None]
        return list(dict.fromkeys([*recorded, *((node.name, node.vm_id) for node in self.settings.manager_vms)]))

    @property
    def declared(self) -> list[DeclaredNode]:
        """Every declared node."""
        return [self._declared(node) for node in self.settings.nodes.values()]

    def target(self, name: str) -> Target:
        """A node's SSH target. Raises CommandError if it is not declared or its host key is unknown."""
        if name not in self.settings.nodes:
            known = ", ".join(self.settings.nodes)
            raise CommandError(f"stack {self.settings.stack} declares no node {name}; it has: {known}")
        if name not in self.targets:
            raise CommandError(f"{name} has no known host key yet: `{hints.up(self.settings.stack)}` brings it up")
        return self.targets[name]

    def data_path(self, target: Target) -> str:
        """A node's address for overlay traffic where that is another one, else "".

        Raises CommandError where overlay traffic has a network of its own and the node is not declared at its address.
        """
        network = self.settings.cluster.data_path
        node = self.settings.nodes.get(target.node)
        if node is not None and node.address == target.declared.address:
            return node.data_path_address(network)
        if any(other.data_path_address(network) for other in self.settings.nodes.values()):
            raise CommandError(
                f"{target} is not declared there any more, and overlay traffic goes by addresses that only the declaration "
                f"tells. Nothing was changed: put the node back in Pulumi.{self.settings.stack}.yaml as it was, run again"
            )
        return ""

    def _declared(self, node: AnyNode) -> DeclaredNode:
        vm = self.settings.vms.get(node.name)
        return DeclaredNode(
            name=node.name,
            address=node.address,
            host=vm.host if vm else "",
            vm_id=vm.vm_id if vm else None,
            role=node.role,
            availability=node.availability,
            labels=dict(node.labels),
            target=self.targets.get(node.name),
            mounts=(node.data.mount,) if node.data is not None else (),
            adopted=node.adopted,
            node_id=self.ids.get(node.name, ""),
            may_be_offline=node.may_be_offline,
        )


def stack_nodes(stack: str, project: Path) -> StackNodes:
    """The nodes of a stack, in whichever backend the environment names. Raises CommandError."""
    settings = read_settings(project, stack)
    return of_outputs(settings, open_stack(stack, project).outputs())


def of_outputs(settings: Settings, outputs: Mapping[str, Any]) -> StackNodes:
    """The nodes of a stack whose outputs were already read. Raises CommandError if it has no cluster."""
    if "clusterId" not in outputs:
        raise CommandError(hints.not_up_yet(settings.stack))
    ids = {node["name"]: node["id"] for node in outputs.get("nodes") or [] if node.get("id")}
    keys = outputs["sshHostKeys"]
    logins = (outputs.get("access") or {}).get("nodes") or ()
    hosts = {entry["node"]: Target.of(entry) for entry in logins if entry.get("ssh_port")}
    recorded = tuple(
        RecordedManager(
            locate(
                hosts.get(node["name"])
                or Target(node["name"], node["address"], settings.access.user, keys.get(node["name"], ""))
            ),
            node.get("vmId"),
        )
        for node in outputs.get("nodes") or []
        if node["role"] == "manager"
    )
    return StackNodes(settings, outputs["clusterId"], node_targets(settings, outputs), ids, recorded)


def node_targets(settings: Settings, outputs: Mapping[str, Any]) -> dict[str, Target]:
    """Each declared node's SSH address with the host key in the stack's outputs. DNS names are located."""
    keys = outputs["sshHostKeys"]
    # A reinstalled host has its new key only in the settings: without a manager, `up` cannot record it.
    keys = {name: settings.hosts[name].host_key if name in settings.hosts else key for name, key in keys.items()}
    declared = {
        node.name: Target(node.name, node.address, node.user, keys[node.name], node.port, node.may_be_offline)
        for node in settings.nodes.values()
        if node.name in keys
    }
    managers = [declared[node.name] for node in settings.managers if node.name in declared]
    return {target.node: target for target in locate_all(declared.values(), leads_from(managers))}
