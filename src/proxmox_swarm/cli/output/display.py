"""Show the running steps of a command: a live table in a terminal, plain lines elsewhere."""

from __future__ import annotations

import os
import sys
import threading
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING, TextIO

import typer

from proxmox_swarm.common import hints
from proxmox_swarm.common.steps import BOARD, Board, Display, Step, progress_line
from proxmox_swarm.common.text import printable

if TYPE_CHECKING:
    from rich.live import Live

#: Seconds between two frames.
FRAME = 0.25
#: Seconds without output after which a log gets a line, to show that the run is still in progress.
HEARTBEAT = 8.0
SPINNER = "|/-\\"


class Lines:
    """A display for logs. It prints a line when a step starts or ends, and after a period without output."""

    def __init__(self, stream: TextIO, clock: Callable[[], float]) -> None:
        self._stream, self._clock = stream, clock
        self._printed: float | None = clock()

    def started(self, step: Step) -> None:
        """Print the start of a step."""
        if not step.minor:
            self._print(f"{'start':<9} {step.subject}: {step.doing}")

    def ended(self, step: Step, word: str, seconds: float) -> None:
        """Print the end of a step."""
        if not step.minor:
            self._print(progress_line(word, f"{step.subject}: {step.result or step.doing}", seconds))

    def draw(self, running: Sequence[Step], now: float) -> None:
        """Print the running steps if nothing has been printed for ``HEARTBEAT`` seconds."""
        if self._printed is None:
            self._printed = now
        if running and now - self._printed >= HEARTBEAT:
            waited_for = [step for step in running if not step.phase] or running[-1:]
            text = "; ".join(
                f"{subjects}: {doing}" for doing, subjects in _grouped((s.doing, s.subject) for s in waited_for)
            )
            self._print(progress_line("waiting", text, now - min(step.started for step in waited_for)))

    def clear(self) -> None:
        """Restart the heartbeat interval, because other output follows."""
        self._printed = None

    def _print(self, text: str) -> None:
        self._printed = self._clock()
        print(_one_line(text), file=self._stream, flush=True)


class Screen:
    """A display for terminals. It shows the running steps in a temporary table below the other output."""

    def __init__(self, stream: TextIO) -> None:
        from rich.console import Console

        self._console = Console(file=stream, force_terminal=True, markup=False, emoji=False, highlight=False)
        self._live: Live | None = None

    def started(self, step: Step) -> None:
        """Do nothing: the next frame shows the step."""

    def ended(self, step: Step, word: str, seconds: float) -> None:
        """Do nothing: the next frame omits the step."""

    def draw(self, running: Sequence[Step], now: float) -> None:
        """Draw the innermost phase, followed by the running steps, oldest first."""
        from rich.live import Live
        from rich.text import Text

        shown = [*[step for step in running if step.phase][-1:], *(step for step in running if not step.phase)]
        columns, lines = self._console.size
        hidden = shown[max(lines - 3, 1) :]
        shown = shown[: len(shown) - len(hidden)]
        width = min(max((len(step.subject) for step in shown), default=0), columns // 3)
        rows = []
        for step in shown:
            subject = Text(_one_line(step.subject), "bold" if step.phase else "cyan")
            subject.truncate(width, overflow="ellipsis", pad=True)
            mark = SPINNER[int(now / FRAME) % len(SPINNER)] if step.phase else " "
            elapsed = (f" {now - step.started:>3.0f} s  ", "dim")
            rows.append(Text.assemble(f"{mark} ", subject, elapsed, _one_line(step.doing)))
        rows += [Text(f"  and {len(hidden)} more", "dim")] if hidden else []
        for row in rows:
            row.truncate(columns - 3, overflow="ellipsis")  # the terminal's echo of ^C must not wrap the line
        if self._live is None:  # a restarted Live would erase as many lines as it had before, so it is never reused
            self._live = Live(
                console=self._console, auto_refresh=False, transient=True, redirect_stdout=False, redirect_stderr=False
            )
            self._live.start()
            self._console.show_cursor()  # a hidden cursor would stay hidden after Ctrl-Z or a kill
        self._live.update(Text("\n").join(rows), refresh=True)

    def clear(self) -> None:
        """Erase the table."""
        live, self._live = self._live, None
        if live is not None:
            live.stop()


@contextmanager
def showing(title: str, doing: str, again: Callable[[], str]) -> Iterator[None]:
    """Show the steps of a command. After an interrupt, print what was done.

    ``again`` returns the command that repeats this run, which interrupts and errors suggest.
    """
    if BOARD.display is not None:
        yield
        return
    terminal = sys.stdout.isatty() and os.environ.get("TERM", "dumb") not in ("dumb", "unknown")
    display: Display = Screen(sys.stdout) if terminal else Lines(sys.stdout, BOARD.clock)
    started, ended = BOARD.clock(), threading.Event()
    try:
        with hints.retried_with(again()), BOARD.shown_on(display), BOARD.phase(title, doing):
            BOARD.draw()
            threading.Thread(target=_animate, args=(ended,), daemon=True).start()
            yield
    except (KeyboardInterrupt, typer.Abort) as interrupt:
        at_prompt = isinstance(interrupt, typer.Abort)
        with suppress(OSError):  # Ctrl-C also ends the reader of a pipe
            print(
                *[""] * at_prompt, *interruption_summary(BOARD, started, again()), sep="\n", file=sys.stderr, flush=True
            )
        if at_prompt:
            raise typer.Exit(1) from None
        raise
    finally:
        ended.set()


def interruption_summary(board: Board, started: float, again: str) -> list[str]:
    """Return the summary of an interrupted command: finished changes, unfinished changes and the command ``again``."""
    results = _grouped((s.subject, s.result) for s in board.changes if s.result and not s.minor)
    done = _grouped((result, subject) for subject, result in results)
    unfinished = [step for step in board.changes if not step.result]
    outcome = "" if board.changes else ": Pulumi had not started any change"
    lines = [f"interrupted after {board.clock() - started:.0f} s{outcome}"]
    lines += [f"{'done':<9} {names}: {result}" for result, names in done]
    lines += [
        f"{'not done':<9} {names}: {doing}" for doing, names in _grouped((s.doing, s.subject) for s in unfinished)
    ]
    return [*map(_one_line, lines), f"next: {again}"]


def _animate(ended: threading.Event) -> None:
    with suppress(OSError, ValueError):  # the stream is closed; the command's own output reports that
        while not ended.wait(FRAME):
            BOARD.draw()


def _grouped(pairs: Iterable[tuple[str, str]]) -> list[tuple[str, str]]:
    """Group pairs by their first value, and join each group's second values with commas."""
    subjects: dict[str, dict[str, None]] = {}
    for text, subject in pairs:
        subjects.setdefault(text, {})[subject] = None
    return [(text, ", ".join(names)) for text, names in subjects.items()]


def _one_line(text: str) -> str:
    return printable(text, keep="")
