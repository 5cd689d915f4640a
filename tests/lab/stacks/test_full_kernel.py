"""Features that need `make up KERNEL=full`: the routing mesh with a virtual IP and firewall, service VIPs, NFS, CephFS.

The kernel's nfsd serves files to a folder on every node (os.mounts) and to a stack's volume. Later tests use Ceph.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from proxmox_swarm.lab.vm import image as kernel_image
from tests.lab import ceph, debian
from tests.lab.project import ADDRESS, VM_ID, Project
from tests.lab.support import applied_steps, until

pytestmark = pytest.mark.long

KERNEL = "full"
NODES = MANAGER, WORKER = "docker-app-1", "docker-infra-1"
#: The gateway of the nodes' network, which is the source address of the tests' requests.
OUTSIDE = "192.168.4.1"
VIRTUAL_IP = "192.168.4.20"
#: A routing mesh port, a host port, and a routing mesh port that the firewall blocks.
MESHED, HOST, CLOSED = 8080, 8081, 8082
MESH = """
x-server: &server
  image: busybox:1.37.0
  command: httpd -f -p 80 -h /www
  hostname: "{{.Node.Hostname}}"
  configs: [{source: who, target: /www/cgi-bin/who, mode: 0555}]
services:
  mesh:
    <<: *server
    ports: ["8080:80", "8082:80"]
    deploy: {placement: {constraints: [node.hostname == docker-infra-1]}}
  host:
    <<: *server
    ports: [{target: 80, published: 8081, mode: host}]
    deploy: {mode: global}
  names:
    <<: *server
    deploy: {replicas: 2, endpoint_mode: dnsrr}
configs:
  who:
    content: |
      #!/bin/sh
      echo
      echo $$(hostname) $$REMOTE_ADDR
"""
OPEN: dict[str, Any] = {
    "cluster": {"virtualIp": {"address": VIRTUAL_IP, "port": MESHED}},
    "os": {"firewall": {"allow": [{"ports": [MESHED, HOST]}]}},
}
#: The page that every node serves over an encrypted overlay network.
CANARY = "the words that nobody on the way may read"
SECRET = {
    "services": {
        "page": {
            "image": "busybox:1.37.0",
            "command": ["sh", "-c", f"mkdir /www; echo {CANARY} > /www/index.html; exec httpd -f -p 80 -h /www"],
            "deploy": {"mode": "global", "endpoint_mode": "dnsrr"},
            "networks": ["secret"],
        }
    },
    "networks": {"secret": {"driver_opts": {"encrypted": ""}}},
}
#: The lab's engine is one release below the minimum that the product requires for a CVE. Their traffic is the same.
PATCH_ENGINE_VERSION = (
    "systemctl stop docker.socket docker; sed -i 's/29\\.8\\.1/29.8.2/g' /usr/sbin/dockerd; systemctl start docker"
)
#: Counts the ESP packets between the nodes, and the packets that contain the canary in plaintext.
CAPTURE_PACKETS = f"""
import os, socket
wire = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.ntohs(3))
wire.settimeout(1)
seen = []
os.mkdir("/root/listening")
while os.path.exists("/root/listening"):
    try:
        seen.append(wire.recv(2000))
    except TimeoutError:
        pass
