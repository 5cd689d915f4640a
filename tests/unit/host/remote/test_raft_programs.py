"""The programs that read and move Raft state on a manager, run against temporary folders."""

from __future__ import annotations

import hashlib
import io
import json
import os
import struct
import subprocess
import sys
import tarfile
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from proxmox_swarm.host.remote import raft_position, swarm_files
from proxmox_swarm.host.script import ARGV
from proxmox_swarm.swarm.recovery.state_files import position_in
from tests import golden
from tests.unit.host.fake_host import FakeHost, Response


def varint(number: int) -> bytes:
    out = b""
    while True:
        number, low = number >> 7, number & 0x7F
        out += bytes([low | (0x80 if number else 0)])
        if not number:
            return out


def message(**fields: int | bytes) -> bytes:
    out = b""
    for name, value in fields.items():
        number = int(name.removeprefix("f"))
        if isinstance(value, int):
            out += varint(number << 3) + varint(value)
        else:
            out += varint(number << 3 | 2) + varint(len(value)) + value
    return out


def crc32c(data: bytes, crc: int = 0) -> int:
    """Compute the checksum bit by bit, as in RFC 3720, B.4."""
    crc ^= 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (0x82F63B78 if crc & 1 else 0)
    return crc ^ 0xFFFFFFFF


def frame(record: bytes) -> bytes:
    """Frame a record as in etcd's log: a length whose upper bits hold the padding to eight bytes, then the record."""
    padding = -len(record) % 8
    length = len(record) | ((0x80 | padding) << 56 if padding else 0)
    return struct.pack("<Q", length) + record + b"\0" * padding


Records = list[tuple[int, bytes]]


def log_of(records: Records, crc: int = 0) -> bytes:
    """Encode a log: the previous checksum, then records with a running checksum (server/storage/wal/encoder.go)."""
    log = frame(message(f1=4, f2=crc))
    for kind, data in records:
        crc = crc32c(data, crc)
        log += frame(message(f1=kind, f2=crc, f3=data))
    return log


def metadata(node_id: str) -> Records:
    return [(1, message(f1=99, f2=node_id.encode(), f3=b"10.0.0.1:2377"))]


def entry(term: int, index: int, data: bytes = b"sealed") -> Records:
    return [(2, message(f1=0, f2=term, f3=index, f4=data))]


def state(term: int, commit: int) -> Records:
    return [(3, message(f1=term, f2=99, f3=commit))]


@pytest.fixture
def raft(tmp_path: Path) -> Path:
    for name in ("wal-v3-encrypted", "snap-v3-encrypted"):
        (tmp_path / "raft" / name).mkdir(parents=True)
    return tmp_path / "raft"


def write(
    raft: Path, log: Records, name: str = "0000000000000000-0000000000000000.wal", tail: bytes = b"\0" * 4096
) -> None:
    (raft / "wal-v3-encrypted" / name).write_bytes(log_of(log) + tail)


def test_the_commit_index_and_the_last_entry_are_read_from_the_log(raft: Path) -> None:
    write(raft, metadata("n1") + [r for i in range(1, 40) for r in entry(2, i, b"x" * i)] + state(3, 37))
    found = raft_position.read(raft)
    assert {k: found[k] for k in ("node_id", "commit", "term", "index")} == {
        "node_id": "n1",
        "commit": 37,
        "term": 2,
        "index": 39,
    }
    assert found["written"] < 60


def test_entries_that_were_overwritten_after_an_election_do_not_count(raft: Path) -> None:
    write(raft, metadata("n1") + [r for i in range(1, 20) for r in entry(2, i)] + entry(3, 11) + state(3, 11))
    found = raft_position.read(raft)
    assert (found["term"], found["index"], found["commit"]) == (3, 11, 11)


def test_log_files_are_read_in_order(raft: Path) -> None:
    write(raft, metadata("n1") + entry(2, 1) + state(2, 1))
    write(raft, metadata("n1") + entry(4, 9) + state(4, 8), "0000000000000001-0000000000000002.wal")
    found = raft_position.read(raft)
    assert (found["term"], found["index"], found["commit"]) == (4, 9, 8)


def test_a_snapshot_ahead_of_the_log_sets_the_position(raft: Path) -> None:
    write(raft, metadata("n1") + entry(2, 30) + state(2, 30))
    (raft / "snap-v3-encrypted" / "0000000000000005-00000000000003e8.snap").touch()
    (raft / "snap-v3-encrypted" / "db.tmp").touch()
    found = raft_position.read(raft)
    assert (found["term"], found["index"], found["commit"]) == (5, 1000, 1000)


