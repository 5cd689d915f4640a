"""`secret set` with the real Pulumi CLI, which also reads the stored values back."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest
import yaml

from proxmox_swarm import toolchain
from proxmox_swarm.project import new_project
from proxmox_swarm.runner.stack import Stack
from proxmox_swarm.settings import edit

pytestmark = pytest.mark.end_to_end

ROOT = Path(__file__).parents[2]
COMMAND = str(Path(sys.prefix) / "bin" / "proxmox-swarm")
KEY = b"-----BEGIN KEY-----\n030\n-----END KEY-----\n"


class Project:
    def __init__(self, home: Path) -> None:
        self.folder = home / "project"
        new_project.write(self.folder)
        self.file = self.folder / "Pulumi.prod.yaml"
        self.file.write_text((ROOT / "Pulumi.prod.yaml").read_text() + "\n# after an empty line\nx-mode:   030\n")
        (home / "state").mkdir()
        self.environment = {
            **toolchain.ensure(print).env(),
            "HOME": str(home),
            "XDG_CACHE_HOME": os.environ.get("XDG_CACHE_HOME", str(Path.home() / ".cache")),
            "PULUMI_BACKEND_URL": (home / "state").as_uri(),
            "PULUMI_CONFIG_PASSPHRASE": "passphrase",
        }

    def run(self, *words: str, piped: bytes = b"", **variables: str) -> subprocess.CompletedProcess[bytes]:
        environment = {**self.environment, **variables}
        return subprocess.run(words, cwd=self.folder, env=environment, input=piped, capture_output=True, check=False)

    def set(self, *words: str, **options) -> subprocess.CompletedProcess[bytes]:
        return self.run(COMMAND, "secret", "set", "--stack", "prod", *words, **options)


@pytest.fixture
def project(tmp_path: Path) -> Project:
    return Project(tmp_path)


@pytest.fixture(scope="module")
def unchanged(tmp_path_factory: pytest.TempPathFactory) -> Project:
    return Project(tmp_path_factory.mktemp("unchanged"))


def test_values_are_added_before_the_first_up_and_the_rest_of_the_file_stays(project: Project) -> None:
    before = project.file.read_text().splitlines()
    (project.folder / "key").write_bytes(KEY)
    for words, piped in (
        (["token"], b"hunter2\n"),
        (["tls.key", "--file", "key"], b""),
        (["PIN", "--env", "edge"], b"007"),
    ):
        done = project.set(*words, piped=piped)
        assert done.returncode == 0, done.stderr
        assert b"hunter2" not in done.stdout + done.stderr + project.file.read_bytes()

    after = project.file.read_text().splitlines()
    assert [line.split()[0] for line in before if line not in after] == ["edge:"]
    assert [key for key in yaml.safe_load(project.file.read_text()) if key != "x-mode"] == ["encryptionsalt", "config"]
    stored = json.loads(project.run("pulumi", "config", "--json", "--show-secrets", "--stack", "prod").stdout)
    secrets = stored["swarm:secrets"]["objectValue"]
    assert (secrets["token"], secrets["tls.key"]) == ("hunter2", KEY.decode())
    assert stored["swarm:stacks"]["objectValue"]["edge"]["env"] == {"PIN": "007"}

    # With another key, the file could not be decrypted any more.
    (project.folder / "empty").mkdir()
    for wrong in ({"PULUMI_CONFIG_PASSPHRASE": "wrong"}, {"PULUMI_BACKEND_URL": (project.folder / "empty").as_uri()}):
        done = project.set("token", piped=b"hunter3", **wrong)
        assert done.returncode == 1 and b"hunter3" not in done.stderr
        assert project.file.read_text().splitlines() == after


@pytest.mark.parametrize(
    ("words", "piped", "named"),
    [
        (["token", "hunter2"], b"x", b"--file"),
        (["token", "--value=hunter2"], b"x", b"--file"),
        (["token=hunter2"], b"x", b"--file"),
        (["token", "--file", "hunter2"], b"x", b"token"),
        (["token"], b"\n", b"secrets.token"),
        (["token"], b"hunter2" * 20_000, b"128 KiB"),
        (["lemp_db_password"], b"hunter2", b"--replace"),
        (["PIN", "--env", "shop"], b"hunter2", b"storage"),
    ],
    ids=["argument", "option", "assignment", "no file", "empty", "too large", "generated", "no such stack"],
)
def test_a_refusal_changes_nothing_and_shows_no_value(unchanged: Project, words, piped, named) -> None:
    project = unchanged
    before = project.file.read_bytes()
    done = project.set(*words, piped=piped)
    assert done.returncode == 1 and named in done.stderr
    assert b"hunter2" not in done.stdout + done.stderr
    assert project.file.read_bytes() == before


def test_secrets_of_the_project_file_are_not_hidden(project: Project) -> None:
    shared = project.folder / "Pulumi.yaml"
    shared.write_text(edit.with_value(shared.read_text(), ("config", "secrets", "default"), {"db": {"generate": 1}}))
    content = yaml.safe_load(project.file.read_text())
    del content["config"]["swarm:secrets"]
    project.file.write_text(yaml.safe_dump(content))
    assert project.run("pulumi", "stack", "init", "prod").returncode == 0

    done = project.set("token", piped=b"hunter2")

    stored = json.loads(project.run("pulumi", "config", "--json", "--show-secrets", "--stack", "prod").stdout)
    assert stored["swarm:secrets"]["objectValue"] == {"db": {"generate": 1}}
    assert done.returncode == 1 and b"Pulumi.yaml" in done.stderr


def test_secret_set_works_before_the_lab_is_first_started(project: Project) -> None:
    lab = project.folder / ".lab"
    done = project.run(COMMAND, "secret", "set", "token", "-s", "lab", piped=b"hunter2", PROXMOX_SWARM_LAB=str(lab))
    assert done.returncode == 0, done.stderr
    variables = {
        "PULUMI_BACKEND_URL": (lab / "state").as_uri(),
        "PULUMI_CONFIG_PASSPHRASE": (lab / "secrets" / "passphrase").read_text().strip(),
    }
    read = project.run("pulumi", "config", "get", "--path", "swarm:secrets.token", "--stack", "lab", **variables)
    assert read.stdout == b"hunter2\n", read.stderr


def test_creating_a_stack_adds_only_the_salt_to_a_handwritten_file(project: Project) -> None:
    text = b"config:\r\n    swarm:hosts:\r\n        a: &c {user: pi}\r\n\r\n        b:\r\n            <<: *c # same\r\n"
    project.file.write_bytes(text)
    Stack("prod", project.folder, project.environment).create()
    salt, _, rest = project.file.read_bytes().partition(b"\r\n")
    assert (salt.partition(b":")[0], rest) == (b"encryptionsalt", text)
    assert project.run("pulumi", "config", "set", "--secret", "a", "b", "--stack", "prod").returncode == 0
