"""``backup`` with a declared schedule: contents, waiting, retention and failure notices."""

from __future__ import annotations

import hashlib
import json
import os
import socket
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from typer.testing import CliRunner

from proxmox_swarm.cli.commands import recovery
from proxmox_swarm.common.deadline import Clock
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.notices import receivers
from proxmox_swarm.operations.recovery import backup as module
from proxmox_swarm.operations.recovery import passphrase
from proxmox_swarm.operations.recovery.backup_age import backup_warnings
from proxmox_swarm.operations.recovery.recover import Choices
from proxmox_swarm.operations.recovery.restore import restore
from proxmox_swarm.runner.lock import Lock
from proxmox_swarm.runner.stack_settings import read_settings
from proxmox_swarm.swarm.engine.errors import NoManager
from proxmox_swarm.swarm.recovery import backup, backup_file, backup_record
from proxmox_swarm.swarm.recovery.backup_file import Contents, Manifest, read_backup, read_manifest, write_backup
from tests.unit.operations.recovery.backup_project import declare

MANIFEST = Manifest("id", "a", "10.0.0.1", "n", "29", "", 5, False, {}, hashlib.sha256(b"raft").hexdigest())
REMOTE_LOCK = Lock(1, "ci", "runner", "today")


class BackupProject:
    """A project, with a stand-in for its Pulumi stack and its swarm. Each copy of the swarm is a day later."""

    name = "prod"

    def __init__(self, folder: Path) -> None:
        self.project, self.nas = declare(folder / "project", {"folder": "../nas", "keep": 2}), folder / "nas"
        self.nas.mkdir()
        self.now, self.copies, self.state, self.cluster_id = 0.0, 0, 1, "id"
        self.locked_until, self.lock, self.offline_until = 0.0, REMOTE_LOCK, 0.0
        self.while_copying = lambda: None
        self.wrong_passphrase = False
        self.records: list[backup_record.Record] = []

    def exists(self) -> bool:
        return True

    def locks(self) -> list[Lock]:
        return [self.lock] if self.now < self.locked_until else []

    def run(self, *words: str) -> str:
        if self.wrong_passphrase and "--show-secrets" in words:
            raise CommandError("incorrect passphrase")
        return json.dumps({"deployment": {"resources": [{"urn": self.state}]}, "clear": "--show-secrets" in words})

    def take(self, *_: Any, **__: Any) -> backup.Backup:
        if self.now < self.offline_until:
            raise NoManager("looking")
        self.copies += 1
        self.while_copying()
        taken = f"2026-01-{self.copies:02}T03:30:00+00:00"
        return backup.Backup(replace(MANIFEST, taken=taken, cluster_id=self.cluster_id), b"raft")

    def back_up(self, to: Path | None = None, *, scheduled: bool = True) -> None:
        clock = Clock(lambda: self.now, lambda seconds: setattr(self, "now", self.now + seconds))
        module.take_backup("prod", self.project, to, "", scheduled=scheduled, say=print, clock=clock)

    @property
    def days(self) -> list[int]:
        return sorted(int(read_manifest(file)[0].taken[8:10]) for file in self.nas.glob("*.backup"))


@pytest.fixture
def prod(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> BackupProject:
    prod = BackupProject(tmp_path)
    for name in (*passphrase.VARIABLES, *(kind.variable for kind in receivers.KINDS)):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("PULUMI_CONFIG_PASSPHRASE", "right")
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))
    monkeypatch.setattr(backup_file, "SCRYPT_COST", 16)
    monkeypatch.setattr(module, "open_stack", lambda *_: prod)
    nodes = SimpleNamespace(managers=[], swarm=None, settings=read_settings(prod.project, "prod"))
    monkeypatch.setattr(module, "read_inventory", lambda *_: nodes)
    monkeypatch.setattr(backup, "take", prod.take)
    monkeypatch.setattr(backup_record, "write", lambda _swarm, record, _timeout: prod.records.append(record))
    monkeypatch.setattr(backup_record, "read", lambda *_: max(prod.records, default=None))
    return prod