@pytest.mark.parametrize("tail", [log_of(entry(2, 3))[16:-9], b"\xff" * 64, b"\x10\0\0\0\0\0\0\0" + b"\x0b" * 16])
def test_a_torn_write_at_the_end_of_the_log_is_ignored(raft: Path, tail: bytes) -> None:
    write(raft, metadata("n1") + entry(2, 1) + entry(2, 2) + state(2, 2), tail=tail)
    found = raft_position.read(raft)
    assert (found["index"], found["commit"]) == (2, 2)


def expected_positions(records: Records) -> list[dict[str, object] | None]:
    """Return the expected position after each number of records, computed from their fields."""
    found: list[dict[str, object] | None] = [None]
    for kind, data in records:
        values = raft_position.fields(data)
        current = found[-1] or {"node_id": "n1", "commit": 0, "term": 0, "index": 0}
        found.append(
            current | {2: {"term": values[2], "index": values.get(3)}, 3: {"commit": values.get(3)}}.get(kind, {})
        )
    return found


numbers = st.integers(1, 2**40)
snapshot_record = [(5, message(f1=0, f2=0))]
logs = st.lists(
    st.builds(entry, numbers, numbers, st.binary(min_size=1, max_size=9)) | st.builds(state, numbers, numbers),
    max_size=4,
).map(lambda groups: metadata("n1") + snapshot_record + [record for records in groups for record in records])
seeds = st.integers(0, 2**32 - 1)


@settings(max_examples=25, derandomize=True, database=None)
@given(logs, seeds)
def test_a_truncated_log_has_the_position_of_its_complete_records(records: Records, seed: int) -> None:
    log, expected = log_of(records, seed), expected_positions(records)
    ends = [len(log_of(records[: count + 1], seed)) for count in range(len(records))]
    for size in range(len(log) + 1):
        assert raft_position.position([log[:size]], []) == expected[sum(end <= size for end in ends)]


