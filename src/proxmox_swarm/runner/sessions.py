"""Run Pulumi in its own process session, so that processes which outlive it can be stopped by id.

Killing the Pulumi CLI leaves its plugins running, and they continue to change resources (measured).
"""

from __future__ import annotations

import contextlib
import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

from proxmox_swarm.common import atomic, interrupts, processes
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.common.plural import form

GRACE_PERIOD = 3.0
STOPPING = "stopping  waiting for the running steps; press Ctrl-C again to stop immediately"
#: The options of :func:`run` that capture a command's output.
CAPTURED: Mapping[str, Any] = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE}


def record_session(record: Path, pid: int) -> None:
    """Atomically record the session that process ``pid`` leads."""
    atomic.write(record, f"{pid} {processes.start_time(pid) or 0} {processes.boot_id()}", durable=False)


@contextlib.contextmanager
def session(
    record: Path, command: Sequence[str], folder: Path, environment: Mapping[str, str], **options: Any
) -> Iterator[subprocess.Popen[bytes]]:
    """Run a command in its own session, recorded in ``record``. Processes that it leaves behind are stopped."""
    with interrupts.deferred() as release:
        process = subprocess.Popen(
            command, cwd=folder, env=environment, stdin=subprocess.DEVNULL, start_new_session=True, **options
        )
        try:
            record_session(record, process.pid)
            release()
            yield process
        except interrupts.Terminated:
            _cancel(process)
            raise
        except KeyboardInterrupt:
            # The CLI has its own session and does not get the terminal's Ctrl-C. One SIGINT lets running steps finish.
            print(STOPPING, file=sys.stderr, flush=True)
            process.send_signal(signal.SIGINT)
            process.wait()
            raise
        finally:
            end_session(record)


def run(
    command: Sequence[str], folder: Path, environment: Mapping[str, str], timeout: float | None = None, **options: Any
) -> subprocess.CompletedProcess[str]:
    """Run a Pulumi command that changes no machine, in the caller's terminal. An interrupt stops it and its plugins.

    Raises TimeoutExpired after it has stopped a command that took longer than ``timeout`` seconds.
    """
    with interrupts.deferred() as release:
        with subprocess.Popen(command, cwd=folder, env=environment, text=True, **options) as process:
            try:
                release()
                output, errors = process.communicate(timeout=timeout)
            except (KeyboardInterrupt, subprocess.TimeoutExpired):
                _cancel(process)
                end_orphans(folder)
                raise
        return subprocess.CompletedProcess(command, process.returncode, output, errors)


def _cancel(process: subprocess.Popen[Any]) -> None:
    """Stop the Pulumi CLI within seconds: SIGINT, then SIGKILL if an operation keeps it running.

    The CLI is killed before its plugins, so that the operation stays pending in the state and the next run cleans it up.
    """
    try:
        process.send_signal(signal.SIGINT)
        with contextlib.suppress(subprocess.TimeoutExpired):
            process.wait(GRACE_PERIOD)
    finally:
        process.kill()
        process.wait()


def end_session(record: Path) -> None:
    """Stop the remaining processes of the session in ``record``, then delete the record."""
    if not record.exists():
        return
    session, started, boot, *_ = [*record.read_text().split(), "", "", ""]
    # Process ids restart at each boot, so a record from an earlier boot would name unrelated processes.
    if session and boot == processes.boot_id():
        _end_all(lambda: session_members(int(session), int(started)))
    record.unlink()


def end_orphans(project: Path) -> list[int]:
    """Stop the plugins that a killed CLI left in the project's folder. Returns their process ids."""
    return _end_all(lambda: orphans(project))


def orphans(project: Path) -> list[int]:
    """Return the ids of Pulumi plugins in the project's directory whose CLI has died. Nothing records their changes.

    The CLI starts each plugin in that directory, with its engine's address 127.0.0.1:port (measured with 3.259.0).
    """
    return [pid for pid, argv in processes.working_in(project) if _is_plugin(argv) and not _has_cli_ancestor(pid)]


def _is_plugin(argv: list[str]) -> bool:
    names = {arg.rpartition("/")[2] for arg in argv[:4]}
    is_pulumi = any(
        name.startswith(("pulumi-resource-", "pulumi-language-")) or name == "pulumi.dynamic" for name in names
    )
    return is_pulumi and any(arg.startswith("127.0.0.1:") for arg in argv)


def _has_cli_ancestor(pid: int) -> bool:
    """Return whether a running Pulumi CLI is among the ancestors of a process."""
    return any(processes.name(ancestor) == "pulumi" for ancestor in processes.ancestors(pid))


def _end_all(list_pids: Callable[[], list[int]]) -> list[int]:
    """Stop the processes that ``list_pids`` returns, with SIGTERM and then SIGKILL, and return their ids.

    Raises CommandError if some remain.
    """
    initial = members = list_pids()
    for number in (signal.SIGTERM, signal.SIGKILL):
        for pid in members:
            _signal(pid, number)
        deadline = time.monotonic() + GRACE_PERIOD
        while (members := list_pids() if members else []) and time.monotonic() < deadline:
            time.sleep(0.05)
    if members:
        raise CommandError(
            f"could not stop {form(members, 'process', 'processes')} {', '.join(map(str, members))} of an earlier run. "
            f"Stop {form(members, 'it', 'them')} manually, then retry"
        )
    return initial


def session_members(session: int, started: int) -> list[int]:
    """Return the running processes of the session whose leader started at ``started`` (:func:`processes.start_time`).

    The kernel does not reuse a session's id while one of its processes is running. A leader with another start time
    means that the id was reused.
    """
    if processes.start_time(session) not in (None, started):
        return []
    return [pid for pid in processes.in_session(session) if (processes.start_time(pid) or 0) >= started]


def is_pulumi_process(pid: int) -> bool:
    """Return whether a process id still belongs to Pulumi. Ids are reused, especially after a reboot."""
    return (processes.name(pid) or "").startswith("pulumi")


def _signal(pid: int, number: int) -> None:
    with contextlib.suppress(ProcessLookupError):
        os.kill(pid, number)
