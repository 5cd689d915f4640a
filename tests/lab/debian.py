"""Provide the lab's nodes with Debian packages that their image lacks."""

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
    """Download the .deb files of the packages and their dependencies."""
    listed = swarm.ssh(ADDRESS[swarm.names[0]], "grep -v ^Status: /var/lib/dpkg/status").split("\n\n")
    return Packages(folder, print).fetch(names, (), {text: text for text in listed if text.strip()})


def unpack(swarm: Project, folder: Path, *names: str) -> None:
    """Extract the packages on every node. Installing them would take minutes on an emulated CPU."""
    extract_on_nodes(swarm, pack(swarm, folder, *names))


def pack(swarm: Project, folder: Path, *names: str) -> Path:
    """Create one archive with the files of the packages and their dependencies."""
    tree = folder / "tree"
    for archive in archives(swarm, folder, *names):
        subprocess.run(["dpkg-deb", "--extract", archive, tree], check=True)
    packed = folder / "tree.tar.gz"
    subprocess.run(["tar", "-C", tree, "-I", "gzip -1", "-cf", packed, "."], check=True)
    return packed


def extract_on_nodes(swarm: Project, packed: Path, addresses: Iterable[str] | None = None) -> None:
    """Extract an archive on the nodes at ``addresses`` (default: all nodes)."""
    extract = f"sudo tar -xz --keep-directory-symlink -C / < {packed}"
    swarm.on_all_nodes(lambda address: swarm.exec("sh", "-c", f"ssh ansible@{address} {extract}"), addresses)
    swarm.on_all_nodes(lambda address: swarm.ssh(address, "ldconfig; systemctl daemon-reload"), addresses)


@contextmanager
def serve_packages(swarm: Project, folder: Path, *names: str) -> Iterator[None]:
    """Serve the packages and their dependencies as the nodes' only APT repository."""
    found = archives(swarm, folder, *names)
    repository = folder / "archives"
    index = [
        f"{control([file]).popitem()[1].strip()}\nFilename: ./{file.name}\nSize: {file.stat().st_size}\n"
        f"SHA256: {subprocess.run(['sha256sum', file], capture_output=True, text=True, check=True).stdout.split()[0]}\n"
        for file in found
    ]
    (repository / "Packages").write_text("\n".join(index))
    server = swarm.open("python3", "-m", "http.server", "--bind", GATEWAY, "--directory", str(repository), str(PORT))
    source = f"deb [trusted=yes] http://{GATEWAY}:{PORT} ./"
    swarm.on_all_nodes(
        lambda address: swarm.ssh(address, f"rm -f /etc/apt/sources.list.d/*; echo '{source}' > /etc/apt/sources.list")
    )
    try:
        yield
    finally:
        server.terminate()
        server.wait()
