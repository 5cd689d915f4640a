"""Detecting the state backend, and setting one up at a terminal."""

from __future__ import annotations

import os
import shutil
from pathlib import Path

import pytest
import typer

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.runner import backend as module
from proxmox_swarm.runner.backend import has_backend, require_backend

ROOT = Path(__file__).parents[3]


@pytest.fixture
def project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("HOME", str(tmp_path))
    folder = tmp_path / "project"
    folder.mkdir()
    for name in ("Pulumi.yaml", "Pulumi.prod.yaml"):
        shutil.copy(ROOT / name, folder)
    return folder


@pytest.mark.parametrize(("login", "counts"), [("{}", False), ('{"current": "https://api.pulumi.com"}', True)])
def test_a_pulumi_login_counts_as_a_backend_until_logout(
    project: Path, tmp_path: Path, login: str, counts: bool
) -> None:
    (tmp_path / "credentials.json").write_text(login)
    assert has_backend(project, {"PULUMI_HOME": str(tmp_path)}) is counts


@pytest.mark.parametrize("name", ["PULUMI_BACKEND_URL", "PULUMI_ACCESS_TOKEN"])
def test_an_environment_variable_counts_as_a_backend(project: Path, name: str) -> None:
    assert has_backend(project, {name: "x"})


def test_a_url_in_the_project_file_counts_as_a_backend(project: Path) -> None:
    (project / "Pulumi.yaml").write_text("name: swarm\nbackend: {url: s3://bucket}\n")
    assert has_backend(project, {})


def test_without_a_terminal_the_error_names_the_missing_variables(project: Path, tmp_path: Path) -> None:
    with pytest.raises(CommandError, match=r"PULUMI_BACKEND_URL.*/\.config/proxmox-swarm/prod\.env"):
        require_backend("prod", project, terminal=False, set_up=True)
    os.environ["PULUMI_BACKEND_URL"] = "file:///there"
    with pytest.raises(CommandError, match="PULUMI_CONFIG_PASSPHRASE_FILE"):
        require_backend("prod", project, terminal=False, set_up=True)
    assert not (tmp_path / ".config").exists()


@pytest.mark.parametrize("url", ["https://api.pulumi.com", "s3://bucket"])
def test_other_secrets_providers_need_no_passphrase(project: Path, url: str) -> None:
    os.environ["PULUMI_BACKEND_URL"] = url
    with (project / "Pulumi.prod.yaml").open("a") as file:
        file.write("secretsprovider: awskms://alias/swarm\n" if url.startswith("s3") else "")
    require_backend("prod", project, terminal=False, set_up=True)


def test_at_a_terminal_the_backend_is_set_up_with_private_permissions(
    project: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(typer, "confirm", lambda _: True)
    monkeypatch.setattr(typer, "prompt", lambda *_, hide_input, **__: "me@pve!x=s3cret" if hide_input else "")
    require_backend("prod", project, terminal=True, set_up=True)
    folder = tmp_path / ".config" / "proxmox-swarm"
    passphrase, file = folder / "prod.passphrase", folder / "prod.env"
    assert os.environ["PULUMI_CONFIG_PASSPHRASE_FILE"] == str(passphrase)
    assert os.environ["PROXMOX_VE_API_TOKEN"] == "me@pve!x=s3cret"
    state = Path(os.environ["PULUMI_BACKEND_URL"].removeprefix("file://").partition("?")[0])
    assert [path.stat().st_mode & 0o777 for path in (passphrase, file, folder, state)] == [0o600, 0o600, 0o700, 0o700]
    assert "s3cret" not in capsys.readouterr().out
    monkeypatch.setattr(module.typer, "confirm", lambda _: pytest.fail("asked again"))
    require_backend("prod", project, terminal=True, set_up=True)
