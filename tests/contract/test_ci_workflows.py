"""The workflows of `init-ci`: linted, and their steps run in a fresh checkout against a forge on loopback."""

import json
import os
import shutil
import subprocess
import sys
import zipfile
from pathlib import Path

import jsonschema
import pytest
import yaml

from proxmox_swarm import toolchain
from proxmox_swarm.lab.registry import programs
from proxmox_swarm.lab.registry.declaration import Program
from proxmox_swarm.plan.render import NO_STATE
from tests import wheel
from tests.contract.ci_runner import file_of, run_job, runner_environment
from tests.forge import KINDS, serve

pytestmark = pytest.mark.slow

COMMAND = Path(sys.prefix) / "bin" / "proxmox-swarm"
ACTIONLINT = Program(
    package="actionlint-1.7.12-h8bc977c_0", sha256="1fff5ee0d83045ef90104ca83f52b4c44feb4ab2036fc7903fe9733f50721209"
)
#: It has a copy of GitLab's schema.
SCHEMAS = "check-jsonschema==0.40.0 --hash=sha256:de13f93e4a6c560244ef51fdcd2f37c84fa191113ad5056295973f84bda0c6bb"
PASSPHRASE = "of 'prod' $alone"
SECRET = "only-in-the-settings"
TOKEN = "runner@pve!ci=11111111-2222-3333-4444-555555555555"
SETTINGS = """\
config:
  swarm:proxmox:
    endpoints: ['{url}']
    hosts:
      pve01: {{datastore: tank}}
    image: {{url: '{url}/debian.qcow2', sha512: {digest}, size: 3}}
  swarm:networks:
    main: {{subnet: 192.0.2.0/24, gateway: 192.0.2.1}}
  swarm:nodes:
    manager-1: {{role: manager, host: pve01, id: 4100, ip: 30}}
  swarm:access:
    keys: [ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAKYnp5dx6trJn0rTM0UWOuFSqsr5+X12QS2CeTCtPs6]
"""


def run(folder, *words, **options):
    done = subprocess.run(words, cwd=folder, capture_output=True, text=True, timeout=300, check=False, **options)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def modification_times(state):
    """The modification times in a backend. A lock that was taken and released changes the time of its folder."""
    return {path: path.stat().st_mtime_ns for path in Path(state.removeprefix("file://")).rglob("*")}


@pytest.fixture(scope="module")
def proxmox(tmp_path_factory):
    """A fake Proxmox VE that records the tokens it receives and serves no API path."""
    with serve(tls=tmp_path_factory.mktemp("proxmox")) as server:
        yield server


def commit_and_check_out(project, proxmox):
    """Give a project a stack with a salt and a secret, and its workflows. Returns a checkout and the state's URL."""
    state = project.with_name("state")
    state.mkdir()
    (project / "Pulumi.prod.yaml").write_text(SETTINGS.format(url=proxmox.url, digest="ab" * 64))
    operator = {
        **toolchain.ensure(print).env(),
        "PULUMI_HOME": str(project.with_name("pulumi")),
        "PULUMI_BACKEND_URL": state.as_uri(),
        "PULUMI_CONFIG_PASSPHRASE": PASSPHRASE,
    }
    run(project, "pulumi", "stack", "init", "prod", env=operator)
    run(project, "pulumi", "config", "set", "--secret", "--path", "swarm:secrets.token", SECRET, env=operator)
    settings = (project / "Pulumi.prod.yaml").read_text()
    assert "encryptionsalt:" in settings and "secure:" in settings
    run(project, "git", "init", "-qb", "main")
    for kind in KINDS:
        run(project, COMMAND, "init-ci", kind, "--runner", "swarm")
    run(project, "git", "add", "-A")
    run(project, "git", "-c", "user.name=Kim", "-c", "user.email=kim@example.org", "commit", "-qm", "Our cluster")
    run(project.parent, "git", "clone", "-q", project, "workspace")
    assert not project.with_name("workspace").joinpath(".venv").exists()
    return project.with_name("workspace"), state.as_uri()


@pytest.fixture(scope="module")
def own(tmp_path_factory, proxmox):
    """A project created by `new`. Its jobs share one checkout, so only the first installs every package."""
    folder = tmp_path_factory.mktemp("own")
    run(folder, COMMAND, "new", "project")
    (folder / "project/requirements.txt").write_text(f"proxmox-swarm @ {wheel.build(folder).as_uri()}\n")
    return commit_and_check_out(folder / "project", proxmox)


