"""Packages of Debian's that nodes lack, inside the lab."""

from __future__ import annotations

import subprocess
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path

from proxmox_swarm.lab.network import GATEWAY
from proxmox_swarm.lab.registry.packages import Packages, control
from tests.lab.project import ADDRESS, Project

PORT = 8099


def archives(swarm: Project, folder: Path, *names: str) -> list[Path]:
    """The .deb files of these packages and of what they need."""
    listed = swarm.ssh(ADDRESS[swarm.names[0]], "grep -v ^Status: /var/lib/dpkg/status").split("\n\n")
    return Packages(folder, print).fetch(names, (), {text: text for text in listed if text.strip()})


def unpack(swarm: Project, folder: Path, *names: str) -> None:
    """The files of these packages on every node, for one whose emulated processor would take minutes to install them."""
    spread(swarm, pack(swarm, folder, *names))


def pack(swarm: Project, folder: Path, *names: str) -> Path:
    """All files of these packages, and of what they need, in one archive."""
    tree = folder / "tree"
    for archive in archives(swarm, folder, *names):
        subprocess.run(["dpkg-deb", "--extract", archive, tree], check=True)
    packed = folder / "tree.tar.gz"
    subprocess.run(["tar", "-C", tree, "-I", "gzip -1", "-cf", packed, "."], check=True)
    return packed


def spread(swarm: Project, packed: Path, addresses: Iterable[str] | None = None) -> None:
    """Unpack them on every node, or on some."""
    into = f"sudo tar -xz --keep-directory-symlink -C / < {packed}"
    swarm.everywhere(lambda address: swarm.exec("sh", "-c", f"ssh ansible@{address} {into}"), addresses)
    swarm.everywhere(lambda address: swarm.ssh(address, "ldconfig; systemctl daemon-reload"), addresses)


@contextmanager
def offered(swarm: Project, folder: Path, *names: str) -> Iterator[None]:
    """A repository with these packages and what they need, the only one that the nodes know meanwhile."""
    found = archives(swarm, folder, *names)
    place = folder / "archives"
    index = [
        f"{control([file]).popitem()[1].strip()}\nFilename: ./{file.name}\nSize: {file.stat().st_size}\n"
        f"SHA256: {subprocess.run(['sha256sum', file], capture_output=True, text=True, check=True).stdout.split()[0]}\n"
        for file in found
    ]
    (place / "Packages").write_text("\n".join(index))
    server = swarm.open("python3", "-m", "http.server", "--bind", GATEWAY, "--directory", str(place), str(PORT))
    source = f"deb [trusted=yes] http://{GATEWAY}:{PORT} ./"
    swarm.everywhere(
        lambda address: swarm.ssh(address, f"rm -f /etc/apt/sources.list.d/*; echo '{source}' > /etc/apt/sources.list")
    )
    try:
        yield
    finally:
        server.terminate()
        server.wait()
