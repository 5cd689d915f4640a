"""The ``selftest`` command."""

from __future__ import annotations

import os
import signal
import sys
from contextlib import suppress
from dataclasses import asdict
from pathlib import Path
from typing import Annotated

import typer

from proxmox_swarm.cli.options import DEFAULT_STACK, ChangedStackOption, YesOption, say
from proxmox_swarm.cli.output.json_output import JsonOption, print_json, text_to_stderr
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.operations.context import enter_stack
from proxmox_swarm.runner.environment import use_tools
from proxmox_swarm.selftest.plan import NODES, Options
from proxmox_swarm.selftest.run import FAILED, INTERRUPTED, PASSED, Selftest

app = typer.Typer()
EXIT_STATUS = {PASSED: 0, FAILED: 1, INTERRUPTED: 130}


@app.command()
def selftest(
    stack: ChangedStackOption = DEFAULT_STACK,
    nodes: Annotated[
        int,
        typer.Option(
            min=1,
            max=len(NODES),
            metavar="N",
            help="The number of test nodes. 1 skips the overlay and node removal tests.",
        ),
    ] = 2,
    host: Annotated[
        list[str] | None, typer.Option(metavar="NAME", help="The Proxmox VE host for a test node. Repeatable.")
    ] = None,
    ip: Annotated[
        int | None, typer.Option(min=0, max=255, metavar="N", help="The last octet of the first node's address.")
    ] = None,
    report: Annotated[
        Path | None, typer.Option(dir_okay=False, metavar="FILE", help="Write the report to this file.")
    ] = None,
    keep: Annotated[bool, typer.Option("--keep", help="Stop at the first failure and keep the VMs.")] = False,
    clean: Annotated[bool, typer.Option("--clean", help="Only remove the leftovers of an earlier selftest.")] = False,
    yes: YesOption = False,
    as_json: JsonOption = False,
) -> None:
    """Test a stack's Proxmox VE hosts by creating and destroying a temporary cluster.

    The stack's own cluster is not changed.
    """
    if not (yes or clean or sys.stdin.isatty()):
        raise CommandError(
            "selftest creates VMs, so it needs a terminal for confirmation, or --yes. Nothing was changed"
        )
    enter_stack(stack)
    if signal.getsignal(signal.SIGHUP) is not signal.SIG_IGN:  # nohup ignores the signal, and the test then continues
        signal.signal(signal.SIGHUP, signal.default_int_handler)
    test = Selftest(Path.cwd(), stack, _say)
    with text_to_stderr(as_json=as_json):
        if clean:
            test.clean()
            result = PASSED
        else:
            use_tools(os.environ, _say, to_run=stack)
            result = test.run(Options(nodes, host or (), ip), None if yes else _confirm, keep=keep, file=report)
    if as_json:
        steps = [{**asdict(step), "result": step.result.lower()} for step in test.outcomes]
        print_json(EXIT_STATUS[result], {"result": result.lower(), "steps": steps})
    raise typer.Exit(EXIT_STATUS[result])


def _say(text: str) -> None:
    with suppress(OSError):  # a closed terminal or pipe must not stop the clean-up
        say(text)


def _confirm(question: str) -> None:
    if not typer.confirm(question):
        raise CommandError("not confirmed: nothing was created")
