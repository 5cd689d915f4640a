"""Files that outlive a node, on three of them: a power cut, a split network, a rebuild, a disk that is lost.

A service writes, and has each line on the disks before it says so. The nodes themselves are asked what is there.
"""

from __future__ import annotations

import re
import time
from collections.abc import Iterable
from pathlib import Path

import pytest

from proxmox_swarm.host.features.glusterfs import identity
from tests.lab import debian
from tests.lab.project import ADDRESS, MANAGERS, VM_ID, Project
from tests.lab.support import Site, taken, until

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
#: What mounts on demand needs autofs of the kernel, which some that are made for containers lack: there a loop mounts.
BY_A_LOOP = """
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


def equip(swarm: Project, packages: Path, names: Iterable[str]) -> None:
    """GlusterFS on these nodes, without the many starts of Python for copies in other places."""
    addresses = [ADDRESS[name] for name in names]
    debian.spread(swarm, packages, addresses)
    script = "rm -f /usr/lib/*/glusterfs/gsyncd\n" + ("" if Path("/dev/autofs").exists() else BY_A_LOOP)
    swarm.everywhere(lambda address: swarm.ssh(address, script), addresses)


@pytest.fixture(scope="module")
def swarm(site: Site, tmp_path_factory: pytest.TempPathFactory) -> Project:
    """With data disks from the start: a node that gets its first one later is drained for it."""
    project = Project(site.folder, tmp_path_factory.mktemp("declared") / "project", NODES)
    project.declare(nodes=DISKS)
    project.make("up")
    return project


@pytest.fixture(scope="module")
def packages(swarm: Project, tmp_path_factory: pytest.TempPathFactory) -> Path:
    return debian.pack(swarm, tmp_path_factory.mktemp("packages"), "glusterfs-server", "glusterfs-client")


@pytest.fixture(scope="module")
def files(swarm: Project, packages: Path) -> Project:
    equip(swarm, packages, NODES)
    (swarm.project / "wiki.yaml").write_text(WRITER)
    return swarm


def declared(swarm: Project, *, files: bool = True, stack: bool = True, **nodes: dict[str, int]) -> None:
    """With a firewall, so that it is known which ports are enough."""
    swarm.declare(
        nodes={name: {**disk, **nodes.get(name.replace("-", "_"), {})} for name, disk in DISKS.items()},
        os={"firewall": {}},
        deadlines={"drain": "10s"},
        **({"glusterfs": VOLUME} if files else {}),
        **({"stacks": {"wiki": {"file": "wiki.yaml"}}} if stack else {}),
    )


def gluster(swarm: Project, words: str, node: str = NODES[0]) -> str:
    return swarm.ssh(ADDRESS[node], f"LC_ALL=C gluster volume {words}")


def is_whole(swarm: Project, node: str = NODES[0]) -> bool:
    """Whether each copy is there, and lacks nothing."""
    told = gluster(swarm, "heal shared info", node)
    return told.count("Status: Connected") == 3 and told.count("Number of entries: 0") == 3


def lines(swarm: Project, node: str) -> list[int]:
    return [int(line) for line in swarm.ssh(ADDRESS[node], "cat /mnt/shared/wiki/log").split()]


def place(swarm: Project, asked: str) -> str:
    """The node that the service writes on."""
    tasks = until(lambda: swarm.tasks("wiki_writer", ADDRESS[asked]), 90, "a task")
    return next(iter(tasks.values()))


def test_every_node_has_the_files(files: Project) -> None:
    declared(files, stack=False)
    files.up()
    told = gluster(files, "info shared")
    assert "Number of Bricks: 1 x 3 = 3" in told and "Status: Started" in told
    assert {f"{address}:/var/lib/data/glusterfs/shared/brick" for address in STORAGE.values()} <= set(told.split())
    look = "ls /mnt/shared; findmnt -n -o FSTYPE --mountpoint /mnt/shared | tail -n 1"
    for name in NODES:
        until(lambda at=ADDRESS[name]: files.ssh(at, look) == "fuse.glusterfs\n", 30, f"the folder on {name}")
    assert files.steps() == {}
    knock = f"timeout 2 bash -c '</dev/tcp/{ADDRESS[NODES[0]]}/24007'"
    assert files.exec("bash", "-c", knock, check=False).returncode != 0, "who is no node does not reach it"


def test_a_power_cut_takes_no_line_that_was_acknowledged(files: Project) -> None:
    declared(files)
    files.make("up")  # which has the lab serve the image
    lost = place(files, NODES[0])
    survivor = next(name for name in NODES if name != lost)
    follow = "docker logs --follow $(docker ps --quiet --filter label=com.docker.swarm.service.name=wiki_writer)"
    said = files.open("ssh", f"ansible@{ADDRESS[lost]}", f"sudo sh -c '{follow}'")
    time.sleep(5)
    files.faults.crash(VM_ID[lost])
    said.kill()
    acknowledged = [int(line) for line in said.communicate()[0].split()]
    assert len(acknowledged) > 10

    # A read just after the cut can fail ("Transport endpoint is not connected"); one that keeps failing ends the test.
    more = f"grep -x {acknowledged[-1] + 11} /mnt/shared/wiki/log"
    until(lambda: files.ssh(ADDRESS[survivor], more, check=False), 120, "more lines, from another node")
    assert place(files, survivor) != lost
    assert (found := lines(files, survivor)) == [*range(1, len(found) + 1)]

    files.power_on(VM_ID[lost])
    until(lambda: is_whole(files, survivor), 90, "the copy on the node that is back")


def test_one_server_alone_neither_writes_nor_reads(files: Project) -> None:
    alone, *others = NODES
    chains = [
        f"{chain} -{side} {STORAGE[name]} -j DROP"
        for name in others
        for chain, side in (("INPUT", "s"), ("OUTPUT", "d"))
    ]
    with files.rules({ADDRESS[alone]: chains}):
        tried = "timeout 60 sh -c 'until ! echo split > /mnt/shared/split; do sleep 1; done' 2>&1"
        assert "not connected" in files.ssh(ADDRESS[alone], tried)
        files.ssh(ADDRESS[others[0]], "echo majority > /mnt/shared/split")
    until(lambda: is_whole(files), 90, "the copy of the one that was alone")
    until(
        lambda: files.ssh(ADDRESS[alone], "cat /mnt/shared/split", check=False) == "majority\n",
        60,
        "what the others wrote",
    )


def test_no_node_is_taken_down_while_another_lacks_files(files: Project) -> None:
    first, second, _ = NODES
    files.ssh(ADDRESS[first], "systemctl stop glusterd")
    declared(files, **{second.replace("-", "_"): {"cpu": 2}})
    refused = files.refused()
    assert f"on {second}" in refused and f"{STORAGE[first]}:/var/lib/data/glusterfs/shared/brick is offline" in refused
    assert files.nodes()[second]["Spec"]["Availability"] == "active"
    files.ssh(ADDRESS[first], "systemctl start glusterd")
    until(lambda: is_whole(files), 60, "whole copies")
    declared(files)
    files.up()


def test_a_copy_that_is_lost_with_its_disk_comes_from_the_others(files: Project) -> None:
    lost = NODES[2]
    files.ssh(ADDRESS[lost], "systemctl stop glusterd; rm -rf /var/lib/data/glusterfs")
    files.refresh()
    said = files.up().stdout
    assert re.search(f"{lost}: .*shared .*lost", said)
    assert taken(said) == {f"GlusterServer {lost}": "update"}
    until(lambda: is_whole(files, lost), 60, "a whole copy")
    assert files.ssh(ADDRESS[lost], "ls /var/lib/data/glusterfs/shared/brick") == "split\nwiki\n"


def test_a_node_that_is_made_anew_is_the_same_server(files: Project, packages: Path) -> None:
    anew = NODES[1]
    declared(files, **{anew.replace("-", "_"): {"generation": 2}})
    assert "glusterfs-server" in files.refused(), "the lab has no server for packages"
    equip(files, packages, [anew])
    files.up()
    assert identity(anew) in files.ssh(ADDRESS[anew], "gluster pool list")
    until(lambda: is_whole(files, anew), 60, "whole copies")
    assert files.steps() == {}


def test_without_the_setting_the_files_stay_on_the_disks(files: Project) -> None:
    declared(files, files=False, docker_app_2={"generation": 2})
    refused = files.up(check=False)
    assert refused.returncode != 0 and "used by service wiki_writer" in refused.stdout
    declared(files, files=False, stack=False, docker_app_2={"generation": 2})
    said = files.up().stdout
    assert re.search("volume shared .*stopped", said)
    left = "ls /var/lib/data/glusterfs/shared/brick; findmnt /mnt/shared; pgrep gluster"
    for name in NODES:
        assert files.ssh(ADDRESS[name], left, check=False) == "split\nwiki\n"
        assert files.ssh(ADDRESS[name], "find /etc/systemd -name 'mnt-shared.*'") == ""
    assert files.steps() == {}
