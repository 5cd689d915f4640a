"""What `deploy` changes in the stack file, and what it refuses before Pulumi runs."""

import json
import shutil
from contextlib import contextmanager
from types import SimpleNamespace

import pytest

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.operations.stacks import deploy
from proxmox_swarm.runner.stack import Stack
from proxmox_swarm.settings import edit
from proxmox_swarm.state import State
from tests import golden
from tests.unit.components.graph import ROOT


@pytest.fixture
def project(tmp_path, monkeypatch):
    """A project whose runs are recorded, and whose lock can be taken."""
    shutil.copy(ROOT / "Pulumi.yaml", tmp_path)
    project = SimpleNamespace(file=tmp_path / "Pulumi.prod.yaml", is_locked=False, runs=[])
    project.file.write_text((ROOT / "Pulumi.prod.yaml").read_text())

    def add(name, **content):
        (tmp_path / f"{name}.json").write_text(json.dumps(content))
        text = edit.with_setting(project.file.read_text(), "swarm", ("stacks", name, "file"), f"{name}.json")
        project.file.write_text(text)

    @contextmanager
    def lock(*_, **__):
        if project.is_locked:
            raise CommandError("locked")
        yield SimpleNamespace(state=State())

    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(deploy, "prepare_run", lambda *_: Stack("prod", tmp_path, {}))
    monkeypatch.setattr(deploy, "lock_stack", lock)
    monkeypatch.setattr(deploy, "run_deploy", lambda *args: project.runs.append((*args[2], project.file.read_text())))
    project.add = add
    project.deploy = lambda name, **env: deploy.deploy("prod", name, env, lambda _: None, None, dry_run=False)
    return project


def test_a_variable_is_saved_after_the_lock_is_taken_and_before_the_run(project):
    project.add("shop", services={"web": {"image": "web:${TAG:-1}"}})
    before, project.is_locked = project.file.read_text(), True
    with pytest.raises(CommandError):
        project.deploy("shop", TAG="new")
    assert project.file.read_text() == before
    project.is_locked = False
    project.deploy("shop", TAG="new")
    assert project.runs == [("shop", edit.with_setting(before, "swarm", ("stacks", "shop", "env", "TAG"), "new"))]


@pytest.mark.parametrize("name", ["shop", "shop_db"])
def test_a_name_that_another_declared_stack_derives_is_refused(project, name):
    project.add("shop", services={"app": {"image": "a:1", "networks": ["db_default"]}}, networks={"db_default": {}})
    project.add("shop_db", services={"db": {"image": "db:1"}})
    with golden.raises(CommandError, "shop_db_default"):
        project.deploy(name)
    assert not project.runs


def test_an_invalid_file_of_another_stack_does_not_block_the_deployment(project):
    project.add("shop", services={"app": {"image": "a:1"}})
    project.add("shop_db", services={"db": {"imag": "db:1"}})
    project.deploy("shop")
    assert [run[0] for run in project.runs] == ["shop"]
