"""The download of the stock image, and the signed repositories as apt reads them."""

import functools
import hashlib
import os
import subprocess
import threading
from http.server import HTTPServer, SimpleHTTPRequestHandler

import pytest
import yaml

from proxmox_swarm.lab import prerequisites
from proxmox_swarm.lab.image.build import BuildError
from proxmox_swarm.lab.qemu import repository, stock_image
from proxmox_swarm.lab.qemu.tools import run

pytestmark = pytest.mark.vms


@pytest.fixture(scope="module", autouse=True)
def _programs():
    prerequisites.install(print, prerequisites.FOR_REAL_VMS)


@pytest.fixture
def served(tmp_path):
    folder = tmp_path / "served"
    folder.mkdir()
    with HTTPServer(("127.0.0.1", 0), functools.partial(SimpleHTTPRequestHandler, directory=folder)) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield folder, f"http://127.0.0.1:{server.server_port}"
        server.shutdown()


def publish(folder, digest):
    (folder / "SHA512SUMS").write_text(f"{'0' * 128}  other.qcow2\n{digest}  {stock_image.NAME}\n")


def test_the_published_image_becomes_a_raw_disk(served, tmp_path):
    folder, url = served
    content = os.urandom(1 << 16)
    (tmp_path / "disk").write_bytes(content)
    run("qemu-img", "convert", "-f", "raw", "-O", "qcow2", tmp_path / "disk", folder / stock_image.NAME)
    publish(folder, hashlib.sha512((folder / stock_image.NAME).read_bytes()).hexdigest())
    stock_image.download(url, tmp_path / "scratch", tmp_path / "image")
    assert (tmp_path / "image").read_bytes() == content


def test_an_image_with_another_digest_is_refused(served, tmp_path):
    folder, url = served
    (folder / stock_image.NAME).write_text("cut short")
    publish(folder, "a" * 128)
    with pytest.raises(BuildError, match="SHA-512"):
        stock_image.download(url, tmp_path / "scratch", tmp_path / "image")
    assert not (tmp_path / "image").exists()


def test_apt_accepts_a_rebuilt_repository_with_the_first_key_but_not_a_changed_one(served, tmp_path):
    folder, url = served
    tree, archive, secret = tmp_path / "tree", folder / "debian", tmp_path / "secret"
    for directory in (tree / "DEBIAN", archive / "pool", tmp_path / "apt/lists/partial", tmp_path / "sources"):
        directory.mkdir(parents=True)
    (tree / "DEBIAN/control").write_text("Package: sample\nVersion: 1\nArchitecture: all\nDescription: a\n")
    run("dpkg-deb", "--nocheck", "--build", tree, archive / "pool/sample.deb")
    (folder / repository.KEY).write_text(repository.sign([], secret))
    [file] = yaml.safe_load(repository.Repository(folder, url).vendor_data())["write_files"]
    (tmp_path / "sources/lab.sources").write_text(file["content"])
    release = repository.index(archive, "main")
    repository.sign([release], secret)
    assert secret.stat().st_mode & 0o777 == 0o600

    def update():
        settings = {
            "Dir::Etc": tmp_path / "apt", "Dir::Etc::sourceparts": tmp_path / "sources", "Dir::State": tmp_path / "apt",
            "Dir::Cache": tmp_path / "apt", "APT::Sandbox::User": "root", "APT::Architecture": "amd64",
        }  # fmt: skip
        (tmp_path / "apt.conf").write_text("".join(f'{name} "{value}";\n' for name, value in settings.items()))
        environment = {"PATH": os.environ["PATH"], "APT_CONFIG": str(tmp_path / "apt.conf")}
        return subprocess.run(["apt-get", "update"], env=environment, capture_output=True, text=True, check=False)

    signed = release.with_name("InRelease")
    original = signed.read_text()
    signed.write_text(original.replace("Components: main", "Components: main contrib"))
    assert update().returncode != 0
    signed.write_text(original)
    accepted = update()
    assert accepted.returncode == 0, accepted.stderr
    [listed] = (tmp_path / "apt/lists").glob("*Packages")
    assert "Package: sample" in listed.read_text()
