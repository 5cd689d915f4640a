"""A GlusterFS volume on three nodes survives a power cut, a network partition, a rebuild and a lost disk.

A service syncs each line to disk before it acknowledges it. The tests read the files directly on the nodes.
"""

from __future__ import annotations

import re
import time
from collections.abc import Iterable
from pathlib import Path

import pytest

from proxmox_swarm.host.features.glusterfs import identity
from tests.lab import debian
from tests.lab.factory import ClusterFactory
from tests.lab.project import ADDRESS, MANAGERS, VM_ID, Project
from tests.lab.support import applied_steps, until

pytestmark = pytest.mark.long

NODES = MANAGERS
VOLUME = {"shared": {"nodes": [*NODES], "path": "/mnt/shared"}}
DISKS = {name: {"data": 5} for name in NODES}
STORAGE = {name: ADDRESS[name].replace(".4.", ".12.") for name in NODES}
WRITER = """
services:
  writer:
    image: busybox:1.37.0
    command:
      - sh
      - -c
      - |
        touch /data/log
        n=$$(wc -l < /data/log)
        while n=$$((n + 1)); echo $$n | dd oflag=append conv=notrunc,fsync of=/data/log 2> /dev/null && echo $$n
        do usleep 50000; done
    volumes: [/mnt/shared/wiki:/data]
    deploy: {endpoint_mode: dnsrr, restart_policy: {delay: 1s}}
"""
#: Automounts need autofs, which some kernels for containers lack. On those, a loop mounts the volume instead.
MOUNT_LOOP = """
cat > /etc/systemd/system/mounts-shared.service <<'UNIT'
[Service]
ExecStart=/bin/sh -c 'while sleep 1; do mountpoint -q /mnt/shared || /usr/bin/systemctl start mnt-shared.mount; done'
[Install]
WantedBy=multi-user.target
UNIT
cat > /usr/local/sbin/systemctl <<'SHIM'
#!/bin/sh
case "$*" in
"is-enabled mnt-shared.automount") exit 0 ;;
"enable mnt-shared.automount") exec /usr/bin/systemctl enable mounts-shared.service ;;
"start mnt-shared.automount") exec /usr/bin/systemctl start mounts-shared.service ;;
stop*mnt-shared.automount*) /usr/bin/systemctl disable --now mounts-shared.service ;;
esac
exec /usr/bin/systemctl "$@"
SHIM
chmod 755 /usr/local/sbin/systemctl
"""


def install_glusterfs(swarm: Project, packages: Path, names: Iterable[str]) -> None:
    """Install GlusterFS on these nodes, without the geo-replication helper, which starts Python many times."""
    addresses = [ADDRESS[name] for name in names]
    debian.extract_on_nodes(swarm, packages, addresses)
    script = "rm -f /usr/lib/*/glusterfs/gsyncd\n" + ("" if Path("/dev/autofs").exists() else MOUNT_LOOP)
    swarm.on_all_nodes(lambda address: swarm.ssh(address, script), addresses)


@pytest.fixture(scope="module")
def swarm(clusters: ClusterFactory) -> Project:
    """Nodes that have data disks from the start, because adding the first data disk later drains a node."""
    return clusters.up(NODES, nodes=DISKS)


@pytest.fixture(scope="module")
def packages(swarm: Project, tmp_path_factory: pytest.TempPathFactory) -> Path:
    return debian.pack(swarm, tmp_path_factory.mktemp("packages"), "glusterfs-server", "glusterfs-client")


@pytest.fixture(scope="module")
def gluster_swarm(swarm: Project, packages: Path) -> Project:
    install_glusterfs(swarm, packages, NODES)
    (swarm.project / "wiki.yaml").write_text(WRITER)
    return swarm


