"""An archive is used only if its checksum matches, and only the requested programs are extracted."""

from __future__ import annotations

import hashlib
import io
import socket
import tarfile
import threading
import time
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import pytest

from proxmox_swarm.toolchain import download
from proxmox_swarm.toolchain.errors import SourceFailed
from tests import golden


class DownloadServer:
    """A web server on loopback that serves ``files`` by path. A path in ``truncated`` sends half of its body."""

    def __init__(self) -> None:
        self.files: dict[str, bytes] = {}
        self.truncated: set[str] = set()
        #: The error statuses of the first responses, by path.
        self.errors: dict[str, list[int]] = {}
        server = self

        class Handler(BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                if server.errors.get(self.path):
                    self.send_error(server.errors[self.path].pop(0))
                    return
                body = server.files.get(self.path)
                if body is None:
                    self.send_error(404)
                    return
                self.send_response(200)
                self.send_header("Content-Length", str(len(body)))
                self.end_headers()
                self.wfile.write(body[: len(body) // 2] if self.path in server.truncated else body)

            def log_message(self, format: str, *args: object) -> None:
                pass

        self.server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server.server_port}"
        threading.Thread(target=self.server.serve_forever, args=(0.01,), daemon=True).start()

    def publish(self, members: dict[str, bytes], checksum: str | None = None) -> download.Release:
        """Serve an archive of ``members`` and its checksum file."""
        buffer = io.BytesIO()
        with tarfile.open(fileobj=buffer, mode="w:gz") as tar:
            for name, content in members.items():
                info = tarfile.TarInfo(name)
                info.size = len(content)
                tar.addfile(info, io.BytesIO(content))
        archive = buffer.getvalue()
        digest = checksum or hashlib.sha256(archive).hexdigest()
        self.files["/tool.tar.gz"] = archive
        self.files["/sums.txt"] = f"{'0' * 64}  other.tar.gz\n{digest}  tool.tar.gz\n".encode()
        return download.Release(archive=f"{self.url}/tool.tar.gz", checksums=f"{self.url}/sums.txt")


@pytest.fixture
def server() -> Iterator[DownloadServer]:
    fake = DownloadServer()
    yield fake
    fake.server.shutdown()
    fake.server.server_close()


def fetch(release: download.Release, target: Path, *programs: str) -> None:
    download.fetch(release, programs, target, lambda line: None)


def test_only_the_requested_programs_are_extracted(server: DownloadServer, tmp_path: Path) -> None:
    release = server.publish({"pulumi/pulumi": b"cli", "pulumi/helper": b"host", "pulumi/other": b"not wanted"})
    target = tmp_path / "target"
    target.mkdir()
    fetch(release, target, "pulumi", "helper")
    assert {path.name: path.read_bytes() for path in target.iterdir()} == {"pulumi": b"cli", "helper": b"host"}
    assert all(path.stat().st_mode & 0o777 == 0o755 for path in target.iterdir())


def test_nothing_is_written_outside_the_target(server: DownloadServer, tmp_path: Path) -> None:
    release = server.publish({"../../pulumi": b"cli"})
    target = tmp_path / "a" / "b"
    target.mkdir(parents=True)
    fetch(release, target, "pulumi")
    assert [path.relative_to(tmp_path) for path in tmp_path.rglob("pulumi")] == [Path("a/b/pulumi")]


def test_a_checksum_mismatch_is_refused(server: DownloadServer, tmp_path: Path) -> None:
    release = server.publish({"pulumi": b"cli"}, checksum="ab" * 32)
    with golden.raises(SourceFailed, "SHA-256", f"{server.url}/sums.txt", "ab" * 32, volatile=r"\b[0-9a-f]{64}\b"):
        fetch(release, tmp_path, "pulumi")
    assert not (tmp_path / "pulumi").exists()


def test_an_archive_without_published_checksum_is_refused(server: DownloadServer, tmp_path: Path) -> None:
    release = server.publish({"pulumi": b"cli"})
    server.files["/sums.txt"] = b"aa  xtool.tar.gz\n"
    with golden.raises(SourceFailed, "/sums.txt", "tool.tar.gz"):
        fetch(release, tmp_path, "pulumi")


@pytest.mark.parametrize("path", ["/tool.tar.gz", "/sums.txt"])
def test_a_missing_file_is_an_error(server: DownloadServer, tmp_path: Path, path: str) -> None:
    release = server.publish({"pulumi": b"cli"})
    del server.files[path]
    with golden.raises(SourceFailed, f"{server.url}{path}", "Not Found"):
        fetch(release, tmp_path, "pulumi")


@pytest.mark.parametrize("path", ["/tool.tar.gz", "/sums.txt"])
def test_a_truncated_download_is_an_error(server: DownloadServer, tmp_path: Path, path: str) -> None:
    release = server.publish({"pulumi": b"cli"})
    server.truncated.add(path)
    with pytest.raises(SourceFailed, match=path):
        fetch(release, tmp_path, "pulumi")
    assert not (tmp_path / "pulumi").exists()


def test_a_program_missing_from_the_archive_is_an_error(server: DownloadServer, tmp_path: Path) -> None:
    release = server.publish({"pulumi": b"cli"})
    with golden.raises(SourceFailed, "tool.tar.gz", "helper", "host"):
        fetch(release, tmp_path, "pulumi", "host", "helper")


def test_an_invalid_archive_is_an_error(server: DownloadServer, tmp_path: Path) -> None:
    release = server.publish({"pulumi": b"cli"}, checksum=hashlib.sha256(b"<html>").hexdigest())
    server.files["/tool.tar.gz"] = b"<html>"
    with golden.raises(SourceFailed, "tool.tar.gz"):
        fetch(release, tmp_path, "pulumi")


def test_an_unresponsive_server_times_out_quickly(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setattr(download, "CONNECT_TIMEOUT", 0.3)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        url = f"http://127.0.0.1:{silent.getsockname()[1]}"
        started = time.monotonic()
        with golden.raises(SourceFailed, f"{url}/sums", "timed out"):
            fetch(download.Release(f"{url}/tool.tar.gz", f"{url}/sums"), tmp_path, "pulumi")
        assert time.monotonic() - started < 3


def test_an_architecture_without_a_release_is_an_error(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(download.platform, "machine", lambda: "riscv64")
    with golden.raises(SourceFailed, "riscv64"):
        download.machine({"x86_64": "x64"})


def test_an_archive_without_published_sums_is_checked_against_the_pinned_one(
    server: DownloadServer, tmp_path: Path
) -> None:
    url = server.publish({"docker/docker": b"cli"}).archive
    with pytest.raises(SourceFailed, match="ab" * 32):
        fetch(download.Release(url, sha256="ab" * 32), tmp_path, "docker")
    assert not (tmp_path / "docker").exists()
    fetch(download.Release(url, sha256=hashlib.sha256(server.files["/tool.tar.gz"]).hexdigest()), tmp_path, "docker")
    assert (tmp_path / "docker").read_bytes() == b"cli"


@pytest.mark.parametrize("path", ["/tool.tar.gz", "/sums.txt"])
def test_a_temporary_failure_is_retried(server: DownloadServer, tmp_path: Path, path: str) -> None:
    release = server.publish({"pulumi": b"cli"})
    server.errors[path] = [503, 429]
    fetch(release, tmp_path, "pulumi")
    assert (tmp_path / "pulumi").read_bytes() == b"cli"


def test_a_403_response_is_not_retried(server: DownloadServer, tmp_path: Path) -> None:
    release = server.publish({"pulumi": b"cli"})
    server.errors["/sums.txt"] = [403]
    with pytest.raises(SourceFailed, match="Forbidden"):
        fetch(release, tmp_path, "pulumi")
