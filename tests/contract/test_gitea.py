"""Pull requests on a real Gitea. The workflow's shell steps run on the checkout that a runner would make.

The jobs use this environment instead of installing one. test_ci_workflows.py runs the installation.
"""

import os
import shutil
import subprocess
import sys

import pytest

from proxmox_swarm import toolchain
from tests import wheel
from tests.contract import gitea
from tests.contract.ci_runner import file_of, run_job, runner_environment
from tests.contract.test_ci_workflows import COMMAND, SETTINGS, run
from tests.repository import check_out, commit, git

pytestmark = [pytest.mark.slow, pytest.mark.scenario]

#: A release whose workflow file has all jobs, and that plans the branch itself.
RELEASE = "2c39fd64"
WRITE_WORKFLOW = """
from pathlib import Path
from proxmox_swarm.ci import spec, workflow
layout = spec.Layout(Path.cwd(), Path(), False)
print(workflow.text(spec.Spec(spec.Forge.GITEA, layout, ("prod",), "swarm", None, spec.Deploy.MERGE)))
"""
#: A program that can be deployed without a cluster: a resource for each file in `apps`.
PROGRAM = """
from pathlib import Path
from pulumi.dynamic import CreateResult, DiffResult, Resource, ResourceProvider

class Apps(ResourceProvider):
    def create(self, props):
        return CreateResult("id", props)

    def diff(self, _id, old, new):
        return DiffResult(changes=old["text"] != new["text"])

class App(Resource, module="own", name="App"):
    pass

for file in Path("apps").iterdir():
    App(Apps(), file.name, {"text": file.read_text()})
"""


class Team:
    """A project on Gitea, a workstation that deploys it, and a runner's workspace."""

    def __init__(self, forge, folder):
        self.forge, self.folder, self.project = forge, folder, folder / "project"
        self.remote = forge.remote.replace("://", f"://{forge.login}@")
        (folder / "state").mkdir()
        self.secrets = {"PULUMI_BACKEND_URL": (folder / "state").as_uri(), "PULUMI_CONFIG_PASSPHRASE": "of prod"}
        run(folder, COMMAND, "new", "project")
        (self.project / "Pulumi.prod.yaml").write_text(SETTINGS.format(url="https://127.0.0.1:1", digest="ab" * 64))
        self.pulumi("stack", "init", "prod")
        git(self.project, "init", "-qb", "main")
        run(self.project, COMMAND, "init-ci", "gitea", "--runner", "swarm")
        self.start = self.push({"__main__.py": PROGRAM, "apps/db": "1"}, "main")

    def pulumi(self, *words):
        if not (self.project / ".venv").exists():
            (self.project / ".venv").symlink_to(sys.prefix)
        run(self.project, "pulumi", *words, env=os.environ | toolchain.ensure(print).env() | self.secrets)

    def push(self, files, branch, start=None):
        head = commit(self.project, files, branch, start)
        git(self.project, "push", "-q", self.remote, branch)
        return head

    def plan(self, number):
        """Run the plan job in a new checkout, and return its result and the pull request's only comment."""
        workspace = self.folder / "workspace"
        ref, head = f"refs/pull/{number}/head", git(self.project, "rev-parse", "HEAD")
        gitea.eventually(lambda: head in git(self.project, "ls-remote", self.remote, ref), ref)
        shutil.rmtree(workspace, ignore_errors=True)
        check_out(workspace, self.forge.remote, ref, self.forge.login)
        (workspace / ".venv").symlink_to(sys.prefix)
        job = runner_environment(self.folder / "runner") | self.forge.environment(number, self.folder)
        done = run_job("gitea", "plan", workspace, job, self.secrets, without="Install proxmox-swarm")
        comments = [comment["body"] for comment in self.forge.call("GET", f"issues/{number}/comments")]
        assert len(comments) == 1, done.stdout
        assert self.forge.token not in done.stdout + comments[0] + (workspace / ".git/config").read_text()
        assert (git(workspace, "rev-parse", "HEAD"), git(workspace, "status", "--porcelain")) == (head, "")
        return done, comments[0]


@pytest.fixture(scope="module")
def team(tmp_path_factory):
    with gitea.serve() as forge:
        yield Team(forge, tmp_path_factory.mktemp("team"))


def test_a_branch_queues_only_the_plan_and_its_merge_only_the_deployment(team):
    head = team.push({"apps/web": "1"}, "web", team.start)
    number = team.forge.open("web")
    gitea.eventually(lambda: team.forge.queued(head), "check of the pull request")
    assert "/merge" not in git(team.project, "ls-remote", team.remote)

    team.forge.merge(number)
    git(team.project, "checkout", "-q", "main")
    git(team.project, "pull", "-q", "--ff-only", team.remote, "main")
    merged = git(team.project, "rev-parse", "HEAD")
    assert gitea.eventually(lambda: team.forge.queued(merged), "check of the merge") == ["swarm up / up (push)"]
    assert team.forge.queued(head) == ["swarm / plan (prod) (pull_request)"]
    team.pulumi("up", "--yes", "--skip-preview", "--stack", "prod")


def test_a_branch_that_is_behind_deletes_nothing(team):
    team.push({"apps/cache": "1"}, "cache", team.start)
    done, comment = team.plan(team.forge.open("cache"))
    assert done.returncode == 0, done.stdout
    assert "`cache`" in comment and "`web`" not in comment and "removed" not in comment, comment
    assert git(team.project, "rev-parse", "main")[:10] in comment


def test_the_workflow_of_an_earlier_release_plans_the_merge_and_its_real_deletions(team, tmp_path):
    archive = subprocess.check_output(["git", "archive", RELEASE, "src"], cwd=wheel.ROOT)
    subprocess.run(["tar", "-x"], input=archive, cwd=tmp_path, check=True)
    released = wheel.run("-c", WRITE_WORKFLOW, PYTHONPATH=str(tmp_path / "src"))
    assert "drift:" in released
    git(team.project, "checkout", "-qb", "released", team.start)
    git(team.project, "mv", "apps/db", "apps/sql")
    team.push({str(file_of("gitea")): released}, "released")
    done, comment = team.plan(team.forge.open("released"))
    assert done.returncode == 0, done.stdout
    assert "`db` | will be removed" in comment and "`web`" not in comment, comment


def test_a_branch_that_conflicts_gets_a_plan_after_it_is_updated(team):
    team.push({"apps/web": "2"}, "other-web", team.start)
    number = team.forge.open("other-web")
    done, comment = team.plan(number)
    assert done.returncode == 1 and "conflicts" in comment and "apps/web" in comment, done.stdout

    git(team.project, "merge", "--no-edit", "-Xours", "main")
    git(team.project, "push", "-q", team.remote, "other-web")
    done, comment = team.plan(number)
    assert done.returncode == 0 and "`web`" in comment and "conflicts" not in comment, done.stdout
