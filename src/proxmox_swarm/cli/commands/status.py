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
from proxmox_swarm.cli.output.json_output import EXIT_UNKNOWN, JsonOption
from proxmox_swarm.cli.output.network_table import print_network
from proxmox_swarm.cli.output.next_step import choice_lines, next_step
from proxmox_swarm.cli.output.nodes_table import console, nodes_table, verdict_line
from proxmox_swarm.cli.output.status_json import EXIT, as_data
from proxmox_swarm.cli.output.streaming import until_stopped
from proxmox_swarm.common.errors import ReportedError
from proxmox_swarm.operations.context import enter_stack
from proxmox_swarm.operations.status import cluster_status
from proxmox_swarm.operations.status_watch import RecentDeclaration
from proxmox_swarm.project.declaration import Declaration, read_declaration
from proxmox_swarm.swarm.status.report import Status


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
    return {"health": "unknown", "verdict": "unknown", "exit": EXIT_UNKNOWN, "summary": str(error), "error": str(error)}


def _json_line(data: dict[str, Any]) -> str:
    return json.dumps({"time": datetime.now(UTC).isoformat(timespec="seconds"), **data})


def footer_lines(status: Status, stack: str, step: str) -> list[str]:
    """Return the lines below the table: problems, choices, notes and the next ``step``."""
    choices = choice_lines(status.services or (), stack, status)
    return [*map(str, status.problems), *choices, *(f"{'note':<12}{note}" for note in status.notes), f"next: {step}"]


app = typer.Typer()


@app.command("status")
def status_command(
    stack: StackOption = DEFAULT_STACK,
    as_json: JsonOption = False,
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
    except ReportedError as error:
        if as_json:
            say(json.dumps(_unknown(error)))
        say_stderr(f"error: {error}")
        code = EXIT_UNKNOWN
    sys.exit(code)
