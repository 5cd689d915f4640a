"""Run parts from one queue, each in its own process, and record each result as soon as it is known."""

from __future__ import annotations

import os
import signal
import subprocess
import time
from contextlib import suppress

from tests.tiers import results


def run(commands, record, slots, exclusive=frozenset()):
    """Run each part's command, in the given order and `slots` at a time. A failure does not stop the others."""
    waiting, running, started = list(commands), {}, time.monotonic()

    def report(text):
        done = len(commands) - len(waiting) - len(running)
        print(f"[{done}/{len(commands)}, {(time.monotonic() - started) / 60:.0f} min] {text}", flush=True)

    try:
        while waiting or running:
            while waiting and (not running or (len(running) < slots and exclusive.isdisjoint([waiting[0], *running]))):
                part = waiting.pop(0)
                running[part] = _start(commands[part], results.log_file(record, part)), time.monotonic()
                report(f"started {part}")
            time.sleep(0.1)
            for part in [part for part, (process, _) in running.items() if process.poll() is not None]:
                process, since = running.pop(part)
                seconds = time.monotonic() - since
                if process.returncode == 0:
                    results.add(record, part)
                    results.add_timing(record, part, seconds)
                    report(f"passed  {part} ({seconds:.0f} s)")
                else:
                    report(f"FAILED  {part} ({seconds:.0f} s): see {results.log_file(record, part)}")
    finally:
        for part, (process, _) in running.items():
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGINT)  # the part then deletes its lab
            report(f"stopping {part}")
        for process, _ in running.values():
            process.wait()


def _start(command, log):
    log.parent.mkdir(parents=True, exist_ok=True)
    with log.open("w") as output:
        return subprocess.Popen(
            command, cwd=results.ROOT, stdin=subprocess.DEVNULL, stdout=output, stderr=output, start_new_session=True
        )
