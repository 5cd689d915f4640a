"""Pulumi must run the same proxmox-swarm as the command that starts it."""

from __future__ import annotations

import json
import shutil
import sys
from importlib import metadata
from pathlib import Path

import pytest

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.project.new_project import FILES
from proxmox_swarm.runner.virtualenv import require_virtualenv

INSTALLED = metadata.distribution("proxmox-swarm")


@pytest.fixture
def venv(tmp_path: Path) -> Path:
    shutil.copy(FILES / "Pulumi.yaml", tmp_path)
    return tmp_path / ".venv"


def install(venv: Path, version: str, source: str) -> None:
    record = venv / "lib/python3.13/site-packages" / f"proxmox_swarm-{version}.dist-info"
    record.mkdir(parents=True)
    (record / "METADATA").write_text(f"Name: proxmox-swarm\nVersion: {version}\n")
    (record / "direct_url.json").write_text(source)
    (venv / "bin").mkdir()
    (venv / "bin" / "python").symlink_to(sys.executable)


@pytest.mark.parametrize("dangling", [False, True])
def test_a_missing_virtualenv_is_linked(venv: Path, dangling: bool) -> None:
    if dangling:
        venv.symlink_to("/no/such/folder")
    require_virtualenv(venv.parent)
    assert venv.resolve() == Path(sys.prefix).resolve()


def test_another_virtualenv_with_the_same_package_is_accepted(venv: Path) -> None:
    install(venv, INSTALLED.version, INSTALLED.read_text("direct_url.json") or "{}")
    require_virtualenv(venv.parent)
    assert not venv.is_symlink()


def test_a_virtualenv_with_another_commit_is_refused(venv: Path) -> None:
    install(venv, INSTALLED.version, json.dumps({"url": "https://example.org/r", "vcs_info": {"commit_id": "abc"}}))
    with pytest.raises(CommandError, match=f"{venv}/bin/proxmox-swarm"):
        require_virtualenv(venv.parent)


def test_an_empty_virtualenv_is_refused(venv: Path) -> None:
    (venv / "bin").mkdir(parents=True)
    (venv / "bin" / "python").symlink_to(sys.executable)
    with pytest.raises(CommandError, match=f"venv {venv}"):
        require_virtualenv(venv.parent)


def test_no_virtualenv_is_linked_if_the_project_declares_none(venv: Path) -> None:
    (venv.parent / "Pulumi.yaml").write_text("name: swarm\nruntime: python\n")
    require_virtualenv(venv.parent)
    assert not venv.exists()
