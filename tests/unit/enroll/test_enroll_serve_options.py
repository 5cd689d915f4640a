"""The checks that `enroll serve` runs before it creates a code."""

from __future__ import annotations

import pytest
from typer.testing import CliRunner

from proxmox_swarm.cli.commands.enroll import app
from proxmox_swarm.common.errors import CommandError, Unreachable
from proxmox_swarm.operations.enroll import serve
from tests.unit.swarm import conftest

isolated_locks, world = conftest.isolated_locks, conftest.world


@pytest.fixture(autouse=True)
def no_engine(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("DOCKER_HOST", f"unix://{tmp_path}/none.sock")


@pytest.mark.parametrize(
    ("args", "option"),
    [
        ("", "--local"),
        ("--init", "--listen"),
        ("--local --stack prod", "--stack"),
        ("--local --managers 2", "--managers"),
        ("--local --listen 0.0.0.0", "--listen"),
        ("--local --listen robot", "--listen"),
        ("--local --minutes nan", "--minutes"),
    ],
)
def test_a_usage_error_names_the_invalid_option(args, option):
    result = CliRunner().invoke(app, ["enroll", "serve", *args.split()])
    assert result.exit_code == 2 and option in result.output


def test_the_error_for_a_missing_engine_names_its_socket():
    with pytest.raises(Unreachable, match=r"none\.sock"):
        serve.own_swarm(print)


def test_a_swarm_is_started_only_on_request_and_only_once(world, monkeypatch):
    monkeypatch.setattr(serve, "LocalEngine", lambda: world.engine(world.target("a")))
    with pytest.raises(CommandError, match="--init"):
        serve.own_swarm(print)
    address = world.target("a").address
    assert {serve.own_swarm(print, start_at=address).id for _ in range(2)} == {world.swarm_of(world["a"]).id}


def test_serve_on_a_worker_fails_and_names_the_managers(world, monkeypatch):
    world.build(["a"], ["b"])
    monkeypatch.setattr(serve, "LocalEngine", lambda: world.engine(world.target("b")))
    with pytest.raises(CommandError, match=world.target("a").address):
        serve.own_swarm(print, start_at=world.target("b").address)
