"""Commands that work on a running service: ``logs``, ``shell`` and ``run``."""

from __future__ import annotations

import sys
from pathlib import Path
from typing import Annotated

import typer

from proxmox_swarm.cli.options import DEFAULT_STACK, SERVICE_HELP, ChangedStackOption, StackOption, say_stderr
from proxmox_swarm.cli.output.json_output import JsonOption
from proxmox_swarm.cli.output.log_lines import print_logs
from proxmox_swarm.common import cluster_time
from proxmox_swarm.operations.context import enter_stack
from proxmox_swarm.operations.nodes.connect import run_ssh
from proxmox_swarm.operations.stacks.logs import find_sources, parse_since
from proxmox_swarm.operations.stacks.run import run
from proxmox_swarm.operations.stacks.shell import exec_command, find_container
from proxmox_swarm.project.declaration import Declaration, read_declaration
from proxmox_swarm.swarm.services.logs import Query

app = typer.Typer()


@app.command("logs")
def logs_command(
    names: Annotated[list[str], typer.Argument(metavar="STACK|SERVICE...", help=SERVICE_HELP)],
    follow: Annotated[
        bool, typer.Option("--follow", "-f", help="Follow the logs, including those of new tasks.")
    ] = False,
    since: Annotated[
        str | None,
        typer.Option(metavar="TIME", help="Show logs since a duration (10m, 2d) or a local time (2026-01-31T02:00)."),
    ] = None,
    tail: Annotated[
        str, typer.Option("--tail", "-n", metavar="LINES", help="Show only this many of each service's last lines.")
    ] = "all",
    timestamps: Annotated[bool, typer.Option("--timestamps", "-t", help="Show each line's local time.")] = False,
    as_json: JsonOption = False,
    stack: StackOption = DEFAULT_STACK,
) -> None:
    """Print the logs of Docker stacks or services, merged by time.

    Prints a warning for each unreachable node. Exits with status 1 if a node is unreachable and no line was read.
    """
    if tail != "all" and not tail.isdecimal():
        raise typer.BadParameter("must be a number of lines, or all", param_hint="--tail")
    if since is not None:
        parse_since(since, 0)  # Refuse a wrong value before connecting.
    sources = find_sources(_declaration(stack), names, _warn)
    start = 0 if since is None else parse_since(since, cluster_time.now())
    query = Query(sources.services, start, None if tail == "all" else int(tail), follow)
    sys.exit(print_logs(sources.read(query), timestamps=timestamps, as_json=as_json))


@app.command("shell")
def shell_command(
    service: Annotated[
        str, typer.Argument(metavar="SERVICE", help="A service, or a Docker stack that has only one service.")
    ],
    command: Annotated[
        list[str] | None,
        typer.Argument(
            metavar="[-- COMMAND...]", help="The command to run. Default: bash, or sh if the image has no bash."
        ),
    ] = None,
    replica: Annotated[int | None, typer.Option(metavar="NUMBER", help="Use this replica. Default: the first.")] = None,
    node: Annotated[str, typer.Option("--node", metavar="NODE", help="Use a container on this node.")] = "",
    user: Annotated[str, typer.Option("--user", "-u", metavar="USER", help="Run as this user in the container.")] = "",
    stack: StackOption = DEFAULT_STACK,
) -> None:
    """Open a shell or run a command in a service's container, on whichever node it runs.

    Forwards standard input, and exits with the command's exit status.
    """
    container = find_container(_declaration(stack), service, replica=replica, node=node)
    terminal = sys.stdin.isatty() and sys.stdout.isatty()
    if terminal:
        say_stderr(str(container))
    docker_exec = exec_command(container, command or (), terminal=terminal, user=user)
    run_ssh(
        container.target,
        docker_exec,
        terminal=terminal,
        options=("-o", "LogLevel=ERROR", *(() if terminal else ["-T"])),
    )


@app.command("run")
def run_command(
    service: Annotated[
        str, typer.Argument(metavar="SERVICE", help="A service, or a Docker stack that has only one service.")
    ],
    command: Annotated[
        list[str] | None,
        typer.Argument(metavar="[-- COMMAND...]", help="Replaces the service's command. Without it, a job runs again."),
    ] = None,
    write: Annotated[
        bool, typer.Option("--write", help="Let the command write to the service's volumes, even while it runs.")
    ] = False,
    stack: ChangedStackOption = DEFAULT_STACK,
) -> None:
    """Run a command in a new container with a service's image, variables, secrets and networks.

    Volumes are read-only, and there is no standard input. Exits with the command's exit status.
    """
    sys.exit(run(_declaration(stack), service, command or [], write=write))


def _declaration(stack: str) -> Declaration:
    enter_stack(stack)
    return read_declaration(stack, Path.cwd())


def _warn(text: str) -> None:
    say_stderr(f"warning: {text}")