def declare(swarm: Project, *, files: bool = True, stack: bool = True, **nodes: dict[str, int]) -> None:
    """Write the settings with the firewall enabled, to verify that the opened ports are sufficient."""
    swarm.declare(
        nodes={name: {**disk, **nodes.get(name.replace("-", "_"), {})} for name, disk in DISKS.items()},
        os={"firewall": {}},
        deadlines={"drain": "10s"},
        **({"glusterfs": VOLUME} if files else {}),
        **({"stacks": {"wiki": {"file": "wiki.yaml"}}} if stack else {}),
    )


def gluster(swarm: Project, words: str, node: str = NODES[0]) -> str:
    return swarm.ssh(ADDRESS[node], f"LC_ALL=C gluster volume {words}")


def is_healed(swarm: Project, node: str = NODES[0]) -> bool:
    """Return whether all bricks are connected and have no entries to heal."""
    info = gluster(swarm, "heal shared info", node)
    return info.count("Status: Connected") == 3 and info.count("Number of entries: 0") == 3


def lines(swarm: Project, node: str) -> list[int]:
    return [int(line) for line in swarm.ssh(ADDRESS[node], "cat /mnt/shared/wiki/log").split()]


def writer_node(swarm: Project, manager: str) -> str:
    """The node that the service writes on."""
    tasks = until(lambda: swarm.tasks("wiki_writer", ADDRESS[manager]), 90, "a task")
    return next(iter(tasks.values()))


def test_the_volume_is_replicated_and_mounted_on_every_node(gluster_swarm: Project) -> None:
    declare(gluster_swarm, stack=False)
    gluster_swarm.up()
    info = gluster(gluster_swarm, "info shared")
    assert "Number of Bricks: 1 x 3 = 3" in info and "Status: Started" in info
    assert {f"{address}:/var/lib/data/glusterfs/shared/brick" for address in STORAGE.values()} <= set(info.split())
    check_mount = "ls /mnt/shared; findmnt -n -o FSTYPE --mountpoint /mnt/shared | tail -n 1"
    for name in NODES:
        until(
            lambda at=ADDRESS[name]: gluster_swarm.ssh(at, check_mount) == "fuse.glusterfs\n",
            30,
            f"the folder on {name}",
        )
    assert gluster_swarm.steps() == {}
    connect = f"timeout 2 bash -c '</dev/tcp/{ADDRESS[NODES[0]]}/24007'"
    assert gluster_swarm.exec("bash", "-c", connect, check=False).returncode != 0, "only nodes can connect"


def test_a_power_cut_loses_no_acknowledged_write(gluster_swarm: Project) -> None:
    declare(gluster_swarm)
    gluster_swarm.make("up")  # also adds the image to the lab's registry
    lost = writer_node(gluster_swarm, NODES[0])
    survivor = next(name for name in NODES if name != lost)
    follow = "docker logs --follow $(docker ps --quiet --filter label=com.docker.swarm.service.name=wiki_writer)"
    log_process = gluster_swarm.open("ssh", f"ansible@{ADDRESS[lost]}", f"sudo sh -c '{follow}'")
    time.sleep(5)
    gluster_swarm.faults.crash(VM_ID[lost])
    log_process.kill()
    acknowledged = [int(line) for line in log_process.communicate()[0].split()]
    assert len(acknowledged) > 10

    # A read just after the cut can fail ("Transport endpoint is not connected"); one that keeps failing ends the test.
    more = f"grep -x {acknowledged[-1] + 11} /mnt/shared/wiki/log"
    until(lambda: gluster_swarm.ssh(ADDRESS[survivor], more, check=False), 120, "more lines, from another node")
    assert writer_node(gluster_swarm, survivor) != lost
    assert (found := lines(gluster_swarm, survivor)) == [*range(1, len(found) + 1)]

    gluster_swarm.power_on(VM_ID[lost])
    until(lambda: is_healed(gluster_swarm, survivor), 90, "the copy on the node that is back")


