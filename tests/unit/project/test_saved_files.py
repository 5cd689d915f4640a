"""Backing up and restoring a project's files."""

from __future__ import annotations

from pathlib import Path

import pytest

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.project import saved_files
from proxmox_swarm.runner.stack_settings import read_settings
from proxmox_swarm.swarm.recovery.backup_file import SavedFile
from tests.unit.operations.recovery.backup_project import declare


def write(folder: Path, *names: str) -> None:
    for name in names:
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text("{}")


def collect(project: Path) -> saved_files.Collected:
    return saved_files.collect(project, read_settings(project, "prod"), {}, [project / "nas"])


def test_all_files_that_up_needs_are_restored_into_an_empty_folder(tmp_path: Path) -> None:
    stacks = {"shop": {"file": "linked/compose.yaml"}, "far": {"file": "../far/compose.yaml", "envFile": "../far.env"}}
    project = declare(tmp_path / "project", None, include=["Pulumi.prod.local.yaml"], stacks=stacks)
    wanted = ["Pulumi.prod.local.yaml", "hook.sh", "apps/shop/compose.yaml", "apps/shop/.env"]
    outside = ["far/compose.yaml", "far/site.conf", "far.env"]
    write(project, *wanted, ".git/config", "env/pyvenv.cfg", ".a.backup.new", "nas/other", "Pulumi.staging.yaml")
    write(tmp_path, *outside, "unrelated")
    (project / "hook.sh").chmod(0o755)
    (project / "linked").symlink_to(project / "apps" / "shop")
    (project / "apps" / "loop").symlink_to("..")
    found = collect(project)
    (tmp_path / "far").rename(tmp_path / "lost")

    new = tmp_path / "new"
    saved_files.put(new, saved_files.compare(new, found.files).missing, new / "aside")

    moved = [f"restored-outside{tmp_path}/{name}" for name in outside[:2]]
    restored = {str(path.relative_to(new)): path.stat().st_mode & 0o777 for path in new.rglob("*") if path.is_file()}
    assert restored == dict.fromkeys([*wanted, *moved, "Pulumi.yaml", "Pulumi.prod.yaml"], 0o600) | {"hook.sh": 0o700}
    assert (new / "linked").resolve() == new / "apps" / "shop"
    assert f"outside{tmp_path}/far.env" in found.files and found.left_out == []
    assert saved_files.compare(new, found.files) == saved_files.Comparison()


def test_files_omitted_from_the_backup_are_reported(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(saved_files, "MAX_SIZE", 50_000)
    project = declare(tmp_path / "project", None, stacks={"gone": {}})
    (project / "disk.img").write_bytes(bytes(50_000))
    (project / "home").symlink_to(tmp_path)
    found = collect(project)
    assert set(found.files) == {"project/Pulumi.yaml", "project/Pulumi.prod.yaml"}
    assert all(name in "".join(found.left_out) for name in ("disk.img", "project/home", "gone/compose.yaml"))


@pytest.mark.parametrize("name", ["project/../x", "project//etc/x", "outside/../../x"])
def test_no_file_is_restored_outside_the_project(tmp_path: Path, name: str) -> None:
    with pytest.raises(CommandError):
        saved_files.compare(tmp_path, {name: SavedFile(b"x")})