encrypted = [frame for frame in seen if frame[12:14] == bytes([8, 0]) and frame[23] == 50]
print(len(encrypted), sum(b"{CANARY}" in frame for frame in seen), file=open("/root/seen", "w"))
"""
#: On the worker's data disk, because nfsd cannot export overlayfs, which a lab node uses as its root.
DISK = "/var/lib/data"
MEDIA, PHOTOS = f"{DISK}/media", f"{DISK}/family photos 100%"
SERVER = f"""
set -e
mkdir -p {MEDIA} '{PHOTOS}'
echo '{DISK} *(rw,no_root_squash,no_subtree_check,fsid=0)' > /etc/exports
printf '[nfsd]\\nvers3=n\\ngrace-time=10\\nlease-time=10\\n' > /etc/nfs.conf.d/lab.conf
systemctl start nfs-server
"""
MOUNTS = [{"source": f"{ADDRESS[WORKER]}:/media", "path": "/mnt/media", "type": "nfs4"}]
OPTIONS = {"type": "nfs4", "o": f"addr={ADDRESS[WORKER]},nfsvers=4.2", "device": ":/family photos 100%"}
SHARED = {
    "services": {
        "writer": {
            "image": "busybox:1.37.0",
            "command": ["sh", "-c", "while date > /shared/$$(hostname); do sleep 1; done"],
            "hostname": "{{.Node.Hostname}}",
            "volumes": ["/mnt/shared:/shared"],
            "deploy": {"mode": "global", "endpoint_mode": "dnsrr"},
        }
    }
}
FILES = {
    "services": {
        "writer": {
            "image": "busybox:1.37.0",
            "command": ["sh", "-c", "while date | tee /media/$$(hostname) > /photos/$$(hostname); do sleep 1; done"],
            "hostname": "{{.Node.Hostname}}",
            "volumes": ["/mnt/media:/media", "photos:/photos"],
            "deploy": {"mode": "global", "endpoint_mode": "dnsrr"},
        }
    },
    "volumes": {"photos": {"driver_opts": OPTIONS}},
}


@pytest.fixture(scope="module")
def stack(swarm: Project) -> Project:
    (swarm.project / "mesh.yaml").write_text(MESH)
    swarm.declare(**OPEN, stacks={"mesh": {"file": "mesh.yaml"}})
    swarm.make("up")
    return swarm


def request_page(swarm: Project, address: str, port: int) -> list[str]:
    """Return the node that responded and the client address that it saw."""
    url = f"http://{address}:{port}/cgi-bin/who"
    got = swarm.exec("curl", "--silent", "--fail", "--max-time", "5", url, check=False)
    return got.stdout.replace("[::ffff:", "").replace("]", "").split()


def inside(swarm: Project, node: str, service: str, command: str) -> str:
    """Run a command in the service's container on a node, and return its output."""
    container = f"$(docker ps --quiet --filter label=com.docker.swarm.service.name=mesh_{service} | head -n 1)"
    return swarm.ssh(ADDRESS[node], f"docker exec {container} {command}")


def test_the_routing_mesh_serves_a_single_task_on_every_address(stack: Project) -> None:
    until(
        lambda: request_page(stack, VIRTUAL_IP, MESHED)[:1] == [WORKER], 60, "the page, by the virtual IP and the mesh"
    )
    assert [request_page(stack, ADDRESS[node], MESHED)[0] for node in NODES] == [WORKER, WORKER]


def test_the_firewall_also_blocks_routing_mesh_ports(stack: Project) -> None:
    request = (
        f"exec 3<>/dev/tcp/{ADDRESS[MANAGER]}/{CLOSED}; printf 'GET /cgi-bin/who HTTP/1.0\\r\\n\\r\\n' >&3; cat <&3"
    )
    assert f"\n{WORKER} " in stack.ssh(ADDRESS[MANAGER], f'bash -c "{request}"'), "the node itself gets the page"
    assert [request_page(stack, address, CLOSED) for address in (VIRTUAL_IP, ADDRESS[MANAGER], ADDRESS[WORKER])] == [
        [],
        [],
        [],
    ]


def test_a_host_port_preserves_the_client_address(stack: Project) -> None:
    assert [request_page(stack, ADDRESS[node], HOST) for node in NODES] == [[node, OUTSIDE] for node in NODES]


