"""A backup stops nothing and has the swarm's last change; its file is private, encrypted and verified."""

from __future__ import annotations

import hashlib
import io
import json
import stat
import tarfile
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from proxmox_swarm.swarm.engine.errors import BackupUnusable, NoManager, SwarmError
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.recovery import backup, backup_file
from proxmox_swarm.swarm.recovery.backup_file import (
    Contents,
    Manifest,
    SavedFile,
    read_backup,
    read_manifest,
    write_backup,
)
from tests import golden
from tests.unit.swarm.fake.quorum_loss import Disks
from tests.unit.swarm.fake.world import World


@pytest.fixture
def disks(world: World) -> Disks:
    return Disks(world)


def take(world: World, disks: Disks, names: str = "abc", **options: Any) -> backup.Backup:
    return backup.take(Swarm(world.targets(*names), next(iter(world.swarms)), world), files=disks, **options)


@pytest.mark.parametrize("managers", ["a", "ab", "abc"])
def test_a_backup_is_copied_from_the_first_manager_without_stopping_it(
    world: World, disks: Disks, managers: str
) -> None:
    swarm = world.build(list(managers), ["d"])
    specs = [dict(node.spec) for node in swarm.nodes.values()]
    manifest = take(world, disks, managers).manifest
    assert disks.log == [("copy", "a")]
    assert (manifest.cluster_id, manifest.node, manifest.address) == (swarm.id, "a", "10.0.0.1")
    assert (manifest.node_id, manifest.engine, manifest.commit) == (world["a"].certificate[1], "29.8.2", 50)
    assert manifest.contents == {"services": 1, "networks": 1, "secrets": 1, "configs": 1, "nodes": len(managers) + 1}
    assert [node.spec for node in swarm.nodes.values()] == specs


def test_an_offline_manager_is_skipped_unless_it_is_requested(world: World, disks: Disks) -> None:
    world.build(["a", "b", "c"])
    world["a"].online = False
    assert [take(world, disks, node=node).manifest.node for node in ("", "c")] == ["b", "c"]
    with golden.raises(NoManager, "--node"):
        take(world, disks, node="a")


def test_a_copy_that_lacks_the_last_change_is_taken_again(world: World, disks: Disks) -> None:
    world.build(["a", "b", "c"])
    world.node_of(world["a"]).version = 60
    with golden.raises(SwarmError, "61", "--node"):
        take(world, disks)
    assert len(disks.log) > 1
    disks.positions["a"] = (62, 2, 63)
    assert take(world, disks).manifest.commit == 62


def test_a_backup_is_refused_during_a_recovery(world: World, disks: Disks) -> None:
    world.build(["a"])
    disks.recovering.add("a")
    with golden.raises(SwarmError, "recover"):
        take(world, disks, "a")


MANIFEST = Manifest(
    "cluster", "b", "10.0.0.2", "node", "29.8.2", "2026-01-01T00:00:00+00:00", 50, False, {"nodes": 3}, ""
)
CONTENT = b"packed"
SWARM = Contents(replace(MANIFEST, sha256=hashlib.sha256(CONTENT).hexdigest()), CONTENT)
FILES = {
    "state.json": SavedFile(b"the state"),
    "project/ü.sh": SavedFile(b"x", 0o755),
    "project/l": SavedFile(link="d"),
}
FULL_BACKUP = Contents(replace(SWARM.manifest, stack="prod", rotated=True), CONTENT, FILES)


@pytest.fixture
def file(tmp_path: Path) -> Path:
    return write_backup(tmp_path / "backups" / "one.backup", SWARM, None)


@pytest.fixture
def fast_scrypt(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(backup_file, "SCRYPT_COST", 16)


def test_a_backup_file_from_an_earlier_release_can_be_read(tmp_path: Path) -> None:
    manifest = {
        "format": 1,
        "cluster_id": "cluster",
        "node": "b",
        "address": "10.0.0.2",
        "node_id": "node",
        "engine": "29.8.2",
        "taken": "2026-01-01T00:00:00+00:00",
        "commit": 50,
        "autolock": False,
        "contents": {"nodes": 3},
        "sha256": hashlib.sha256(CONTENT).hexdigest(),
    }
    with tarfile.open(tmp_path / "old.backup", "w") as archive:
        for name, data in {"manifest.json": json.dumps(manifest).encode(), "swarm.tar.gz": CONTENT}.items():
            member = tarfile.TarInfo(name)
            member.size = len(data)
            archive.addfile(member, io.BytesIO(data))
    assert read_backup(tmp_path / "old.backup", "any") == SWARM


def test_only_the_manifest_can_be_read_without_the_passphrase(tmp_path: Path, fast_scrypt: None) -> None:
    file = write_backup(tmp_path / "one.backup", FULL_BACKUP, "right")
    assert read_backup(file, "right") == FULL_BACKUP
    assert read_manifest(file) == (FULL_BACKUP.manifest, True)
    with tarfile.open(file) as archive:
        assert archive.getnames() == ["manifest.json", "content.enc"]
        assert b"\x1f\x8b\x08" not in archive.extractfile("content.enc").read(40)
    for wrong in ("wrong", None):
        with pytest.raises(BackupUnusable, match=str(file)):
            read_backup(file, wrong)


def test_a_changed_manifest_is_detected(tmp_path: Path, fast_scrypt: None) -> None:
    file = write_backup(tmp_path / "one.backup", FULL_BACKUP, "right")
    file.write_bytes(file.read_bytes().replace(b'"commit": 50', b'"commit": 99'))
    with pytest.raises(BackupUnusable):
        read_backup(file, "right")


def test_a_backup_that_fails_verification_leaves_no_file(tmp_path: Path, fast_scrypt: None) -> None:
    with pytest.raises(BackupUnusable):
        write_backup(tmp_path / "one.backup", replace(FULL_BACKUP, swarm=b"not what was sent"), "right")
    assert list(tmp_path.iterdir()) == []


def test_the_backup_file_is_private_and_can_be_read_back(file: Path) -> None:
    assert stat.S_IMODE(file.stat().st_mode) == 0o600
    assert stat.S_IMODE(file.parent.stat().st_mode) == 0o700
    assert [entry.name for entry in file.parent.iterdir()] == [file.name]
    assert read_backup(file) == SWARM
    with tarfile.open(file) as archive:
        assert json.load(archive.extractfile("manifest.json"))["node"] == "b"


def test_an_existing_file_is_kept_and_the_new_one_gets_a_number(file: Path) -> None:
    before = file.read_bytes()
    (file.parent / f".{file.name}.new").write_bytes(b"left by a kill")
    second = write_backup(file, SWARM, None)
    third = write_backup(file, SWARM, None)
    assert file.read_bytes() == before
    assert [second.name, third.name] == ["one.backup.2", "one.backup.3"]
    assert sorted(entry.name for entry in file.parent.iterdir()) == [file.name, second.name, third.name]
    assert stat.S_IMODE(second.stat().st_mode) == 0o600


@pytest.mark.parametrize("damage", ["cut off", "changed", "no backup", "missing", "other format"])
def test_a_damaged_file_is_refused(file: Path, damage: str) -> None:
    data = file.read_bytes()
    if damage == "cut off":
        file.write_bytes(data[:600])
    elif damage == "changed":
        file.write_bytes(data.replace(CONTENT, b"qacked"))
    elif damage == "no backup":
        file.write_bytes(b"hello")
    elif damage == "other format":
        file.write_bytes(data.replace(b'"format": 1', b'"format": 9'))
    else:
        file.unlink()
    with pytest.raises(BackupUnusable, match=str(file)):
        read_backup(file)
