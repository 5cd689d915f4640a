"""The ``up``, ``preview`` and ``refresh`` commands.

The operations are imported late, because that takes almost a second and ``up`` prints its first line before then.
"""

from __future__ import annotations

import importlib
import os
import shlex
import sys
import threading
from collections.abc import Sequence
from contextlib import AbstractContextManager
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from proxmox_swarm.cli.lock_timeout import LockTimeoutOption, seconds
from proxmox_swarm.cli.options import (
    DEFAULT_STACK,
    PULUMI_OPTIONS,
    AllowDataLossOption,
    ChangedStackOption,
    ExcludeOption,
    LeaveOption,
    NamedStackOption,
    RemoveOption,
    StackOption,
    YesOption,
    ask,
    confirmation,
    pulumi_options,
    say,
    say_stderr,
)
from proxmox_swarm.cli.output.display import showing
from proxmox_swarm.cli.output.json_output import JsonOption, print_json, text_to_stderr
from proxmox_swarm.common import hints
from proxmox_swarm.common.errors import CommandError

if TYPE_CHECKING:
    from proxmox_swarm.runner.run import Confirm
    from proxmox_swarm.runner.stack import Stack
    from proxmox_swarm.settings import Settings

app = typer.Typer()

NODES_TABLE = "proxmox_swarm.cli.output.nodes_table"


@app.command(context_settings=PULUMI_OPTIONS)
def up(
    context: typer.Context,
    stack: ChangedStackOption = DEFAULT_STACK,
    exclude: ExcludeOption = None,
    yes: YesOption = False,
    remove: RemoveOption = None,
    allow_data_loss: AllowDataLossOption = None,
    lock_timeout: LockTimeoutOption = None,
    as_json: JsonOption = False,
    leave: LeaveOption = None,
    in_lab: Annotated[bool, typer.Option("--in-lab", hidden=True)] = False,
    kernel: Annotated[str | None, typer.Option(hidden=True)] = None,
    machines: Annotated[str | None, typer.Option(hidden=True)] = None,
    pve: Annotated[str | None, typer.Option(hidden=True)] = None,
) -> None:
    """Create or update the cluster to match its settings, then list the nodes.

    Shows the plan and asks for confirmation first, except in the lab. Options after -- are passed to `pulumi up`.
    """
    nodes = [*(exclude or []), *(leave or [])]
    options = pulumi_options(context)
    with text_to_stderr(as_json=as_json), _showing_up(stack, nodes, options):
        from proxmox_swarm.operations.context import is_only_in_lab

        wait = seconds(stack, lock_timeout)
        if stack == hints.LAB or in_lab or is_only_in_lab(stack):
            from proxmox_swarm.operations.lab.bring_up import bring_up  # production commands do not import the lab

            bring_up(stack, Path.cwd(), say, kernel, machines=machines, pve=pve)
            confirm = None
        else:
            confirm = confirmation(stack, yes=yes)
        result = _up(stack, nodes, options, confirm, remove or [], as_json=as_json, wait=wait)
    if as_json:
        print_json(0, result)


def _showing_up(stack: str, exclude: Sequence[str], options: Sequence[str]) -> AbstractContextManager[None]:
    pulumi_arguments = f" -- {shlex.join(options)}" if options else ""
    return showing("up", f"stack {stack}", lambda: hints.up(stack, exclude) + pulumi_arguments)


