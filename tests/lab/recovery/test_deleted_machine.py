"""A manually deleted VM is recreated with the same id, and must be configured as a new machine."""

from __future__ import annotations

from pathlib import Path

from tests.lab.project import ADDRESS, VM_ID, Project
from tests.lab.support import LabShell, assert_healthy

MANAGER, WORKER = NODES = ("docker-app-1", "docker-infra-1")
INSPECT_NODE = """
cat /var/lib/data/kept /root/before /root/after /proc/sys/net/core/somaxconn
iptables-save | grep -o -m 1 PROXMOX-SWARM
"""


def test_one_up_recreates_a_deleted_vm_with_its_data_disk_settings_firewall_and_hooks(
    site: LabShell, tmp_path: Path
) -> None:
    swarm = Project(site.folder, tmp_path / "project", NODES)
    swarm.declare(
        nodes={
            WORKER: {"hooks": {"beforeJoin": "echo before > /root/before", "afterJoin": "echo after > /root/after"}}
        },
        os={"firewall": {}, "sysctl": {"net.core.somaxconn": 8192}},
    )
    swarm.make("up")
    swarm.ssh(ADDRESS[WORKER], "echo kept > /var/lib/data/kept && sync /var/lib/data/kept")
    swarm.destroy_machine(VM_ID[WORKER])

    swarm.up("--refresh")

    found = swarm.ssh(ADDRESS[WORKER], INSPECT_NODE, check=False).split()
    assert found == ["kept", "before", "after", "8192", "PROXMOX-SWARM"]
    assert_healthy(swarm, managers=1)
    assert swarm.steps("--refresh") == {}
