"""The ``plan`` and ``drift`` commands."""

from __future__ import annotations

import os
import sys
from collections.abc import Callable
from contextlib import nullcontext, suppress
from enum import StrEnum
from pathlib import Path
from typing import Annotated

import typer

from proxmox_swarm.ci import merge, pull_request
from proxmox_swarm.ci.comment import post_comment
from proxmox_swarm.ci.spec import Layout
from proxmox_swarm.cli.options import (
    DEFAULT_STACK,
    AllowDataLossOption,
    ExcludeOption,
    StackOption,
    say_stderr,
)
from proxmox_swarm.cli.output.json_output import JsonOption, print_json
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.common.run_options import with_lenient_rules
from proxmox_swarm.notices import notice, receivers
from proxmox_swarm.operations.context import enter_stack
from proxmox_swarm.operations.plan import REFRESH, make_plan
from proxmox_swarm.plan import render
from proxmox_swarm.plan.base import plan_of, without_base_changes
from proxmox_swarm.plan.drift_date import with_drift_date
from proxmox_swarm.plan.model import Plan
from proxmox_swarm.runner.run import run_folder
from proxmox_swarm.runner.stack import Stack

app = typer.Typer()


class Format(StrEnum):
    """The output format."""

    TEXT = "text"
    MARKDOWN = "markdown"
    JSON = "json"


RENDERERS: dict[Format, Callable[[Plan], str]] = {
    Format.TEXT: render.as_text,
    Format.MARKDOWN: render.as_markdown,
    Format.JSON: render.as_json,
}


FormatOption = Annotated[Format, typer.Option("--format", help="The output format. Use markdown for pull requests.")]
#: The exit status of ``drift`` if it finds drift. Status 1 means that the check failed.
DRIFTED = 2


@app.command()
def plan(
    stack: StackOption = DEFAULT_STACK,
    form: FormatOption = Format.TEXT,
    as_json: JsonOption = False,
    exclude: ExcludeOption = None,
    allow_data_loss: AllowDataLossOption = None,
    comment: Annotated[
        bool,
        typer.Option("--comment", help="In a pull request's CI job, plan its merge, and post or update a comment."),
    ] = False,
    base: Annotated[
        str | None,
        typer.Option(metavar="COMMIT", help="Omit the changes that `up` would also make at this commit, such as main."),
    ] = None,
) -> None:
    """Show what `up` would do to nodes, services and data, with the most disruptive changes first.

    Compares the settings with the live cluster, but changes neither the nodes nor Pulumi's state. If the cluster cannot
    be read, the first line of the output reports that. Exits with status 1 if `up` would be refused.
    """
    target = pull_request.find(os.environ).base if comment else None
    try:
        with merge.merged(Layout.of(Path.cwd()), target, say_stderr) if target else nullcontext() as checkout:
            found = make_plan(stack, exclude or [], say=say_stderr)
        if base:
            found = without_base_changes(found, plan_of(Path.cwd(), base, stack, exclude or []), base)
    except Exception as error:
        if comment:
            _post_failure(stack, error)
        raise
    if not as_json:
        typer.echo(RENDERERS[form](found))
    if checkout:
        say_stderr(checkout.description)
        say_stderr(f"comment: {post_comment(stack, lambda limit: _comment(found, checkout, limit))}")
    code = int(bool(found.refused))
    if as_json:  # after the comment, whose failure would print a second object
        print_json(code, render.as_data(found))
    sys.exit(code)


def _comment(found: Plan, checkout: merge.Checkout, limit: int) -> str:
    note = render.plain(checkout.description)
    before, after = ("", f"\n{note}\n") if checkout.is_merge else (f"> [!WARNING]\n> {note}\n\n", "")
    return before + render.as_markdown(found, limit - len(before + after)) + after


def _post_failure(stack: str, error: Exception) -> None:
    """Replace the plan of an earlier commit. Most errors go only to the job's log, where secrets are masked."""
    text = f"**Stack `{stack}`: the plan failed.** The job's log has the error.\n"
    if isinstance(error, merge.MustUpdate):
        text = f"**Stack `{stack}` has no plan:** {render.plain(str(error))}.\n"
    with suppress(CommandError):
        post_comment(stack, lambda _: text)


@app.command()
def drift(
    stack: StackOption = DEFAULT_STACK,
    form: FormatOption = Format.TEXT,
    as_json: JsonOption = False,
    exclude: ExcludeOption = None,
    notify: Annotated[
        list[str] | None,
        typer.Option(
            metavar="URL", help="Notify a Slack-compatible webhook. Repeatable. Default: $PROXMOX_SWARM_NOTIFY."
        ),
    ] = None,
    alertmanager: Annotated[
        list[str] | None,
        typer.Option(
            metavar="URL",
            help="Raise or resolve an Alertmanager alert. Repeatable. Default: $PROXMOX_SWARM_ALERTMANAGER.",
        ),
    ] = None,
) -> None:
    """Report where the live cluster differs from its settings.

    Changes neither the nodes nor Pulumi's state. Exit status: 0 no drift, 1 the check failed, 2 drift was found.
    """
    named = (notify or [], alertmanager or [])
    targets = receivers.find(named, {})
    try:
        enter_stack(stack)  # the stack's environment file may add receivers
        targets = receivers.find(named, os.environ)
        os.environ.update(with_lenient_rules(os.environ))
        found = make_plan(stack, exclude or [], REFRESH, say=say_stderr)
    except Exception as error:
        receivers.notify(targets, notice.of_failure(stack, error), say_stderr)
        raise
    found = with_drift_date(found, run_folder(Stack(stack, Path.cwd(), os.environ)), whole=not exclude)
    code = 1 if found.refused else DRIFTED if found.changes else 0
    if not as_json:
        typer.echo(RENDERERS[form](found))
    receivers.notify(targets, notice.of_plan(found), say_stderr)
    if as_json:
        print_json(code, render.as_data(found))
    sys.exit(code)
