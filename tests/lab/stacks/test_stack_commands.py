"""`stacks down`, `stacks up` and `stacks restart`; pulling through a registry mirror; and pruning unused images."""

from __future__ import annotations

import json

import pytest

from tests.lab.factory import ClusterFactory
from tests.lab.project import ADDRESS, Project
from tests.lab.support import ALL_NODES

MANAGER, WORKER = "docker-app-1", "swarmpit-mgmt"
MIRROR = f"http://{ADDRESS[WORKER]}:5000"
LAB_REGISTRY = "http://192.168.2.20:5000"

SLEEPER = {"image": "busybox:1.37.0", "command": ["sleep", "infinity"], "stop_grace_period": "1s"}
DATA = {
    "services": {
        "db": {
            **SLEEPER,
            "volumes": ["kept:/kept"],
            "deploy": {"endpoint_mode": "dnsrr", "placement": {"constraints": [f"node.hostname == {WORKER}"]}},
        }
    },
    "volumes": {"kept": {}},
}
WEB = {"services": {"page": {**SLEEPER, "deploy": {"endpoint_mode": "dnsrr", "mode": "global"}}}}

#: Writes an archive of two old images. The lab's own images have no creation time.
OLD_IMAGES = """
import hashlib, io, json, sys, tarfile
with tarfile.open(fileobj=sys.stdout.buffer, mode="w|") as archive:
    def add(name, content):
        entry = tarfile.TarInfo(name)
        entry.size = len(content)
        archive.addfile(entry, io.BytesIO(content))
    layer = bytes(10240)
    files = {"type": "layers", "diff_ids": ["sha256:" + hashlib.sha256(layer).hexdigest()]}
    add("layer.tar", layer)
    names = ("used", "unused")
    for name in names:
        made = {"created": "2020-01-01T00:00:00Z", "author": name}
        add(name + ".json", json.dumps({"architecture": "amd64", "os": "linux", "rootfs": files, **made}).encode())
    listed = [{"Config": name + ".json", "RepoTags": [name + ":1"], "Layers": ["layer.tar"]} for name in names]
    add("manifest.json", json.dumps(listed).encode())
"""


@pytest.fixture(scope="module")
def stacks(clusters: ClusterFactory) -> Project:
    """A manager and a worker. The worker has a database volume and runs a mirror of the lab's registry."""
    swarm = clusters.project()
    for name, content in (("data", DATA), ("web", WEB)):
        (swarm.project / f"{name}.json").write_text(json.dumps(content))
    others = dict.fromkeys(name for name in ALL_NODES if name not in (MANAGER, WORKER))
    swarm.declare(
        nodes={**others, WORKER: {"labels": {"mirror.data": "true"}}},
        docker={"daemon": {"registry-mirrors": [MIRROR, LAB_REGISTRY]}},
        os={"sysctl": {"net.core.somaxconn": 8192}},
        secrets={"docker_hub_token": {"generate": 1}},
        stacks={
            "mirror": {"env": {"MIRROR_OF": LAB_REGISTRY}},
            "data": {"file": "data.json", "after": ["mirror"]},
            "web": {"file": "web.json", "after": ["data"]},
        },
    )
    swarm.make("up")
    return swarm


def services(swarm: Project) -> set[str]:
    return set(swarm.ssh(ADDRESS[MANAGER], "docker service ls --format '{{.Name}}'").split())


def images(swarm: Project) -> set[str]:
    template = "{{.Repository}}:{{.Tag}}"
    return set(swarm.ssh(ADDRESS[WORKER], f"docker image ls --format '{template}'").split())


def volumes(swarm: Project) -> set[str]:
    return set(swarm.ssh(ADDRESS[WORKER], "docker volume ls --quiet").split())


def test_nodes_pull_through_the_mirror(stacks: Project) -> None:
    """The mirror's own image is not cached, because it was pulled before the mirror ran."""
    catalog = json.loads(stacks.exec("curl", "-fsS", f"{MIRROR}/v2/_catalog").stdout)
    assert catalog == {"repositories": ["library/busybox"]}


def test_kernel_parameters_are_as_declared(stacks: Project) -> None:
    assert stacks.ssh(ADDRESS[WORKER], "cat /proc/sys/net/core/somaxconn").strip() == "8192"
    stacks.ssh(ADDRESS[WORKER], "echo 4096 > /proc/sys/net/core/somaxconn && systemctl restart systemd-sysctl")
    assert stacks.ssh(ADDRESS[WORKER], "cat /proc/sys/net/core/somaxconn").strip() == "8192", (
        "the value is applied at boot"
    )


def test_images_that_no_container_uses_are_removed(stacks: Project) -> None:
    assert stacks.ssh(ADDRESS[WORKER], "systemctl is-active proxmox-swarm-prune.timer").strip() == "active"
    stacks.ssh(
        ADDRESS[WORKER], f"python3 - <<'END' | docker load\n{OLD_IMAGES}\nEND\ndocker create --name stopped used:1 x"
    )
    before = images(stacks)
    stacks.ssh(ADDRESS[WORKER], "systemctl start proxmox-swarm-prune.service")
    assert before - images(stacks) == {"unused:1"}


def test_stacks_down_removes_in_reverse_order_and_stacks_up_keeps_the_volume_data(stacks: Project) -> None:
    members = stacks.members()
    stacks.ssh(ADDRESS[WORKER], "docker exec $(docker ps --quiet --filter name=data_db) touch /kept/here")
    output = stacks.exec("proxmox-swarm", "stacks", "down").stdout
    order = [output.index(f"removed   service {name}") for name in ("web_page", "data_db", "mirror_mirror")]
    assert order == sorted(order), output
    assert services(stacks) == set()
    assert {"data_kept", "mirror_data"} <= volumes(stacks)
    assert stacks.members() == members
    assert set(stacks.steps().values()) == {"create"}, "any other `up` brings them back, and does nothing else"

    output = stacks.exec("proxmox-swarm", "stacks", "up", "web").stdout
    assert "including mirror, data:" in output
    assert services(stacks) == {"mirror_mirror", "data_db", "web_page"}
    stacks.ssh(ADDRESS[WORKER], "docker exec $(docker ps --quiet --filter name=data_db) test -e /kept/here")
    assert stacks.members() == members


def test_stacks_restart_replaces_every_task_and_causes_no_drift(stacks: Project) -> None:
    before = {name: stacks.tasks(name, ADDRESS[MANAGER]) for name in services(stacks)}
    output = stacks.exec("proxmox-swarm", "stacks", "restart").stdout
    order = [output.index(text) for text in ("mirror_mirror: 1 of 1", "data_db: 1 of 1", "web_page: 2 of 2")]
    assert order == sorted(order), output
    for name, tasks in before.items():
        now = stacks.tasks(name, ADDRESS[MANAGER])
        assert now and not now.keys() & tasks.keys()
    stacks.pulumi("refresh", "--yes", "--skip-preview", "--stack", "lab", "--expect-no-changes")
    assert stacks.steps() == {}


def test_stacks_down_removes_volumes_on_request(stacks: Project) -> None:
    output = stacks.exec("proxmox-swarm", "stacks", "down", "--volumes", "data").stdout
    assert "including web:" in output
    assert services(stacks) == {"mirror_mirror"}
    remaining = volumes(stacks)
    assert "mirror_data" in remaining and "data_kept" not in remaining
