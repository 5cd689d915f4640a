"""Every run first locks the stack and cleans up after a killed run."""

from __future__ import annotations

import json
import socket
import subprocess
import sys
import time
from pathlib import Path

import pytest

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.runner import engine, run, sessions
from proxmox_swarm.runner.operations import destroy, up
from proxmox_swarm.runner.stack import Stack
from tests import golden
from tests.unit.runner.fake_pulumi import FakePulumi

HOLD = """
import sys, time
from pathlib import Path
from proxmox_swarm.runner.run import local_lock
from proxmox_swarm.runner.stack import Stack
with local_lock(Path(sys.argv[1]), Stack("prod", Path(), {})):
    print("alone", flush=True)
    time.sleep(60)
"""


@pytest.fixture
def pulumi(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> FakePulumi:
    monkeypatch.setenv("HOME", str(tmp_path))
    fake = FakePulumi(tmp_path)
    fake.state = {"resources": []}
    return fake


def lock(pulumi: FakePulumi, hostname: str = "") -> int:
    process = subprocess.Popen(["true"])
    process.wait()
    folder = pulumi.backend / ".pulumi" / "locks" / "organization" / "swarm" / "prod"
    folder.mkdir(parents=True)
    owner = {
        "pid": process.pid,
        "username": "me",
        "hostname": hostname or socket.gethostname(),
        "timestamp": "2026-11-21T10:18:19.295236011Z",
    }
    (folder / "0.json").write_text(json.dumps(owner))
    return process.pid


def test_a_concurrent_run_is_refused(pulumi: FakePulumi, monkeypatch: pytest.MonkeyPatch) -> None:
    def ended(_: Path) -> None:
        raise AssertionError("the processes of the living one were taken for leftovers")

    monkeypatch.setattr(sessions, "end_session", ended)
    folder = run.run_folder(pulumi.stack)
    with subprocess.Popen([sys.executable, "-c", HOLD, str(folder)], stdout=subprocess.PIPE) as holder:
        try:
            assert holder.stdout is not None
            assert holder.stdout.readline() == b"alone\n"
            for command in (up.up, destroy.destroy):
                with golden.raises(CommandError, "prod", str(holder.pid), volatile=rf"\b{holder.pid}\b"):
                    command(pulumi.stack, print)
        finally:
            holder.kill()
    began = time.monotonic()
    with run.local_lock(folder, pulumi.stack):
        assert time.monotonic() - began < 5, "an offline node causes no delay"
    assert folder.stat().st_mode & 0o777 == 0o700


def test_stacks_of_the_same_name_in_two_projects_have_separate_run_folders(tmp_path: Path) -> None:
    folders = {run.run_folder(Stack("prod", tmp_path / name, {})) for name in ("one", "two")}
    assert len(folders) == 2


def test_run_folders_of_lab_stacks_are_in_the_lab_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PROXMOX_SWARM_LAB", str(tmp_path))
    monkeypatch.setenv("HOME", str(tmp_path / "home"))
    assert run.run_folder(Stack("lab", tmp_path, {})) == tmp_path / "run"
    assert run.run_folder(Stack("second", tmp_path, {})) == tmp_path / "run" / "second"
    monkeypatch.setenv("HOME", "/home/me")
    assert run.run_folder(Stack("prod", tmp_path, {})).is_relative_to("/home/me")


def test_the_lock_of_a_dead_run_is_released(pulumi: FakePulumi) -> None:
    lock(pulumi)
    messages: list[str] = []
    with run.lock_stack(pulumi.stack, messages.append) as active_run:
        assert active_run is not None
    assert pulumi.command_lines() == ["cancel --yes --stack prod --non-interactive"]
    assert messages[0].startswith("lock")


def test_the_lock_of_another_machine_is_kept_and_its_holder_is_reported(pulumi: FakePulumi) -> None:
    pid = lock(pulumi, "elsewhere")
    names = ["me", "elsewhere", "proxmox-swarm exec --stack prod -- pulumi cancel"]
    refused = golden.raises(CommandError, *names, volatile=rf"\b{pid}\b")
    with refused, run.lock_stack(pulumi.stack, print):
        pass
    assert pulumi.command_lines() == []


def test_pending_operations_in_pulumi_cloud_require_the_cancelled_option(
    pulumi: FakePulumi, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The locks are not visible, and the unfinished VMs may belong to a run that is still creating them."""
    pulumi.state = {"pending_operations": [{"type": "creating", "resource": {"urn": "a::b", "type": "c"}}]}
    monkeypatch.setattr(Stack, "exists", lambda _: True)
    monkeypatch.setattr(Stack, "state_folder", lambda _: None)
    monkeypatch.setattr(Stack, "backend", lambda _: "https://api.pulumi.com")
    names = ["Pulumi Cloud", "pulumi cancel", "proxmox-swarm repair --cancelled --stack prod"]
    with golden.raises(CommandError, *names), run.lock_stack(pulumi.stack, print):
        pass
    with run.lock_stack(pulumi.stack, print, cancelled=True) as active_run:
        assert active_run is not None


def test_a_refresh_is_a_session_that_the_next_run_can_end(tmp_path: Path) -> None:
    """If its parent is killed, the refresh keeps running and holds the stack's lock. The next `up` must find it."""
    record = tmp_path / "session"

    class Refreshing(Stack):
        def command(self, *words: str) -> list[str]:
            script = f"cp {record} {tmp_path}/told; ps -o sid= $$ > {tmp_path}/sid; echo error: no; exit 3"
            return ["sh", "-c", f"while [ ! -e {record} ]; do sleep 0.01; done; {script}"]

    ended = engine.run(Refreshing("lab", tmp_path, {}), record, ["refresh", "--yes"], None)
    assert (ended.code, ended.output) == (3, "error: no\n")
    assert (tmp_path / "told").read_text().split()[0] == (tmp_path / "sid").read_text().strip()
    assert not record.exists()
