"""VMs with file-based disks, as on a single-disk host or a NAS. Disk names, formats and resizing differ there."""

from __future__ import annotations

import pytest

from tests.lab.factory import ClusterFactory
from tests.lab.project import ADDRESS, VM_ID, Project
from tests.lab.support import LabShell, until

MANAGER, WORKER = NODES = ("docker-app-1", "docker-infra-1")
FILE_STORAGE = {"hosts": {"pve01": {"datastore": "local"}}}


@pytest.fixture(scope="module")
def swarm(site: LabShell, clusters: ClusterFactory) -> Project:
    """Both nodes, with all their disks on ``local``."""
    project = clusters.project(NODES)
    site.run("lab", "up")
    project.allow("local", "images", "import", "iso", "snippets")
    project.declare(proxmox=FILE_STORAGE)
    project.make("up")
    return project


#: XFS instead of the default ext4: growing a mounted ext4 requires CAP_SYS_RESOURCE, which a lab may lack.
AS_XFS = """
systemctl stop docker.socket docker && systemctl stop var-lib-data.mount
mkfs.xfs -q -f -m uuid=$(ls /dev/disk/by-uuid) /dev/disk/by-id/*drive-scsi1
systemctl start docker.socket docker && mountpoint -q /var/lib/data
"""


def _size(swarm: Project) -> int:
    """Return the size of the worker's data disk in GiB."""
    return int(swarm.ssh(ADDRESS[WORKER], "blockdev --getsize64 $(findmnt -no SOURCE /var/lib/data)")) >> 30


def test_the_created_disks_match_the_declaration(swarm: Project) -> None:
    assert swarm.steps() == {}
    assert _size(swarm) == 50


def test_a_data_disk_grows_while_its_node_runs(swarm: Project) -> None:
    swarm.ssh(ADDRESS[WORKER], AS_XFS)
    engine = swarm.ssh(ADDRESS[WORKER], "systemctl show -p InvocationID docker")
    swarm.declare(proxmox=FILE_STORAGE, nodes={WORKER: {"data": 55}})
    swarm.make("up")
    assert _size(swarm) == 55
    assert swarm.ssh(ADDRESS[WORKER], "systemctl show -p InvocationID docker") == engine


def test_a_data_disk_grows_while_its_node_is_off(swarm: Project) -> None:
    swarm.declare(proxmox=FILE_STORAGE, nodes={WORKER: {"data": 60}})
    swarm.power_off(VM_ID[WORKER])
    until(lambda: swarm.machines()[WORKER] == "stopped", 60, f"{WORKER} off")
    swarm.make("up")
    assert _size(swarm) == 60
    assert swarm.steps() == {}
