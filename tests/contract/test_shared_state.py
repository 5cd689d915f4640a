"""Shared state in real servers: reporting the lock holder, releasing a stale lock, and moving the state."""

from __future__ import annotations

import getpass
import os
import signal
import socket
import subprocess
import time
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

import pytest

from proxmox_swarm import toolchain
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.runner import backend_url, lock
from proxmox_swarm.runner.move import move
from proxmox_swarm.runner.run import lock_stack
from proxmox_swarm.runner.stack import Stack
from tests import golden
from tests.contract import servers

MAIN = """
import os, time
import pulumi
from pathlib import Path

if go_on := os.environ.get("GO_ON"):
    Path(go_on + ".begun").touch()
    while not Path(go_on).exists():
        time.sleep(0.1)
pulumi.export("token", pulumi.Output.secret("SWMTKN-only-for-this-test"))
"""


@dataclass
class Workstation:
    """A project and the environment of one user."""

    project: Path
    environment: dict[str, str]

    def stack(self, url: str) -> Stack:
        environment = {**self.environment, "PULUMI_BACKEND_URL": url}
        backend_url.prepare(environment)
        return Stack("prod", self.project, environment)


@pytest.fixture
def workstation(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Workstation:
    tools = toolchain.ensure(print)
    project = tmp_path / "project"
    project.mkdir()
    (project / "Pulumi.yaml").write_text("name: proof\nruntime: python\n")
    (project / "__main__.py").write_text(MAIN)
    for name in ("XDG_CONFIG_HOME", "XDG_STATE_HOME"):
        monkeypatch.setenv(name, str(tmp_path / name))
    home = tmp_path / "home"
    tools.link_plugins(home)
    toolchain.keep_no_logs(home)
    variables = {
        "PULUMI_HOME": str(home),
        "PULUMI_CONFIG_PASSPHRASE": "only for this test",
        "AWS_ACCESS_KEY_ID": "admin",
        "AWS_SECRET_ACCESS_KEY": servers.SECRET,
    }
    return Workstation(project, {**os.environ, **tools.env(), **variables})


@pytest.fixture(params=["s3", "postgres"])
def url(request: pytest.FixtureRequest) -> Iterator[str]:
    with getattr(servers, request.param)() as address:
        yield address


@pytest.mark.slow
def test_a_second_run_reports_the_lock_holder_and_releases_a_stale_lock(
    workstation: Workstation, url: str, tmp_path: Path
) -> None:
    stack = workstation.stack(url)
    stack.create()
    assert stack.exists()
    assert stack.locks() == []
    resume_file = tmp_path / "go-on"
    words = stack.command("up", "--yes", "--skip-preview")
    first = subprocess.Popen(
        words,
        cwd=workstation.project,
        env={**stack.environment, "GO_ON": str(resume_file)},
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
        start_new_session=True,
    )
    try:
        limit = time.monotonic() + 120
        while not Path(f"{resume_file}.begun").exists():
            assert first.poll() is None and time.monotonic() < limit
            time.sleep(0.1)
        holder = ("prod", getpass.getuser(), socket.gethostname())
        date_pattern = r"20\d\d-\d\d-\d\d"
        with pytest.raises(CommandError, match=date_pattern) as refused, lock_stack(stack, print):
            pass
        assert golden.mentions(refused.value, *holder, str(first.pid)), refused.value
        assert servers.SECRET not in str(refused.value)
        with pytest.raises(CommandError, match=date_pattern) as refused:
            stack.run("refresh", "--yes", "--skip-preview")  # as if locked after the lock check
        assert golden.mentions(str(refused.value).splitlines()[0], *holder), refused.value
    finally:
        os.killpg(first.pid, signal.SIGKILL)
        first.wait()
    messages: list[str] = []
    with lock_stack(stack, messages.append) as run:
        assert run is not None
    assert messages[0].startswith("lock") and stack.locks() == []
    stack.run("up", "--yes", "--skip-preview")
    assert stack.outputs(secrets=True) == {"token": "SWMTKN-only-for-this-test"}


@pytest.mark.slow
def test_a_state_moves_with_its_secrets(workstation: Workstation, tmp_path: Path) -> None:
    (tmp_path / "state").mkdir()
    with ExitStack() as running:
        backends = [
            f"file://{tmp_path}/state?metadata=skip",
            running.enter_context(servers.s3()),
            running.enter_context(servers.postgres()),
        ]
        stack = workstation.stack(backends[0])
        stack.create()
        stack.run("up", "--yes", "--skip-preview")
        settings = (workstation.project / "Pulumi.prod.yaml").read_text()
        with pytest.raises(CommandError, match="PGPASSWORD"):
            move(stack, backends[2], print)
        workstation.environment["PGPASSWORD"] = servers.SECRET
        for backend in backends[1:]:
            destination = backend_url.without_password(backend)[0]
            before, stack = workstation.stack(stack.backend()), workstation.stack(destination)
            move(before, destination, print)
            assert not before.exists()
            assert destination in (tmp_path / "XDG_CONFIG_HOME/proxmox-swarm/prod.env").read_text()
            assert stack.outputs(secrets=True) == {"token": "SWMTKN-only-for-this-test"}
            stack.run("preview", "--expect-no-changes")
        assert (workstation.project / "Pulumi.prod.yaml").read_text() == settings


def test_an_unreachable_backend_is_reported_without_its_password(workstation: Workstation) -> None:
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    stack = workstation.stack(f"postgres://me:{servers.SECRET}@127.0.0.1:{port}/pulumi")
    with pytest.raises(CommandError, match="refused") as refused:
        stack.exists()
    assert servers.SECRET not in str(refused.value)


def test_locks_are_parsed_from_the_cli_error() -> None:
    stderr = "error: locked\n  s3://a/b.json?x=y: created by a.b@desk (pid 4711) at 2026-12-23T01:03:24+01:00\n"
    assert [(found.pid, found.username, found.hostname) for found in lock.locks_in(stderr)] == [(4711, "a.b", "desk")]
