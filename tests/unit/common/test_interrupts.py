"""Signals to the ``proxmox-swarm`` process alone, while a stand-in for Pulumi runs below it."""

from __future__ import annotations

import contextlib
import os
import signal
import subprocess
import sys
import time
from pathlib import Path

import pytest

#: The real entry point, with a command that starts "Pulumi" in one of the product's two ways.
COMMAND = """
import os, sys
from pathlib import Path
from proxmox_swarm.cli import main
from proxmox_swarm.runner import engine, sessions
from proxmox_swarm.runner.stack import Stack

def app():
    stack = Stack("prod", Path.cwd(), os.environ)
    try:
        stack.run("export") if sys.argv[1] == "foreground" else engine.run(stack, Path("record"), ["up"], None)
    finally:
        Path("cleaned").touch()

sessions.GRACE_PERIOD = 0.5
main.app = app
main.main()
"""
#: Like the CLI, it starts a plugin in a separate process group, and continues after SIGINT while an operation runs.
PULUMI = """
import os, signal, subprocess, sys, time
from pathlib import Path

Path("inherited").write_text(str(signal.getsignal(signal.SIGINT) is signal.SIG_IGN))
signal.signal(signal.SIGINT, lambda *_: Path("interrupted").touch())
words = [sys.executable, "-c", "import time; time.sleep(60)", "pulumi-resource-x", "127.0.0.1:1"]
plugin = subprocess.Popen(words, process_group=0, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
Path("new").write_text(f"{os.getpid()} {plugin.pid}")
Path("new").rename("pids")
time.sleep(60)
"""


def is_running(pid: int) -> bool:
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
    except OSError:
        return False


@pytest.fixture(params=["session", "foreground"])
def background_job(request, tmp_path: Path):
    """Start the command as a script does with ``&``. Yield it with the process IDs of Pulumi and its plugin."""
    program = tmp_path / "pulumi"
    program.write_text(f"#!{sys.executable} -S\n{PULUMI}")
    program.chmod(0o755)
    argv = ["sh", "-c", "trap '' INT; exec \"$@\"", "sh", sys.executable, "-c", COMMAND, request.param]
    environment = {**os.environ, "PATH": f"{tmp_path}:/usr/bin:/bin"}
    pids = []
    with subprocess.Popen(argv, cwd=tmp_path, env=environment) as command:
        try:
            limit = time.monotonic() + 60
            while not (tmp_path / "pids").exists():
                assert command.poll() is None and time.monotonic() < limit
                time.sleep(0.02)
            pids = [int(pid) for pid in (tmp_path / "pids").read_text().split()]
            yield command, pids
        finally:
            command.kill()
            for pid in filter(is_running, pids):
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)


def test_sigterm_ends_pulumi_and_its_plugins(background_job, tmp_path: Path) -> None:
    command, pids = background_job
    command.terminate()
    assert command.wait(timeout=30) == -signal.SIGTERM
    assert [pid for pid in pids if is_running(pid)] == []
    assert (tmp_path / "interrupted").exists(), "Pulumi is asked to stop before it is killed"
    assert (tmp_path / "cleaned").exists()


def test_pulumi_does_not_inherit_an_ignored_sigint(background_job, tmp_path: Path) -> None:
    command, pids = background_job
    assert (tmp_path / "inherited").read_text() == "False"
    command.send_signal(signal.SIGINT)  # the background job itself still ignores it
    with pytest.raises(subprocess.TimeoutExpired):
        command.wait(timeout=0.3)
    assert all(map(is_running, pids)) and not (tmp_path / "interrupted").exists()