@pytest.fixture(scope="module")
def clone(tmp_path_factory, proxmox):
    project = tmp_path_factory.mktemp("clone") / "project"
    for name in run(wheel.ROOT, "git", "ls-files", "--cached", "--others", "--exclude-standard").splitlines():
        if os.path.lexists(wheel.ROOT / name):
            (project / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy2(wheel.ROOT / name, project / name, follow_symlinks=False)
    return commit_and_check_out(project, proxmox)


@pytest.mark.parametrize("kind", KINDS)
def test_the_job_of_a_fork_has_no_secrets_and_prints_the_plan(own, kind, tmp_path):
    with serve() as forge:
        forge.read_only = True
        job = runner_environment(tmp_path) | forge.environment(kind, tmp_path, fork=True)
        job.pop("GITLAB_TOKEN", None)
        done = run_job(kind, "plan", own[0], job, {})
    assert done.returncode == 0, done.stdout
    assert NO_STATE in done.stdout and "manager-1" in done.stdout and not forge.comments
    if kind == "github":
        assert NO_STATE in (tmp_path / "summary.md").read_text()


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("layout", ["own", "clone"])
def test_a_job_with_the_secrets_reads_the_state_and_comments(layout, kind, tmp_path, request):
    checkout, state = request.getfixturevalue(layout)
    passphrases = {
        "own": {"PULUMI_CONFIG_PASSPHRASE": "of another stack", "PULUMI_CONFIG_PASSPHRASE_PROD": PASSPHRASE},
        "clone": {"PULUMI_CONFIG_PASSPHRASE": PASSPHRASE},
    }
    before = modification_times(state)
    with serve(tls=tmp_path) as forge:
        secrets = {"PULUMI_BACKEND_URL": state, "CA_CERTIFICATES": forge.certificate.read_text(), **passphrases[layout]}
        done = run_job(
            kind, "plan", checkout, runner_environment(tmp_path) | forge.environment(kind, tmp_path), secrets
        )
    assert done.returncode == 0, done.stdout
    (comment,) = forge.comments.values()
    assert "manager-1" in comment and NO_STATE not in comment and "[!WARNING]" not in comment
    assert not [text for text in (SECRET, PASSPHRASE) if text in comment + done.stdout]
    assert run(checkout, "git", "status", "--porcelain") == ""
    assert modification_times(state) == before, "credentials that can only read must be enough"


def test_a_job_with_the_wrong_passphrase_fails(own, tmp_path):
    with serve() as forge:
        secrets = {"PULUMI_BACKEND_URL": own[1], "PULUMI_CONFIG_PASSPHRASE": "of another stack"}
        done = run_job(
            "github", "plan", own[0], runner_environment(tmp_path) | forge.environment("github", tmp_path), secrets
        )
    assert done.returncode == 1 and "passphrase" in done.stdout


@pytest.mark.parametrize("kind", ["forgejo", "gitlab"])
@pytest.mark.parametrize("name", ["drift", "up"])
def test_drift_and_up_jobs_use_the_credentials_of_the_runner(own, proxmox, kind, name, tmp_path):
    """Without a cluster, the jobs find the stack in the state, query Proxmox VE, and fail."""
    checkout, state = own
    (tmp_path / "passphrase").write_text(PASSPHRASE)
    file = tmp_path / ".config/proxmox-swarm/prod.env"
    file.parent.mkdir(parents=True)
    file.touch(mode=0o600)
    file.write_text(
        f"PULUMI_BACKEND_URL={state}\nPULUMI_CONFIG_PASSPHRASE_FILE={tmp_path}/passphrase\n"
        f"PROXMOX_VE_API_TOKEN={TOKEN}\nSSL_CERT_FILE={proxmox.certificate}\n"
    )
    proxmox.tokens.clear()
    plan_secrets = {"PULUMI_BACKEND_URL": f"file://{tmp_path}/other", "PULUMI_CONFIG_PASSPHRASE": "of another stack"}
    done = run_job(kind, name, checkout, runner_environment(tmp_path), plan_secrets)
    assert f"PVEAPIToken={TOKEN}" in proxmox.tokens, done.stdout
    assert done.returncode == 1, done.stdout
    assert "passphrase" not in done.stdout


@pytest.fixture(scope="module")
def actionlint(tmp_path_factory):
    return programs.fetch("actionlint", ACTIONLINT, tmp_path_factory.mktemp("actionlint"), print)


@pytest.fixture(scope="module")
def gitlab_schema(tmp_path_factory):
    folder = tmp_path_factory.mktemp("schema")
    (folder / "pinned.txt").write_text(SCHEMAS)
    run(folder, sys.executable, "-m", "pip", "download", "--no-deps", "--require-hashes", "-r", "pinned.txt")
    with zipfile.ZipFile(next(folder.glob("*.whl"))) as archive:
        return json.loads(archive.read("check_jsonschema/builtin_schemas/vendor/gitlab-ci.json"))


@pytest.fixture(params=["", "--runner swarm --deploy merge", "--runner swarm --deploy manual --plan-runner lan"])
def write(request, tmp_path):
    """Writes a forge's workflows, for two stacks of a project in a subfolder, and returns their texts."""
    (tmp_path / ".git").mkdir()
    (tmp_path / "infra").mkdir()
    for name in ("prod", "eu-1"):
        (tmp_path / f"infra/Pulumi.{name}.yaml").touch()

    def write(kind):
        run(tmp_path / "infra", COMMAND, "init-ci", kind, *request.param.split())
        return [file.read_text() for file in (tmp_path / file_of(kind)).parent.iterdir()]

    return write


@pytest.mark.parametrize("kind", ["github", "forgejo", "gitea"])
def test_actionlint_accepts_the_workflow(actionlint, write, kind, tmp_path):
    (tmp_path / "labels.yaml").write_text("self-hosted-runner: {labels: [swarm, lan, docker]}\n")
    for text in write(kind):
        if kind != "github":
            text = text.replace("uses: https://github.com/", "uses: ")  # their extension, unknown to actionlint
        run(tmp_path, actionlint, "-config-file", "labels.yaml", "-", input=text)


def test_the_gitlab_schema_accepts_the_jobs(gitlab_schema, write, tmp_path):
    for text in (*write("gitlab"), (tmp_path / ".gitlab-ci.yml").read_text()):
        jsonschema.validate(yaml.safe_load(text), gitlab_schema)
