"""Volume data is copied unchanged between hosts through this process. Uses real tar and temporary folders."""

from __future__ import annotations

import contextlib
import os
import socket
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from proxmox_swarm.common.errors import CommandFailed, HostError
from proxmox_swarm.host.remote import volume_data as remote
from proxmox_swarm.swarm.objects.volume_data import SSH_DATA, DataPath
from tests import golden
from tests.unit.host.ssh_server import Server

#: A fake docker: logs its calls, lists the containers that the test sets, and resets the folder's mode like dockerd.
DOCKER = """#!/bin/sh
echo "$@" >>"{log}"
[ "$1" = ps ] && cat "{users}" && exit
for last; do :; done
chmod 755 "{volumes}/$last/_data"
"""


class Site:
    """Two hosts, each with a folder of volumes."""

    def __init__(self, tmp_path: Path, server: Server, other: Server) -> None:
        self.servers = (server, other)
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
        SSH_DATA.copy(self.source.node, SSH_DATA.measure(self.source), self.target, lambda size: None)

    def place(self, aside: str = "", **labels: str) -> bool:
        return SSH_DATA.place(self.target, SSH_DATA.measure(self.source, contents=True).sha256, labels, aside)

    def bind(self, source: Path, target: Path) -> None:
        self.source, self.target = DataPath(self.source.node, str(source)), DataPath(self.target.node, str(target))


@pytest.fixture
def site(tmp_path: Path, server: Server, client_key: Path) -> Iterator[Site]:
    folder = tmp_path / "other"
    folder.mkdir()
    other = Server(folder, client_key)
    site = Site(tmp_path, server, other)
    fill(site.data)
    yield site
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


def test_a_copy_preserves_data_and_metadata_and_becomes_the_volume_when_placed(site: Site) -> None:
    site.copy()
    assert not site.destination.exists()
    assert site.place(**{"com.docker.stack.namespace": "shop"})
    assert SSH_DATA.measure(site.target, contents=True).sha256 == SSH_DATA.measure(site.source, contents=True).sha256
    assert (site.destination / "file").samefile(site.destination / "folder" / "same")
    assert (site.destination / "file").stat().st_mtime_ns == 1_600_000_000_123_456_789
    assert os.getxattr(site.destination / "file", "user.note") == b"a\0b"
    assert (site.destination / "folder").stat().st_mode & 0o7777 == 0o2750
    assert (site.destination / "sparse").stat().st_blocks * 512 < 1 << 20
    assert site.destination.stat().st_mode & 0o777 == 0o700, "dockerd has changed it"
    assert not (site.destination / "socket").exists()
    assert "volume create --label com.docker.stack.namespace=shop -- shop_data" in site.log.read_text()
    assert not site.staging.exists()


@pytest.mark.parametrize("change", ["content", "mode", "link", "time", "attribute", "gone"])
def test_any_change_of_content_or_metadata_changes_the_checksum(site: Site, change: str) -> None:
    before = SSH_DATA.measure(site.source, contents=True)
    file = site.data / "file"
    times = file.stat()
    if change == "content":
        with file.open("r+b") as opened:
            opened.seek(2_500_000)
            opened.write(b"other")
        os.utime(file, ns=(times.st_atime_ns, times.st_mtime_ns))
        assert SSH_DATA.measure(site.source).sha256 != before.sha256, "of names alone, not of contents"
    elif change == "mode":
        file.chmod(0o600)
    elif change == "link":
        content = file.read_bytes()
        file.unlink()
        file.write_bytes(content)
        os.utime(file, ns=(times.st_atime_ns, times.st_mtime_ns))
    elif change == "time":
        os.utime(file)
    elif change == "attribute":
        os.removexattr(file, "user.note")
    else:
        (site.data / "link").unlink()
    assert SSH_DATA.measure(site.source, contents=True).sha256 != before.sha256


def test_a_partial_copy_is_not_placed_and_the_next_copy_starts_from_scratch(site: Site) -> None:
    parts = []

    def disconnect(size: int) -> None:
        parts.append(size)
        site.servers[0].break_connections()

    with pytest.raises(HostError):
        SSH_DATA.copy(site.source.node, SSH_DATA.measure(site.source), site.target, disconnect)
    assert parts
    assert not site.destination.exists()
    (site.staging / remote.DATA).mkdir(parents=True, exist_ok=True)
    (site.staging / remote.DATA / "left over").touch()
    assert not site.place(), "it is not what the other node has"
    assert not site.destination.exists()
    site.copy()
    assert site.place()
    assert not (site.destination / "left over").exists()


