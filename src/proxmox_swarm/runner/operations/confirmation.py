"""Preview and confirm the changes of ``up`` before it applies them."""

from __future__ import annotations

import json
from collections.abc import Callable, Sequence
from pathlib import Path

from proxmox_swarm.common.effects import Effect
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.common.steps import BOARD
from proxmox_swarm.runner import engine
from proxmox_swarm.runner.diagnostics import reason
from proxmox_swarm.runner.progress import QUIET, WARNING, Progress
from proxmox_swarm.runner.resource_steps import ResourceSteps
from proxmox_swarm.runner.run import Confirm, Run
from proxmox_swarm.runner.stack import Stack
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.state import State, Urn
from proxmox_swarm.state.resource import Json, changes_protection
from proxmox_swarm.state.steps import PreviewStep, steps_of

#: Options of ``pulumi up`` that ``pulumi preview`` does not accept.
UP_ONLY_OPTIONS = {"--yes", "-y", "--skip-preview", "-f", "--continue-on-error"}
#: Returns the text of a plan, given the stack's name, the preview and the state.
Describe = Callable[[str, Json, State], str]
Runner = Callable[[Stack, Path, Sequence[str], engine.Listener], engine.PulumiResult]


def run_silent_preview(run: Run, settings: Settings, options: Sequence[str], runner: Runner = engine.run) -> Json:
    """Run a silent preview and return Pulumi's JSON with the effects. On failure, print errors and raise CommandError."""
    args = [
        "preview",
        "--json",
        "--show-replacement-steps",
        *(option for option in options if option not in UP_ONLY_OPTIONS),
    ]
    if run.stack.reading.last is None:  # `apply` checks that the plan's state is still the current one
        run.stack.deployment()
    with BOARD.phase("plan", "comparing the settings with the cluster"):
        result = runner(run.stack, run.record, args, ResourceSteps(run.say, changes=False))
    progress = Progress(settings, run.say)
    try:
        preview: Json = json.loads(result.stdout)
    except ValueError:
        raise CommandError("the preview failed. No node was changed", result.output) from None
    if result.code == 0:
        return {**preview, "effects": result.effects}
    for diagnostic in preview.get("diagnostics") or []:
        if diagnostic["severity"] == "error":
            message = diagnostic["message"].removeprefix("error: ")
            progress.feed(json.dumps({"diagnosticEvent": {**diagnostic, "message": message}}))
    raise CommandError("the preview failed. No node was changed", "" if progress.errors else result.output)


def review(run: Run, preview: Json, describe: Describe | None, confirm: Confirm) -> None:
    """Print the plan and, if it changes a resource, ask for confirmation. Raises CommandError if the user declines."""
    if describe is not None:
        run.say(describe(run.stack.name, preview, run.state))
        run.warned.update(_warnings(preview))
    if any(map(_is_change, steps_of(preview))):
        confirm(f"Make these changes to stack {run.stack.name}?")


def _is_change(step: PreviewStep) -> bool:
    if step.operation == "same":
        return changes_protection(step.old, step.new)
    return step.operation not in QUIET and not step.resource.is_provider


def _warnings(preview: Json) -> list[str]:
    """Return the effects and warnings of a preview, in the form in which :class:`Progress` records them."""
    warnings = [str(Effect.of(found)) for found in preview.get("effects") or []]
    for entry in preview.get("diagnostics") or []:
        text = entry["message"].strip()
        if entry["severity"] == "warning":
            warnings.append(f"{Urn(entry.get('urn', '')).name}: {reason(text.removeprefix(WARNING))}")
        else:
            warnings += [line for line in text.splitlines() if f": {WARNING}" in line]
    return warnings
