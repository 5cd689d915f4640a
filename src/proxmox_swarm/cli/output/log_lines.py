"""The output of ``logs``."""

from __future__ import annotations

import json
import os
import sys
from collections.abc import Iterable
from dataclasses import asdict
from datetime import UTC, datetime

import typer

from proxmox_swarm.cli.options import say_stderr
from proxmox_swarm.cli.output.streaming import until_stopped
from proxmox_swarm.common.text import printable_log_line
from proxmox_swarm.swarm.services.logs import Line, Notice

_COLORS = ("cyan", "yellow", "green", "magenta", "blue")


def print_logs(events: Iterable[Line | Notice], *, timestamps: bool, as_json: bool = False) -> int:
    """Print log lines to standard output and notices to standard error. Return 1 if lines are missing and none was read."""
    terminal, printed, missing = sys.stdout.isatty(), False, False
    formatted = _json_line if as_json else _Format(timestamps=timestamps, terminal=terminal)
    with until_stopped():
        for event in events:
            if isinstance(event, Line):
                printed = True
                print(formatted(event), flush=True)
            elif event.missing:
                missing = True
                say_stderr(f"warning: lines from {event.node} are missing: {event.text}")
            else:
                say_stderr(f"{event.node} {event.text}")
    return int(missing and not printed)


def _json_line(line: Line) -> str:
    time = datetime.fromtimestamp(line.time / 1e9, UTC).isoformat(timespec="microseconds")
    return json.dumps({**asdict(line), "time": time})


class _Format:
    """A formatter that prefixes a line with ``service.replica@node``. In a terminal, prefixes are aligned and colored."""

    def __init__(self, *, timestamps: bool, terminal: bool) -> None:
        self._timestamps, self._terminal = timestamps, terminal
        self._colors: dict[str, str] = {}
        self._width = 0

    def __call__(self, line: Line) -> str:
        prefix, text = f"{line.service}{'.' if line.replica else ''}{line.replica}@{line.node}", line.text
        if self._timestamps:
            text = f"{datetime.fromtimestamp(line.time / 1e9).astimezone().isoformat(timespec='milliseconds')} {text}"
        if not self._terminal:
            return f"{prefix} | {text}"
        self._width = max(self._width, len(prefix))
        prefix = f"{prefix:<{self._width}} |"
        if not os.environ.get("NO_COLOR"):
            color = self._colors.setdefault(line.service, _COLORS[len(self._colors) % len(_COLORS)])
            prefix = typer.style(prefix, fg=color)
        text = printable_log_line(text)
        return f"{prefix} {text}" + ("\x1b[0m" if "\x1b" in text else "")
