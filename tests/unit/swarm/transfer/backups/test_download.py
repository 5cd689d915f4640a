"""`volumes restore --download` writes a complete, private copy under a new name, or nothing."""

from __future__ import annotations

import io
import json
import posixpath
import shlex
import tarfile
from collections.abc import Callable, Sequence
from dataclasses import replace
from pathlib import Path

import pytest

from proxmox_swarm.common import meter
from proxmox_swarm.common.errors import CommandError, ConnectionBroke, OperationError
from proxmox_swarm.host.ssh import pool
from proxmox_swarm.swarm.transfer.backups import download
from proxmox_swarm.swarm.transfer.backups.selection import Restore
from tests import golden
from tests.unit.swarm.transfer.backups.saved_shop import SavedShop

TOP = "/volumes/shop_data/_data"
BINARY = bytes(range(256)) * 300 + b"\r\n\n"


class Node(SavedShop):
    """The agent, and the SSH session of `restic dump`. The lines of `restic ls` follow its doc/075_scripting.rst."""

    container = "agent"

    def __init__(self, folder: Path) -> None:
        super().__init__()
        self.target, self.by_node, self.host = folder / "out" / "copy", {"a": self}, self.world.target("a")
        self.target.parent.mkdir()
        self.types = {
            "/dump": "file",
            TOP: "dir",
            f"{TOP}/a b": "dir",
            f"{TOP}/a b/photo": "file",
            f"{TOP}/l": "symlink",
        }
        self.content, self.code, self.on_read = BINARY, 0, lambda: None
        self.saved = {replace(self.save("shop_data"), path=TOP): ""}

    def require(self, node: str) -> Node:
        return self

    def run(self, argv: Sequence[str], what: str, on_line: Callable[[str], None]) -> None:
        on_line(json.dumps({"struct_type": "snapshot", "paths": [TOP]}))
        for path, kind in self.types.items():
            if argv[-1] in (path, posixpath.dirname(path)):
                on_line(json.dumps({"name": posixpath.basename(path), "type": kind, "path": path}))

    def session(self, _target: object, command: str, *_: object) -> Node:
        self.argv = shlex.split(command)
        self.stream = io.BytesIO(f"Welcome\n{self.argv[self.argv.index('docker') - 1]}\n".encode() + self.content)
        return self

    def start(self) -> None:
        pass

    close = start

    def read(self) -> bytes:
        self.on_read()
        return self.stream.read(10_000)

    def finish(self) -> tuple[int, bytes, bytes]:
        return self.code, b"", b"Fatal: the pack is damaged" * self.code

    def download(self, file: str = "", name: str = "shop_data") -> None:
        download.download(self.cluster(), Restore("prod", name, ""), self.target, file)

    def pack(self, *members: tuple[str, bytes, str]) -> None:
        """Serve an archive of names, each with its type and the target of a link."""
        with tarfile.open(fileobj=(stream := io.BytesIO()), mode="w") as archive:
            for name, kind, link in members:
                member = tarfile.TarInfo(name)
                member.type, member.linkname, member.mode = kind, link, 0o4777
                member.size = len(BINARY) * member.isfile()
                archive.addfile(member, io.BytesIO(BINARY))
        self.content = stream.getvalue()

    def written(self) -> dict[str, int]:
        folder = self.target.parent
        return {str(path.relative_to(folder)): path.lstat().st_mode & 0o7777 for path in folder.rglob("*")}


@pytest.fixture
def node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Node:
    node = Node(tmp_path)
    monkeypatch.setattr(download, "Agents", lambda *_: node)
    monkeypatch.setattr(pool, "Running", node.session)
    return node


@pytest.mark.parametrize("file", ["a b/photo", "/a b/photo", "./a b//photo"])
def test_a_file_arrives_unchanged_and_private(node: Node, file: str) -> None:
    node.download(file)
    assert (node.target.read_bytes(), node.written()) == (BINARY, {"copy": 0o600})
    assert node.argv[-3:] == ["--no-lock", "00000001", f"{TOP}/a b/photo"]


