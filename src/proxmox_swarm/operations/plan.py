"""Preview a stack, with or without a state, and turn the preview into a plan."""

from __future__ import annotations

import json
import os
import tempfile
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import IO

from proxmox_swarm.common import effects, hints
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.operations.context import enter_stack
from proxmox_swarm.plan import pinned
from proxmox_swarm.plan.backups import with_ages
from proxmox_swarm.plan.model import Plan
from proxmox_swarm.plan.read import OPTIONS, read
from proxmox_swarm.plan.render import NO_STATE, as_text
from proxmox_swarm.plan.services import unfinished_update_warnings
from proxmox_swarm.runner.backend import with_state
from proxmox_swarm.runner.empty_state import preview_without_state
from proxmox_swarm.runner.environment import ensure_loopback, pulumi_home, use_tools
from proxmox_swarm.runner.operations.preview import Refresh
from proxmox_swarm.runner.operations.preview import preview as run_preview
from proxmox_swarm.runner.project_file import require_optional
from proxmox_swarm.runner.run import Say
from proxmox_swarm.runner.stack import Reading, Stack
from proxmox_swarm.runner.virtualenv import require_virtualenv
from proxmox_swarm.state import State
from proxmox_swarm.state.resource import Json


def preview_stack(
    name: str,
    exclude: Sequence[str],
    options: Sequence[str],
    output: IO[bytes] | None = None,
    refresh: Refresh | None = None,
    *,
    say: Say,
    say_stderr: Say,
    effects_file: str = "",
    reading: Reading | None = None,
) -> int:
    """Preview a stack, even one without a state, and return Pulumi's exit status. ``output`` receives its output."""
    enter_stack(name)
    ensure_loopback()
    require_virtualenv(Path.cwd())
    require_optional(Path.cwd(), name)
    tools = use_tools(os.environ, say_stderr, to_run=name)
    stack = Stack(name, Path.cwd(), {**os.environ, effects.VARIABLE: effects_file})
    stack.reading = reading or stack.reading
    if (found := with_state(stack)) is None:
        if exclude:
            raise CommandError(f"{', '.join(exclude)} cannot be excluded: stack {name} has no nodes yet")
        if output is None:  # a caller that captures the output parses it as JSON
            (say_stderr if {"--json", "-j"} & {*options} else say)(f"{name}: {NO_STATE}")
        return preview_without_state(stack, tools, options, output)
    tools.link_plugins(pulumi_home(os.environ))
    return run_preview(found, say_stderr, exclude=exclude, options=options, output=output, refresh=refresh)


def describe(name: str, preview: Json, state: State) -> str:
    """Return the plan that `up` shows before it asks for confirmation."""
    return as_text(plan_of_preview(name, preview, state))


def plan_of_preview(name: str, preview: Json, state: State) -> Plan:
    """Return the plan of a preview that has read the live cluster."""
    return with_ages(read(name, preview, state, find_pinned=pinned.in_swarm), state)


#: The option that makes a preview refresh the state first.
REFRESH = "--refresh"


def make_plan(name: str, exclude: list[str], *options: str, say: Say) -> Plan:
    """Build a stack's plan. ``options`` are passed to `pulumi preview`. Raises CommandError if the preview fails."""
    refresh, reading = Refresh(), Reading()
    with tempfile.TemporaryFile() as output, tempfile.NamedTemporaryFile("r") as recorded:
        status = preview_stack(
            name,
            exclude,
            [*OPTIONS, *options],
            output,
            None if REFRESH in options else refresh,
            say=say,
            say_stderr=say,
            effects_file=recorded.name,
            reading=reading,
        )
        output.seek(0)
        preview, records = output.read().decode(), effects.records(recorded.read())
    if reading.last is None and (stack := with_state(Stack(name, Path.cwd(), os.environ))):
        reading = stack.reading
    state_exists = reading.last is not None
    state = State.from_deployment(reading.last[0]) if reading.last else State()
    if not state.resources and REFRESH in options:
        raise CommandError(
            f"stack {name} has no state to compare with the cluster. Run `{hints.up(name)}` first, or set "
            "PULUMI_BACKEND_URL to the backend that has its state"
        )
    try:
        parsed = {**json.loads(preview), "effects": records}
    except ValueError:
        raise CommandError(f"`pulumi preview` failed on stack {name} before it planned anything", preview) from None
    found = read(name, parsed, state, refresh.renamed, pinned.in_state if refresh.obstacle else pinned.in_swarm)
    if status != 0 and not found.refused:
        raise CommandError(f"`pulumi preview` failed on stack {name}", preview)
    if refresh.obstacle and state.resources:
        found = replace(
            found, not_refreshed=refresh.obstacle, warnings=(*found.warnings, *unfinished_update_warnings(state))
        )
    return replace(with_ages(found, state), without_state=not state_exists)
