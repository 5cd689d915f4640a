from __future__ import annotations

import contextlib
import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from types import SimpleNamespace

import pytest

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.runner import sessions
from proxmox_swarm.runner.sessions import end_session, record_session
from tests import golden

TWO_CHILDREN = "sleep 60 & sleep 60 & wait"

Start = Callable[[str], "subprocess.Popen[bytes]"]


@pytest.fixture
def start() -> Iterator[Start]:
    """Start a shell script in a new session. Remaining processes are killed after the test."""
    leaders: list[subprocess.Popen[bytes]] = []

    def begin(script: str) -> subprocess.Popen[bytes]:
        leader = subprocess.Popen(["sh", "-c", script], start_new_session=True, stdout=subprocess.PIPE)
        leaders.append(leader)
        return leader

    yield begin
    for leader in leaders:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(leader.pid, signal.SIGKILL)
        leader.wait(timeout=5)


def running_pids(session: int) -> list[int]:
    """The processes of a session that have not ended."""
    found = []
    for stat in Path("/proc").glob("[0-9]*/stat"):
        with contextlib.suppress(OSError):
            fields = stat.read_text().rpartition(")")[2].split()
            if int(fields[3]) == session and fields[0] != "Z":
                found.append(int(stat.parent.name))
    return found


def wait_for(condition: Callable[[], bool]) -> None:
    limit = time.monotonic() + 10
    while not condition():
        assert time.monotonic() < limit
        time.sleep(0.01)


@pytest.fixture
def record(tmp_path: Path) -> Path:
    return tmp_path / "session"


# -- processes ---------------------------------------------------------------------------------------------------------


def test_end_session_stops_all_processes_and_removes_the_record(start: Start, record: Path) -> None:
    leader = start(TWO_CHILDREN)
    wait_for(lambda: len(running_pids(leader.pid)) == 3)
    record_session(record, leader.pid)
    end_session(record)
    assert running_pids(leader.pid) == []
    assert not record.exists()


def test_children_of_a_killed_leader_are_stopped(start: Start, record: Path) -> None:
    leader = start("sleep 60 & wait")  # as a CLI that was killed leaves its plugins
    wait_for(lambda: len(running_pids(leader.pid)) == 2)
    record_session(record, leader.pid)
    leader.kill()
    leader.wait()
    assert len(running_pids(leader.pid)) == 1
    end_session(record)
    assert running_pids(leader.pid) == []


def test_a_process_that_ignores_sigterm_is_killed(start: Start, record: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sessions, "GRACE_PERIOD", 0.2)
    leader = start("trap '' TERM; echo deaf; while :; do sleep 60; done")
    assert leader.stdout is not None
    assert leader.stdout.readline() == b"deaf\n"
    record_session(record, leader.pid)
    end_session(record)
    assert running_pids(leader.pid) == []


def test_another_session_keeps_running(start: Start, record: Path) -> None:
    own, other = start(TWO_CHILDREN), start(TWO_CHILDREN)
    wait_for(lambda: len(running_pids(other.pid)) == 3)
    record_session(record, own.pid)
    end_session(record)
    assert len(running_pids(other.pid)) == 3


def test_a_process_with_a_reused_pid_keeps_running(start: Start, record: Path) -> None:
    leader = start(TWO_CHILDREN)
    wait_for(lambda: len(running_pids(leader.pid)) == 3)
    for offset in (-1, +1):
        record_session(record, leader.pid)
        session, started, boot = record.read_text().split()
        record.write_text(f"{session} {int(started) + offset} {boot}")
        end_session(record)
        assert len(running_pids(leader.pid)) == 3
        assert not record.exists()


def test_a_record_from_before_a_reboot_stops_no_process(start: Start, record: Path) -> None:
    leader = start(TWO_CHILDREN)
    wait_for(lambda: len(running_pids(leader.pid)) == 3)
    record_session(record, leader.pid)
    session, started, _ = record.read_text().split()
    record.write_text(f"{session} {started} 00000000-0000-0000-0000-000000000000")
    end_session(record)
    assert len(running_pids(leader.pid)) == 3
    assert not record.exists()


@pytest.mark.parametrize("text", ["", "4711", "4711 17"])
def test_an_incomplete_record_is_removed(record: Path, text: str) -> None:
    record.write_text(text)
    end_session(record)
    assert not record.exists()


def test_end_session_accepts_a_missing_record(start: Start, record: Path) -> None:
    leader = start(TWO_CHILDREN)
    wait_for(lambda: len(running_pids(leader.pid)) == 3)
    end_session(record)
    assert len(running_pids(leader.pid)) == 3
    assert not record.exists()


