"""Docker cannot change a volume's options, so the repository's volume is named after all of them."""

from proxmox_swarm.compose.compose import read_stack
from proxmox_swarm.swarm.data import mounts
from proxmox_swarm.toolchain import docker_cli
from tests.unit.stacks.backup_node import FOLDER

NFS = {"BACKUP_MOUNT_TYPE": "nfs", "BACKUP_MOUNT_DEVICE": ":/swarm", "BACKUP_MOUNT_OPTIONS": "addr=10.0.0.1"}


def mounted(env):
    spec = read_stack("backup", FOLDER.parent / "compose.yaml", {"BACKUP_REPOSITORY": "r", **env}, docker_cli.program())
    return {mount.target: mount.source for mount in mounts.of_service(spec.service_specs["backup_volumes"])}


def test_other_options_give_another_volume_and_none_give_the_released_one():
    changes = ({}, {"BACKUP_MOUNT_DEVICE": ":/other"}, {"BACKUP_MOUNT_OPTIONS": "addr=10.0.0.2"})
    assert len({mounted(NFS | change)["/repository"] for change in changes}) == 3
    assert mounted({}) == {"/repository": "backup_repository_none", "/host": "/"}
