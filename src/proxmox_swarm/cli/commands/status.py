"""The ``status`` command."""

from __future__ import annotations

import json
import sys
from datetime import UTC, datetime
from pathlib import Path
from typing import Annotated, Any

import typer
from rich.console import Group
from rich.text import Text

from proxmox_swarm.cli.options import DEFAULT_STACK, StackOption, say, say_stderr
from proxmox_swarm.cli.output import watch
from proxmox_swarm.cli.output.network_table import print_network
from proxmox_swarm.cli.output.next_step import choice_lines, data_as_json, next_step
from proxmox_swarm.cli.output.nodes_table import console, nodes_table, verdict_line
from proxmox_swarm.cli.output.streaming import until_stopped
from proxmox_swarm.common import manual
from proxmox_swarm.common.errors import CommandError, ReportedError
from proxmox_swarm.operations.context import enter_stack
from proxmox_swarm.operations.status import cluster_status
from proxmox_swarm.operations.status_watch import RecentDeclaration
from proxmox_swarm.project.declaration import Declaration, read_declaration
from proxmox_swarm.swarm.quorum.majority import majority
from proxmox_swarm.swarm.services.rollout.health import ServiceStatus
from proxmox_swarm.swarm.status.report import NodeStatus, Status

#: The exit status if the swarm could not be read, or if it looks healthy but its declaration could not be read in full.
EXIT_UNKNOWN = 3
EXIT = {"whole": 0, "degraded": 1, "no-quorum": 2, "unknown": EXIT_UNKNOWN}
#: The printed name of each verdict. The JSON key ``verdict`` keeps "whole", because existing programs read it.
HEALTH = {"whole": "healthy", "degraded": "degraded", "no-quorum": "no-quorum", "unknown": "unknown"}


def print_status(stack: str, project: Path, *, as_json: bool) -> int:
    """Print the swarm's status and return the exit status. Raises CommandError if the nodes are unknown."""
    found, step = _status_and_next_step(read_declaration(stack, project), stack)
    if as_json:
        print(json.dumps(as_data(found, stack, step), indent=2))
        return EXIT[found.verdict]
    for warning in found.warnings:
        say_stderr(f"warning: {warning}")
    out = console()
    out.print(verdict_line(found))
    out.print()
    out.print(nodes_table(found.nodes, hosts=True))
    out.print()
    for line in footer_lines(found, stack, step):
        out.print(line)
    return EXIT[found.verdict]


def watch_status(stack: str, project: Path, *, as_json: bool, interval: float) -> None:
    """Show the status until the command is stopped. Errors are displayed and do not end the command."""
    declared = RecentDeclaration(stack, project)
    declared.get()  # fail at once for a wrong stack or folder

    def read_frame() -> watch.Frame:
        try:
            found, step = _status_and_next_step(declared.get(), stack)
        except ReportedError as error:
            return watch.Frame(str(error), _json_line(_unknown(error)) if as_json else Text(f"UNKNOWN  {error}"))
        lines = [*(f"warning: {warning}" for warning in found.warnings), *footer_lines(found, stack, step)]
        key = _change_key(found)
        if as_json:
            return watch.Frame(key, _json_line(as_data(found, stack, step)))
        table = nodes_table(found.nodes, hosts=True)
        return watch.Frame(key, Group(Text(verdict_line(found)), "", table, "", *map(Text, lines)))

    with until_stopped():
        if as_json:
            for frame in watch.changes(watch.frames(read_frame, interval)):
                say(str(frame.body))
        else:
            watch.show(watch.frames(read_frame, interval), console())


def _status_and_next_step(declared: Declaration, stack: str) -> tuple[Status, str]:
    """Return the swarm's status and the suggested next step."""
    found, settings = cluster_status(declared), declared.settings
    return found, next_step(found, stack, undeclared=settings.cluster.undeclared if settings else "report")


def _change_key(status: Status) -> object:
    """Return the parts of a status that --watch compares. Free space and notes are omitted, because they always change."""
    nodes = [(node.name, node.state, node.labels) for node in status.nodes]
    services = [(service.name, service.progress, service.rolled_back) for service in status.services or ()]
    return verdict_line(status), nodes, services, status.problems, status.warnings, status.down, status.ca_rotation


def _unknown(error: Exception) -> dict[str, Any]:
    return {"health": "unknown", "verdict": "unknown", "exit": EXIT_UNKNOWN, "summary": str(error)}


def _json_line(data: dict[str, Any]) -> str:
    return json.dumps({"time": datetime.now(UTC).isoformat(timespec="seconds"), **data})


