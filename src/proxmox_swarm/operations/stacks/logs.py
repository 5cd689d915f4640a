"""``logs``: read the logs of a Docker stack's services, or of one service."""

from __future__ import annotations

import re
from collections.abc import Callable, Generator, Sequence
from dataclasses import dataclass, replace
from datetime import datetime

from proxmox_swarm.common.errors import CommandError, OperationError
from proxmox_swarm.host.target import Target
from proxmox_swarm.operations.stacks import lookup
from proxmox_swarm.project.declaration import Declaration
from proxmox_swarm.swarm.services import logs as domain
from proxmox_swarm.swarm.services.logs import Line, Notice, Query

_UNITS = {"s": 1, "m": 60, "h": 3600, "d": 86400}
_DURATION = re.compile(r"(\d+(?:\.\d+)?)([smhd])")


@dataclass(frozen=True)
class Sources:
    """The nodes to read logs from. ``nodes`` have or had tasks, ``later`` may get tasks, ``skipped`` cannot be read now."""

    services: list[str]
    nodes: list[Target]
    later: list[Target]
    skipped: list[Notice]

    def read(self, query: Query) -> Generator[Line | Notice, None, None]:
        """Yield the services' log lines, and a notice for each node whose lines are missing."""
        yield from self.skipped
        yield from domain.read(replace(query, services=self.services), self.nodes, self.later)


def parse_since(text: str, now: float) -> int:
    """Convert a duration (``1h30m``) or an ISO time (local unless it has a zone) to a Unix time in nanoseconds."""
    try:
        if text and not _DURATION.sub("", text):
            moment = now - sum(float(number) * _UNITS[unit] for number, unit in _DURATION.findall(text))
        else:
            moment = datetime.fromisoformat(text).timestamp()
    except ValueError:
        raise CommandError(
            f"--since {text} is neither a duration (10m, 1h30m, 2d) nor a time (2026-01-31T02:00)"
        ) from None
    return max(0, int(moment * 1e9))


def find_sources(declared: Declaration, names: Sequence[str], warn: Callable[[str], None]) -> Sources:
    """Find the named services and their nodes. If no manager is reachable, use all nodes. Raises CommandError."""
    all_nodes = declared.inventory.joined

    def resolve(stacks: dict[str, str]) -> list[str]:
        return sorted({service for name in names for service in lookup.resolve(name, stacks, declared)})

    try:
        found = lookup.snapshot(declared.inventory.swarm)
    except OperationError as error:
        warn(f"no manager is reachable, so all nodes are searched for the services of the last `up`: {error.cause}")
        return Sources(
            resolve({service.name: service.stack for service in declared.deployed.services}), all_nodes, [], []
        )
    services = resolve(lookup.stacks_by_service(found))
    ids = {service.id for service in found.services if service.name in services}
    used = {task.node_id for task in found.tasks if task.service_id in ids and not task.is_unassigned}
    members = [member for node_id, member in lookup.members(declared, found).items() if node_id in used]
    nodes = list(dict.fromkeys(member.target for member in members if member.target and not member.down))
    skipped = [
        Notice(member.name, "the swarm reports it as down" if member.target else "this stack does not manage it")
        for member in members
        if member.target not in nodes
    ]
    return Sources(services, nodes, [target for target in all_nodes if target not in nodes], skipped)
