"""Run a Pulumi subcommand that only reads, while the caller does other work."""

from __future__ import annotations

import os
import subprocess
import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path


class Background:
    """A running subcommand. The caller must close it."""

    def __init__(self, command: Sequence[str], folder: Path, environment: Mapping[str, str]) -> None:
        self._output, self._errors = tempfile.TemporaryFile(), tempfile.TemporaryFile()  # noqa: SIM115 - see close
        self._process = subprocess.Popen(
            command,
            cwd=folder,
            env=environment,
            stdin=subprocess.DEVNULL,
            stdout=self._output,
            stderr=self._errors,
        )

    @property
    def has_ended(self) -> bool:
        """Whether the subcommand has exited."""
        return self._process.poll() is not None

    @property
    def errors(self) -> str:
        """The standard error of a subcommand that has exited."""
        self._errors.seek(0)
        return self._errors.read().decode(errors="replace")

    def output(self, timeout: float) -> tuple[bytes, float] | None:
        """Wait for the output, and return it with the time at which it was written. Returns None after a failure."""
        try:
            if self._process.wait(timeout) != 0:
                return None
        except subprocess.TimeoutExpired:
            return None
        self._output.seek(0)
        return self._output.read(), os.fstat(self._output.fileno()).st_mtime

    def close(self) -> None:
        """Stop the subcommand if it is still running."""
        self._process.kill()
        self._process.wait()
        self._output.close()
        self._errors.close()