def test_a_service_resolves_to_one_virtual_ip_or_one_address_per_task(stack: Project) -> None:
    def addresses(name: str) -> set[str]:
        output = inside(stack, WORKER, "host", f"nslookup {name}.").partition("Name:")[2]
        return {line.split()[-1] for line in output.splitlines() if line.startswith("Address")}

    [virtual] = addresses("mesh")
    [task] = addresses("tasks.mesh")
    assert virtual != task
    assert len(addresses("names")) == 2
    output = inside(stack, MANAGER, "host", f"wget -q -O - http://{virtual}/cgi-bin/who")
    assert output.split()[0] == WORKER


def test_an_encrypted_overlay_is_encrypted_on_the_wire(stack: Project) -> None:
    for node in NODES:
        stack.ssh(ADDRESS[node], PATCH_ENGINE_VERSION)
    (stack.project / "secret.yaml").write_text(json.dumps(SECRET))
    stack.declare(**OPEN, stacks={"mesh": {"file": "mesh.yaml"}, "secret": {"file": "secret.yaml"}})
    stack.make("up")
    container = "$(docker ps --quiet --filter label=com.docker.swarm.service.name=secret_page | head -n 1)"
    listen = f"cat > /root/listen.py <<'END'\n{CAPTURE_PACKETS}\nEND\nsystemd-run --quiet python3 /root/listen.py"
    stack.ssh(ADDRESS[WORKER], listen)
    until(lambda: "listening" in stack.ssh(ADDRESS[WORKER], "ls /root"), 60, "the packet capture has started")
    request = f"""
    for address in $(docker exec {container} nslookup page. | awk '/^Address/ && !/:53/ {{print $NF}}')
    do docker exec {container} wget -q -O - http://$address/; done
    """
    assert stack.ssh(ADDRESS[MANAGER], request).count(CANARY) == 2, "its own page, and that of the other node"
    stack.ssh(ADDRESS[WORKER], "rmdir /root/listening")
    until(lambda: stack.ssh(ADDRESS[WORKER], "cat /root/seen", check=False), 60, "the captured packets")
    encrypted, readable = stack.ssh(ADDRESS[WORKER], "cat /root/seen").split()
    assert int(encrypted) > 5 and readable == "0"
    assert "proto esp" in stack.ssh(ADDRESS[WORKER], "ip xfrm state")


def test_kernel_modules_are_loaded_immediately_and_at_boot(stack: Project, tmp_path: Path) -> None:
    """The lab's nodes have no module files, so the test copies one from the image that provides their kernel."""
    folder = f"usr/lib/modules/{stack.ssh(ADDRESS[WORKER], 'uname -r').strip()}/kernel/drivers/net"
    (tmp_path / folder).mkdir(parents=True)
    dump = f"dump /{folder}/dummy.ko.xz {tmp_path / folder}/dummy.ko.xz"
    stack.run("debugfs", "-R", dump, str(kernel_image.ensure(print).root))
    stack.run("tar", "-C", str(tmp_path), "-czf", str(tmp_path / "module.tar.gz"), "usr")
    debian.extract_on_nodes(stack, tmp_path / "module.tar.gz")
    stack.on_all_nodes(lambda address: stack.ssh(address, "depmod"))
    stack.declare(os={"modules": ["dumy"]})
    assert "Module dumy not found" in stack.refused()
    stack.declare(os={"modules": ["dummy"]})
    stack.make("up")
    stack.ssh(ADDRESS[WORKER], "rmmod --force dummy")  # --force skips the check in /sys/module, which a container lacks
    drifted = stack.run("proxmox-swarm", "drift", check=False)
    assert drifted.returncode == 2 and "modules" in drifted.stdout, drifted.stdout
    assert "dummy " in stack.ssh(ADDRESS[WORKER], "/usr/lib/systemd/systemd-modules-load; cat /proc/modules")
    assert stack.steps("--refresh") == {}


