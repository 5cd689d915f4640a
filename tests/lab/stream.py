"""Stream the output of a process in the lab, line by line."""

from __future__ import annotations

import subprocess
import threading
from collections.abc import Callable
from contextlib import suppress


class Stream:
    """Reads lines from a process in the lab, and restarts it when it exits, because its machine may go offline."""

    def __init__(self, start: Callable[[], subprocess.Popen[str]], take: Callable[[str], None], pause: float) -> None:
        self._start = start
        self._on_line = take
        self._pause = pause
        self._stopped = threading.Event()
        self._process: subprocess.Popen[str] | None = None
        self._lock = threading.Lock()
        self._thread = threading.Thread(target=self._run, daemon=True)
        self._thread.start()

    def _run(self) -> None:
        while not self._stopped.is_set():
            with self._lock:
                if self._stopped.is_set():
                    return
                self._process = self._start()
            with self._process as process:
                assert process.stdout is not None
                for line in process.stdout:
                    self._on_line(line)
            self._stopped.wait(self._pause)

    def stop(self) -> None:
        """Kill the process and stop restarting it."""
        with self._lock:
            self._stopped.set()
            if self._process is not None:
                with suppress(ProcessLookupError):
                    self._process.kill()
        self._thread.join(10)
