"""``stacks status``: the services of the selected stacks, as the swarm reports them."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from proxmox_swarm.operations.stacks.selection import select_stacks
from proxmox_swarm.project.declaration import read_declaration
from proxmox_swarm.swarm.services import overview
from proxmox_swarm.swarm.services.overview import ServiceOverview


@dataclass(frozen=True)
class StacksStatus:
    """The services of the selected Docker stacks.

    ``absent`` lists the stacks that have no service in the swarm. ``unconfirmed`` is set if the declaration could not be
    read in full.
    """

    services: list[ServiceOverview]
    absent: list[str]
    warnings: list[str]
    unconfirmed: bool


def stacks_status(stack: str, project: Path, names: Sequence[str]) -> StacksStatus:
    """Read the services of the named stacks, or all. Raises CommandError, OperationError."""
    declared = read_declaration(stack, project)
    expected, unread = declared.services()
    warnings = [*declared.warnings, *unread]
    if declared.settings is not None:
        chosen = select_stacks(names, declared.settings)
    else:
        chosen = [*names] or sorted({*(service.stack for service in expected), *declared.down})
    nodes = {node.node_id: node.name for node in declared.deployed.nodes if node.node_id}
    hosts = declared.inventory.joined
    services = overview.list_overviews(declared.inventory.swarm, expected, nodes, hosts)
    found = [service for service in services if not names or service.stack in chosen]
    absent = [name for name in chosen if name not in {s.stack for s in found if s.status.service_id}]
    return StacksStatus(found, absent, warnings, bool(declared.warnings))