def footer_lines(status: Status, stack: str, step: str) -> list[str]:
    """Return the lines below the table: problems, choices, notes and the next ``step``."""
    choices = choice_lines(status.services or (), stack, status)
    return [*map(str, status.problems), *choices, *(f"{'note':<12}{note}" for note in status.notes), f"next: {step}"]


def as_data(status: Status, stack: str, step: str) -> dict[str, Any]:
    """Return the status as JSON data. docs/reference.md lists the keys."""
    quorum = status.quorum
    return {
        "health": HEALTH[status.verdict],
        "verdict": status.verdict,
        "exit": EXIT[status.verdict],
        "summary": status.summary,
        "next": step,
        "stack": stack,
        "clusterId": status.cluster_id,
        "quorum": None
        if quorum is None
        else {
            "managers": quorum.managers,
            "reachable": quorum.reachable,
            "needed": majority(quorum.managers),
            "margin": quorum.margin,
            "leader": status.leader,
        },
        "caRotation": status.ca_rotation,
        "nodes": [_node(node) for node in status.nodes],
        "services": None if status.services is None else [_service(one, stack, status) for one in status.services],
        "uneven": list(status.uneven),
        "problems": [{"kind": p.kind, "subject": p.subject, "text": p.text} for p in status.problems],
        "notes": list(status.notes),
        "warnings": list(status.warnings),
        "stacksDown": list(status.down),
        "seconds": round(status.took, 1),
    }


def _node(node: NodeStatus) -> dict[str, Any]:
    entry, certificate = node.entry, node.certificate
    return {
        "name": node.name,
        "address": node.address,
        "hostname": entry.hostname if entry else None,
        "architecture": (entry.architecture or None) if entry else None,
        "host": (node.declared.host or None) if node.declared else None,
        "vmId": node.declared.vm_id if node.declared else None,
        "declared": node.declared is not None,
        "id": entry.id if entry else None,
        "role": node.role,
        "verdict": node.verdict,
        "detail": node.detail,
        "state": entry.state if entry else None,
        "availability": entry.availability if entry else None,
        "leader": entry.is_leader if entry else None,
        "reachability": (entry.reachability or None) if entry else None,
        "engine": node.engine or None,
        "engineVersion": entry.engine_version if entry else None,
        "machine": node.power or None,
        "drainedByHand": node.drain_reason,
        "labels": node.labels,
        "certificate": None
        if certificate is None
        else {"secondsLeft": round(certificate.left), "expired": certificate.expired, "overdue": certificate.overdue},
        "disks": [{"path": d.path, "size": d.size, "free": d.free, "mounted": d.mounted} for d in node.disks],
    }


def _service(service: ServiceStatus, stack: str, status: Status) -> dict[str, Any]:
    return {
        "name": service.name,
        "id": service.service_id or None,
        "mode": service.mode,
        "running": service.running,
        "wanted": service.wanted,
        "completed": service.completed if service.is_job else None,
        "whole": service.healthy,
        "reason": service.reason,
        "note": service.note,
        "rolledBack": service.rolled_back,
        "data": data_as_json(service.data, stack, status),
    }


app = typer.Typer()


@app.command("status")
def status_command(
    stack: StackOption = DEFAULT_STACK,
    as_json: Annotated[
        bool, typer.Option("--json", help=f"Print JSON. {manual.page('reference')} lists the keys.")
    ] = False,
    network: Annotated[
        bool, typer.Option("--network", help="Measure latency, packet loss and packet size between all nodes instead.")
    ] = False,
    watching: Annotated[
        bool, typer.Option("--watch", "-w", help="Keep updating the status. Without a terminal, print each change.")
    ] = False,
    interval: Annotated[float, typer.Option(min=1, metavar="SECONDS", help="The time between updates of --watch.")] = 3,
) -> None:
    """Show the health of the swarm and its nodes, and suggest the next command.

    Exit status: 0 healthy, 1 degraded, 2 no quorum, 3 the status could not be read.
    """
    if watching and network:
        raise typer.BadParameter("cannot be combined with --network", param_hint="--watch")
    try:
        enter_stack(stack)
        if watching:
            watch_status(stack, Path.cwd(), as_json=as_json, interval=interval)
            return
        code = (print_network if network else print_status)(stack, Path.cwd(), as_json=as_json)
    except CommandError as error:
        if as_json:
            say(json.dumps(_unknown(error), indent=2))
        say_stderr(f"error: {error}")
        code = EXIT_UNKNOWN
    sys.exit(code)
