"""Find a stack's services, or one service, by the name that a person typed; and the nodes that have their tasks."""

from __future__ import annotations

import difflib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.host.target import Target
from proxmox_swarm.project.declaration import Declaration
from proxmox_swarm.swarm.engine import nodes
from proxmox_swarm.swarm.engine.api import Json
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.engine.retry import persist
from proxmox_swarm.swarm.services.labels import STACK
from proxmox_swarm.swarm.services.rollout.watch import Snapshot
from proxmox_swarm.swarm.status.collect import ELECTION


class UnknownName(CommandError):
    """A name that fits no service, or several. ``candidates`` are the names that the message offers."""

    def __init__(self, text: str, candidates: Sequence[str]) -> None:
        self.candidates = tuple(candidates)
        super().__init__(text)


@dataclass(frozen=True)
class Member:
    """A node of the swarm. ``target`` is None if this stack does not manage it."""

    name: str
    target: Target | None
    down: bool


def swarm_of(declared: Declaration) -> Swarm:
    """The swarm, through every node that may be a manager."""
    return Swarm(declared.managers, declared.deployed.cluster_id)


def targets_of(declared: Declaration) -> list[Target]:
    """The nodes of the last `up`."""
    return [node.target for node in declared.deployed.nodes if node.target is not None]


def snapshot(swarm: Swarm) -> Snapshot:
    """All services, tasks and nodes, from any manager that answers. Raises OperationError."""
    limit = swarm.deadline(ELECTION)
    engine = swarm.manager(limit).engine
    return persist(lambda: Snapshot(engine.services(), engine.tasks({}), engine.nodes()), limit)


def members(declared: Declaration, found: Snapshot) -> dict[str, Member]:
    """The swarm's nodes by id."""
    by_id = {node.node_id: node for node in declared.deployed.nodes}
    by_target = {node.target: node for node in declared.deployed.nodes}

    def member(node: Json) -> Member:
        known = by_id.get(node["ID"]) or by_target.get(nodes.target_of(node, filter(None, by_target)))
        name, target = (known.name, known.target) if known else (nodes.hostname_of(node), None)
        return Member(name, target, nodes.state_of(node) == "down")

    return {node["ID"]: member(node) for node in found.nodes}


def stacks_by_service(found: Snapshot) -> dict[str, str]:
    """Each service's stack; "" for one without."""
    return {one["Spec"]["Name"]: (one["Spec"].get("Labels") or {}).get(STACK, "") for one in found.services}


def resolve(name: str, stacks: Mapping[str, str], declared: Declaration) -> list[str]:
    """The services that a name means: a stack, else a service, else a service as its Compose file calls it.

    ``stacks`` has each service's stack. Raises UnknownName.
    """
    if of_stack := sorted(service for service, stack in stacks.items() if name and stack == name):
        return of_stack
    if name in stacks:
        return [name]
    short = {service: service.removeprefix(f"{stack}_") for service, stack in stacks.items()}
    same = sorted(service for service in stacks if short[service] == name)
    if len(same) == 1:
        return same
    if same:
        raise UnknownName(f"several services are called {name}. Choose one: {', '.join(same)}", same)
    expected = {word for service in declared.deployed.services for word in (service.name, service.stack)}
    if name in {*expected, *declared.down, *(declared.settings.stacks if declared.settings else ())}:
        raise UnknownName(f"{name} is declared, but not in the swarm. `up` deploys it", ())
    known = sorted({*stacks, *filter(None, stacks.values())})
    alike = difflib.get_close_matches(name, {*known, *short.values()})
    close = [one for one in known if one in alike or short.get(one) in alike or name in one]
    offer = f"Did you mean {', '.join(close)}?" if close else f"The swarm has: {', '.join(known) or 'no services'}"
    raise UnknownName(f"there is no stack or service {name}. {offer}", close or known)
