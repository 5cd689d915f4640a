"""The program that installs Docker, with the real apt and dpkg of Debian 13, on packages that stand in for Docker's own."""

from __future__ import annotations

import hashlib
import os
import re
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from proxmox_swarm.host.remote import docker_install
from proxmox_swarm.host.script import definitions
from proxmox_swarm.lab import image

pytestmark = pytest.mark.scenario

VERSIONS = ("29.8.20", "29.8.2", "28.5.2")
#: Runs in new namespaces on an in-memory overlay of the lab's image, so no change persists.
INSIDE = """
set -e
cd "$1"; mkdir lower over root; shift
mount -o loop,ro,noload "$1" lower; shift
mount -t tmpfs tmpfs over; mkdir over/up over/work
mount -t overlay overlay -o lowerdir=lower,upperdir=over/up,workdir=over/work root
mount -t proc proc root/proc
mkdir root/offered; mount --bind offered root/offered
chroot root sh -ec "$1"
"""
#: Removes the image's Docker. The program sees only the test repository, no systemd, and a responding engine.
PRELUDE = """
export DEBIAN_FRONTEND=noninteractive LC_ALL=C
apt-get -q -y purge docker.io docker-buildx docker-cli containerd runc >/dev/null
rm -f /etc/apt/sources.list /etc/apt/sources.list.d/*
install() {
  python3 -I -S -c '
import sys
sys.path.insert(0, "/offered")
import docker_install as program
from pathlib import Path
source = Path("/etc/apt/sources.list.d/docker.list")
program.CLOUD_INIT = Path("/none")
program.is_responding = lambda: True
program.service = lambda verb: ""
program.add_repository = lambda *_: source.write_text("deb [trusted=yes] file:/offered ./\\n")
program.main({"version": sys.argv[1] or None, "timeout": 60})
' "$1"
}
show() { dpkg-query -W -f '${Package} ${Version}\\n' docker-ce docker-ce-cli containerd.io; }
"""
ENGINE = "docker-ce 5:{0}-1~debian.13~trixie\ndocker-ce-cli 5:{0}-1~debian.13~trixie\n"
CONTAINERD = "containerd.io 2.2.0-1~debian.13~trixie\n"


def package(folder: Path, name: str, version: str, depends: str = "") -> str:
    """Build a stub package and return its index entry. The engine's package has a dockerd that prints its version."""
    tree = folder / "tree"
    (tree / "DEBIAN").mkdir(parents=True)
    control = f"Package: {name}\nVersion: {version}\nArchitecture: amd64\nMaintainer: a <a@example.org>\n"
    control += f"Depends: {depends}\n" if depends else ""
    (tree / "DEBIAN" / "control").write_text(f"{control}Description: stands in\n")
    if name == "docker-ce":
        dockerd = tree / "usr" / "bin" / "dockerd"
        dockerd.parent.mkdir(parents=True)
        dockerd.write_text(f"#!/bin/sh\necho Docker version {version.partition(':')[2].partition('-')[0]}, build x\n")
        dockerd.chmod(0o755)
    file = folder / f"{name}_{version.replace(':', '_')}.deb"
    subprocess.run(["dpkg-deb", "--build", "--root-owner-group", tree, file], check=True, capture_output=True)
    shutil.rmtree(tree)
    digest = hashlib.sha256(file.read_bytes()).hexdigest()
    return (
        f"{control}Filename: ./{file.name}\nSize: {file.stat().st_size}\nSHA256: {digest}\nDescription: stands in\n\n"
    )


@pytest.fixture(scope="module")
def repository() -> Iterator[Path]:
    folder = Path(tempfile.mkdtemp(prefix="proxmox-swarm-packages-", dir="/var/tmp"))
    packages = folder / "offered"
    packages.mkdir(mode=0o755)
    folder.chmod(0o755)
    index = package(packages, "containerd.io", "2.2.0-1~debian.13~trixie")
    for version in VERSIONS:
        full = f"5:{version}-1~debian.13~trixie"
        index += package(packages, "docker-ce", full, "docker-ce-cli, containerd.io") + package(
            packages, "docker-ce-cli", full
        )
    (packages / "Packages").write_text(index)
    (packages / "docker_install.py").write_text(definitions("docker_install"))
    yield packages
    shutil.rmtree(folder)


def on_debian(repository: Path, script: str) -> str:
    """Run a script on Debian 13 without Docker and return its output."""
    with tempfile.TemporaryDirectory(dir=repository.parent) as work:
        (Path(work) / "offered").symlink_to(repository)
        source = image.ensure(lambda _: None).path
        done = subprocess.run(
            ["unshare", "--mount", "--pid", "--fork", "sh", "-c", INSIDE, "sh", work, str(source), PRELUDE + script],
            capture_output=True,
            text=True,
            check=False,
            timeout=300,
            env={"PATH": os.environ["PATH"] + ":/usr/sbin:/sbin"},
        )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def test_the_requested_docker_version_is_installed_and_held(repository: Path) -> None:
    output = on_debian(repository, "install 29.8.2; show; apt-mark showhold; apt-get -q -y upgrade >/dev/null; show")
    held = "containerd.io\ndocker-ce\ndocker-ce-cli\n"
    assert output == f"{CONTAINERD}{ENGINE.format('29.8.2')}{held}{CONTAINERD}{ENGINE.format('29.8.2')}"


def test_an_interrupted_install_is_repeated_with_the_newly_requested_version(repository: Path) -> None:
    script = f"install ''; show; touch {docker_install.UNFINISHED}; install 28.5.2; show; apt-mark showhold | wc -l"
    output = on_debian(repository, script)
    assert output == f"{CONTAINERD}{ENGINE.format('29.8.20')}{CONTAINERD}{ENGINE.format('28.5.2')}3\n"


def test_packages_left_unpacked_by_an_interrupted_install_are_configured(repository: Path) -> None:
    script = (
        "dpkg --unpack /offered/docker-ce-cli_5_29.8.2-1~debian.13~trixie.deb >/dev/null; "
        f"mkdir -p {docker_install.UNFINISHED.parent}; touch {docker_install.UNFINISHED}; install 29.8.2; show; "
        f"ls {docker_install.UNFINISHED.parent}"
    )
    assert on_debian(repository, script) == f"{CONTAINERD}{ENGINE.format('29.8.2')}"


def test_an_unavailable_version_installs_nothing(repository: Path) -> None:
    output = on_debian(repository, "install 29.8.3 2>&1 || true; show 2>&1 || true")
    assert re.search(r"docker-ce 29\.8\.3 .*debian trixie", output) and "29.8.20, 29.8.2, 28.5.2" in output
    assert "no packages found matching docker-ce" in output


def test_a_purge_keeps_a_package_that_another_one_needs(repository: Path) -> None:
    def purge(*names: str) -> str:
        call = f"import docker_install; docker_install.packages.find().purge({list(names)})"
        return f'(cd /offered; python3 -B -S -c "{call}"); show 2>/dev/null | cut -d " " -f 1'

    output = on_debian(
        repository, f"install 29.8.2; {purge('containerd.io')}; echo then; {purge('docker-ce', 'containerd.io')}"
    )
    assert output.split() == ["containerd.io", "docker-ce", "docker-ce-cli", "then", "docker-ce-cli"]
