"""Images written straight into a registry's storage: the registry serves them as if they had been pushed."""

from __future__ import annotations

import hashlib
import io
import re
import shutil
import socket
import subprocess
import tarfile
import time
from collections.abc import Iterator, Mapping
from pathlib import Path

import pytest
import requests

from proxmox_swarm.lab import registry
from proxmox_swarm.lab.image.cache import ImageError
from proxmox_swarm.lab.prerequisites import search_path
from proxmox_swarm.lab.registry import declaration, shelf
from proxmox_swarm.lab.registry.packages import Packages

DECLARED = """
from:
packages: [tool]
users: {somebody: 7}
directories: {/var/lib/tool: somebody}
links: {/usr/bin/tool: [other]}
entrypoint: [tool]
env: {HOW: well}
ports: ['80']
healthcheck: {test: [CMD, tool], interval: 2}
"""


def package(folder: Path, name: str, files: Mapping[str, str]) -> Path:
    """A Debian package."""
    root = folder / name
    for path, text in {"DEBIAN/control": f"Package: {name}\nVersion: 1\nArchitecture: all\n", **files}.items():
        (root / path).parent.mkdir(parents=True, exist_ok=True)
        (root / path).write_text(text)
    (root / "DEBIAN/control").write_text(
        f"Package: {name}\nVersion: 1\nArchitecture: all\nMaintainer: nobody\nDescription: none\n"
    )
    subprocess.run(["dpkg-deb", "--build", str(root)], check=True, capture_output=True)
    return folder / f"{name}.deb"


@pytest.fixture
def storage(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A registry's storage with ``some/tool:1`` in it, built from one package."""
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.setattr(declaration, "FOLDER", tmp_path / "images")
    folder = tmp_path / "images" / "some" / "tool"
    (folder / "files" / "etc").mkdir(parents=True)
    (folder / "files" / "etc" / "tool.conf").write_text("ours")
    (folder / "image.yaml").write_text(DECLARED)
    files = {
        "usr/bin/tool": "runs",
        "lib/tool.so": "library",
        "usr/share/doc/tool/x": "read",
        "etc/tool.conf": "theirs",
    }
    deb = package(tmp_path, "tool", files)
    monkeypatch.setattr(Packages, "fetch", lambda *_: [deb])
    messages: list[str] = []
    assert registry.ensure(["some/tool:1", "nosuch:1"], tmp_path / "storage", messages.append) == ["nosuch:1"]
    assert messages and "some/tool" in messages[-1]
    return tmp_path / "storage"


@pytest.fixture
def address(storage: Path, tmp_path: Path) -> Iterator[str]:
    """A registry with that storage."""
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    config = tmp_path / "registry.yml"
    config.write_text(
        f"version: 0.1\nstorage: {{filesystem: {{rootdirectory: '{storage}'}}}}\nhttp: {{addr: '127.0.0.1:{port}'}}\n"
    )
    with subprocess.Popen(
        ["docker-registry", "serve", str(config)], env={"PATH": search_path()}, stderr=subprocess.DEVNULL
    ) as process:
        try:
            for _ in range(200):
                try:
                    requests.get(f"http://127.0.0.1:{port}/v2/", timeout=5)
                    break
                except requests.ConnectionError:
                    time.sleep(0.05)
            yield f"http://127.0.0.1:{port}/v2"
        finally:
            process.terminate()


def blob(address: str, descriptor: Mapping[str, object]) -> bytes:
    """Fetch a blob of ``some/tool``, and verify its digest and size."""
    content = requests.get(f"{address}/some/tool/blobs/{descriptor['digest']}", timeout=10).content
    assert descriptor["digest"] == f"sha256:{hashlib.sha256(content).hexdigest()}"
    assert descriptor["size"] == len(content)
    return content


def test_a_client_gets_the_image_by_its_tag(address: str) -> None:
    accepted = {"Accept": "application/vnd.oci.image.manifest.v1+json"}
    answer = requests.get(f"{address}/some/tool/manifests/1", headers=accepted, timeout=10)
    assert answer.headers["Content-Type"] == accepted["Accept"]
    assert answer.headers["Docker-Content-Digest"] == f"sha256:{hashlib.sha256(answer.content).hexdigest()}"
    by_digest = f"{address}/some/tool/manifests/{answer.headers['Docker-Content-Digest']}"
    assert requests.get(by_digest, headers=accepted, timeout=10).content == answer.content
    assert requests.get(f"{address}/some/tool/tags/list", timeout=10).json()["tags"] == ["1"]

    manifest = answer.json()
    config = requests.models.complexjson.loads(blob(address, manifest["config"]))
    assert config["config"]["Entrypoint"] == ["tool"]
    assert "HOW=well" in config["config"]["Env"]
    assert config["config"]["ExposedPorts"] == {"80/tcp": {}}
    assert config["config"]["Healthcheck"]["Interval"] == 2 * 10**9

    (layer,) = manifest["layers"]
    content = blob(address, layer)
    assert config["rootfs"]["diff_ids"] == [f"sha256:{hashlib.sha256(content).hexdigest()}"]
    with tarfile.open(fileobj=io.BytesIO(content)) as archive:
        entries = {entry.name: entry for entry in archive}
        texts = {name: archive.extractfile(entry).read().decode() for name, entry in entries.items() if entry.isreg()}  # type: ignore[union-attr]
    assert texts["usr/bin/tool"] == "runs"
    assert texts["usr/lib/tool.so"] == "library"  # /lib is a link to it
    assert texts["etc/tool.conf"] == "ours"  # overrides the package's file
    assert "somebody:x:7:7" in texts["etc/passwd"]
    assert "Package: tool\n" in texts["var/lib/dpkg/status"]
    assert not [name for name in entries if name.startswith("usr/share/doc")]
    assert entries["var/lib/tool"].uid == 7
    assert entries["usr/bin/other"].linkname == "/usr/bin/tool"


def test_a_stored_image_is_not_built_again(storage: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(shelf, "build", lambda *_: pytest.fail("built again"))
    before = {path: path.stat().st_mtime_ns for path in storage.rglob("*")}
    assert registry.ensure(["some/tool:1"], storage, pytest.fail) == []
    assert {path: path.stat().st_mtime_ns for path in storage.rglob("*")} == before


def test_image_blobs_are_hard_linked(storage: Path, tmp_path: Path) -> None:
    data = [path for path in storage.rglob("data") if path.is_file()]
    assert len(data) == 3
    assert all(path.stat().st_nlink == 2 for path in data)


@pytest.mark.parametrize("absent", ["ld-linux", "libc.so", None])
def test_an_image_needs_the_loader_and_libraries_of_its_programs(tmp_path, monkeypatch, absent):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.setattr(declaration, "FOLDER", tmp_path / "images")
    folder = tmp_path / "images" / "tool"
    needed = re.findall(r"/\S+", subprocess.check_output(["ldd", "/usr/bin/true"], text=True))
    for path in ["/usr/bin/true", *needed]:
        if not absent or absent not in path:
            copy = folder / "files" / path.lstrip("/")
            copy.parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(path, copy)
    (folder / "image.yaml").write_text("from:\n")
    if absent is None:
        assert registry.ensure(["tool"], tmp_path / "storage", print) == []
        return
    for _ in range(2):  # the failed image is not cached
        with pytest.raises(ImageError) as raised:
            registry.ensure(["tool"], tmp_path / "storage", print)
        assert "/usr/bin/true" in str(raised.value)
        assert absent in str(raised.value)