def test_a_backup_has_the_state_and_the_project_but_no_key(
    prod: BackupProject, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name, variable in {"own": passphrase.FILE_VARIABLE, "id_ed25519": "PROXMOX_SWARM_SSH_KEY"}.items():
        (prod.project / name).write_text("its own\n")
        monkeypatch.setenv(variable, str(prod.project / name))
    prod.wrong_passphrase = True  # the stack's passphrase is not needed
    prod.back_up()
    [file] = prod.nas.iterdir()
    files = read_backup(file, "its own").files
    assert set(files) == {"state.json", "project/Pulumi.yaml", "project/Pulumi.prod.yaml"}
    assert json.loads(files["state.json"].data)["clear"] is False
    assert prod.records[0].file.endswith(file.name)


def test_retention_deletes_only_the_oldest_rotated_backups_of_this_swarm(prod: BackupProject) -> None:
    prod.back_up(prod.nas / "swarm-prod-a-20260101T033000Z.backup")
    prod.cluster_id = "a swarm of the same name"
    prod.back_up()
    prod.cluster_id = "id"
    prod.back_up()
    (prod.nas / "swarm-prod-a-20260103T033000Z.backup").rename(prod.nas / "swarm-prod-a-before-upgrade.backup")
    other = replace(MANIFEST, stack="prod-a", node="x", taken="2026-01-01T00:00:00+00:00", rotated=True)
    write_backup(prod.nas / "swarm-prod-a-x-20260101T000000Z.backup", Contents(other, b"raft"), "right")
    (prod.nas / "swarm-prod-notes").write_text("no backup")
    for _ in range(4):
        prod.back_up()
    assert prod.days == [1, 1, 2, 3, 6, 7] and (prod.nas / "swarm-prod-notes").exists()


def test_retention_keeps_the_new_backup_after_the_clock_is_set_back(prod: BackupProject) -> None:
    prod.copies = 20
    prod.back_up(), prod.back_up()
    prod.copies = 0
    prod.back_up()
    assert prod.days == [1, 22]


@pytest.mark.parametrize("fault", ["passphrase", "disk"])
def test_a_failure_deletes_and_records_nothing(
    prod: BackupProject, monkeypatch: pytest.MonkeyPatch, fault: str
) -> None:
    def full(_: int) -> None:
        raise OSError(28, "No space left on device")

    prod.back_up(), prod.back_up()
    prod.wrong_passphrase = fault == "passphrase"
    if fault == "disk":
        monkeypatch.setattr(os, "fsync", full)
    with pytest.raises(CommandError):
        prod.back_up()
    assert prod.days == [1, 2] and len(prod.records) == len(list(prod.nas.iterdir())) == 2


@pytest.mark.parametrize("scheduled", [True, False])
def test_a_folder_that_is_not_mounted_is_not_created(prod: BackupProject, scheduled: bool) -> None:
    prod.nas.rmdir()
    with pytest.raises(CommandError, match="nas"):
        prod.back_up(scheduled=scheduled)
    assert not prod.nas.exists()


def test_earlier_backups_are_excluded_by_content_and_not_by_name(prod: BackupProject) -> None:
    (prod.project / "db.backup").mkdir()
    (prod.project / "db.backup" / "site.conf.backup").write_text("the user's")
    prod.back_up(prod.project / "saved" / "monday.tar")
    prod.back_up(prod.project / "saved" / "tuesday.tar")
    assert set(read_backup(prod.project / "saved" / "tuesday.tar", "right").files) == {
        "state.json",
        *(f"project/{name}" for name in ("Pulumi.yaml", "Pulumi.prod.yaml", "db.backup/site.conf.backup")),
    }


def test_without_a_passphrase_only_the_old_command_line_works(
    prod: BackupProject, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PULUMI_CONFIG_PASSPHRASE", "")
    with pytest.raises(CommandError, match=passphrase.FILE_VARIABLE):
        prod.back_up()
    prod.back_up(prod.nas / "old.backup", scheduled=False)
    assert read_backup(prod.nas / "old.backup").files == {} and prod.records == []


def test_backup_waits_for_up_and_names_the_lock_holder_on_timeout(prod: BackupProject) -> None:
    prod.locked_until = 600
    prod.back_up()
    assert (prod.now, prod.copies) == (600, 1)
    prod.locked_until = 10**6
    with pytest.raises(CommandError, match="runner"):
        prod.back_up()
    assert prod.copies == 1


def test_a_stale_lock_does_not_block_a_backup(prod: BackupProject) -> None:
    prod.lock, prod.locked_until = Lock(2**22 + 1, "me", socket.gethostname(), "today"), 10**6
    prod.back_up()
    assert prod.now == 0 and prod.days == [1]


def test_backup_starts_again_if_the_state_changes_during_the_copy(prod: BackupProject) -> None:
    prod.while_copying = lambda: setattr(prod, "state", 2)
    prod.back_up()
    [file] = prod.nas.iterdir()
    assert prod.days == [2]
    assert json.loads(read_backup(file, "right").files["state.json"].data)["deployment"]["resources"] == [{"urn": 2}]


def test_only_a_scheduled_backup_waits_for_the_network(prod: BackupProject) -> None:
    prod.offline_until = 60
    with pytest.raises(NoManager):
        prod.back_up(scheduled=False)
    prod.back_up()
    assert prod.days == [1]


def test_restore_refuses_a_non_project_folder_with_other_files(prod: BackupProject) -> None:
    prod.back_up()
    [file] = prod.nas.iterdir()
    (prod.nas / "letter.txt").touch()
    with pytest.raises(CommandError, match=r"Pulumi\.yaml"):
        restore("prod", prod.nas, file, "", Choices(), print, input)
    assert len(list(prod.nas.iterdir())) == 2


def test_a_failure_is_sent_and_a_success_resolves_the_alert(
    prod: BackupProject, monkeypatch: pytest.MonkeyPatch
) -> None:
    sent: list[tuple[str, Any]] = []
    monkeypatch.setattr(receivers, "_post", lambda url, body: sent.append((url, body)))
    monkeypatch.setenv("PROXMOX_SWARM_NOTIFY", "http://127.0.0.1/hook")
    monkeypatch.setenv("PROXMOX_SWARM_ALERTMANAGER", "http://127.0.0.1")
    monkeypatch.chdir(prod.project)

    def run(*words: str) -> int:
        return CliRunner().invoke(recovery.app, ["backup", "--stack", "prod", *words]).exit_code

    prod.wrong_passphrase = True
    assert run() == 1 and sent == []
    assert run("--scheduled") == 1
    prod.wrong_passphrase = False
    assert run("--scheduled") == 0
    (_, message), (_, [fired]), (_, [resolved]) = sent
    assert "incorrect passphrase" in message["text"]
    assert fired["labels"] == resolved["labels"] and fired["labels"]["alertname"] == "SwarmBackupFailed"
    assert fired["endsAt"] > fired["startsAt"] and resolved["endsAt"] == resolved["startsAt"]


@pytest.mark.parametrize(
    ("declared", "hours", "warns"),
    [
        (None, None, False),
        (None, 999, False),
        ({}, None, True),
        ({}, 47, False),
        ({}, 49, True),
        ({"schedule": "hourly"}, 3, True),
        ({"maxAge": "4d"}, 49, False),
    ],
)
def test_status_warns_of_a_missing_or_overdue_backup(
    prod: BackupProject, declared: dict | None, hours: int | None, warns: bool
) -> None:
    declare(prod.project, None if declared is None else {"folder": "nas", **declared})
    if hours is not None:
        prod.records.append(backup_record.Record(datetime.now(UTC) - timedelta(hours=hours), "desk:/nas/a"))
    warnings = backup_warnings(read_settings(prod.project, "prod"), None)
    assert len(warnings) == warns
    assert not (warns and hours) or "desk:/nas/a" in warnings[0]


@pytest.mark.parametrize("wrong", [{"keep": 0}, {"at": "25:00"}, {"schedule": "often"}, {"folder": "a\nb"}])
def test_an_invalid_backup_setting_is_reported(tmp_path: Path, wrong: dict) -> None:
    with pytest.raises(CommandError, match=f"cluster.backup.{next(iter(wrong))}"):
        read_settings(declare(tmp_path, {"folder": "nas", **wrong}), "prod")
