"""The shipped stack `seaweedfs`: S3 authentication, a file that survives a server crash, and the repair afterwards."""

import re

import pytest

from tests.lab.project import ADDRESS, VM_ID
from tests.lab.support import ALL_NODES, until

pytestmark = pytest.mark.scenario

MANAGER, SERVERS = "docker-app-1", ALL_NODES[3:6]
STATUS = "-o /dev/null -w '%{http_code}'"


@pytest.fixture(scope="module")
def swarm(clusters):
    return clusters.up(
        [MANAGER, *SERVERS],
        overlays={"objects": {}},
        secrets={"seaweedfs_s3_key": {"generate": 1}},
        stacks={"seaweedfs": {}},
    )


def running(swarm, names):
    machines = swarm.machines()
    return [name for name in names if machines[name] == "running"]


def gateway(swarm):
    """Return a node with an S3 task, if any. The swarm still lists the task of a crashed node as running."""
    return min(running(swarm, swarm.tasks("seaweedfs_s3", ADDRESS[MANAGER]).values()), default=MANAGER)


def shell(swarm, *commands):
    """The output of commands in `weed shell`, started as docs/stacks.md says."""
    weed = """docker exec -i $(docker ps -qf name=seaweedfs_server) sh -c 'timeout 40 weed shell -master "$MASTERS"'"""
    script = "\n".join([f"{weed} <<'END'", *commands, "END"])
    return swarm.ssh(ADDRESS[running(swarm, SERVERS)[0]], script, check=False)


def registered(swarm):
    """The volume servers that the leading master knows."""
    return set(re.findall(r"DataNode (\S+):8080", shell(swarm, "volume.list")))


def s3(swarm, path, options="", key="$(cat /run/secrets/seaweedfs_s3_key)"):
    """A signed request from a container on the overlay."""
    curl = f"curl -s -m 20 --aws-sigv4 aws:amz:us-east-1:s3 -u admin:{key} {options} http://localhost:8333/{path}"
    script = f"docker exec -i $(docker ps -qf name=seaweedfs_s3) sh <<'END'\n{curl}\nEND"
    return swarm.ssh(ADDRESS[gateway(swarm)], script, check=False)


def holders(swarm):
    """The running servers that have the test's text on their data disks."""
    search = "grep -ls 'kept twice' /var/lib/data/seaweedfs/*.dat"
    return [name for name in running(swarm, SERVERS) if swarm.ssh(ADDRESS[name], search, check=False)]


def test_every_server_registers_on_the_storage_network(swarm):
    assert sorted(swarm.tasks("seaweedfs_server", ADDRESS[MANAGER]).values()) == SERVERS
    until(lambda: registered(swarm) == {"192.168.12.40", "192.168.12.41", "192.168.12.42"}, 60, "three volume servers")


def test_a_file_is_stored_on_two_servers(swarm):
    assert s3(swarm, "bucket", f"-X PUT {STATUS}") == "200"
    assert s3(swarm, "bucket/file", f"-X PUT -H 'Content-Type: image/png' -d 'kept twice' {STATUS}") == "200"
    until(lambda: s3(swarm, "bucket/file") == "kept twice", 30, "the file")
    assert len(holders(swarm)) == 2


def test_a_wrong_key_is_refused(swarm):
    assert s3(swarm, "bucket/file", STATUS, key="wrong") == "403"


def test_a_second_up_changes_nothing(swarm):
    assert swarm.steps("--refresh") == {}


def test_the_file_survives_a_server_crash(swarm):
    lost = next(name for name in holders(swarm) if name != gateway(swarm))
    swarm.faults.crash(VM_ID[lost])
    # A new process has nothing in its cache.
    swarm.ssh(ADDRESS[gateway(swarm)], "docker kill $(docker ps -qf name=seaweedfs_s3)")
    until(lambda: s3(swarm, "bucket/file") == "kept twice", 240, "the file")


def test_the_documented_repair_restores_the_second_copy(swarm):
    assert len(holders(swarm)) == 1
    until(lambda: len(registered(swarm)) == 2, 180, "two volume servers")
    output = shell(swarm, "lock", "volume.fix.replication -apply", "unlock")
    assert len(holders(swarm)) == 2, output
