"""Managers that are bare hosts: the virtual IP, a backup, a lost quorum, and a restore on a reinstalled host."""

from __future__ import annotations

import pytest

from tests.lab.support import until

pytestmark = pytest.mark.scenario

ADDRESS = {"anton": "192.168.4.101", "berta": "192.168.4.102"}
VIRTUAL = "192.168.4.120"


def declare(fleet, *names, **sections):
    nodes = {name: fleet.entry(name, role="manager") for name in names}
    fleet.declare(nodes=nodes, guards={"evenManagers": True, "fewerManagers": True}, **sections)


def configs(fleet, name):
    return fleet.ssh(name, "docker config ls --format {{.Name}}").split()


def test_a_host_holds_the_virtual_ip_with_its_own_prefix(fleet):
    fleet.add(ADDRESS)
    declare(fleet, *ADDRESS, cluster={"virtualIp": {"address": VIRTUAL}})
    fleet.command("up", "--yes")
    until(
        lambda: any(f"{VIRTUAL}/24" in fleet.ssh(name, "ip -4 address") for name in ADDRESS),
        30,
        "a node has the virtual IP",
    )


def test_commands_and_hooks_need_no_proxmox(fleet):
    declare(fleet, *ADDRESS, cluster={"virtualIp": {"address": VIRTUAL}, "hooks": {"afterJoin": "touch /run/joined"}})
    fleet.command("up", "--yes")
    assert [fleet.ssh(name, "ls /run/joined") for name in ADDRESS] == ["/run/joined\n"] * 2
    for words in (("repair",), ("unlock",), ("rebalance", "--dry-run"), ("drift",)):
        fleet.command(*words)
    for words in (("start", "berta"), ("forget-host", "berta")):
        refused = fleet.command(*words, check=False)
        assert refused.returncode != 0 and "berta" in refused.stderr and "Traceback" not in refused.stderr


def test_a_lost_quorum_is_recovered_once_the_other_host_is_confirmed_off(fleet, tmp_path):
    fleet.ssh("anton", "echo kept | docker config create mark -")
    fleet.hosts.stop("berta", cut=True)
    recover = ("recover", "--yes", "--to", str(tmp_path / "survivor.backup"))
    until(lambda: "Leader" not in fleet.ssh("anton", "docker node ls", check=False), 90, "the quorum is lost")
    refused = fleet.command(*recover, check=False)
    assert refused.returncode != 0 and "--confirm-others-offline" in refused.stderr
    fleet.command(*recover, "--confirm-others-offline")
    assert "mark" in configs(fleet, "anton")

    declare(fleet, "anton")
    fleet.command("up", "--yes")
    assert list(fleet.nodes("anton")) == ["anton"]


def test_a_backup_is_restored_on_a_reinstalled_host_with_a_new_key(fleet, tmp_path):
    backup = str(tmp_path / "swarm.backup")
    fleet.command("backup", "--to", backup)
    swarm_id = fleet.ssh("anton", "docker info -f {{.Swarm.Cluster.ID}}")
    fleet.hosts.remove("anton")
    fleet.add({"anton": ADDRESS["anton"]})
    declare(fleet, "anton")
    fleet.command("restore", backup, "--yes")
    fleet.command("up", "--yes")
    assert fleet.ssh("anton", "docker info -f {{.Swarm.Cluster.ID}}") == swarm_id
    assert "mark" in configs(fleet, "anton")
    fleet.command("status")