@pytest.fixture(scope="module")
def nfs_swarm(swarm: Project, tmp_path_factory: pytest.TempPathFactory) -> Project:
    """The swarm with a running NFS server that no setting uses yet."""
    debian.unpack(swarm, tmp_path_factory.mktemp("packages"), "nfs-kernel-server", "nfs-common")
    swarm.ssh(ADDRESS[WORKER], SERVER)
    (swarm.project / "media.json").write_text(json.dumps(FILES))
    return swarm


def declare(swarm: Project, *, mounts: bool = True, stack: bool = True) -> None:
    change: dict[str, Any] = {"os": {"mounts": MOUNTS}} if mounts else {}
    swarm.declare(**change, **({"stacks": {"media": {"file": "media.json"}}} if stack else {}))


def are_writing(swarm: Project, *nodes: str) -> bool:
    """Return whether the containers on these nodes are writing, judged by the files on the server."""
    swarm.ssh(ADDRESS[WORKER], "touch /run/now; sleep 3")
    fresh = swarm.ssh(ADDRESS[WORKER], f"find {MEDIA} '{PHOTOS}' -type f -newer /run/now").splitlines()
    return {f"{folder}/{node}" for folder in (MEDIA, PHOTOS) for node in nodes} <= set(fresh)


def test_containers_on_every_node_write_to_the_nfs_server(nfs_swarm: Project) -> None:
    engines = {name: nfs_swarm.ssh(ADDRESS[name], "systemctl show -P MainPID docker") for name in NODES}
    declare(nfs_swarm)
    nfs_swarm.make("up")
    until(lambda: are_writing(nfs_swarm, *NODES), 60, "both nodes write files")
    for name in NODES:
        found = nfs_swarm.ssh(ADDRESS[name], "findmnt -n -o FSTYPE /mnt/media; docker volume inspect media_photos")
        assert found.split()[:2] == ["autofs", "nfs4"]
        assert json.loads(found.partition("nfs4")[2])[0]["Options"] == OPTIONS
        assert nfs_swarm.ssh(ADDRESS[name], "systemctl show -P MainPID docker") == engines[name], "no engine restarts"
    assert nfs_swarm.steps() == {}


def test_a_mount_in_use_is_removed_only_together_with_its_stack(nfs_swarm: Project) -> None:
    declare(nfs_swarm, mounts=False)
    refused = nfs_swarm.refused()
    assert "used by service media_writer" in refused and any(name in refused for name in NODES)
    declare(nfs_swarm, mounts=False, stack=False)
    steps = applied_steps(nfs_swarm.up().stdout)
    assert {step for step in steps if step.startswith("Mount")} <= {f"Mount {name}:/mnt/media" for name in NODES}
    for name in NODES:
        left = "findmnt /mnt/media; find /etc/systemd /mnt -name '*media*'; systemctl is-active docker"
        assert nfs_swarm.ssh(ADDRESS[name], left) == "active\n"
    assert nfs_swarm.steps() == {}


def test_a_node_boots_without_the_nfs_server_and_does_not_write_to_its_local_disk(nfs_swarm: Project) -> None:
    declare(nfs_swarm)
    nfs_swarm.make("up")
    manager = ADDRESS[MANAGER]
    # In this order: the nodes share a kernel, which cannot kill a process whose writes wait for the server.
    nfs_swarm.faults.crash(VM_ID[MANAGER])
    nfs_swarm.ssh(ADDRESS[WORKER], "systemctl stop nfs-server")
    nfs_swarm.power_on(VM_ID[MANAGER])
    until(lambda: nfs_swarm.ssh(manager, "systemctl is-active docker", check=False) == "active\n", 180, "the engine")
    task_errors = "docker service ps --no-trunc --format '{{.Node}} {{.Error}}' media_writer"
    until(
        lambda: f'{MANAGER} "starting container failed' in nfs_swarm.ssh(manager, task_errors, check=False),
        120,
        "an attempt",
    )
    assert nfs_swarm.ssh(manager, "docker ps --quiet") == ""
    list_under_mount = (
        "mkdir -p /run/below && mount --bind / /run/below && ls -A /run/below/mnt/media; umount /run/below"
    )
    assert nfs_swarm.ssh(manager, list_under_mount) == "", "nothing went to the node's own disk"
    nfs_swarm.ssh(ADDRESS[WORKER], "systemctl start nfs-server")
    until(lambda: are_writing(nfs_swarm, *NODES), 180, "both nodes write files without intervention")


