"""A store entry is either complete or absent, even after a failure or a kill."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import threading
from pathlib import Path

import pytest

from proxmox_swarm.toolchain import store
from proxmox_swarm.toolchain.errors import ToolchainError
from tests import golden

LOCK_HOLDER = """
import sys, time
from proxmox_swarm.toolchain import store
with store.locked(print):
    def fill(target):
        (target / "half").write_text("x")
        print("holding", flush=True)
        time.sleep(60)
    store.add("entry", fill)
"""


def quiet(line: str) -> None:
    del line


def start_lock_holder() -> subprocess.Popen[str]:
    """Start another process that holds the lock while it creates an entry."""
    process = subprocess.Popen([sys.executable, "-c", LOCK_HOLDER], stdout=subprocess.PIPE, text=True)
    assert process.stdout is not None
    assert process.stdout.readline() == "holding\n"
    return process


def test_an_entry_appears_when_it_is_complete() -> None:
    def fill(target: Path) -> None:
        (target / "program").write_text("x")
        assert store.entry("entry") is None

    with store.locked(quiet):
        entry = store.add("entry", fill)
    assert entry == store.entry("entry") == store.root() / "entry"
    assert (entry / "program").read_text() == "x"
    assert sorted(path.name for path in store.root().iterdir()) == ["entry", "lock"]


def test_a_failure_leaves_no_partial_entry() -> None:
    def fill(target: Path) -> None:
        (target / "half").write_text("x")
        raise RuntimeError("broken")

    with store.locked(quiet), pytest.raises(RuntimeError, match="broken"):
        store.add("entry", fill)
    assert store.entry("entry") is None
    assert [path.name for path in store.root().iterdir()] == ["lock"]


def test_the_partial_entry_of_a_killed_run_is_removed() -> None:
    other = start_lock_holder()
    other.send_signal(signal.SIGKILL)
    other.wait(timeout=10)
    assert len(list(store.root().iterdir())) == 2  # the lock and the partial entry
    with store.locked(quiet):
        assert store.entry("entry") is None
        assert [path.name for path in store.root().iterdir()] == ["lock"]


def test_a_second_run_reports_that_it_waits_for_the_lock() -> None:
    other = start_lock_holder()
    lines: list[str] = []
    acquired = threading.Event()

    def second() -> None:
        with store.locked(lines.append):
            acquired.set()

    thread = threading.Thread(target=second)
    thread.start()
    assert not acquired.wait(timeout=1)
    os.kill(other.pid, signal.SIGKILL)
    other.wait(timeout=10)
    assert acquired.wait(timeout=10)
    thread.join()
    golden.check(lines, "0 s")


def test_waiting_for_the_lock_times_out(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(store, "LOCK_DEADLINE", 0.5)
    other = start_lock_holder()
    try:
        with (
            golden.raises(ToolchainError),
            store.locked(quiet),
        ):
            pass
    finally:
        other.kill()
        other.wait(timeout=10)


def test_only_the_owner_can_access_the_store(empty_machine: Path) -> None:
    with store.locked(quiet):
        assert store.root().stat().st_mode & 0o777 == 0o700
