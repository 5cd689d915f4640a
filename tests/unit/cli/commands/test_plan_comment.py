"""`plan --comment` when there is no plan."""

import json

from typer.testing import CliRunner

from proxmox_swarm.cli.commands import plan
from tests.forge import serve

WORDS = ["plan", "--stack", "prod", "--comment"]


def test_a_failure_replaces_the_plan_of_an_earlier_commit(preview_result, tmp_path):
    with serve() as forge:
        runner = CliRunner(env=forge.environment("github", tmp_path))
        preview_result[:] = [json.dumps({"steps": []}), 0]
        assert runner.invoke(plan.app, WORDS).exit_code == 0
        earlier = forge.comments[1]
        preview_result[:] = ["error: s3://SECRET is unreachable", 1]
        assert "SECRET" in str(runner.invoke(plan.app, WORDS).exception)
    (comment,) = forge.comments.values()
    assert comment != earlier and "prod" in comment and "SECRET" not in comment


def test_a_refused_comment_does_not_hide_the_failure(preview_result, tmp_path):
    with serve() as forge:
        forge.read_only = True
        preview_result[:] = ["error: unreachable", 1]
        done = CliRunner(env=forge.environment("gitlab", tmp_path)).invoke(plan.app, WORDS)
    assert "unreachable" in str(done.exception)
