"""Volume data is copied unchanged between hosts, also if a connection breaks. Uses real tar and temporary folders."""

from __future__ import annotations

import contextlib
import os
import shutil
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from proxmox_swarm.common import meter
from proxmox_swarm.common.errors import CommandFailed, ConnectionBroke
from proxmox_swarm.host import script
from proxmox_swarm.host.remote import volume_data as remote
from proxmox_swarm.host.ssh import direct_pipe
from proxmox_swarm.host.ssh.connection import Connection
from proxmox_swarm.swarm.transfer import volume_data
from proxmox_swarm.swarm.transfer.volume_data import SSH_DATA, DataPath
from tests import golden
from tests.unit.host.ssh_server import Server
from tests.unit.host.transfer_ports import transfer_ports, use_this_python  # noqa: F401

#: A fake docker: logs its calls, lists the containers that the test sets, and resets the folder's mode like dockerd.
DOCKER = """#!/bin/sh
echo "$@" >>"{log}"
[ "$1" = ps ] && cat "{users}" && exit
for last; do :; done
chmod 755 "{volumes}/$last/_data"
"""


class HostPair:
    """Two hosts, each with a folder of volumes."""

    def __init__(self, tmp_path: Path, server: Server, other: Server) -> None:
        self.servers, self.said = (server, other), list[str]()
        self.source, self.target = (self._host(tmp_path, host, name) for name, host in (("a", server), ("b", other)))
        self.log, self.users = tmp_path / "b.log", tmp_path / "b.users"

    def _host(self, tmp_path: Path, server: Server, name: str) -> DataPath:
        volumes = tmp_path / name / "volumes"
        volumes.mkdir(parents=True)
        (tmp_path / f"{name}.users").touch()
        server.program(
            "docker", DOCKER.format(log=tmp_path / f"{name}.log", users=tmp_path / f"{name}.users", volumes=volumes)
        )
        return DataPath(server.target(node=name), str(volumes / "shop_data" / "_data"), "shop_data")

    @property
    def data(self) -> Path:
        return Path(self.source.path)

    @property
    def destination(self) -> Path:
        return Path(self.target.path)

    @property
    def staging(self) -> Path:
        return Path(f"{self.destination.parent}{remote.STAGING_SUFFIX}")

    def copy(self) -> None:
        SSH_DATA.copy(self.source.node, SSH_DATA.measure(self.source), self.target, self.said.append)

    def place(self, aside: str = "", **labels: str) -> bool:
        return SSH_DATA.place(self.target, SSH_DATA.measure(self.source, contents=True).sha256, labels, aside)

    def bind(self, source: Path, target: Path) -> None:
        self.source, self.target = DataPath(self.source.node, str(source)), DataPath(self.target.node, str(target))


@pytest.fixture
def hosts(tmp_path: Path, server: Server, client_key: Path, transfer_ports: list[int]) -> Iterator[HostPair]:  # noqa: F811
    folder = tmp_path / "other"
    folder.mkdir()
    other = Server(folder, client_key)
    hosts = HostPair(tmp_path, server, other)
    use_this_python(server, other)
    fill(hosts.data)
    yield hosts
    other.stop()


def fill(data: Path) -> None:
    """Fill a volume with the kinds of files that databases and users create."""
    (data / "folder" / "deep").mkdir(parents=True)
    (data / "file").write_bytes(os.urandom(3_000_000))
    os.link(data / "file", data / "folder" / "same")
    (data / "link").symlink_to("/nowhere")
    (data / os.fsdecode(b"not \xff text\n")).write_text("x")
    with (data / "sparse").open("wb") as sparse:
        sparse.truncate(5 << 30)
        sparse.seek(3 << 30)
        sparse.write(b"in the middle")
    with socket.socket(socket.AF_UNIX) as listener, contextlib.chdir(data):
        listener.bind("socket")
    os.setxattr(data / "file", "user.note", b"a\0b")
    if os.geteuid() == 0:
        os.chown(data / "folder", 999, 998)
        os.chown(data, 999, 999)
    (data / "folder").chmod(0o2750)
    os.utime(data / "file", ns=(1, 1_600_000_000_123_456_789))
    data.chmod(0o700)


