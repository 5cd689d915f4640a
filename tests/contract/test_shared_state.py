"""A state that people share, in real servers: the second is told who works, a dead run is cleared, it can be moved."""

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
class Site:
    """A project, and the environment of somebody who works on it."""

    project: Path
    environment: dict[str, str]

    def stack(self, url: str) -> Stack:
        environment = {**self.environment, "PULUMI_BACKEND_URL": url}
        backend_url.prepare(environment)
        return Stack("prod", self.project, environment)


@pytest.fixture
def site(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Site:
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
    own = {
        "PULUMI_HOME": str(home),
        "PULUMI_CONFIG_PASSPHRASE": "only for this test",
        "AWS_ACCESS_KEY_ID": "admin",
        "AWS_SECRET_ACCESS_KEY": servers.SECRET,
    }
    return Site(project, {**os.environ, **tools.env(), **own})


@pytest.fixture(params=["s3", "postgres"])
def url(request: pytest.FixtureRequest) -> Iterator[str]:
    with getattr(servers, request.param)() as address:
        yield address


@pytest.mark.slow
def test_the_second_is_told_who_works_and_a_dead_run_is_cleared(site: Site, url: str, tmp_path: Path) -> None:
    stack = site.stack(url)
    stack.create()
    assert stack.exists()
    assert stack.locks() == []
    go_on = tmp_path / "go-on"
    words = stack.command("up", "--yes", "--skip-preview")
    first = subprocess.Popen(
        words,
        cwd=site.project,
        env={**stack.environment, "GO_ON": str(go_on)},
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
        start_new_session=True,
    )
    try:
        limit = time.monotonic() + 120
        while not Path(f"{go_on}.begun").exists():
            assert first.poll() is None and time.monotonic() < limit
            time.sleep(0.1)
        who = ("prod", getpass.getuser(), socket.gethostname())
        since = r"20\d\d-\d\d-\d\d"
        with pytest.raises(CommandError, match=since) as refused, lock_stack(stack, print):
            pass
        assert golden.mentions(refused.value, *who, str(first.pid)), refused.value
        assert servers.SECRET not in str(refused.value)
        with pytest.raises(CommandError, match=since) as refused:
            stack.run("refresh", "--yes", "--skip-preview")  # began after the second had looked
        assert golden.mentions(str(refused.value).splitlines()[0], *who), refused.value
    finally:
        os.killpg(first.pid, signal.SIGKILL)
        first.wait()
    said: list[str] = []
    with lock_stack(stack, said.append) as run:
        assert run is not None
    assert said[0].startswith("lock") and stack.locks() == []
    stack.run("up", "--yes", "--skip-preview")
    assert stack.outputs(secrets=True) == {"token": "SWMTKN-only-for-this-test"}


@pytest.mark.slow
def test_a_state_moves_with_its_secrets(site: Site, tmp_path: Path) -> None:
    (tmp_path / "state").mkdir()
    with ExitStack() as running:
        places = [
            f"file://{tmp_path}/state?metadata=skip",
            running.enter_context(servers.s3()),
            running.enter_context(servers.postgres()),
        ]
        stack = site.stack(places[0])
        stack.create()
        stack.run("up", "--yes", "--skip-preview")
        settings = (site.project / "Pulumi.prod.yaml").read_text()
        with pytest.raises(CommandError, match="PGPASSWORD"):
            move(stack, places[2], print)
        site.environment["PGPASSWORD"] = servers.SECRET
        for place in places[1:]:
            there = backend_url.without_password(place)[0]
            before, stack = site.stack(stack.backend()), site.stack(there)
            move(before, there, print)
            assert not before.exists()
            assert there in (tmp_path / "XDG_CONFIG_HOME/proxmox-swarm/prod.env").read_text()
            assert stack.outputs(secrets=True) == {"token": "SWMTKN-only-for-this-test"}
            stack.run("preview", "--expect-no-changes")
        assert (site.project / "Pulumi.prod.yaml").read_text() == settings


def test_what_does_not_answer_is_told_without_its_password(site: Site) -> None:
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    stack = site.stack(f"postgres://me:{servers.SECRET}@127.0.0.1:{port}/pulumi")
    with pytest.raises(CommandError, match="refused") as refused:
        stack.exists()
    assert servers.SECRET not in str(refused.value)


def test_the_cli_tells_of_a_lock_in_words_that_are_read() -> None:
    told = "error: locked\n  s3://a/b.json?x=y: created by a.b@desk (pid 4711) at 2026-12-23T01:03:24+01:00\n"
    assert [(found.pid, found.username, found.hostname) for found in lock.locks_in(told)] == [(4711, "a.b", "desk")]
