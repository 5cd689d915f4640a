"""Programs run with a deadline, at which they are killed with their child processes."""

from __future__ import annotations

import time
from pathlib import Path

import pytest

from proxmox_swarm.toolchain import process
from proxmox_swarm.toolchain.errors import SourceFailed
from tests import golden


def alive(pid: int) -> bool:
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
    except FileNotFoundError:
        return False


def test_run_sets_the_environment_and_directory_and_returns_the_output() -> None:
    assert (
        process.run(["sh", "-c", "echo $ADDED in $PWD"], deadline=10, env={"ADDED": "x"}, cwd=Path("/")) == "x in /\n"
    )


def test_a_failure_quotes_stderr_without_progress_lines() -> None:
    with pytest.raises(SourceFailed) as caught:
        process.run(
            ["sh", "-c", "echo one >&2; echo progress >&2; echo two >&2; exit 3"],
            deadline=10,
            on_error_line=lambda line: line == "progress",
        )
    golden.check(caught.value, "sh", "3", "one", "two")


def test_a_missing_program_is_an_error() -> None:
    with golden.raises(SourceFailed, "/nowhere/go", "No such file or directory"):
        process.run(["/nowhere/go"], deadline=10)


def test_the_tick_callback_is_called_while_the_program_runs() -> None:
    ticks: list[float] = []
    process.run(["sleep", "0.5"], deadline=10, tick=ticks.append, every=0.1)
    assert 2 <= len(ticks) <= 6
    assert ticks == sorted(ticks)
    assert ticks[0] >= 0.1


def test_the_deadline_also_kills_child_processes(tmp_path: Path) -> None:
    pid_file = tmp_path / "pid"
    started = time.monotonic()
    with golden.raises(SourceFailed, "sh", "1 s"):
        process.run(["sh", "-c", f"sleep 60 & echo $! > {pid_file}; wait"], deadline=1)
    assert time.monotonic() - started < 5
    child = int(pid_file.read_text())
    for _ in range(50):
        if not alive(child):
            break
        time.sleep(0.1)
    assert not alive(child)