def test_an_isolated_server_cannot_write_and_heals_after_the_partition(gluster_swarm: Project) -> None:
    isolated, *others = NODES
    chains = [
        f"{chain} -{side} {STORAGE[name]} -j DROP"
        for name in others
        for chain, side in (("INPUT", "s"), ("OUTPUT", "d"))
    ]
    with gluster_swarm.rules({ADDRESS[isolated]: chains}):
        write_until_error = "timeout 60 sh -c 'until ! echo split > /mnt/shared/split; do sleep 1; done' 2>&1"
        assert "not connected" in gluster_swarm.ssh(ADDRESS[isolated], write_until_error)
        gluster_swarm.ssh(ADDRESS[others[0]], "echo majority > /mnt/shared/split")
    until(lambda: is_healed(gluster_swarm), 90, "the isolated node's copy is healed")
    until(
        lambda: gluster_swarm.ssh(ADDRESS[isolated], "cat /mnt/shared/split", check=False) == "majority\n",
        60,
        "the data from the other nodes",
    )


def test_no_node_is_restarted_while_another_brick_is_offline(gluster_swarm: Project) -> None:
    first, second, _ = NODES
    gluster_swarm.ssh(ADDRESS[first], "systemctl stop glusterd")
    declare(gluster_swarm, **{second.replace("-", "_"): {"cpu": 2}})
    refused = gluster_swarm.refused()
    assert f"on {second}" in refused and f"{STORAGE[first]}:/var/lib/data/glusterfs/shared/brick is offline" in refused
    assert gluster_swarm.nodes()[second]["Spec"]["Availability"] == "active"
    gluster_swarm.ssh(ADDRESS[first], "systemctl start glusterd")
    until(lambda: is_healed(gluster_swarm), 60, "complete copies")
    declare(gluster_swarm)
    gluster_swarm.up()


def test_a_lost_brick_is_healed_from_the_other_servers(gluster_swarm: Project) -> None:
    lost = NODES[2]
    gluster_swarm.ssh(ADDRESS[lost], "systemctl stop glusterd; rm -rf /var/lib/data/glusterfs")
    gluster_swarm.refresh()
    output = gluster_swarm.up().stdout
    assert re.search(f"{lost}: .*shared .*lost", output)
    assert applied_steps(output) == {f"GlusterServer {lost}": "update"}
    until(lambda: is_healed(gluster_swarm, lost), 60, "a complete copy")
    assert gluster_swarm.ssh(ADDRESS[lost], "ls /var/lib/data/glusterfs/shared/brick") == "split\nwiki\n"


def test_a_rebuilt_node_keeps_its_server_identity(gluster_swarm: Project, packages: Path) -> None:
    rebuilt = NODES[1]
    declare(gluster_swarm, **{rebuilt.replace("-", "_"): {"generation": 2}})
    assert "glusterfs-server" in gluster_swarm.refused(), "the lab has no package repository"
    install_glusterfs(gluster_swarm, packages, [rebuilt])
    gluster_swarm.up()
    assert identity(rebuilt) in gluster_swarm.ssh(ADDRESS[rebuilt], "gluster pool list")
    until(lambda: is_healed(gluster_swarm, rebuilt), 60, "complete copies")
    assert gluster_swarm.steps() == {}


def test_removing_the_setting_keeps_the_files_on_the_disks(gluster_swarm: Project) -> None:
    declare(gluster_swarm, files=False, docker_app_2={"generation": 2})
    refused = gluster_swarm.up(check=False)
    assert refused.returncode != 0 and "used by service wiki_writer" in refused.stdout
    declare(gluster_swarm, files=False, stack=False, docker_app_2={"generation": 2})
    output = gluster_swarm.up().stdout
    assert re.search("volume shared .*stopped", output)
    left = "ls /var/lib/data/glusterfs/shared/brick; findmnt /mnt/shared; pgrep gluster"
    for name in NODES:
        assert gluster_swarm.ssh(ADDRESS[name], left, check=False) == "split\nwiki\n"
        assert gluster_swarm.ssh(ADDRESS[name], "find /etc/systemd -name 'mnt-shared.*'") == ""
    assert gluster_swarm.steps() == {}
