"""Run one Pulumi operation (up, refresh, preview, destroy) and follow its event log."""

from __future__ import annotations

import json
import signal
import subprocess
import sys
import time
from collections.abc import Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import IO, Protocol

from proxmox_swarm.common import effects, interrupts
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.common.steps import BOARD
from proxmox_swarm.providers.workarounds import event_log
from proxmox_swarm.runner import killed_run, sessions, temp_folder
from proxmox_swarm.runner.backend_errors import BackendError
from proxmox_swarm.runner.backend_watch import BackendWatch
from proxmox_swarm.runner.lock import refusal_in
from proxmox_swarm.runner.stack import Stack
from proxmox_swarm.state.resource import Json

POLL_INTERVAL = 0.05


class Listener(Protocol):
    """Receives the events of an operation while it runs."""

    def feed(self, line: bytes) -> None:
        """Process one line of the event log. A recorded effect arrives as an event with the key ``effect``."""


@dataclass(frozen=True)
class PulumiResult:
    """The result of a Pulumi run: exit status, all output, standard output alone, and the recorded effects."""

    code: int
    output: str
    stdout: str = ""
    effects: Sequence[Json] = ()


def run(stack: Stack, record: Path, args: Sequence[str], listener: Listener) -> PulumiResult:
    """Run ``pulumi ARGS`` in its own session, recorded in ``record``. Raises Locked, BackendError, DamagedState.

    After Ctrl-C, this waits for the running steps to finish and then raises KeyboardInterrupt.
    """
    is_preview = args[0] == "preview" or "--preview-only" in args
    if not is_preview:
        stack.reading.last = None
    with temp_folder.run_temp_folder(record) as folder:
        events, output, errors = folder / "events", folder / "output", folder / "errors"
        recorded = folder / "effects"
        events.touch()
        recorded.touch(mode=0o600)
        environment = {**stack.environment, **event_log.ENVIRONMENT}
        environment |= {"TMPDIR": str(folder), effects.VARIABLE: str(recorded)}
        command = stack.command(*args, *event_log.options(events))
        with (
            output.open("wb") as stdout,
            errors.open("wb") as stderr,
            events.open("rb") as file,
            recorded.open("rb") as records,
            ExitStack() as cleanup,
        ):
            watch = BackendWatch(stack, cleanup, writes=not is_preview)
            log = _EventLog(file, records, listener, watch)
            try:
                with sessions.session(
                    record, command, stack.project, environment, stdout=stdout, stderr=stderr
                ) as process:
                    interrupted = _follow(process, log, is_preview=is_preview)
            except KeyboardInterrupt:
                log.read()  # steps that ended while Pulumi was being stopped
                raise
        printed, complaints = output.read_text(errors="replace"), errors.read_text(errors="replace")
        result = PulumiResult(process.returncode, printed + complaints, printed, log.effects)
    if interrupted:
        raise KeyboardInterrupt
    if watch.cause:  # Pulumi 3.259 exits with 0 if the write that failed was that of the stack's outputs.
        raise BackendError(stack.name, stack.backend(), watch.cause, in_run=True)
    if result.code == 0:
        if "problem deleting the lock" in complaints:  # the next run of this command would be refused
            with suppress(CommandError):
                killed_run.release_lock(stack)
    elif error := refusal_in(stack.name, complaints) or stack.backend_failure(complaints, in_run=True):
        raise error
    return result


class _EventLog:
    """A reader that passes the complete lines of two growing files to a listener: Pulumi's events, and the effects."""

    def __init__(self, events: IO[bytes], records: IO[bytes], listener: Listener, watch: BackendWatch) -> None:
        self._events, self._records, self._listener, self._watch = events, records, listener, watch
        self._rest = {events: b"", records: b""}
        self.effects: list[Json] = []

    def read(self) -> None:
        with interrupts.deferred():  # an interrupt here would lose events
            # An effect is recorded before it is printed. In this order, the listener also gets the record first.
            events = self._new_lines(self._events)
            for line in self._new_lines(self._records):
                self.effects.append(json.loads(line))
                self._listener.feed(b'{"effect": %b}' % line)
            for line in events:
                if not self._watch.takes(line):
                    self._listener.feed(line)

    def _new_lines(self, file: IO[bytes]) -> list[bytes]:
        *lines, self._rest[file] = (self._rest[file] + file.read()).split(b"\n")
        return lines

    def follow(self, process: subprocess.Popen[bytes]) -> None:
        while process.poll() is None:
            self.read()
            self._watch.tick()
            time.sleep(POLL_INTERVAL)
        self.read()


def _follow(process: subprocess.Popen[bytes], log: _EventLog, *, is_preview: bool) -> bool:
    """Read events until Pulumi exits, and return whether Ctrl-C stopped it. Raises Terminated to stop it at once."""
    try:
        log.follow(process)
        return False
    except interrupts.Terminated:
        raise
    except KeyboardInterrupt:
        if is_preview:  # a preview has no steps that must finish
            raise interrupts.Terminated from None
    try:
        process.send_signal(signal.SIGINT)  # Pulumi has its own session, so it does not get the terminal's Ctrl-C
        with suppress(OSError), BOARD.paused():
            print(sessions.STOPPING, file=sys.stderr, flush=True)
        with BOARD.phase("stopping", "waiting for the running steps", minor=True):
            log.follow(process)
        return True
    except KeyboardInterrupt:
        process.kill()  # a second SIGINT would not leave the running steps pending in the state
        raise interrupts.Terminated from None
