"""`status --watch` without a terminal."""

import json
from contextlib import nullcontext

from typer.testing import CliRunner

from proxmox_swarm.cli.commands import status
from proxmox_swarm.cli.main import app
from proxmox_swarm.cli.output import watch
from proxmox_swarm.common.errors import CommandError
from tests.unit.project.test_declaration import cluster  # noqa: F401


def run_watch(monkeypatch, steps, *options):
    """Return the output. One of ``steps`` runs before each poll."""

    def frames(poll, _interval):
        for step in steps:
            step()
            yield poll()

    monkeypatch.setattr(watch, "frames", frames)
    monkeypatch.setattr(status, "until_stopped", nullcontext)
    return CliRunner().invoke(app, ["status", "--stack", "prod", "--watch", *options], catch_exceptions=False).stdout


def test_watch_prints_each_change_once_and_survives_a_lost_manager(cluster, monkeypatch):  # noqa: F811
    def power(on):
        return lambda: setattr(cluster.world["a"], "engine_up", on)

    steps = [power(True), power(True), power(False), power(False), power(True), cluster.remove]
    lines = run_watch(monkeypatch, steps, "--json").splitlines()
    assert [json.loads(line)["health"] for line in lines] == ["healthy", "no-quorum", "healthy", "degraded"]


def test_an_error_is_shown_as_a_status(cluster, monkeypatch):  # noqa: F811
    def fail(_declared):
        raise CommandError("[broken]")

    output = run_watch(monkeypatch, [int, int, lambda: monkeypatch.setattr(status, "cluster_status", fail), int])
    assert (output.count("HEALTHY"), output.count("UNKNOWN  [broken]")) == (1, 1)