def _up(
    stack: str,
    exclude: Sequence[str],
    options: Sequence[str],
    confirm: Confirm | None,
    remove: Sequence[str] = (),
    *,
    as_json: bool = False,
    wait: float = 0,
) -> dict[str, object]:
    result: dict[str, object] = {}

    def report(applied: Stack, settings: Settings) -> None:
        from proxmox_swarm.cli.output.nodes_table import print_cluster

        found = print_cluster(applied, settings)
        if as_json:
            from proxmox_swarm.cli.output.next_step import next_step
            from proxmox_swarm.cli.output.status_json import as_data

            result["status"] = as_data(found, stack, next_step(found, stack, undeclared=settings.cluster.undeclared))

    with _showing_up(stack, exclude, options):
        from proxmox_swarm.operations.context import prepare_run
        from proxmox_swarm.operations.plan import describe
        from proxmox_swarm.runner.operations.up import up as run_up

        opened = prepare_run(stack, say, set_up=True)
        # The node table's imports take half a second: load them while Pulumi works.
        threading.Thread(target=importlib.import_module, args=(NODES_TABLE,), daemon=True).start()
        run_up(
            opened,
            say,
            exclude=exclude,
            options=options,
            confirm=confirm,
            describe=describe,
            remove=remove,
            ask=ask if confirm is not None else None,
            report=report,
            wait=wait,
        )
    return result


@app.command("converge", hidden=True, context_settings=PULUMI_OPTIONS)
def converge(
    context: typer.Context,
    stack: ChangedStackOption = DEFAULT_STACK,
    leave: LeaveOption = None,
    remove: RemoveOption = None,
) -> None:
    """Run `up` without starting the lab and without confirmation. This old command is kept for scripts."""
    _up(stack, leave or [], pulumi_options(context), None, remove or [])


@app.command(context_settings={"allow_extra_args": True, "ignore_unknown_options": True})
def preview(
    context: typer.Context,
    stack: StackOption = DEFAULT_STACK,
    exclude: ExcludeOption = None,
    allow_data_loss: AllowDataLossOption = None,
    leave: LeaveOption = None,
) -> None:
    """Show Pulumi's preview of what `up` would change.

    Also works without a backend, a network or credentials. Other options are passed to `pulumi preview`.
    """
    _preview(stack, [*(exclude or []), *(leave or [])], context.args)


def _preview(stack: str, exclude: Sequence[str], options: Sequence[str]) -> None:
    from proxmox_swarm.operations.plan import preview_stack

    sys.exit(preview_stack(stack, exclude, options, say=say, say_stderr=say_stderr))


@app.command(context_settings=PULUMI_OPTIONS)
def refresh(
    context: typer.Context,
    stack: ChangedStackOption = DEFAULT_STACK,
    exclude: ExcludeOption = None,
    leave: LeaveOption = None,
) -> None:
    """Update Pulumi's state from the live cluster, skipping offline hosts.

    Changes no node. Options after -- are passed to `pulumi refresh`.
    """
    nodes = [*(exclude or []), *(leave or [])]
    _refresh(stack, nodes, pulumi_options(context))


def _refresh(stack: str, exclude: Sequence[str], options: Sequence[str]) -> None:
    from proxmox_swarm.operations.context import prepare_run
    from proxmox_swarm.runner.operations.refresh import refresh as run_refresh

    with hints.retried_with(hints.command(stack, "refresh", *(f"--exclude {node}" for node in exclude))):
        sys.exit(run_refresh(prepare_run(stack, say_stderr), say_stderr, exclude=exclude, options=options))


@app.command(hidden=True, context_settings={"allow_extra_args": True, "ignore_unknown_options": True})
def around(context: typer.Context, stack: NamedStackOption, leave: LeaveOption = None) -> None:
    """Run preview, refresh or up with the old syntax: around -s STACK -- up --yes."""
    command, *options = context.args or [""]
    nodes = leave or []
    if command == "preview":
        _preview(stack, nodes, options)
    elif command == "refresh":
        _refresh(stack, nodes, options)
    elif command == "up":
        from proxmox_swarm.operations.context import enter_stack

        enter_stack(stack)
        yes = bool({"--yes", "-y"} & {*options}) or "PULUMI_SKIP_CONFIRMATIONS" in os.environ
        _up(stack, nodes, options, confirmation(stack, yes=yes))
    else:
        raise CommandError("specify preview, refresh or up, followed by its options")
