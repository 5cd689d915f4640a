"""``Inventory``: a stack's nodes as deployed and as declared, and the one SSH target at which commands reach each.

A node is reached where `up` deployed it, whatever the settings declare now. The exception is an existing host whose
deployed login has stopped working: its owner, not `up`, changes its address, user or host key, and then edits the settings.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace

from proxmox_swarm.common import hints
from proxmox_swarm.common.errors import CommandError, HostError
from proxmox_swarm.host.locate import locate, locate_all
from proxmox_swarm.host.ssh.connection import connect
from proxmox_swarm.host.target import Target
from proxmox_swarm.settings.model import AnyNode, Settings
from proxmox_swarm.state.deployed import Deployed
from proxmox_swarm.swarm.engine.leads import leads_from
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.membership.member import Availability
from proxmox_swarm.swarm.status.report import ExpectedNode

#: Seconds to try the deployed login of an existing host, if the settings declare another.
LOGIN_TIMEOUT = 5.0


@dataclass(frozen=True)
class InventoryNode:
    """A node that is deployed, declared or both. ``target`` is None while no host key is known."""

    #: The node as the last `up` left it, or None if it has not joined yet.
    deployed: ExpectedNode | None
    #: The node's settings, or None if they were removed or cannot be read.
    declared: AnyNode | None
    target: Target | None

    @property
    def deployed_address(self) -> str | None:
        """The address or DNS name that the last `up` used."""
        return self.deployed.address if self.deployed else None

    @property
    def declared_address(self) -> str | None:
        """The address or DNS name that the next `up` uses."""
        return self.declared.address if self.declared else None

    @property
    def availability(self) -> Availability:
        """The declared availability, or else the deployed one."""
        return next(side.availability for side in (self.declared, self.deployed) if side is not None)

    @property
    def may_be_manager(self) -> bool:
        """Whether the node is deployed or declared as a manager. An unfinished `up` may have changed its role."""
        return any(side is not None and side.role == "manager" for side in (self.deployed, self.declared))


@dataclass(frozen=True)
class Inventory:
    """The nodes of a stack that has completed an `up`: the declared nodes in their order, then the removed ones."""

    stack: str
    deployed: Deployed
    nodes: Mapping[str, InventoryNode]
    _settings: Settings | CommandError

    @classmethod
    def of(cls, stack: str, deployed: Deployed, settings: Settings | CommandError) -> Inventory:
        """Combine what is deployed with the settings, or with the error that reading them raised."""
        last = {node.name: node for node in deployed.nodes}
        nodes = {}
        if not isinstance(settings, CommandError):
            for node in settings.nodes.values():
                before, is_host = last.pop(node.name, None), node.name in settings.hosts
                target = _target(node, before, deployed.skipped.get(node.name), is_host=is_host)
                nodes[node.name] = InventoryNode(before, node, target)
        nodes |= {name: InventoryNode(node, None, node.target) for name, node in last.items()}
        return cls(stack, deployed, nodes, settings)

    def resolved(self) -> Inventory:
        """Return the inventory with an IP address in place of the DNS name of each host that responds."""
        found = {target.node: target for target in locate_all(self.targets.values(), leads_from(self.managers))}
        return replace(self, nodes={name: replace(node, target=found.get(name)) for name, node in self.nodes.items()})

    @property
    def settings(self) -> Settings:
        """The stack's settings. Raises ``settings_error``, if there is one."""
        if isinstance(self._settings, CommandError):
            raise self._settings
        return self._settings

    @property
    def settings_error(self) -> CommandError | None:
        """The reason why the settings cannot be read, if any."""
        return self._settings if isinstance(self._settings, CommandError) else None

    @property
    def cluster_id(self) -> str:
        """The swarm's ID."""
        return self.deployed.cluster_id

    @property
    def targets(self) -> dict[str, Target]:
        """The SSH target of each node whose host key is known."""
        return {name: node.target for name, node in self.nodes.items() if node.target}

    @property
    def joined(self) -> list[Target]:
        """The SSH targets of the nodes that have joined the swarm."""
        return [node.target for node in self.nodes.values() if node.deployed and node.target]

    @property
    def managers(self) -> list[Target]:
        """The SSH targets of the nodes that may be managers."""
        return [node.target for node in self.nodes.values() if node.may_be_manager and node.target]

    @property
    def swarm(self) -> Swarm:
        """The swarm, reached through any node that may be a manager."""
        return Swarm(self.managers, self.cluster_id)

    def target(self, name: str) -> Target:
        """Return a node's SSH target. Raises CommandError if there is no such node, or if its host key is unknown."""
        if name not in self.nodes:
            raise self._not_declared(name)
        if (target := self.nodes[name].target) is None:
            raise CommandError(
                f"the SSH host key of {name} is not known yet. Run `{hints.up(self.stack)}` to add the node"
            )
        return target

    def declared(self, name: str) -> AnyNode:
        """Return a node's settings. Raises CommandError if they do not exist or cannot be read."""
        if name not in self.settings.nodes:
            raise self._not_declared(name)
        return self.settings.nodes[name]

    def _not_declared(self, name: str) -> CommandError:
        known = ", ".join(node.name for node in self.expected)
        return self.settings_error or CommandError(
            f"stack {self.stack} declares no node {name}. Its nodes are: {known}"
        )

    @property
    def expected(self) -> list[ExpectedNode]:
        """The nodes that the swarm should have: as declared but at their deployed address, or else as deployed."""
        if self.settings_error:
            return list(self.deployed.nodes)
        return [self._expected(node, node.declared) for node in self.nodes.values() if node.declared]

    def _expected(self, node: InventoryNode, declared: AnyNode) -> ExpectedNode:
        vm, last = self.settings.vms.get(declared.name), node.deployed
        # Only `up` evaluates the label rules.
        of_rules = {key: value for key, value in last.labels.items() if key in declared.label_rules} if last else {}
        return ExpectedNode(
            name=declared.name,
            address=node.deployed_address or declared.address,
            new_address=declared.address if node.deployed_address not in (None, declared.address) else "",
            host=vm.host if vm else "",
            vm_id=vm.vm_id if vm else None,
            role=declared.role,
            availability=declared.availability,
            labels={**of_rules, **declared.labels},
            target=node.target if last else None,
            mounts=(declared.data.mount,) if declared.data is not None else (),
            adopted=declared.adopted,
            node_id=last.node_id if last else "",
            imported_as=last.imported_as if last else "",
            may_be_offline=declared.may_be_offline,
        )

    @property
    def possible_managers(self) -> list[Target]:
        """Every address at which a manager may run, deployed or declared. A recovery has to rule out each of them.

        A manager that `up` has not created yet has an empty host key.
        """
        found = self.managers
        for declared in self.settings.managers:
            target = self.nodes[declared.name].target
            if target is None or target.declared.address != declared.address:
                found.append(locate(_login(declared, target.host_key if target else "")))
        for last in self.deployed.nodes:
            if last.role == "manager" and last.target and self.target(last.name).declared.address != last.address:
                found.append(locate(last.target))
        places: dict[tuple[str, str], Target] = {}
        for target in found:  # A DNS name and an address may be the same place.
            places.setdefault((target.node, target.address), target)
        return list(places.values())

    @property
    def manager_machines(self) -> list[tuple[str, int]]:
        """The name and ID of every VM that may run a manager, with the deployed managers first."""
        deployed = [(n.name, n.vm_id) for n in self.deployed.nodes if n.role == "manager" and n.vm_id is not None]
        return list(dict.fromkeys([*deployed, *((node.name, node.vm_id) for node in self.settings.manager_vms)]))

    def data_path(self, target: Target) -> str:
        """Return a node's separate address for overlay traffic, or "" if that traffic uses its main address.

        Raises CommandError if overlay traffic has its own network and the node is not declared at the target's address.
        """
        network = self.settings.cluster.data_path
        if self.nodes[target.node].declared_address == target.declared.address:
            return self.declared(target.node).data_path_address(network)
        if any(other.data_path_address(network) for other in self.settings.nodes.values()):
            raise CommandError(
                f"{target} is no longer declared at that address, so its address for overlay traffic is unknown. "
                f"Nothing was changed. Restore the node's entry in {self.settings.source}, then try again"
            )
        return ""


def _target(node: AnyNode, last: ExpectedNode | None, skipped_key: str | None, *, is_host: bool) -> Target | None:
    """Return the SSH target of a declared node, by the rule at the top of this module."""
    own_key = node.host_key if is_host else None
    if last is None or last.target is None:
        return _login(node, own_key or skipped_key) if skipped_key else None
    deployed = replace(last.target, may_be_offline=node.may_be_offline)
    if own_key and (declared := _login(node, own_key)) != deployed:
        try:
            connect(deployed, LOGIN_TIMEOUT)
        except HostError:
            return declared
    return deployed


def _login(node: AnyNode, host_key: str) -> Target:
    return Target(node.name, node.address, node.user, host_key, node.port, node.may_be_offline)
