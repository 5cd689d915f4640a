"""Run an interactive command in the lab on a terminal."""

from __future__ import annotations

import os
import pty
import re
import select
import time
from collections.abc import Mapping
from typing import Self

from tests.lab.support import LabShell


class Terminal:
    """Runs a command on a pseudo-terminal during a ``with`` block, and kills it at the end if it is still running."""

    def __init__(self, swarm: LabShell, *argv: str) -> None:
        self._parent_fd, child_fd = pty.openpty()
        try:
            self._process = swarm.open(*argv, terminal=child_fd)
        finally:
            os.close(child_fd)
        self._buffer = b""

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._process.kill()
        self._process.wait()
        os.close(self._parent_fd)

    @property
    def output(self) -> str:
        """The output so far, including echoed input."""
        return self._buffer.decode(errors="replace").replace("\r\n", "\n")

    @property
    def screen(self) -> str:
        """The text that remains on the screen: without colors, and without the progress lines that were erased."""
        lines, row = [""], 0
        for part in re.split(r"(\n|\x1b\[[\d;?]*[A-Za-z])", self.output.replace("\r", "")):
            if part == "\n":
                row += 1
                lines += [""] * (row == len(lines))
            elif part == "\x1b[1A":
                row -= 1
            elif part == "\x1b[2K":
                lines[row] = ""
            elif not part.startswith("\x1b"):
                lines[row] += part
        return "\n".join(lines[: row + 1])

    def converse(self, answers: Mapping[str, str], seconds: float) -> int:
        """Answer prompts until the command ends, and return its exit status.

        Each key of ``answers`` is a regular expression for the start of a prompt. Any other prompt fails the test.
        """
        limit, answered = time.monotonic() + seconds, 0
        while self._read(limit):
            screen = self.screen
            last = screen.removesuffix("\n").rpartition("\n")[2]
            if len(screen) <= answered or not screen.endswith((": ", "):\n")):
                continue
            if (key := next((key for key in answers if re.match(key, last)), None)) is not None:
                answered = len(screen) + 1  # a hidden prompt adds only a newline
                self.type(answers[key])
            elif screen.endswith(": "):
                assert select.select([self._parent_fd], [], [], 10)[0], f"unexpected prompt:\n{screen}"
        return self.wait_for_exit(1)

    def expect(self, pattern: str, seconds: float = 90) -> re.Match[str]:
        """Wait until the output matches a regular expression, and return the first match."""
        limit = time.monotonic() + seconds
        while (found := re.search(pattern, self.output)) is None:
            assert self._read(limit), f"the output never matched {pattern}:\n{self.output}"
        return found

    def type(self, line: str) -> None:
        """Type a line and press Enter."""
        os.write(self._parent_fd, f"{line}\n".encode())

    def wait_for_exit(self, seconds: float = 90) -> int:
        """Wait for the command to exit, and return its exit status."""
        limit = time.monotonic() + seconds
        while self._read(limit):
            pass
        return self._process.wait(max(1.0, limit - time.monotonic()))

    def _read(self, limit: float) -> bool:
        """Read more output. Return False if the command has exited or the deadline has passed."""
        ready, _, _ = select.select([self._parent_fd], [], [], max(0.0, limit - time.monotonic()))
        if not ready:
            return False
        try:
            chunk = os.read(self._parent_fd, 65536)
        except OSError:  # all processes have closed the terminal
            return False
        self._buffer += chunk
        return bool(chunk)