@pytest.fixture(scope="module")
def cluster(swarm: Project, tmp_path_factory: pytest.TempPathFactory) -> Iterator[ceph.Ceph]:
    """A running Ceph cluster that no setting uses yet. The nodes have the Ceph client."""
    debian.unpack(swarm, tmp_path_factory.mktemp("client"), "ceph-common")
    with ceph.running(swarm, tmp_path_factory.mktemp("ceph")) as running:
        yield running
        # Unmount before Ceph stops: a node that waits for Ceph's servers cannot be killed.
        unmount = "systemctl stop docker.socket docker 'mnt-*.automount' 'mnt-*.mount'"
        swarm.on_all_nodes(lambda address: swarm.ssh(address, unmount))


def declare_cephfs(swarm: Project, user: str, key: str, *, stack: bool = False, **others: str) -> None:
    """Declare CephFS mounts, with the key encrypted by the Pulumi CLI. ``others`` maps folder names to monitors."""
    monitors = {"shared": ceph.MONITOR, **others}
    mounts = [
        {"source": f"{monitor}:/", "path": f"/mnt/{name}", "type": "ceph", "user": user, "secret": "cephfs_key"}
        for name, monitor in monitors.items()
    ]
    (swarm.project / "shared.json").write_text(json.dumps(SHARED))
    swarm.declare(os={"mounts": mounts}, **({"stacks": {"shared": {"file": "shared.json"}}} if stack else {}))
    swarm.pulumi("config", "set", "--stack", "lab", "--secret", "--path", "swarm:secrets.cephfs_key", key)


def test_containers_on_every_node_share_files_on_cephfs(swarm: Project, cluster: ceph.Ceph) -> None:
    key = cluster.user("swarm")
    declare_cephfs(swarm, "swarm", key, stack=True)
    swarm.make("up")
    for name in NODES:
        other = ADDRESS[next(other for other in NODES if other != name)]
        until(lambda name=name, other=other: swarm.ssh(other, f"cat /mnt/shared/{name}", check=False), 60, "its file")
        assert swarm.ssh(ADDRESS[name], "findmnt -n -o FSTYPE /mnt/shared").split() == ["autofs", "ceph"]
        assert swarm.ssh(ADDRESS[name], "stat -c %a:%U /etc/ceph/proxmox-swarm*") == "600:root\n"
    assert swarm.steps() == {}
    files = [path for path in (swarm.folder / "state").rglob("*") if path.is_file()]
    assert files and [path for path in files if key in path.read_text(errors="replace")] == []


def test_cephfs_accepts_a_new_key_refuses_a_wrong_key_and_tolerates_offline_monitors(
    swarm: Project, cluster: ceph.Ceph
) -> None:
    first, second = cluster.user("swarm"), cluster.user("other")
    declare_cephfs(swarm, "swarm", first)
    swarm.make("up")
    declare_cephfs(swarm, "swarm", second)
    refused = swarm.refused()
    assert "you may not be authorized. Correct os.mounts" in refused and second not in refused
    offline_monitor = f"{ceph.MONITOR}:7777"
    declare_cephfs(swarm, "other", second, away=offline_monitor)
    output = swarm.up().stdout
    assert applied_steps(output) == {
        f"Mount {name}:/mnt/{folder}": step
        for name in NODES
        for folder, step in (("shared", "update"), ("away", "create"))
    }
    for name in NODES:
        assert re.search(f"{name} .*{offline_monitor}:/", output)
        swarm.ssh(ADDRESS[name], "date > /mnt/shared/after")
