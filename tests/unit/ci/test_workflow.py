"""The workflows that `init-ci` writes. tests/contract/test_ci_workflows.py lints and runs them."""

import shlex
import subprocess
from pathlib import Path

import pytest
import yaml
from typer.testing import CliRunner

from proxmox_swarm.ci.spec import Layout
from proxmox_swarm.cli.main import app
from proxmox_swarm.common.errors import CommandError
from tests import golden
from tests.contract.ci_runner import file_of
from tests.forge import KINDS
from tests.repository import commit, git

ACTIONS = ["github", "forgejo", "gitea"]


@pytest.fixture
def init(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path(".git").mkdir()
    for name in ("prod", "lab", "home"):
        Path(f"Pulumi.{name}.yaml").touch()
    Path("requirements.txt").write_text("proxmox-swarm @ git+https://example.org/swarm@1234\n")
    return lambda *args: CliRunner().invoke(app, ["init-ci", *args])


def read(forge, job="plan"):
    return yaml.safe_load(file_of(forge, job).read_text())


def job_of(forge, name):
    return read(forge)[f"swarm {name}"] if forge == "gitlab" else read(forge, name)["jobs"][name]


def script_of(forge, name):
    job = job_of(forge, name)
    parts = job["before_script"] + job["script"] if forge == "gitlab" else [s.get("run", "") for s in job["steps"]]
    return "\n".join(parts)


@pytest.mark.parametrize("forge", ACTIONS)
def test_a_pull_request_gets_a_plan_of_each_stack_without_rights_on_the_cluster(init, forge):
    init(forge)
    assert (read(forge)["on"], list(read(forge)["jobs"])) == ({"pull_request": {}}, ["plan"])
    job = job_of(forge, "plan")
    assert job["strategy"]["matrix"] == {"stack": ["home", "prod"]}
    env = job["steps"][-1]["env"]
    assert not [name for name in env if name.startswith("PROXMOX")]
    for name in ("AWS_SECRET_ACCESS_KEY", "PGPASSWORD", "PULUMI_ACCESS_TOKEN", "CA_CERTIFICATES"):
        assert env[name] == f"${{{{ secrets.{name} }}}}"


@pytest.mark.parametrize("forge", KINDS)
def test_only_a_clone_is_installed_with_make(init, forge):
    Path("Makefile").write_text("docs:\n")
    init(forge, "--runner", "swarm")
    for job in ("plan", "drift", "up"):
        assert "-r requirements.txt" in script_of(forge, job) and "make toolchain" not in script_of(forge, job)
    assert "toolchain" not in file_of(forge).read_text()
    Path("Makefile").write_text("toolchain: venv\n")
    init(forge, "--runner", "swarm")
    assert all("make toolchain" in script_of(forge, job) for job in ("plan", "drift", "up"))


@pytest.mark.parametrize("source", ["file:///home/kim/swarm", "git+ssh://git@example.org/swarm@1234", None])
def test_a_requirement_that_a_runner_cannot_install_is_a_warning(init, source):
    assert init("github").stderr == ""
    Path("requirements.txt").unlink()
    if source:
        Path("requirements.txt").write_text(f"proxmox-swarm @ {source}\n")
    golden.check(init("github").stderr, "requirements.txt")


def test_a_project_without_a_stack_is_refused(init):
    for name in ("prod", "home"):
        Path(f"Pulumi.{name}.yaml").unlink()
    Path("Pulumi.lab.qemu.yaml").touch()
    golden.check(init("github").exception or "", "setup")
    assert not file_of("github").exists()


def test_each_stack_is_listed_once_by_its_full_name(init):
    for name in ("prod.local", "eu.west"):
        Path(f"Pulumi.{name}.yaml").touch()
    init("github")
    assert job_of("github", "plan")["strategy"]["matrix"] == {"stack": ["eu.west", "home", "prod"]}


@pytest.mark.parametrize(
    "words",
    [
        ["--stack", "a b"],
        ["--stack", "nope"],
        ["--deploy", "merge"],
        ["--runner", "a\nb"],
        ["--branch", "main"],
        ["--runner", "a", "--branch", "v*"],
    ],
)
def test_bad_options_write_nothing(init, words):
    Path("Pulumi.a b.yaml").touch()
    error = init("github", "--stack", "prod", *words).exception
    assert isinstance(error, CommandError) and not file_of("github").exists()
    golden.check(error)


@pytest.mark.parametrize(
    ("forge", "label"), [("github", "ubuntu-24.04"), ("forgejo", "docker"), ("gitea", "ubuntu-latest")]
)
def test_the_plan_runs_on_the_default_runner_unless_plan_runner_is_set(init, forge, label):
    init(forge, "--runner", "swarm")
    job = job_of(forge, "plan")
    assert (job["runs-on"], "container" in job) == (label, forge != "github")
    init(forge, "--plan-runner", "lan")
    job = job_of(forge, "plan")
    assert (job["runs-on"], "container" in job) == ("lan", False)


def test_one_runner_for_plans_and_deployments_is_a_warning(init):
    golden.check(init("gitlab", "--runner", "lan", "--plan-runner", "lan").stderr, "lan", "--plan-runner")
    assert job_of("gitlab", "plan")["tags"] == ["lan"]


@pytest.mark.parametrize("forge", KINDS)
@pytest.mark.parametrize("name", ["drift", "up"])
def test_the_drift_and_up_jobs_need_no_container_root_cache_or_secret(init, forge, name):
    init(forge, "--runner", "swarm")
    job = job_of(forge, name)
    assert job.get("runs-on", job.get("tags")) in ("swarm", ["swarm"])
    for word in ("image", "container", "apt-get", "cache", "secrets.", "pull-requests"):
        assert word not in str(job)
    assert read(forge, name).get("permissions") in (None, {"contents": "read"})


@pytest.mark.parametrize("forge", ACTIONS)
def test_a_merge_into_the_default_branch_deploys_the_stacks_in_order(init, forge):
    result = init(forge, "--stack", "prod", "--stack", "home", "--runner", "swarm")
    up = job_of(forge, "up")
    assert read(forge, "up")["on"] == {"push": {"branches": ["main"]}} and "repository.default_branch" in up["if"]
    assert "strategy" not in up and up["concurrency"]["cancel-in-progress"] is False
    assert [line.split()[3] for line in up["steps"][-1]["run"].splitlines()] == ["prod", "home"]
    assert "--deploy manual" in result.stdout


@pytest.mark.parametrize("forge", ACTIONS)
def test_a_manual_deployment_does_not_start_at_a_push(init, forge):
    init(forge, "--runner", "swarm", "--deploy", "manual")
    events = read(forge, "up")["on"]
    assert set(events) == {"workflow_dispatch"}
    assert events["workflow_dispatch"]["inputs"]["stack"]["options"] == ["home", "prod"]
    assert "repository.default_branch" in job_of(forge, "up")["if"]


@pytest.mark.parametrize("forge", ACTIONS)
def test_an_event_starts_only_its_own_job(init, forge):
    init(forge, "--runner", "swarm")
    files = [yaml.safe_load(file.read_text()) for file in file_of(forge).parent.iterdir()]
    assert sorted((*file["on"], *file["jobs"]) for file in files) == [
        ("pull_request", "plan"),
        ("push", "up"),
        ("schedule", "drift"),
    ]


def test_the_default_branch_is_read_from_git_unless_it_is_named(init, tmp_path):
    def branches(*words):
        output = init("gitea", "--runner", "swarm", *words).stdout
        (branch,) = read("gitea", "up")["on"]["push"]["branches"]
        assert golden.mentions(output, branch)
        return branch

    git(tmp_path, "init", "-qb", "trunk")
    assert branches() == "trunk"
    commit(tmp_path, {"a": ""}, "trunk")
    git(tmp_path, "branch", "master")
    assert branches() == "master"
    git(tmp_path, "symbolic-ref", "refs/remotes/origin/HEAD", "refs/remotes/origin/release/live")
    assert branches() == "release/live"
    assert branches("--branch", "stable") == "stable"


def test_without_a_runner_only_its_generated_files_are_deleted(init):
    init("gitea", "--runner", "swarm")
    file_of("gitea", "drift").write_text("name: mine\n")
    golden.check(init("gitea").stdout, "swarm-up.yaml")
    assert not file_of("gitea", "up").exists() and file_of("gitea", "drift").read_text() == "name: mine\n"
    before = file_of("gitea").read_text()
    golden.check(init("gitea", "--runner", "swarm").exception, "swarm-drift.yaml")
    assert file_of("gitea").read_text() == before and file_of("gitea", "drift").read_text() == "name: mine\n"


def test_gitlab_deploys_manually_by_default(init):
    init("gitlab", "--runner", "swarm")
    assert (job_of("gitlab", "up")["when"], job_of("gitlab", "up")["resource_group"]) == ("manual", "swarm-$STACK")
    init("gitlab", "--runner", "swarm", "--deploy", "merge")
    assert not {"when", "parallel"} & set(job_of("gitlab", "up"))


def test_the_main_gitlab_file_is_created_but_never_changed(init):
    main = Path(".gitlab-ci.yml")
    init("gitlab")
    assert yaml.safe_load(main.read_text()) == {"include": [{"local": ".gitlab/swarm.yaml"}]}
    main.write_text("mine: {script: [ls]}\n")
    golden.check(init("gitlab").stdout, ".gitlab-ci.yml", "include")
    assert main.read_text() == "mine: {script: [ls]}\n"


def test_a_project_in_a_subfolder_gets_its_workflow_at_the_repository_root(init, monkeypatch):
    Path("infra").mkdir()
    Path("infra/Pulumi.prod.yaml").touch()
    with monkeypatch.context() as inside:
        inside.chdir("infra")
        init("github")
        init("gitlab")
    assert [step["working-directory"] for step in job_of("github", "plan")["steps"][-2:]] == ["infra", "infra"]
    assert "cd ./infra" in job_of("gitlab", "plan")["before_script"] and Path(".gitlab-ci.yml").exists()


def test_a_generated_workflow_is_updated_and_a_custom_workflow_is_kept(init):
    file = file_of("github")
    assert init("github").exit_code == 0 and init("github", "--stack", "home").exit_code == 0
    assert job_of("github", "plan")["strategy"]["matrix"] == {"stack": ["home"]}
    file.write_text("name: mine\n")
    golden.check(init("github").exception, str(file))
    assert file.read_text() == "name: mine\n"


@pytest.mark.parametrize("forge", KINDS)
def test_the_header_has_the_setup_and_the_command_that_writes_the_same_file(init, forge):
    init(forge, "--runner", "swarm", "--plan-runner", "my lan")
    text = file_of(forge).read_text()
    header = [line for line in text.splitlines() if line.startswith("#")]
    golden.check(header, "SECURITY", "PROXMOX_SWARM_NOTIFY", "PULUMI_CONFIG_PASSPHRASE_FILE")
    file_of(forge).unlink()
    init(*shlex.split(header[0].split("`")[1])[2:])
    assert file_of(forge).read_text() == text


@pytest.mark.parametrize(("user", "python", "installs"), [(0, 1, True), (0, 0, False), (1000, 1, False)])
def test_the_plan_job_installs_packages_only_as_root_and_only_if_needed(init, tmp_path, user, python, installs):
    init("gitlab")
    programs = {"id": f"echo {user}", "python3": f"exit {python}", "git": "", "make": "", "apt-get": 'echo "$@"'}
    for name, script in programs.items():
        Path(name).write_text(f"#!/bin/sh\n{script}\n")
        Path(name).chmod(0o700)
    script = job_of("gitlab", "plan")["before_script"][0]
    output = subprocess.check_output(["/bin/sh", "-ec", script], env={"PATH": str(tmp_path)}, text=True)
    assert ("python3-venv" in output) == installs


def test_the_cache_key_of_a_clone_is_a_file_that_exists():
    layout = Layout.of(Path(__file__).parents[3])
    assert layout.clone and (layout.repository / layout.versions).is_file()


@pytest.mark.parametrize("forge", KINDS)
def test_a_deployment_waits_for_the_lock(init, forge):
    init(forge, "--runner", "swarm")
    assert "--yes --lock-timeout 30m" in script_of(forge, "up")