def test_a_copy_preserves_data_and_metadata_and_becomes_the_volume_when_placed(hosts: HostPair) -> None:
    hosts.copy()
    assert not hosts.destination.exists()
    assert hosts.place(**{"com.docker.stack.namespace": "shop"})
    assert SSH_DATA.measure(hosts.target, contents=True).sha256 == SSH_DATA.measure(hosts.source, contents=True).sha256
    assert (hosts.destination / "file").samefile(hosts.destination / "folder" / "same")
    assert (hosts.destination / "file").stat().st_mtime_ns == 1_600_000_000_123_456_789
    assert os.getxattr(hosts.destination / "file", "user.note") == b"a\0b"
    assert (hosts.destination / "folder").stat().st_mode & 0o7777 == 0o2750
    assert (hosts.destination / "sparse").stat().st_blocks * 512 < 1 << 20
    assert hosts.destination.stat().st_mode & 0o777 == 0o700, "dockerd has changed it"
    assert not (hosts.destination / "socket").exists()
    assert "volume create --label com.docker.stack.namespace=shop -- shop_data" in hosts.log.read_text()
    assert not hosts.staging.exists()


@pytest.mark.parametrize("change", ["content", "mode", "link", "time", "attribute", "gone"])
def test_any_change_of_content_or_metadata_changes_the_checksum(hosts: HostPair, change: str) -> None:
    before = SSH_DATA.measure(hosts.source, contents=True)
    file = hosts.data / "file"
    times = file.stat()
    if change == "content":
        metadata = SSH_DATA.measure(hosts.source).sha256
        with file.open("r+b") as opened:
            opened.seek(2_500_000)
            opened.write(b"other")
        os.utime(file, ns=(times.st_atime_ns, times.st_mtime_ns))
        assert SSH_DATA.measure(hosts.source).sha256 == metadata, "only the content differs"
    elif change == "mode":
        file.chmod(0o600)
    elif change == "link":
        # Replace a hard link with an identical copy, and change nothing else.
        folder = hosts.data.stat()
        file.unlink()
        shutil.copy2(hosts.data / "folder" / "same", file)
        os.utime(hosts.data, ns=(folder.st_atime_ns, folder.st_mtime_ns))
    elif change == "time":
        os.utime(file)
    elif change == "attribute":
        os.removexattr(file, "user.note")
    else:
        (hosts.data / "link").unlink()
    assert SSH_DATA.measure(hosts.source, contents=True).sha256 != before.sha256


def test_a_partial_copy_is_not_placed_and_the_next_copy_starts_from_scratch(hosts: HostPair) -> None:
    (hosts.staging / remote.DATA).mkdir(parents=True, exist_ok=True)
    (hosts.staging / remote.DATA / "left over").touch()
    assert not hosts.place(), "it differs from that of the other node"
    assert not hosts.destination.exists()
    hosts.copy()
    assert hosts.place()
    assert not (hosts.destination / "left over").exists()


def wait_for(condition: Callable[[], object]) -> None:
    end = time.monotonic() + 30
    while not condition():
        assert time.monotonic() < end
        time.sleep(0.02)


