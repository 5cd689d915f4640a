"""`new` writes a project that can be deployed unchanged, and overwrites no existing file."""

from __future__ import annotations

import json
from pathlib import Path
from types import SimpleNamespace

import pytest
import yaml

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.project import new_project
from proxmox_swarm.runner.stack_settings import read_settings
from proxmox_swarm.settings import load, read_stack_file
from tests import golden


def test_a_new_project_has_complete_minimal_settings(tmp_path: Path) -> None:
    new_project.write(tmp_path)
    raw = {**read_stack_file(tmp_path / "Pulumi.lab.yaml", "swarm"), "include": ["lab.yaml"]}
    image = {"url": "https://example.org/image.raw", "sha512": "ab" * 64, "size": 3}
    key = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIGAk4zPLZ9bZ0r8C3Y7VnJqVZ0sBzvWm4r3cV5oJv7bT me"
    (tmp_path / "lab.yaml").write_text(yaml.safe_dump({"proxmox": {"image": image}, "access": {"keys": [key]}}))
    settings = load(raw, project="swarm", stack="lab", base=tmp_path)
    assert [node.name for node in settings.managers] == ["manager-1", "manager-2", "manager-3"]
    assert settings.cluster.keep_old_versions == 1
    (stack,) = settings.stacks.values()
    assert all((tmp_path / file).exists() for file in stack.files)


def test_before_the_lab_has_run_the_error_names_no_make_target(tmp_path, monkeypatch):
    new_project.write(tmp_path)
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("PROXMOX_SWARM_LAB", raising=False)
    with pytest.raises(CommandError) as refused:
        read_settings(tmp_path, "lab")
    assert "`proxmox-swarm up" in str(refused.value) and "`make" not in str(refused.value)


def test_a_folder_with_an_existing_project_file_is_refused_and_unchanged(tmp_path: Path) -> None:
    (tmp_path / "requirements.txt").write_text("mine\n")
    with golden.raises(CommandError, "requirements.txt"):
        new_project.write(tmp_path)
    assert [path.name for path in tmp_path.iterdir()] == ["requirements.txt"]
    new_project.write(tmp_path / "other")
    with golden.raises(CommandError):
        new_project.write(tmp_path / "other")


@pytest.mark.parametrize(
    ("origin", "line"),
    [
        (None, "proxmox-swarm==1.2.3"),
        ({"url": "file:///a.whl", "archive_info": {}}, "proxmox-swarm @ file:///a.whl"),
        (
            {"url": "https://example.org/p.git", "vcs_info": {"vcs": "git", "commit_id": "ab12"}},
            "proxmox-swarm @ git+https://example.org/p.git@ab12",
        ),
    ],
)
def test_the_requirement_pins_the_installed_version(origin: object, line: str, monkeypatch: pytest.MonkeyPatch) -> None:
    found = SimpleNamespace(version="1.2.3", read_text=lambda _: json.dumps(origin) if origin else None)
    monkeypatch.setattr(new_project.metadata, "distribution", lambda _: found)
    assert new_project.requirement() == line


def test_the_project_template_matches_the_pulumi_yaml_of_the_repository():
    """It is a copy and not a link, so that a checkout without symbolic links builds a complete wheel."""
    assert (new_project.FILES / "Pulumi.yaml").read_text() == (golden.ROOT / "Pulumi.yaml").read_text()
