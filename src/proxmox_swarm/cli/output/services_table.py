"""The service table of ``stacks status``."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from pathlib import Path
from typing import Any

from rich.table import Table

from proxmox_swarm.cli.options import say, say_stderr
from proxmox_swarm.cli.output.json_output import EXIT_UNKNOWN, print_json
from proxmox_swarm.cli.output.next_step import choice_lines, data_as_json
from proxmox_swarm.cli.output.nodes_table import console
from proxmox_swarm.common import cluster_time, hints
from proxmox_swarm.operations.stacks.status import stacks_status
from proxmox_swarm.swarm.services.overview import ServiceOverview

#: The units of an age: the length in seconds, the smallest count that uses the unit, and the symbol.
_UNITS = ((86400, 2, "d"), (3600, 2, "h"), (60, 2, "min"), (1, 0, "s"))


def print_services(stack: str, project: Path, names: Sequence[str], *, as_json: bool) -> int:
    """Print the services of the named Docker stacks, or all services, and return the exit status.

    Raises CommandError, OperationError.
    """
    status = stacks_status(stack, project, names)
    found, absent, warnings = status.services, status.absent, status.warnings
    code = int(bool(absent) or not all(service.status.healthy for service in found))
    if not code and status.unconfirmed:
        code = EXIT_UNKNOWN
    if as_json:
        print_json(
            code, {"absent": absent, "services": [service_as_data(s, stack) for s in found], "warnings": warnings}
        )
        return code
    if found:
        console().print(_table(found, cluster_time.utc()))
    for line in choice_lines((service.status for service in found), stack):
        say(line)
    for name in absent:
        say(f"{name}: not deployed; `{hints.command(stack, 'stacks', 'up', name)}` deploys it")
    if not found and not absent:
        say("there are no services")
    for warning in warnings:
        say_stderr(f"warning: {warning}")
    return code


def _table(services: Sequence[ServiceOverview], now: datetime) -> Table:
    table = Table(box=None, pad_edge=False, header_style="bold")
    for column in ("STACK", "SERVICE", "TASKS", "IMAGE", "SINCE", "NODES", "LAST FAILURE"):
        table.add_column(column, no_wrap=column not in ("NODES", "LAST FAILURE"), overflow="fold")
    for service in services:
        image, digest = _image(service)
        table.add_row(
            service.stack or "-",
            service.status.name,
            service.status.progress,
            f"{image} {digest[:12]}".strip(),
            _age(service.since, now),
            " ".join(service.nodes),
            _failure(service, now),
        )
    return table


def _failure(service: ServiceOverview, now: datetime) -> str:
    """Return the service's current problem or note, else its last failure."""
    if not service.status.healthy:
        return service.status.reason
    if service.status.note and not service.status.rolled_back:
        return service.status.note
    last = service.failure
    failure = f"{_age(last.time, now)} ago on {last.node}: {last.error}" if last else ""
    return "; ".join(filter(None, ("rolled back" if service.status.rolled_back else "", failure)))


def _age(time: str, now: datetime) -> str:
    """Format the time since an engine timestamp. Return "" for an empty timestamp."""
    if not time:
        return ""
    seconds = max(0, int((now - datetime.fromisoformat(f"{time[:19]}+00:00")).total_seconds()))
    return next(f"{seconds // unit} {word}" for unit, minimum, word in _UNITS if seconds >= unit * minimum)


def _image(service: ServiceOverview) -> tuple[str, str]:
    """Return the service's image with its tag, and the hexadecimal digits of the digest."""
    image, _, digest = service.image.partition("@")
    return image, digest.rpartition(":")[2]


def service_as_data(service: ServiceOverview, stack: str) -> dict[str, Any]:
    """Return a service as JSON data."""
    status, last = service.status, service.failure
    return {
        "stack": service.stack or None,
        "name": status.name,
        "id": status.service_id or None,
        "mode": status.mode,
        "running": status.running,
        "wanted": status.wanted,
        "completed": status.completed if status.is_job else None,
        "whole": status.healthy,
        "reason": status.reason,
        "note": status.note,
        "rolledBack": status.rolled_back,
        "data": data_as_json(status.data, stack),
        "image": _image(service)[0],
        "digest": _image(service)[1] or None,
        "since": service.since or None,
        "nodes": list(service.nodes),
        "lastFailure": None if last is None else {"time": last.time, "node": last.node, "error": last.error},
    }