def test_a_process_that_cannot_be_stopped_is_reported(
    start: Start, record: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(sessions, "GRACE_PERIOD", 0.05)
    monkeypatch.setattr(sessions, "_signal", lambda *_: None)
    leader = start("exec sleep 60")
    wait_for(lambda: Path(f"/proc/{leader.pid}/comm").read_text() == "sleep\n")
    record_session(record, leader.pid)
    with golden.raises(CommandError, str(leader.pid), volatile=r"\d+"):
        end_session(record)
    assert record.exists(), "the next run must know of them too"


INTERRUPTED = """
import signal, sys
from pathlib import Path
from proxmox_swarm.runner.sessions import session
signal.signal(signal.SIGINT, signal.default_int_handler)  # a shell in the background has it ignored
script = "trap 'sleep 0.3; echo finished; exit 0' INT; echo begun; for i in $(seq 100); do sleep 0.1; done"
with session(Path(sys.argv[1]), ["sh", "-c", script], Path("/"), {"PATH": "/bin:/usr/bin"}) as process:
    process.wait()
"""


def test_ctrl_c_lets_the_process_finish_its_cleanup(record: Path) -> None:
    """The CLI runs in its own session, so it does not receive the terminal's SIGINT."""
    with subprocess.Popen([sys.executable, "-c", INTERRUPTED, str(record)], stdout=subprocess.PIPE) as outer:
        assert outer.stdout is not None
        assert outer.stdout.readline() == b"begun\n"
        outer.send_signal(signal.SIGINT)
        assert outer.stdout.readline() == b"finished\n"
    assert not record.exists()


def test_ctrl_c_while_the_process_is_started_leaves_none_running(record: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    started = []

    def interrupted(*arguments, **options):
        started.append(subprocess.Popen(*arguments, **options))
        signal.raise_signal(signal.SIGINT)
        return started[0]

    before = signal.signal(signal.SIGINT, signal.default_int_handler)  # a background job ignores it
    monkeypatch.setattr(sessions, "subprocess", SimpleNamespace(Popen=interrupted, DEVNULL=subprocess.DEVNULL))
    try:
        with (
            pytest.raises(KeyboardInterrupt),
            sessions.session(record, ["sleep", "60"], Path("/"), {"PATH": "/bin:/usr/bin"}),
        ):
            pytest.fail("it was interrupted before")
        assert signal.getsignal(signal.SIGINT) is signal.default_int_handler
    finally:
        signal.signal(signal.SIGINT, before)
    assert started[0].returncode == -signal.SIGINT
    assert not record.exists()


# -- orphaned plugins --------------------------------------------------------------------------------------------------

#: A plugin runs in the project's folder. Without a parent CLI, its changes are not recorded in the state.
PLUGIN = "import os, time; print(os.getpid(), flush=True); time.sleep(60)"


@pytest.fixture
def project(tmp_path: Path) -> Path:
    folder = tmp_path / "project"
    folder.mkdir()
    return folder


def plugin(folder: Path, *words: str) -> subprocess.Popen[str]:
    """Start a process named like a plugin: an orphan, or a child of the given command."""
    program = folder.parent / "pulumi-resource-thing"
    if not program.exists():
        program.symlink_to(sys.executable)
    start = f"exec -a {program} {sys.executable} -c '{PLUGIN}' 127.0.0.1:4711"
    return subprocess.Popen(
        [*words, "bash", "-c", start if words else f"({start}) &"], cwd=folder, stdout=subprocess.PIPE, text=True
    )


def pid_of(process: subprocess.Popen[str]) -> int:
    assert process.stdout is not None
    return int(process.stdout.readline())


def is_running(pid: int) -> bool:
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
    except OSError:
        return False


def test_orphaned_plugins_of_the_project_are_stopped(project: Path) -> None:
    orphan = plugin(project)
    pid = pid_of(orphan)
    orphan.wait()
    assert sessions.end_orphans(project) == [pid]
    limit = time.monotonic() + 5  # a process that is ending has no command line any more, and is listed a moment longer
    while is_running(pid) and time.monotonic() < limit:
        time.sleep(0.01)
    assert not is_running(pid)
    assert sessions.end_orphans(project) == []


def test_plugins_of_an_active_run_and_of_other_projects_keep_running(project: Path, tmp_path: Path) -> None:
    other = tmp_path / "other"
    other.mkdir()
    elsewhere = plugin(other)
    other_pid = pid_of(elsewhere)
    program = tmp_path / "pulumi"
    program.write_text('#!/bin/sh\n"$@"\n')
    program.chmod(0o755)
    working = plugin(project, str(program))
    own = pid_of(working)
    try:
        assert sessions.end_orphans(project) == []
        assert is_running(own) and is_running(other_pid)
    finally:
        for pid in (own, other_pid):
            os.kill(pid, 9)
        working.wait()
        elsewhere.wait()
