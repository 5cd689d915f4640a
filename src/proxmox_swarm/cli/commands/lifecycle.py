"""``up``, ``preview`` and ``refresh``: one way for every stack."""

from __future__ import annotations

import contextlib
import os
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import IO, Annotated

import typer

from proxmox_swarm.cli.commands.options import (
    PULUMI_OPTIONS,
    ExcludeOption,
    LeaveOption,
    RemoveOption,
    StackOption,
    YesOption,
    ask,
    confirmation,
    for_pulumi,
    say,
    say_aside,
)
from proxmox_swarm.cli.reach import reach, reach_to_run
from proxmox_swarm.common import hints
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.lab import Lab
from proxmox_swarm.plan.render import NO_STATE
from proxmox_swarm.runner.backend import has_backend, has_state
from proxmox_swarm.runner.empty_state import preview_from_nothing
from proxmox_swarm.runner.environment import ensure_loopback, pulumi_home, use_environment, use_tools
from proxmox_swarm.runner.operations.preview import Refresh
from proxmox_swarm.runner.operations.preview import preview as run_preview
from proxmox_swarm.runner.operations.refresh import refresh as run_refresh
from proxmox_swarm.runner.operations.up import up as run_up
from proxmox_swarm.runner.run import Confirm
from proxmox_swarm.runner.stack import Stack
from proxmox_swarm.runner.virtualenv import require_virtualenv

app = typer.Typer()


@app.command(context_settings=PULUMI_OPTIONS)
def up(
    context: typer.Context,
    stack: StackOption = hints.LAB,
    exclude: ExcludeOption = None,
    yes: YesOption = False,
    remove: RemoveOption = None,
    leave: LeaveOption = None,
    in_lab: Annotated[bool, typer.Option("--in-lab", hidden=True)] = False,
    kernel: Annotated[str | None, typer.Option(hidden=True)] = None,
    machines: Annotated[str | None, typer.Option(hidden=True)] = None,
    pve: Annotated[str | None, typer.Option(hidden=True)] = None,
) -> None:
    """Bring a stack to what its settings declare, then print its nodes. Options for `pulumi up` go behind --."""
    nodes = [*(exclude or []), *(leave or [])]
    options = for_pulumi(context)
    if stack == hints.LAB or in_lab or _is_only_in_lab(stack):
        from proxmox_swarm.cli.lab.bring_up import bring_up  # half a second of imports, for this alone

        bring_up(stack, Path.cwd(), say, kernel, machines=machines, pve=pve)
        confirm = None
    else:
        confirm = confirmation(stack, yes=yes)
    _up(stack, nodes, options, confirm, remove or [])


def _is_only_in_lab(stack: str) -> bool:
    """Whether the lab has a stack of this name, and no other backend is known that could have it."""
    if hints.in_lab() or stack == "prod":
        return False
    use_environment(stack, os.environ)
    there = Lab().paths.state / ".pulumi" / "stacks" / "swarm" / f"{stack}.json"
    with contextlib.suppress(PermissionError):  # a lab of root's
        return not has_backend(Path.cwd(), os.environ) and there.exists()
    return False


def _up(
    stack: str, exclude: Sequence[str], options: Sequence[str], confirm: Confirm | None, remove: Sequence[str] = ()
) -> None:
    name = ask if confirm is not None else None
    opened = reach_to_run(stack, say, set_up=True)
    run_up(opened, say, exclude=exclude, options=options, confirm=confirm, remove=remove, ask=name)


@app.command("converge", hidden=True, context_settings=PULUMI_OPTIONS)
def up_by_its_old_name(
    context: typer.Context,
    stack: StackOption = hints.LAB,
    leave: LeaveOption = None,
    remove: RemoveOption = None,
) -> None:
    """The part of ``up`` that runs where the nodes can be reached."""
    _up(stack, leave or [], for_pulumi(context), None, remove or [])


@app.command(context_settings={"allow_extra_args": True, "ignore_unknown_options": True})
def preview(
    context: typer.Context,
    stack: StackOption = hints.LAB,
    exclude: ExcludeOption = None,
    leave: LeaveOption = None,
) -> None:
    """Show what `up` would change. Works without backend, network and credentials. Further options go to Pulumi."""
    sys.exit(preview_stack(stack, [*(exclude or []), *(leave or [])], context.args))


def preview_stack(
    name: str,
    exclude: Sequence[str],
    options: Sequence[str],
    output: IO[bytes] | None = None,
    refresh: Refresh | None = None,
) -> int:
    """Preview a stack, whether there is one yet or not; returns Pulumi's exit status. ``output`` gets what it prints."""
    reach(name)
    ensure_loopback()
    require_virtualenv(Path.cwd())
    tools = use_tools(os.environ, say_aside)
    stack = Stack(name, Path.cwd(), os.environ)
    if not has_state(stack):
        if exclude:
            raise CommandError(f"{', '.join(exclude)} cannot be excluded: stack {name} has no machines yet")
        if output is None:  # Pulumi's JSON has to stay JSON
            (say_aside if {"--json", "-j"} & {*options} else say)(f"{name}: {NO_STATE}")
        return preview_from_nothing(stack, tools, options, output)
    tools.link_plugins(pulumi_home(os.environ))
    return run_preview(stack, say_aside, exclude=exclude, options=options, output=output, refresh=refresh)


@app.command(context_settings=PULUMI_OPTIONS)
def refresh(
    context: typer.Context,
    stack: StackOption = hints.LAB,
    exclude: ExcludeOption = None,
    leave: LeaveOption = None,
) -> None:
    """Read what is there into the stack's state, but for what is away. Changes no node."""
    nodes = [*(exclude or []), *(leave or [])]
    sys.exit(run_refresh(reach_to_run(stack, say_aside), say_aside, exclude=nodes, options=for_pulumi(context)))


@app.command(hidden=True, context_settings={"allow_extra_args": True, "ignore_unknown_options": True})
def around(context: typer.Context, stack: StackOption, leave: LeaveOption = None) -> None:
    """The old name of preview, refresh and up: around -s STACK -- up --yes."""
    command, *options = context.args or [""]
    nodes = leave or []
    if command == "preview":
        sys.exit(preview_stack(stack, nodes, options))
    elif command == "refresh":
        sys.exit(run_refresh(reach_to_run(stack, say_aside), say_aside, exclude=nodes, options=options))
    elif command == "up":
        reach(stack)
        yes = bool({"--yes", "-y"} & {*options}) or "PULUMI_SKIP_CONFIRMATIONS" in os.environ
        _up(stack, nodes, options, confirmation(stack, yes=yes))
    else:
        raise CommandError("say which of preview, refresh, up is to be done, and its options after that")
