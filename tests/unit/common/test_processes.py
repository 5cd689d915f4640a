import os
import subprocess
import sys
from pathlib import Path

import psutil
import pytest

from proxmox_swarm.common import processes


def test_the_start_time_is_compatible_with_session_records_of_earlier_releases():
    assert processes.start_time(os.getpid()) == int(Path("/proc/self/stat").read_text().rpartition(")")[2].split()[19])


def test_setting_the_clock_does_not_change_a_start_time(monkeypatch: pytest.MonkeyPatch):
    before, later = processes.start_time(os.getpid()), psutil.boot_time() + 3600
    monkeypatch.setattr(psutil._psplatform, "boot_time", lambda: later)
    assert psutil.boot_time() == later
    assert processes.start_time(os.getpid()) == before


def test_a_zombie_process_does_not_count_as_running(tmp_path: Path):
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE, cwd=tmp_path, start_new_session=True) as child:
        assert list(processes.in_session(child.pid)) == [child.pid]
        assert [pid for pid, _ in processes.working_in(tmp_path)] == [child.pid]
        assert processes.ancestors(child.pid)[0] == os.getpid()
        child.stdin.close()
        os.waitid(os.P_PID, child.pid, os.WEXITED | os.WNOWAIT)
        assert processes.name(child.pid) is None
        assert list(processes.in_session(child.pid)) == []
    assert processes.start_time(child.pid) is None


def test_the_boot_id_on_macos_comes_from_sysctl(monkeypatch: pytest.MonkeyPatch):
    def sysctl(command, **_):
        return subprocess.CompletedProcess(command, 0, "A1-B2\n" if "kern.bootsessionuuid" in command else "")

    monkeypatch.setattr(sys, "platform", "darwin")
    monkeypatch.setattr(subprocess, "run", sysctl)
    assert processes.boot_id.__wrapped__() == "A1-B2"
