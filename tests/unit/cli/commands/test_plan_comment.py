"""`plan --comment`: which files are planned, and the comment when there is no plan."""

import json
import shutil
from pathlib import Path

import pytest
from typer.testing import CliRunner

from proxmox_swarm.cli.commands import plan
from proxmox_swarm.plan.model import Plan
from tests import golden
from tests.forge import KINDS, serve
from tests.repository import commit, git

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


class Job:
    """The job of a pull request whose branch adds `mine`. `planned` is the files that the plan was made from."""

    def __init__(self, forge, folder, monkeypatch):
        self.forge, self.folder, self.monkeypatch = forge, folder, monkeypatch
        self.source, self.workspace = folder / "source", folder / "workspace"
        self.planned = None
        git(folder, "init", "-qb", "main", "source")
        commit(self.source, {"infra/settings": "first"})
        start = commit(self.source, {"infra/settings": "second"})
        commit(self.source, {"infra/mine": "mine"}, "change", start)
        monkeypatch.setattr(plan, "make_plan", self.make_plan)

    def make_plan(self, stack, *_, **__):
        self.planned = {file.name: file.read_text() for file in Path.cwd().iterdir() if file.is_file()}
        return Plan(stack, ())

    def check_out(self, kind, *, fork=False):
        self.forge.check_out(kind, self.source, "change", self.workspace, fork=fork)
        self.variables = self.forge.environment(kind, self.folder, fork=fork)
        self.monkeypatch.chdir(self.workspace / "infra")

    def push_to_main(self, files):
        head = commit(self.source, files)
        git(self.source, "push", "-q", self.forge.repositories / "me/cluster.git", "main")
        return head

    def run(self):
        """Run the command, check that it restores the checkout and stores no token, and return the comment."""
        looks = (("rev-parse", "HEAD"), ("status", "--branch", "--porcelain"), ("config", "--list"))
        before = [git(self.workspace, *words) for words in looks]
        self.result = CliRunner(env=self.variables).invoke(plan.app, WORDS)
        assert [git(self.workspace, *words) for words in looks] == before
        assert not (self.workspace / ".git/MERGE_HEAD").exists()
        (comment,) = self.forge.comments.values()
        assert "secret" not in comment + self.result.output
        return comment


@pytest.fixture
def job(tmp_path, monkeypatch):
    with serve(tls=tmp_path) as forge:
        monkeypatch.setenv("SSL_CERT_FILE", str(forge.certificate))
        yield Job(forge, tmp_path, monkeypatch)


@pytest.mark.parametrize(("kind", "fork"), [*((kind, False) for kind in KINDS), ("gitlab", True)])
def test_a_branch_that_is_behind_is_planned_with_the_newer_changes(job, kind, fork):
    job.check_out(kind, fork=fork)
    head = job.push_to_main({"infra/web": "newer"})
    comment = job.run()
    assert job.planned == {"settings": "second", "mine": "mine", "web": "newer"}
    assert job.result.exit_code == 0 and head[:10] in comment


def test_a_branch_that_is_up_to_date_is_planned_as_it_is(job):
    job.check_out("gitea")
    assert "WARNING" not in job.run()
    assert job.planned == {"settings": "second", "mine": "mine"}


def test_what_a_custom_job_has_prepared_is_planned_and_kept(job):
    job.check_out("gitea")
    job.push_to_main({"infra/web": "newer"})
    git(job.workspace, "checkout", "-qb", "change")
    git(job.workspace, "config", f"http.{job.forge.url}/.extraheader", "AUTHORIZATION: basic c3RvcmVk")
    Path("settings").write_text("edited")
    Path("untracked").write_text("decrypted")
    job.run()
    assert job.planned == {"settings": "edited", "untracked": "decrypted", "mine": "mine", "web": "newer"}
    assert (Path("settings").read_text(), Path("untracked").read_text()) == ("edited", "decrypted")


def test_an_edit_that_the_merge_would_overwrite_is_kept(job):
    job.check_out("gitea")
    job.push_to_main({"infra/settings": "newer"})
    Path("settings").write_text("edited")
    assert "[!WARNING]" in job.run() and Path("settings").read_text() == "edited"


@pytest.mark.parametrize("kind", ["gitea", "gitlab"])
def test_a_conflict_replaces_the_plan_until_the_advice_is_followed(job, kind):
    commit(job.source, {"infra/@all <b>": "mine"}, "change")
    job.check_out(kind)
    job.run()
    job.push_to_main({"infra/@all <b>": "theirs"})
    job.planned = None
    golden.check(job.run(), "conflicts", "main", without=["@all", "<b>"])
    assert job.planned is None and job.result.exit_code == 1

    git(job.source, "checkout", "-q", "change")
    git(job.source, "merge", "--no-edit", "-Xours", "main")
    job.monkeypatch.chdir(job.folder)
    for folder in (job.workspace, job.forge.repositories):
        shutil.rmtree(folder)
    job.check_out(kind)
    assert "conflicts" not in job.run() and job.result.exit_code == 0


def test_a_merge_that_changes_the_installed_packages_is_not_planned(job):
    job.check_out("gitea")
    job.push_to_main({"infra/requirements.txt": "proxmox-swarm==9"})
    golden.check(job.run(), "infra/requirements.txt", "main")
    assert job.planned is None and job.result.exit_code == 1


@pytest.mark.parametrize("kind", ["github", "gitea", "gitlab"])
def test_a_base_branch_that_cannot_be_fetched_is_a_warning_unless_the_forge_has_merged(job, kind):
    job.check_out(kind)
    git(job.forge.repositories / "me/cluster.git", "update-ref", "-d", "refs/heads/main")
    comment = job.run()
    golden.check(comment, "main")
    assert ("[!WARNING]" in comment) == (kind != "github")
    assert job.result.exit_code == 0 and "git fetch" in job.result.stderr


def test_the_token_is_sent_only_to_the_forge(job):
    job.check_out("gitea")
    with serve() as other:
        git(job.workspace, "remote", "set-url", "origin", f"{other.url}/me/cluster.git")
        assert "[!WARNING]" in job.run()
    assert other.tokens == {None}