def test_a_dump_is_downloaded_whole(node: Node) -> None:
    node.saved = {replace(backup, path="/dump", dump="postgres"): "" for backup in node.saved}
    with golden.raises(OperationError, "--file"):
        node.download("rows")
    node.download(name="shop")
    assert (node.target.read_bytes(), node.argv[-1]) == (BINARY, "/dump")


def test_a_folder_has_only_files_folders_and_links_that_stay_inside(node: Node) -> None:
    links = {"in": "sub/photo", "out": "/etc/passwd", "up": "../x", "here": ".", "chain": "here/.."}
    node.pack(
        ("sub", tarfile.DIRTYPE, ""),
        ("sub/photo", tarfile.REGTYPE, ""),
        ("/deep/er/photo", tarfile.REGTYPE, ""),
        ("pipe", tarfile.FIFOTYPE, ""),
        ("hard", tarfile.LNKTYPE, "/etc/passwd"),
        *((name, tarfile.SYMTYPE, link) for name, link in links.items()),
    )
    node.download("a b")
    folders, files = ("copy", "copy/sub", "copy/deep", "copy/deep/er"), ("copy/sub/photo", "copy/deep/er/photo")
    assert node.written() == {
        **dict.fromkeys(folders, 0o700),
        **dict.fromkeys(files, 0o600),
        **dict.fromkeys(("copy/in", "copy/here"), 0o777),
    }
    assert ((node.target / "in").read_bytes(), node.argv[-2:]) == (BINARY, [f"00000001:{TOP}/a b", "/"])
    golden.check(node.output, "pipe", "hard", "out", "up", "chain")


@pytest.mark.parametrize("kind", [tarfile.REGTYPE, tarfile.SYMTYPE], ids=["file", "link"])
@pytest.mark.parametrize("name", ["../../escaped", "link/escaped"])
def test_no_name_leads_out_of_the_target(node: Node, name: str, kind: bytes) -> None:
    node.pack(("link", tarfile.SYMTYPE, str(node.target.parent)), (name, kind, "x"))
    with pytest.raises(CommandError):
        node.download()
    assert node.written() == {}


@pytest.mark.parametrize("file", ["a b/photo", "a b"])
def test_nothing_is_left_if_restic_fails_even_after_its_last_byte(node: Node, file: str) -> None:
    node.pack(("photo", tarfile.REGTYPE, ""))
    node.content, node.code = node.content + bytes(100_000), 1
    with golden.raises(OperationError, "shop_data", "damaged"):
        node.download(file)
    assert node.written() == {}


def test_nothing_is_left_after_ctrl_c(node: Node) -> None:
    def interrupt() -> None:
        if node.stream.tell() > 30_000:
            raise KeyboardInterrupt

    node.on_read = interrupt
    with pytest.raises(KeyboardInterrupt):
        node.download("a b/photo")
    assert node.written() == {}


def test_an_existing_target_is_kept_also_if_it_appears_meanwhile(node: Node) -> None:
    node.on_read = lambda: node.target.write_text("mine")
    for _ in range(2):
        with golden.raises(CommandError, "copy"):
            node.download("a b/photo")
        assert (node.target.read_text(), [*node.written()]) == ("mine", ["copy"])


@pytest.mark.parametrize("file", ["none", "../other", "l"])
def test_a_name_that_is_no_file_or_folder_of_the_backup_is_refused(node: Node, file: str) -> None:
    with golden.raises(OperationError, file):
        node.download(file)


def test_a_stack_with_several_volumes_is_refused(node: Node) -> None:
    node.save("shop_files")
    with golden.raises(OperationError, "shop_data", "shop_files"):
        node.download(name="shop")


def test_a_download_whose_connection_breaks_starts_again_and_shows_its_progress(
    node: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    def cut() -> None:
        if node.stream.tell() > 30_000:
            node.on_read = lambda: None
            raise ConnectionBroke("running a command by SSH")

    monkeypatch.setattr(meter, "SHORTEST", 0.0)
    node.on_read = cut
    node.download("a b/photo")
    assert (node.target.read_bytes(), node.written()) == (BINARY, {"copy": 0o600})
    assert any(golden.mentions(line, "shop_data", "a", "KiB") for line in node.output)
