"""The steps of ``enroll adopt``: add enrolled hosts to a stack's settings, with their current roles and labels."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from proxmox_swarm.common import hints
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.common.plural import form
from proxmox_swarm.host.target import Target
from proxmox_swarm.operations.context import enter_stack
from proxmox_swarm.operations.import_settings import cluster_settings
from proxmox_swarm.project.inventory import read_inventory
from proxmox_swarm.runner.declared import require_in_file
from proxmox_swarm.runner.stack_settings import read_settings
from proxmox_swarm.settings.checks.ssh_key import host_key
from proxmox_swarm.settings.checks.values import label_name
from proxmox_swarm.settings.role_labels import CAN_BECOME_MANAGER
from proxmox_swarm.setup.host_stack import IN_PROGRAM, Say, add_hosts
from proxmox_swarm.setup.hosts import Address, Confirm, ScannedKey, node_entries
from proxmox_swarm.setup.new_stack import has_own_settings
from proxmox_swarm.swarm.membership.enrolled import LABEL_HOST_KEY, LABEL_MANAGER, LABEL_WAY
from proxmox_swarm.swarm.status.existing_swarm import READ_TIMEOUT, FoundNode, read_swarm


@dataclass(frozen=True)
class Choice:
    """The hosts to adopt, by host name or address (empty for all), and their settings that the swarm does not store."""

    names: Collection[str] = ()
    user: str | None = None
    port: int = 22
    may_be_offline: bool = False


def adopt_hosts(stack: str, choice: Choice, confirm: Confirm, say: Say) -> None:
    """Adopt hosts that enrolled in the stack's own swarm. Raises CommandError, OperationError."""
    enter_stack(stack)
    require_in_file(Path.cwd(), stack, IN_PROGRAM)
    if not _has_settings(stack):
        raise CommandError(
            f"stack {stack} has no settings in this project. To create a stack for an existing "
            "swarm, add --manager USER@ADDRESS"
        )
    nodes = read_inventory(stack, Path.cwd())
    found = read_swarm(nodes.swarm.manager(nodes.swarm.deadline(READ_TIMEOUT)).target)
    addresses = {node.address for node in nodes.settings.nodes.values()}
    keys = {node.host_key for node in nodes.settings.nodes.values() if node.host_key}
    enrolled = [
        node
        for node in found.nodes
        if LABEL_WAY in node.engine_labels
        and node.address not in addresses
        and node.engine_labels.get(LABEL_HOST_KEY) not in keys
    ]
    if hosts := addresses_of(enrolled, choice, say):
        add_hosts(stack, hosts, confirm, say, swarm_id=found.cluster_id)


def adopt_swarm(stack: str, manager: Address, choice: Choice, confirm: Confirm, say: Say) -> None:
    """Create a stack for the swarm of ``manager``, with all its members. Raises CommandError, OperationError."""
    enter_stack(stack)
    require_in_file(Path.cwd(), stack, IN_PROGRAM)
    ((name, entry),) = node_entries([manager], None, confirm).entries.items()
    found = read_swarm(Target(name, manager.host, entry["user"], entry["hostKey"], manager.port))
    if _has_settings(stack) and read_settings(Path.cwd(), stack).cluster.adopt != found.cluster_id:
        raise CommandError(
            f"stack {stack} already has settings. Use --stack to name a new stack for swarm {found.cluster_id}. If the "
            f"stack already manages that swarm, run `{hints.command(stack, 'enroll', 'adopt')}`"
        )

    def confirm_others(seen: Sequence[ScannedKey]) -> None:
        if others := [host for host in seen if host.key != entry["hostKey"]]:
            confirm(others)

    if hosts := addresses_of(found.nodes, choice, say):
        cluster = {"adopt": found.cluster_id, **cluster_settings(found)}
        add_hosts(stack, hosts, confirm_others, say, cluster, swarm_id=found.cluster_id)


def addresses_of(found: Sequence[FoundNode], choice: Choice, say: Say) -> list[Address]:
    """Return the addresses of the chosen nodes that are ready, managers first. Raises CommandError for an unknown name."""
    if unknown := [name for name in choice.names if not any(name in (node.name, node.address) for node in found)]:
        others = ", ".join(f"{node.name!r} at {node.address}" for node in found) or "none"
        raise CommandError(
            f"{', '.join(unknown)} {form(unknown, 'is', 'are')} not among the hosts that can be adopted: {others}"
        )
    chosen = [node for node in found if not choice.names or {node.name, node.address} & {*choice.names}]
    for node in chosen:
        if node.state != "ready":
            say(f"skipped      {node.name!r} at {node.address} is {node.state}: adopt it when it is online")
    if not chosen:
        say("All enrolled hosts are already in the settings.")
    return [_address(node, choice) for node in sorted(chosen, key=lambda node: node.role) if node.state == "ready"]


def _address(node: FoundNode, choice: Choice) -> Address:
    keys: dict[str, Any] = {}
    labels = {name: value for name, value in node.labels.items() if _can_be_declared(name)}
    if node.role == "worker" and node.engine_labels.get(LABEL_MANAGER) == "false":
        labels[CAN_BECOME_MANAGER] = "false"
    if labels:
        keys["labels"] = labels
    if node.availability != "active" and not node.drained_manually:
        keys["availability"] = node.availability
    if choice.may_be_offline and node.role == "worker":
        keys["mayBeOffline"] = True
    return Address(node.address, choice.port, choice.user, _reported_key(node), role=node.role, keys=keys)


def _reported_key(node: FoundNode) -> str | None:
    """Return the host key in the node's engine label, or None if the label is not a valid key.

    The key counts as confirmed, because it reached the manager over the node's own TLS session.
    """
    try:
        return host_key(node.engine_labels.get(LABEL_HOST_KEY, ""))
    except ValueError:
        return None


def _can_be_declared(label: str) -> bool:
    """Return whether a label name is valid in the settings. `up` leaves the other labels on an existing host."""
    try:
        label_name(label)
    except ValueError:
        return False
    return True


def _has_settings(stack: str) -> bool:
    return has_own_settings(Path(f"Pulumi.{stack}.yaml"))