@settings(max_examples=8, derandomize=True, database=None)
@given(logs, seeds)
def test_no_flipped_bit_gives_a_position_that_the_node_never_had(records: Records, seed: int) -> None:
    log, expected = log_of(records, seed), expected_positions(records)
    for bit in range(len(log) * 8):
        damaged = bytearray(log + b"\0" * 64)
        damaged[bit // 8] ^= 1 << bit % 8
        assert raft_position.position([bytes(damaged)], []) in expected, bit


def test_a_damaged_log_takes_linear_time() -> None:
    assert raft_position.position([frame(b"\xff" * 20_000_000)], []) is None


def test_a_missing_or_empty_log_has_no_position(raft: Path) -> None:
    assert raft_position.read(raft) is None
    write(raft, [])
    assert raft_position.read(raft) is None


def test_the_position_is_read_from_an_archive(raft: Path) -> None:
    write(raft, metadata("n1") + entry(2, 9) + state(2, 8))
    (raft / "snap-v3-encrypted" / "0000000000000001-0000000000000003.snap").touch()
    packed = swarm_files.pack(raft.parent)
    packed.seek(0)
    found = position_in(packed.read())
    assert found is not None
    assert (found.node_id, found.commit, found.term, found.index) == ("n1", 8, 2, 9)


class ManagerHost(FakeHost):
    """A fake systemd and dockerd."""

    def __init__(self, root: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        super().__init__(root, monkeypatch)
        self.state = "active"
        self.guarded = False
        self.failing_step = ""
        self.containers: dict[str, dict] = {}
        monkeypatch.setattr(swarm_files, "request", self.request)
        monkeypatch.setattr(swarm_files, "is_responding", lambda deadline: self.state == "active")
        monkeypatch.setattr(swarm_files.signal, "signal", lambda *_: None)
        self.swarm = root / "swarm"
        for name in ("certificates/swarm-node.key", "raft/wal-v3-encrypted/0.wal", "raft/wal-v3-encrypted/0.tmp"):
            (self.swarm / name).parent.mkdir(parents=True, exist_ok=True)
            (self.swarm / name).write_text(f"content of {name}")
        (self.swarm / "certificates/swarm-node.key").chmod(0o600)
        (self.swarm / "docker-state.json").write_text("{}")

    def respond(self, *argv: str) -> Response:
        out, code = "", 0
        if argv[0] == "systemd-run":
            self.guarded, code = True, 1 if self.failing_step == "guard" else 0
        elif argv[:2] == ("systemctl", "stop") and argv[2].endswith(".timer"):
            self.guarded = False
        elif argv[:2] == ("systemctl", "stop"):
            assert self.guarded, "a kill from here on must not leave dockerd stopped"
            self.state = "active" if self.failing_step == "stop" else "inactive"
        elif argv[:2] == ("systemctl", "start"):
            self.state, code = ("failed", 1) if self.failing_step == "start" else ("active", 0)
        elif argv[:2] == ("systemctl", "is-active"):
            out = self.state
        elif argv[0] == "journalctl":
            out = "failed to start daemon: no such driver"
        return code, out, "no bus" if code else ""

    def request(self, path: str, method: str = "GET") -> object:
        name = path.split("/")[2].partition("?")[0]
        if name == "json":
            return [{**found, "Id": key, "State": found["State"]["Status"]} for key, found in self.containers.items()]
        return self.containers.pop(name) if method == "DELETE" else self.containers[name]

    def main(self, **args: object) -> dict:
        return swarm_files.main({"root": str(self.root), "timeout": 5, **args})


@pytest.fixture
def host(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> ManagerHost:
    return ManagerHost(tmp_path / "docker", monkeypatch)


class CapturedStdout:
    """A stdout that captures its bytes."""

    def __init__(self) -> None:
        self.buffer = io.BytesIO()


def save_state(host: ManagerHost, monkeypatch: pytest.MonkeyPatch, **args: object) -> tuple[bytes, dict]:
    out = CapturedStdout()
    with monkeypatch.context() as patch:
        patch.setattr(sys, "stdout", out)
        result = host.main(save=True, **args)
    return out.buffer.getvalue()[:-1], result


def names(packed: bytes) -> set[str]:
    with tarfile.open(fileobj=io.BytesIO(packed)) as archive:
        return {member.name for member in archive if member.isreg()}


def test_save_archives_the_state_and_leaves_dockerd_running(host: ManagerHost, monkeypatch: pytest.MonkeyPatch) -> None:
    (host.swarm / "proxmox-swarm-recovery").touch()
    packed, result = save_state(host, monkeypatch)
    assert names(packed) == {"./certificates/swarm-node.key", "./raft/wal-v3-encrypted/0.wal", "./docker-state.json"}
    assert result["size"] == len(packed)
    assert (host.state, host.guarded) == ("active", False)
    assert {p.name for p in host.root.iterdir()} == {"swarm"}, "nothing is left on the host"


@pytest.mark.parametrize("failing_step", ["guard", "stop", "start"])
def test_a_failed_save_leaves_dockerd_running_or_reports_its_log(
    host: ManagerHost, monkeypatch: pytest.MonkeyPatch, failing_step: str
) -> None:
    host.failing_step = failing_step
    with pytest.raises(SystemExit, match="no such driver" if failing_step == "start" else "dockerd"):
        save_state(host, monkeypatch)
    assert host.state == ("failed" if failing_step == "start" else "active")
    assert host.guarded is (failing_step == "start" or failing_step == "guard"), (
        "systemd keeps retrying after the failure"
    )


def test_detached_state_is_marked_for_recovery_and_can_be_saved_again(
    host: ManagerHost, monkeypatch: pytest.MonkeyPatch
) -> None:
    save_state(host, monkeypatch, detach=True)
    packed, _ = save_state(host, monkeypatch, detach=True)
    assert "./raft/wal-v3-encrypted/0.wal" in names(packed)
    assert not (host.swarm / "docker-state.json").exists()
    assert (host.swarm / "proxmox-swarm-recovery").exists()


def test_a_detached_swarm_is_attached_again_by_an_undo(host: ManagerHost, monkeypatch: pytest.MonkeyPatch) -> None:
    save_state(host, monkeypatch, detach=True)
    assert host.main(undo=True)["aside"] is None
    assert (host.swarm / "docker-state.json").read_text() == "{}"
    assert not (host.swarm / "proxmox-swarm-recovery").exists()


def test_finishing_a_recovery_restarts_dockerd_and_removes_the_marker(
    host: ManagerHost, monkeypatch: pytest.MonkeyPatch
) -> None:
    save_state(host, monkeypatch, detach=True)
    (host.swarm / "docker-state.json").write_text("new")
    host.commands.clear()
    host.main(finish=True)
    assert "systemctl start" in host.verbs and (host.state, host.guarded) == ("active", False)
    assert sorted(p.name for p in host.swarm.iterdir()) == ["certificates", "docker-state.json", "raft"]


#: Go's RFC3339Nano, which omits a zero fraction. A container that never started has Go's zero time.
BEFORE, AFTER, NEVER = "2020-01-02T03:04:05.678901234Z", "2200-01-02T03:04:05Z", "0001-01-01T00:00:00Z"


@pytest.mark.parametrize("operation", ["finish", "detach", "start", "resume"])
def test_only_task_containers_that_the_previous_dockerd_did_not_start_are_removed(host: ManagerHost, operation) -> None:
    task = {"com.docker.swarm.task.id": "x"}
    for name, labels, created, status, started in [
        ("waiting", task, BEFORE, "created", NEVER),
        ("started-without-secrets", task, BEFORE, "running", AFTER),
        ("history", task, BEFORE, "exited", BEFORE),
        ("new", task, AFTER, "created", NEVER),
        ("standalone", None, BEFORE, "running", AFTER),
    ]:
        host.containers[name] = {
            "Labels": labels,
            "Created": created,
            "State": {"Status": status, "StartedAt": started},
        }
    host.main(start=True)
    assert len(host.containers) == 5, "dockerd was running, so it has the secrets of all containers"

    host.main(stop=True)
    host.main(**{operation: True})
    assert sorted(host.containers) == ["history", "new", "standalone"]


def put(host: ManagerHost, monkeypatch: pytest.MonkeyPatch, data: bytes, sha256: str = "") -> dict:
    with monkeypatch.context() as patch:
        patch.setattr(sys, "stdin", type("In", (), {"buffer": io.BytesIO(data)}))
        return host.main(put=True, sha256=sha256 or hashlib.sha256(data).hexdigest())


def test_put_restores_the_state_detached_and_keeps_the_previous_state(
    host: ManagerHost, monkeypatch: pytest.MonkeyPatch
) -> None:
    packed, _ = save_state(host, monkeypatch)
    (host.swarm / "raft" / "wal-v3-encrypted" / "0.wal").write_text("later")
    aside = put(host, monkeypatch, packed)["aside"]
    wal = "raft/wal-v3-encrypted/0.wal"
    assert (host.swarm / wal).read_text() == f"content of {wal}"
    assert (Path(aside) / wal).read_text() == "later"
    assert not (host.swarm / "docker-state.json").exists() and (host.swarm / "proxmox-swarm-recovery").exists()
    assert (host.swarm / "certificates" / "swarm-node.key").stat().st_mode & 0o777 == 0o600
    assert host.swarm.stat().st_mode & 0o777 == 0o700


def test_undo_moves_restored_state_aside(host: ManagerHost, monkeypatch: pytest.MonkeyPatch) -> None:
    packed, _ = save_state(host, monkeypatch)
    put(host, monkeypatch, packed)
    aside = host.main(undo=True)["aside"]
    assert aside and not host.swarm.exists()


def test_a_damaged_or_unsafe_archive_changes_nothing(host: ManagerHost, monkeypatch: pytest.MonkeyPatch) -> None:
    packed, _ = save_state(host, monkeypatch)
    with golden.raises(SystemExit):
        put(host, monkeypatch, packed[:-1], sha256="0")
    unsafe = io.BytesIO()
    with tarfile.open(fileobj=unsafe, mode="w:gz") as archive:
        archive.addfile(tarfile.TarInfo("../../etc/cron.d/x"))
    with golden.raises(SystemExit):
        put(host, monkeypatch, unsafe.getvalue())
    assert (host.swarm / "docker-state.json").exists() and host.state == "active"


def test_a_program_receives_the_input_after_its_arguments_unchanged() -> None:
    data = bytes(range(256)) * 100
    program = "import sys,hashlib\ndef main(args):\n return hashlib.sha256(sys.stdin.buffer.read()).hexdigest()\n"
    line = json.dumps({"program": program + "print(main(args))", "args": {}}).encode() + b"\n"
    done = subprocess.run(ARGV, input=line + data, capture_output=True, check=True, env=dict(os.environ))
    assert done.stdout.decode().strip() == hashlib.sha256(data).hexdigest()