def test_existing_data_is_replaced_only_when_the_copy_is_placed(site: Site) -> None:
    site.destination.mkdir(parents=True)
    (site.destination / "old").touch()
    site.copy()
    assert (site.destination / "old").exists()
    assert site.place()
    assert not (site.destination / "old").exists()
    assert (site.destination / "file").exists()
    assert site.place(), "done already"


def test_a_volume_is_not_replaced_if_a_container_started_during_the_copy(site: Site) -> None:
    site.copy()
    site.users.write_text("shop_db.1.x\n")
    with golden.raises(CommandFailed, "shop_db.1.x"):
        site.place()
    assert not site.destination.exists()
    SSH_DATA.clear(site.target)
    assert not site.staging.exists()


def test_a_tar_error_on_the_source_or_the_target_is_reported(site: Site) -> None:
    failing = "#!/bin/sh\necho 'tar: ./file: No space left on device' >&2; exit 2\n"
    site.servers[1].program("tar", failing)
    with golden.raises(CommandFailed, "shop_data", "b", "tar: ./file: No space left on device"):
        site.copy()
    site.servers[1].program("tar", '#!/bin/sh\nexec /bin/tar "$@"\n')
    site.servers[0].program("tar", failing.replace("No space left on device", "file changed as we read it"))
    with golden.raises(CommandFailed, "shop_data", "file changed as we read it"):
        site.copy()


def test_replaced_data_is_kept_as_a_volume_without_a_stack_label(site: Site) -> None:
    site.destination.mkdir(parents=True, mode=0o700)
    (site.destination / "old").write_text("old")
    site.copy()
    assert site.place(".kept", stack="shop")
    kept = Path(f"{site.destination.parent}.kept", "_data")
    assert ((kept / "old").read_text(), kept.stat().st_mode & 0o777) == ("old", 0o700)
    assert "volume create -- shop_data.kept" in site.log.read_text()
    assert not (site.destination / "old").exists()


def test_a_bind_folder_is_copied_through_symbolic_links_and_gets_its_parents(site: Site, tmp_path: Path) -> None:
    real = tmp_path / "disk" / "new parent" / "db"
    (tmp_path / "from").symlink_to(site.data)
    (tmp_path / "to").symlink_to(real)
    site.bind(tmp_path / "from", tmp_path / "to")
    assert not SSH_DATA.measure(site.target).owner
    site.copy()
    assert site.place(".kept")
    assert site.destination.is_symlink() and list(real.parent.iterdir()) == [real]
    assert (real / "file").read_bytes() == (site.data / "file").read_bytes()
    assert not site.log.exists(), "a path is not registered as a volume"


@pytest.mark.parametrize("name", ["acme.json", "--odd\\name"])
def test_a_single_file_is_copied_and_the_previous_one_is_kept(site: Site, tmp_path: Path, name: str) -> None:
    site.bind(tmp_path / "a" / name, tmp_path / "b" / name)
    site.data.write_text("new")
    site.destination.write_text("old")
    assert SSH_DATA.measure(site.target).entries == 1
    site.copy()
    assert site.place(".kept")
    assert (site.destination.read_text(), Path(f"{site.destination}.kept").read_text()) == ("new", "old")
    with pytest.raises(CommandFailed, match=r"\.kept"):
        SSH_DATA.empty(site.target, SSH_DATA.measure(site.source).owner, ".kept")
    assert (site.destination.read_text(), Path(f"{site.destination}.kept").read_text()) == ("new", "old")


def test_an_empty_start_keeps_the_previous_data_and_sets_the_owner(site: Site, tmp_path: Path) -> None:
    site.bind(site.data, tmp_path / "db")
    (site.destination / "old").mkdir(parents=True)
    owner = SSH_DATA.measure(site.source).owner
    for suffix in (".first", ".second"):
        SSH_DATA.empty(site.target, owner, suffix)
    after = SSH_DATA.measure(site.target)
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


def test_a_folder_from_the_lower_layer_of_an_overlay_is_replaced(site: Site, tmp_path: Path) -> None:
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
            site.bind(site.data, root / name)
            SSH_DATA.empty(site.target, SSH_DATA.measure(site.source).owner, ".kept")
        assert {str(path.relative_to(root)) for path in root.rglob("*")} == {
            "empty",
            "used",
            "used.kept",
            "used.kept/old",
        }
