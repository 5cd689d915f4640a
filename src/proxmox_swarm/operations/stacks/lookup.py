"""Resolve a name from the command line to services, and find the nodes that run their tasks."""

from __future__ import annotations

import difflib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.host.target import Target
from proxmox_swarm.project.declaration import Declaration
from proxmox_swarm.swarm.engine import nodes
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.engine.node_view import Node
from proxmox_swarm.swarm.engine.retry import REPORT_TIMEOUT, retry_until
from proxmox_swarm.swarm.engine.service_view import Service
from proxmox_swarm.swarm.engine.snapshot import Snapshot


class UnknownName(CommandError):
    """A name matches no service, or is ambiguous. ``candidates`` are the names that the message suggests."""

    def __init__(self, text: str, candidates: Sequence[str]) -> None:
        self.candidates = tuple(candidates)
        super().__init__(text)


@dataclass(frozen=True)
class Member:
    """A node of the swarm. ``target`` is None if this stack does not manage it."""

    name: str
    target: Target | None
    down: bool


def snapshot(swarm: Swarm) -> Snapshot:
    """Return all services, tasks and nodes, from any reachable manager. Raises OperationError."""
    deadline = swarm.deadline(REPORT_TIMEOUT)
    engine = swarm.manager(deadline).engine
    return retry_until(lambda: Snapshot.read(engine), deadline)


def members(declared: Declaration, found: Snapshot) -> dict[str, Member]:
    """Return the swarm's nodes by node id."""
    inventory = declared.inventory
    by_id = {node.deployed.node_id: node.target for node in inventory.nodes.values() if node.deployed}

    def member(node: Node) -> Member:
        target = by_id.get(node.id) or nodes.target_of(node, inventory.joined)
        return Member(target.node if target else node.hostname, target, node.is_down)

    return {node.id: member(node) for node in found.nodes}


def stacks_by_service(found: Snapshot) -> dict[str, str]:
    """Return the Docker stack of each service, or "" for a service that is in no stack."""
    return {service.name: service.spec.stack for service in found.services}


def one_service(name: str, found: Snapshot, declared: Declaration) -> Service:
    """Return the service that ``name`` selects, which may be the only one of a Docker stack. Raises UnknownName."""
    stacks = stacks_by_service(found)
    names = [name] if name in stacks else resolve(name, stacks, declared)
    if len(names) > 1:
        raise UnknownName(f"stack {name} has several services. Choose one: {', '.join(names)}", names)
    return next(service for service in found.services if service.name == names[0])


def resolve(name: str, stacks: Mapping[str, str], declared: Declaration) -> list[str]:
    """Return the services that ``name`` selects: as a Docker stack, else as a service, else as a name in a Compose file.

    ``stacks`` maps each service to its Docker stack. Raises UnknownName.
    """
    if of_stack := sorted(service for service, stack in stacks.items() if name and stack == name):
        return of_stack
    if name in stacks:
        return [name]
    short = {service: service.removeprefix(f"{stack}_") for service, stack in stacks.items()}
    matches = sorted(service for service in stacks if short[service] == name)
    if len(matches) == 1:
        return matches
    if matches:
        raise UnknownName(f"several services are called {name}. Choose one: {', '.join(matches)}", matches)
    expected = {word for service in declared.deployed.services for word in (service.name, service.stack)}
    if name in {*expected, *declared.down, *(declared.settings.stacks if declared.settings else ())}:
        raise UnknownName(f"{name} is declared, but not in the swarm. `up` deploys it", ())
    known = sorted({*stacks, *filter(None, stacks.values())})
    similar = difflib.get_close_matches(name, {*known, *short.values()})
    close = [
        candidate for candidate in known if candidate in similar or short.get(candidate) in similar or name in candidate
    ]
    offer = f"Did you mean {', '.join(close)}?" if close else f"The swarm has: {', '.join(known) or 'no services'}"
    raise UnknownName(f"there is no stack or service {name}. {offer}", close or known)
