"""A Ceph cluster in the lab's network: one monitor, one in-memory OSD and one CephFS.

Debian's binaries run in a chroot, at this machine's speed even if the nodes are slow.
"""

from __future__ import annotations

import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from proxmox_swarm.lab.network import GATEWAY
from proxmox_swarm.lab.registry.packages import Packages
from tests.lab.project import Project
from tests.lab.support import until

MONITOR = GATEWAY
PACKAGES = ("ceph-mon", "ceph-osd", "ceph-mds", "ceph-common", "base-files", "coreutils", "dash")
FSID = "0b1e7a52-5f0c-4b8e-9a52-6d6f1c2d3e4f"
DATA = "/srv"
CONFIG = f"""
[global]
fsid = {FSID}
mon_host = {MONITOR}
public_addr = {MONITOR}
osd_pool_default_size = 1
osd_pool_default_min_size = 1
osd_pool_default_pg_num = 8
osd_crush_chooseleaf_type = 0
osd_objectstore = memstore
mon_data = {DATA}/mon
osd_data = {DATA}/osd
mds_data = {DATA}/mds
run_dir = {DATA}
log_to_file = false
log_to_stderr = true
"""
MONITOR_SETUP = f"""
set -e
mkdir -p {DATA}/mon {DATA}/osd {DATA}/mds
keys=/etc/ceph/ceph.client.admin.keyring
ceph-authtool --create-keyring $keys --gen-key --name mon. --cap mon 'allow *'
ceph-authtool $keys --gen-key --name client.admin --cap mon 'allow *' --cap osd 'allow *' --cap mds 'allow *'
monmaptool --create --fsid {FSID} --addv a '[v2:{MONITOR}:3300,v1:{MONITOR}:6789]' {DATA}/map
ceph-mon --mkfs --id a --monmap {DATA}/map --keyring $keys
"""
STORAGE_SETUP = f"""
set -e
ceph auth get-or-create osd.0 mon 'allow profile osd' osd 'allow *' --out-file {DATA}/osd/keyring
ceph auth get-or-create mds.a mon 'allow profile mds' osd 'allow *' mds 'allow *' --out-file {DATA}/mds/keyring
ceph osd new {FSID} 0
ceph-osd --mkfs --id 0 --osd-uuid {FSID}
ceph osd pool create meta
ceph osd pool create data
ceph fs new cephfs meta data
"""


class Ceph:
    """A Ceph cluster that runs in the chroot ``tree``."""

    def __init__(self, swarm: Project, tree: Path) -> None:
        self._swarm = swarm
        self._tree = str(tree)
        self._servers: list[subprocess.Popen[str]] = []

    def script(self, text: str) -> str:
        """Run a shell script in the chroot, and return its output."""
        return self._swarm.exec("chroot", self._tree, "sh", "-c", text).stdout

    def start(self, kind: str, name: str) -> None:
        """Start a server, and log its output to the file ``/<kind>``."""
        command = f"exec ceph-{kind} --foreground --id {name} > /{kind} 2>&1"
        self._servers.append(self._swarm.open("chroot", self._tree, "sh", "-c", command))

    def stop(self) -> None:
        """Kill all servers. Their files are no longer needed, so a clean shutdown is unnecessary."""
        for server in self._servers:
            server.kill()
            server.wait()

    def user(self, name: str) -> str:
        """Create a user who can read and write all files, and return the user's key."""
        self.script(f"ceph fs authorize cephfs client.{name} / rw")
        return self.script(f"ceph auth get-key client.{name}").strip()


@contextmanager
def running(swarm: Project, folder: Path) -> Iterator[Ceph]:
    """Run a Ceph cluster for the duration of the block."""
    tree = folder / "tree"
    for archive in Packages(folder, print).fetch(PACKAGES, (), {}):
        subprocess.run(["dpkg-deb", "--extract", archive, tree], check=True)
    (tree / "etc/ceph/ceph.conf").write_text(CONFIG)
    (tree / "dev").mkdir(exist_ok=True)
    for device, minor in (("null", 3), ("urandom", 9)):
        subprocess.run(["mknod", "-m", "666", tree / "dev" / device, "c", "1", str(minor)], check=True)
    ceph = Ceph(swarm, tree)
    ceph.script(MONITOR_SETUP)
    ceph.start("mon", "a")
    try:
        ceph.script(STORAGE_SETUP)
        ceph.start("osd", "0")
        ceph.start("mds", "a")
        until(lambda: "up:active" in ceph.script("ceph mds stat"), 60, "CephFS")
        yield ceph
    finally:
        ceph.stop()
        shutil.rmtree(tree)  # half a gigabyte, which pytest would keep
