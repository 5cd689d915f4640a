"""Notice a failing state backend while Pulumi runs. Pulumi retries a write for minutes, and reports nothing meanwhile."""

from __future__ import annotations

import json
import shutil
import sys
import time
from contextlib import ExitStack, suppress

from proxmox_swarm.common.steps import BOARD, Step
from proxmox_swarm.runner import backend_errors
from proxmox_swarm.runner.background import Background
from proxmox_swarm.runner.progress import COLOUR
from proxmox_swarm.runner.stack import NO_DOWNLOAD, Stack

#: Seconds without an event after which the backend is checked, and seconds that it has to respond.
SILENCE = 15.0
#: A file backend with fewer free bytes counts as full.
MIN_FREE = 1 << 20
WAITING = "waiting for the state backend"


class BackendWatch:
    """The backend's health during one Pulumi run. ``cause`` is the first failure of the backend that Pulumi reported."""

    def __init__(self, stack: Stack, cleanup: ExitStack, *, writes: bool) -> None:
        self.cause: str | None = None
        self._stack, self._writes, self._since = stack, writes, time.monotonic()
        self._check: Background | None = None
        self._has_warned = False
        #: the steps that show WAITING, each with its own activity
        self._held: list[tuple[Step, str]] = []
        cleanup.callback(self._reset)

    def takes(self, line: bytes) -> bool:
        """Process an event, and return whether it is the backend's failure, which must not count as a resource's."""
        self._reset()
        event = json.loads(line).get("diagnosticEvent") if b'"diagnosticEvent"' in line else None
        if not event or event.get("severity") != "error":
            return False
        if (cause := backend_errors.cause_in_diagnostic(COLOUR.sub("", event["message"]))) is None:
            return False
        self.cause = self.cause or cause
        self._hold_steps()
        return True

    def tick(self) -> None:
        """Check the backend if Pulumi has been silent. Never blocks."""
        is_due = time.monotonic() - self._since >= SILENCE
        if self._check is not None and (self._check.has_ended or is_due):
            if not self._check.has_ended or backend_errors.cause_in_output(self._check.errors):
                self._warn("does not respond")
            self._end_check()
        elif is_due and self._writes and not self._held:
            self._since = time.monotonic()
            if (folder := self._stack.state_folder()) is None:
                self._check = self._stack.start(*NO_DOWNLOAD)
            else:
                with suppress(OSError):
                    if shutil.disk_usage(folder).free < MIN_FREE:
                        self._warn("is on a full disk")

    def _warn(self, problem: str) -> None:
        self._hold_steps()
        if not self._has_warned:
            self._has_warned = True
            backend = backend_errors.without_credentials(self._stack.backend())
            text = f"warning: the state cannot be saved, because the backend {backend} {problem}. Pulumi keeps trying"
            with suppress(OSError), BOARD.paused():
                print(text, file=sys.stderr, flush=True)

    def _hold_steps(self) -> None:
        self._held += [(step, step.doing) for step in [*BOARD.running.values()] if not step.phase]
        for step, _ in self._held:
            step.doing = WAITING

    def _end_check(self) -> None:
        if self._check is not None:
            self._check.close()
        self._check, self._since = None, time.monotonic()

    def _reset(self) -> None:
        self._end_check()
        while self._held:
            step, doing = self._held.pop()
            step.doing = doing
