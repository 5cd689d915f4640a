"""The program that copies a running manager's swarm folder, run against a folder of this test."""

from __future__ import annotations

from pathlib import Path

import pytest

from proxmox_swarm.host.remote import swarm_files
from proxmox_swarm.swarm.recovery import state_files

INCLUDED = ("docker-state.json", "state.json", "certificates/swarm-node.key", "raft/wal-v3-encrypted/0-0.wal")
EXCLUDED = ("worker/tasks.db", "raft/wal-v3-encrypted/0.tmp", state_files.COPIED)


@pytest.fixture
def swarm(tmp_path: Path) -> Path:
    for name in (*INCLUDED, *EXCLUDED):
        (tmp_path / "old" / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / "old" / name).write_text(name)
    (tmp_path / "old/raft/snap-v3-encrypted").mkdir()
    return tmp_path / "old"


def copy_folder(swarm: Path) -> Path:
    packed = swarm_files.copy(swarm)
    packed.seek(0)
    swarm_files.put(packed.read(), swarm.with_name("swarm"), attached=True)
    return swarm.with_name("swarm")


def test_the_new_machine_gets_the_identity_and_the_log_but_not_the_old_tasks(swarm: Path) -> None:
    new = copy_folder(swarm)
    files = {str(path.relative_to(new)): path.read_text() for path in new.rglob("*") if path.is_file()}
    assert files == {name: name for name in INCLUDED}
    assert (new / "raft/snap-v3-encrypted").is_dir()
    assert (new / "certificates/swarm-node.key").stat().st_mode & 0o777 == 0o600
    assert swarm_files.COPIED == state_files.COPIED


@pytest.mark.parametrize("writes", [2, swarm_files.COPY_ATTEMPTS])
def test_the_copy_is_retried_if_dockerd_writes_during_it(
    swarm: Path, monkeypatch: pytest.MonkeyPatch, writes: int
) -> None:
    read, entries = swarm_files.read_identity, list(range(writes))

    def disturbed(folder: Path) -> dict[str, bytes | None]:
        found = read(folder)
        if entries:
            (swarm / INCLUDED[-1]).write_text(f"entry {entries.pop(0)}")
        return found

    monkeypatch.setattr(swarm_files, "read_identity", disturbed)
    monkeypatch.setattr(swarm_files.time, "sleep", lambda _: None)
    if writes < swarm_files.COPY_ATTEMPTS:
        assert (copy_folder(swarm) / INCLUDED[-1]).read_text() == "entry 1"
    else:
        with pytest.raises(SystemExit):
            swarm_files.copy(swarm)
