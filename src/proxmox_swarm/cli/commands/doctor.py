"""The ``doctor`` command."""

from __future__ import annotations

import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Annotated

import typer

from proxmox_swarm.cli.options import DEFAULT_STACK, StackOption
from proxmox_swarm.cli.output.json_output import JsonOption, print_json, text_to_stderr
from proxmox_swarm.common import hints
from proxmox_swarm.common.finding import Finding, format_finding
from proxmox_swarm.common.plural import counted, form
from proxmox_swarm.operations.context import enter_stack
from proxmox_swarm.operations.doctor import findings
from proxmox_swarm.selftest.report import write_doctor_report

app = typer.Typer()


@app.command()
def doctor(
    stack: StackOption = DEFAULT_STACK,
    report: Annotated[
        bool, typer.Option("--report", help="Also write a report to share, with names and secrets removed.")
    ] = False,
    as_json: JsonOption = False,
) -> None:
    """Check everything that `up` needs on Proxmox VE, on existing hosts and on the nodes.

    Also runs the probes of the tasks and backups that are too slow for `status`. Changes nothing.
    Exits with status 1 if a problem must be fixed.
    """
    with text_to_stderr(as_json=as_json):
        found = _examine(stack, report=report)
    code = int(any(finding.blocks for finding in found))
    if as_json:
        print_json(code, {"checks": [_as_data(finding) for finding in found]})
    sys.exit(code)


def _as_data(finding: Finding) -> dict[str, str]:
    result = "error" if finding.blocks else "warning" if finding.problem else "ok"
    fix = hints.as_typed(finding.fix) if finding.problem else ""
    return {"result": result, "subject": finding.what, "problem": finding.problem, "fix": fix}


def _examine(stack: str, *, report: bool) -> list[Finding]:
    enter_stack(stack)
    found: list[Finding] = []
    try:
        for finding in findings(stack, Path.cwd()):
            found.append(finding)
            typer.echo(format_finding(finding))
    except Exception as error:
        if report:
            _write_report(stack, found, error)
        raise
    problems = sum(finding.blocks for finding in found)
    attention = f"{counted(problems, 'problem')} {form(problems, 'needs', 'need')} attention"
    typer.echo(attention if problems else f"ready for `{hints.up(stack)}`")
    if report:
        _write_report(stack, found)
    return found


def _write_report(stack: str, found: Sequence[Finding], error: Exception | None = None) -> None:
    typer.echo(f"report: {write_doctor_report(stack, Path.cwd(), found, error)} (read it before you share it)")
