"""Pulumi must run the same proxmox-swarm as the command that starts it."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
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


def prefix_of(venv: Path) -> Path:
    code = "import sys; print(sys.prefix, end='')"
    return Path(subprocess.check_output([venv / "bin" / "python", "-c", code], text=True)).resolve()


def create(venv: Path) -> None:
    """Take the first step of `pulumi install` (InstallDependencies in sdk/python/toolchain/pip.go, 3.259)."""
    subprocess.run([sys.executable, "-m", "venv", "--without-pip", venv], check=True)


@pytest.mark.parametrize("dangling", [False, True])
def test_a_missing_virtualenv_forwards_to_the_command_s(venv: Path, dangling: bool) -> None:
    if dangling:
        venv.symlink_to("/no/such/folder")
    require_virtualenv(venv.parent)
    require_virtualenv(venv.parent)
    assert prefix_of(venv) == Path(sys.prefix).resolve()
    assert {"proxmox-swarm", "lab", "activate"} <= {path.name for path in (venv / "bin").iterdir()}
    assert {path.name for path in venv.parent.iterdir()} == {"Pulumi.yaml", ".venv"}


def test_creating_an_environment_ends_the_forwarding(venv: Path) -> None:
    require_virtualenv(venv.parent)
    create(venv)
    with pytest.raises(CommandError, match="pulumi install"):
        require_virtualenv(venv.parent)
    assert prefix_of(venv) == prefix_of(venv) == venv
    assert not [path for path in venv.rglob("*") if path.resolve() == Path(sys.prefix).resolve()]


def test_pip_does_not_change_the_command_s_environment(venv: Path) -> None:
    require_virtualenv(venv.parent)
    done = subprocess.run([venv / "bin/python", "-m", "pip", "install", "--help"], capture_output=True, text=True)
    assert done.returncode == 1 and "pulumi install" in done.stderr


def test_forwarding_to_a_removed_environment_is_renewed(venv: Path) -> None:
    require_virtualenv(venv.parent)
    (venv / "command").unlink()
    (venv / "command").symlink_to("/no/such/folder")
    require_virtualenv(venv.parent)
    assert prefix_of(venv) == Path(sys.prefix).resolve()


def test_a_real_environment_is_never_replaced(venv: Path) -> None:
    create(venv)
    (venv / "command").symlink_to("/no/such/folder")
    before = sorted(venv.rglob("*"))
    with pytest.raises(CommandError):
        require_virtualenv(venv.parent)
    assert sorted(venv.rglob("*")) == before


def test_the_link_of_an_earlier_release_is_kept(venv: Path) -> None:
    venv.symlink_to(sys.prefix)
    require_virtualenv(venv.parent)
    assert venv.readlink() == Path(sys.prefix)


def test_under_sudo_the_folder_belongs_to_the_project_s_owner(venv: Path) -> None:
    os.chown(venv.parent, 1234, 1234)
    owner = Path(sys.prefix).stat().st_uid
    require_virtualenv(venv.parent)
    assert {path.lstat().st_uid for path in (venv, *venv.iterdir(), *(venv / "bin").iterdir())} == {1234}
    assert Path(sys.prefix).stat().st_uid == owner


@pytest.mark.parametrize(
    ("options", "file"),
    [("{toolchain: uv}", "a"), ("{toolchain: uv, virtualenv: .venv}", "a"), ("{virtualenv: .venv}", "uv.lock")],
)
def test_the_environment_of_uv_is_checked_but_not_created(venv: Path, options: str, file: str) -> None:
    (venv.parent / "Pulumi.yaml").write_text(f"runtime: {{name: python, options: {options}}}")
    (venv.parent / file).touch()
    require_virtualenv(venv.parent)
    assert not venv.exists()
    install(venv, "0.0.1", "{}")
    with pytest.raises(CommandError, match="differs"):
        require_virtualenv(venv.parent)


def test_the_environment_of_poetry_is_not_created(venv: Path) -> None:
    (venv.parent / "Pulumi.yaml").write_text("runtime: {name: python, options: {toolchain: poetry, virtualenv: .venv}}")
    require_virtualenv(venv.parent)
    assert not venv.exists()


@pytest.mark.parametrize("ending", ["/", "/../a%20link", "#sha256=00"])
def test_another_spelling_of_the_same_source_is_accepted(venv: Path, ending: str, monkeypatch) -> None:
    clone, own = venv.with_name("clone"), venv.with_name("own")
    clone.mkdir()
    venv.with_name("a link").symlink_to(clone)
    install(own, "1.0", json.dumps({"url": clone.as_uri()}))
    monkeypatch.setattr(metadata, "distribution", lambda _: metadata.PathDistribution(next(own.rglob("*.dist-info"))))
    install(venv, "1.0", json.dumps({"url": clone.as_uri() + ending}))
    require_virtualenv(venv.parent)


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
    with pytest.raises(CommandError, match="delete"):
        require_virtualenv(venv.parent)
    shutil.rmtree(venv)
    require_virtualenv(venv.parent)


def test_no_virtualenv_is_linked_if_the_project_declares_none(venv: Path) -> None:
    (venv.parent / "Pulumi.yaml").write_text("name: swarm\nruntime: python\n")
    require_virtualenv(venv.parent)
    assert not venv.exists()