def test_a_copy_reports_its_progress_and_starts_again_after_a_broken_connection(
    hosts: HostPair, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The server leaves the first attempt running, as sshd does while it has not noticed a cut link."""
    monkeypatch.setattr(meter, "SHORTEST", 0.0)
    monkeypatch.setattr(direct_pipe, "LEASE", 2.0)
    once = '#!/bin/sh\nmkdir once || exec /bin/tar "$@"\n/bin/tar "$@" | head -c 2000000; cat\n'
    hosts.servers[0].program("tar", once)

    def say(line: str) -> None:
        if not hosts.said:
            for server in hosts.servers:
                server.break_connections()
        hosts.said.append(line)

    SSH_DATA.copy(hosts.source.node, SSH_DATA.measure(hosts.source), hosts.target, say)
    assert golden.mentions(hosts.said[0], "shop_data", "b", "MiB")
    golden.check([line for line in hosts.said if "/s" not in line], "shop_data", "b")
    assert hosts.servers[1].logins == 2 and not hosts.destination.exists()
    assert hosts.place()


def test_reading_the_contents_reports_its_progress(hosts: HostPair, monkeypatch: pytest.MonkeyPatch) -> None:
    source = script.definitions("volume_data")
    monkeypatch.setattr(script, "definitions", lambda _: f"{source}\nREPORT_INTERVAL = 0")
    monkeypatch.setattr(meter, "SHORTEST", 0.0)
    found = SSH_DATA.measure(hosts.source, contents=True, meter=meter.Meter(hosts.said.append, "reading"))
    assert found.sha256 == SSH_DATA.measure(hosts.source, contents=True).sha256
    assert golden.mentions(hosts.said[0], "reading", "MiB")


@pytest.mark.parametrize("previous", ["old", ""])
@pytest.mark.parametrize("operation", ["place", "install", "empty"])
def test_an_operation_whose_answer_was_lost_is_repeated_and_keeps_the_previous_data(
    hosts: HostPair, monkeypatch: pytest.MonkeyPatch, operation: str, previous: str
) -> None:
    lost = []

    def run_here(_host: Connection, _name: str, args: dict[str, object], **_: object) -> object:
        result = remote.main(args)
        if args["do"] == operation and not lost:
            lost.append(result)
            raise ConnectionBroke("connecting by SSH")
        return result

    monkeypatch.setattr(volume_data, "run_script", run_here)
    monkeypatch.setattr(remote, "begin_install", lambda _: None)
    monkeypatch.setattr(os, "sync", lambda: None)
    hosts.bind(hosts.data, hosts.data.parent / "file")
    hosts.destination.write_text(previous)
    owner, kept = SSH_DATA.measure(hosts.target).owner, Path(f"{hosts.destination}.kept")
    if operation == "empty":
        SSH_DATA.empty(hosts.target, owner, ".kept")
    else:
        (staged := Path(SSH_DATA.stage(hosts.target, owner))).write_text("new")
        if operation == "place":
            assert SSH_DATA.place(hosts.target, remote.measure(staged, contents=True)["sha256"], {}, ".kept")
        else:
            assert SSH_DATA.install(hosts.target, {}, ".kept") == bool(previous)
    assert lost and hosts.destination.read_text() == ("" if operation == "empty" else "new")
    assert (kept.read_text() if kept.exists() else "") == previous


def start(name: str, args: dict[str, object], prefix: str = "") -> subprocess.Popen[bytes]:
    """Start a remote program here, after the statements in ``prefix``. Its stdin stays open."""
    program = f"{script.definitions(name)}\n{prefix}\nmain({args!r})"
    return subprocess.Popen(
        [sys.executable, "-I", "-S", "-c", program], stdin=subprocess.PIPE, stdout=subprocess.DEVNULL
    )


def test_operations_that_wait_for_the_lock_run_in_the_order_of_their_arrival(tmp_path: Path) -> None:
    def waiting() -> set[str]:
        return {line.split()[5] for line in Path("/proc/locks").read_text().splitlines() if "->" in line}

    log, args = tmp_path / "log", {"do": "stage", "path": str(tmp_path / "db"), "volume": "", "owner": []}
    with ExitStack() as running, remote.transfer_lock(tmp_path, 10):
        for number in range(4):
            record = f"stage_empty = lambda *_: print({number}, file=open({str(log)!r}, 'a'), flush=True)"
            pid = str(running.enter_context(start("volume_data", args, record)).pid)
            wait_for(lambda: pid in waiting())  # noqa: B023
        with start("volume_data", args | {"wait": 0.1}) as impatient:
            assert impatient.wait() == 1
    assert log.read_text().split() == ["0", "1", "2", "3"]


def test_a_receiver_that_gives_up_keeps_the_lock_until_tar_has_exited(tmp_path: Path) -> None:
    args = {"do": "receive", "path": str(tmp_path / "db"), "volume": "", "member": "."}
    slow = f"RECEIVE_TIMEOUT, TAR = 1, ['sh', '-c', 'cat; sleep 0.3; touch {tmp_path}/exited']"
    with start("volume_data", args, slow) as receiver:
        assert receiver.wait() == 1 and (tmp_path / "exited").exists()


def test_a_download_that_has_lost_its_connection_ends_before_its_folder_is_used_again(tmp_path: Path) -> None:
    args = {"do": "stage", "path": str(tmp_path / "db"), "volume": "", "owner": [0o40700, os.getuid(), os.getgid()]}
    staged = Path(remote.main(args)["path"])
    download = ["sh", "-c", 'cat; sleep 0.2; touch "$0/late"', str(staged)]
    with start("command_lines", {"argv": download, "fills": str(staged.parent)}) as orphan:
        wait_for(lambda: len(list(staged.parent.iterdir())) == 2)
        remote.main(args)
        assert orphan.wait(5) == 0 and not list(staged.iterdir())


def test_a_copy_is_cleared_while_the_stopping_container_of_a_loader_adds_a_file(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    data, rmdir = tmp_path / "staged" / remote.DATA, os.rmdir
    data.mkdir(parents=True)

    def after_a_write(path: str, **options: int) -> None:
        monkeypatch.setattr(os, "rmdir", rmdir)
        (data / "pg_stat").touch()
        rmdir(path, **options)

    monkeypatch.setattr(os, "rmdir", after_a_write)
    remote.clear(data.parent)
    assert not data.parent.exists()


def test_existing_data_is_replaced_only_when_the_copy_is_placed(hosts: HostPair) -> None:
    hosts.destination.mkdir(parents=True)
    (hosts.destination / "old").touch()
    hosts.copy()
    assert (hosts.destination / "old").exists()
    assert hosts.place()
    assert not (hosts.destination / "old").exists()
    assert (hosts.destination / "file").exists()
    assert hosts.place(), "done already"


def test_a_volume_is_not_replaced_if_a_container_started_during_the_copy(hosts: HostPair) -> None:
    hosts.copy()
    hosts.users.write_text("shop_db.1.x\n")
    with golden.raises(CommandFailed, "shop_db.1.x"):
        hosts.place()
    assert not hosts.destination.exists()
    SSH_DATA.clear(hosts.target)
    assert not hosts.staging.exists()


def test_a_tar_error_on_the_source_or_the_target_is_reported(hosts: HostPair) -> None:
    failing = "#!/bin/sh\necho 'tar: ./file: No space left on device' >&2; exit 2\n"
    hosts.servers[1].program("tar", failing)
    with golden.raises(CommandFailed, "shop_data", "b", "tar: ./file: No space left on device"):
        hosts.copy()
    hosts.servers[1].program("tar", '#!/bin/sh\nexec /bin/tar "$@"\n')
    hosts.servers[0].program("tar", failing.replace("No space left on device", "file changed as we read it"))
    with golden.raises(CommandFailed, "shop_data", "file changed as we read it"):
        hosts.copy()


def test_replaced_data_is_kept_as_a_volume_without_a_stack_label(hosts: HostPair) -> None:
    hosts.destination.mkdir(parents=True, mode=0o700)
    (hosts.destination / "old").write_text("old")
    hosts.copy()
    assert hosts.place(".kept", stack="shop")
    kept = Path(f"{hosts.destination.parent}.kept", "_data")
    assert ((kept / "old").read_text(), kept.stat().st_mode & 0o777) == ("old", 0o700)
    assert "volume create -- shop_data.kept" in hosts.log.read_text()
    assert not (hosts.destination / "old").exists()


def test_a_restore_fails_if_its_prepared_copy_is_gone(hosts: HostPair) -> None:
    hosts.destination.mkdir(parents=True)
    (hosts.destination / "old").write_text("old")
    SSH_DATA.stage(hosts.target, (0o40700, os.getuid(), os.getgid()))
    SSH_DATA.clear(hosts.target)
    with pytest.raises(CommandFailed):
        SSH_DATA.install(hosts.target, {}, ".kept")
    assert (hosts.destination / "old").read_text() == "old"


def test_a_bind_folder_is_copied_through_symbolic_links_and_gets_its_parents(hosts: HostPair, tmp_path: Path) -> None:
    real = tmp_path / "disk" / "new parent" / "db"
    (tmp_path / "from").symlink_to(hosts.data)
    (tmp_path / "to").symlink_to(real)
    hosts.bind(tmp_path / "from", tmp_path / "to")
    assert not SSH_DATA.measure(hosts.target).owner
    hosts.copy()
    assert hosts.place(".kept")
    assert hosts.destination.is_symlink() and list(real.parent.iterdir()) == [real]
    assert (real / "file").read_bytes() == (hosts.data / "file").read_bytes()
    assert not hosts.log.exists(), "a path is not registered as a volume"


@pytest.mark.parametrize("name", ["acme.json", "--odd\\name"])
def test_a_single_file_is_copied_and_the_previous_one_is_kept(hosts: HostPair, tmp_path: Path, name: str) -> None:
    hosts.bind(tmp_path / "a" / name, tmp_path / "b" / name)
    hosts.data.write_text("new")
    hosts.destination.write_text("old")
    assert SSH_DATA.measure(hosts.target).entries == 1
    hosts.copy()
    assert hosts.place(".kept")
    assert (hosts.destination.read_text(), Path(f"{hosts.destination}.kept").read_text()) == ("new", "old")
    with pytest.raises(CommandFailed, match=r"\.kept"):
        SSH_DATA.empty(hosts.target, SSH_DATA.measure(hosts.source).owner, ".kept")
    assert (hosts.destination.read_text(), Path(f"{hosts.destination}.kept").read_text()) == ("new", "old")


def test_an_empty_start_keeps_the_previous_data_and_sets_the_owner(hosts: HostPair, tmp_path: Path) -> None:
    hosts.bind(hosts.data, tmp_path / "db")
    (hosts.destination / "old").mkdir(parents=True)
    owner = SSH_DATA.measure(hosts.source).owner
    for suffix in (".first", ".second"):
        SSH_DATA.empty(hosts.target, owner, suffix)
    after = SSH_DATA.measure(hosts.target)
    assert (after.entries, after.owner) == (0, owner)
    assert (tmp_path / "db.first" / "old").exists() and not (tmp_path / "db.second").exists()


def test_a_file_that_is_deleted_during_the_measurement_is_skipped(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "kept").write_text("abc")
    with monkeypatch.context() as patch:
        patch.setattr(os, "listdir", lambda _: [b"kept", b"deleted"])
        found = remote.measure(tmp_path, contents=False)
    assert (found["entries"], found["size"]) == (1, 3)


def test_a_folder_from_the_lower_layer_of_an_overlay_is_replaced(hosts: HostPair, tmp_path: Path) -> None:
    """Renaming such a folder fails with EXDEV (Linux, Documentation/filesystems/overlayfs.rst)."""
    layers, root = tmp_path / "layers", tmp_path / "overlay"
    for folder in (layers, root):
        folder.mkdir()
    with ExitStack() as mounted:
        # The temporary folder may itself be on an overlay, which cannot be an upper layer.
        subprocess.run(["mount", "-t", "tmpfs", "none", layers], check=True)
        mounted.callback(subprocess.run, ["umount", layers], check=True)
        for name in ("lower/empty", "lower/used/old", "upper", "work"):
            (layers / name).mkdir(parents=True)
        options = ",".join(f"{name}dir={layers / name}" for name in ("lower", "upper", "work"))
        subprocess.run(["mount", "-t", "overlay", "none", "-o", f"{options},redirect_dir=off", root], check=True)
        mounted.callback(subprocess.run, ["umount", root], check=True)
        for name in ("empty", "used"):
            hosts.bind(hosts.data, root / name)
            SSH_DATA.empty(hosts.target, SSH_DATA.measure(hosts.source).owner, ".kept")
        assert {str(path.relative_to(root)) for path in root.rglob("*")} == {
            "empty",
            "used",
            "used.kept",
            "used.kept/old",
        }
