"""The ``--json`` option. Standard output is one object, whose ``exit`` is the exit status. A failure has ``error``."""

from __future__ import annotations

import json
import sys
from collections.abc import Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager, nullcontext, redirect_stdout
from typing import Annotated, Any

import typer

from proxmox_swarm.cli.options import say, say_stderr
from proxmox_swarm.common import manual
from proxmox_swarm.common.errors import ReportedError

#: The exit status of a report that could not be read. Monitoring reads 1 and 2 as findings.
EXIT_UNKNOWN = 3


def _record(context: typer.Context, value: bool) -> bool:
    if value:
        context.meta[__name__] = True
    return value


#: The option is eager, because the callback of ``--stack`` can already fail.
JsonOption = Annotated[
    bool,
    typer.Option(
        "--json", help=f"Print JSON. {manual.page('reference')} lists the keys.", callback=_record, is_eager=True
    ),
]


def is_requested(context: typer.Context) -> bool:
    """Return whether the command or one of its subcommands got ``--json``."""
    return __name__ in context.meta


def print_json(code: int, data: Mapping[str, Any]) -> None:
    """Print the result of a command that exits with the status ``code``."""
    say(json.dumps({"exit": code, **data}, indent=2))


def print_error(code: int, error: BaseException | str) -> None:
    """Print the result of a failed command. It is one line, so that it also fits into a stream of JSON lines."""
    say(json.dumps({"exit": code, "error": str(error)}))


@contextmanager
def unknown_on_error(*, as_json: bool) -> Iterator[None]:
    """Print an expected error, and exit with EXIT_UNKNOWN."""
    try:
        yield
    except ReportedError as error:
        if as_json:
            print_error(EXIT_UNKNOWN, error)
        say_stderr(f"error: {error}")
        sys.exit(EXIT_UNKNOWN)


def text_to_stderr(*, as_json: bool) -> AbstractContextManager[object]:
    """Send progress lines and prompts to standard error if standard output is reserved for JSON."""
    return redirect_stdout(sys.stderr) if as_json else nullcontext()
