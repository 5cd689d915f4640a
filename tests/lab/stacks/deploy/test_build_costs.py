"""A built image costs what changed, on both image stores, and survives a bad link and a full disk."""

import json
import os
import re
import shlex
from contextlib import contextmanager

import pytest

from tests.lab.link import MIB, remote_project
from tests.lab.project import ADDRESS
from tests.lab.stacks.deploy.support import MANAGER, WORKERS, docker, write
from tests.lab.support import until

BUILDER, OTHER = WORKERS
NODES = [MANAGER, *WORKERS]
KEPT = "/var/cache/proxmox-swarm/builds"
COMPOSE = """\
services:
  web:
    build: {context: app, args: {NOTE: "%s"}}
    command: sleep 100000
    init: true
    deploy: {endpoint_mode: dnsrr, placement: {constraints: [node.role == worker]}, mode: global}
"""


def dockerfile(megabytes, step="true"):
    return f"""\
FROM busybox:1.37.0
RUN head -c {megabytes}000000 /dev/urandom > /dependencies
COPY assets /assets
RUN {step}
COPY app.txt /
VOLUME /assets
"""


@pytest.fixture(scope="module")
def swarm(site, tmp_path_factory):
    with remote_project(site.folder, tmp_path_factory.mktemp("costs") / "project", NODES) as project:
        project.images("busybox:1.37.0")
        project.cli("up --yes")
        yield project


def on(swarm, node, script):
    return swarm.ssh(ADDRESS[node], script).strip()


def image(swarm, stack="shop"):
    return docker(swarm, f"service inspect -f '{{{{.Spec.TaskTemplate.ContainerSpec.Image}}}}' {stack}_web")


def assert_runs(swarm, text, nodes=NODES, stack="shop"):
    name = image(swarm, stack)
    assert [docker(swarm, f"run --rm --network none {name} cat /app.txt", node) for node in nodes] == [text] * len(
        nodes
    )


def assert_nothing_is_left(swarm):
    folders = f"/run/proxmox-swarm-build-* /var/lib/docker/tmp/docker-* {KEPT}/*/contexts/*/incoming"
    script = (
        f"ls -d {folders} 2>/dev/null; pgrep -af '[p]ython3 -I -S|[b]uildx build' | cut -c-200; "
        "docker images --format '{{.Tag}}' | grep unchecked; docker ps -aqf name=proxmox-swarm-check; true"
    )
    for node in NODES:
        until(lambda node=node: not on(swarm, node, script), 90, f"`{script}` prints nothing on {node}")


@contextmanager
def cheap(swarm):
    """Assert that neither the workstation's link nor any node gets as much as 5 MiB."""

    def received():
        return [int(on(swarm, node, "cat /sys/class/net/eth0/statistics/rx_bytes")) for node in NODES]

    before = received()
    with swarm.link.counting() as traffic:
        yield
    by_node = [now - then for now, then in zip(received(), before, strict=True)]
    print(f"{traffic}; received by {NODES}: {by_node}")
    assert traffic.cluster < 5 * MIB and max(by_node) < 5 * MIB


def new_asset(swarm, name, megabytes):
    (swarm.project / "stacks/shop/app/assets" / name).write_bytes(os.urandom(megabytes * 10**6))


def use_containerd(swarm, node):
    settings = json.loads(on(swarm, node, "cat /etc/docker/daemon.json"))
    settings.pop("storage-driver", None)
    text = json.dumps({**settings, "features": {"containerd-snapshotter": True}})
    on(swarm, node, "docker ps -q | xargs -r docker kill; systemctl stop docker")
    on(swarm, node, f"echo {shlex.quote(text)} > /etc/docker/daemon.json; systemctl start docker")
    assert docker(swarm, "info -f '{{.Driver}}'", node) == "overlayfs"
    until(lambda: docker(swarm, "node ls").count("Ready") == len(NODES), 120, f"{node} is ready")


@contextmanager
def full(swarm, node, folder):
    """Leave 1 MB in a folder. The lab's nodes share one file system, which must not fill up."""
    on(swarm, node, f"mount -t tmpfs -o size=1m,mode=700 full {folder}")
    try:
        yield
    finally:
        on(swarm, node, f"umount {folder}")


def test_one_changed_line_in_a_large_image_sends_only_its_layer(swarm):
    files = {"app/Dockerfile": dockerfile(180), "app/app.txt": "1", "app/assets/small": ""}
    write(swarm, "shop", {"compose.yaml": COMPOSE % "a", **files})
    new_asset(swarm, "large", 20)
    swarm.declare(stacks={"shop": {}})
    swarm.cli("up --yes")
    swarm.link.shape()
    write(swarm, "shop", {"app/app.txt": "2"})
    with cheap(swarm):
        swarm.cli("deploy shop --yes")
    assert_runs(swarm, "2")
    assert on(swarm, BUILDER, f"stat -c %a {KEPT}") == "700"
    assert_nothing_is_left(swarm)


def test_the_same_content_in_another_stack_only_gets_a_name_and_is_removed_with_its_stack(swarm):
    write(swarm, "staging", {"compose.yaml": (COMPOSE % "b").replace("context: app", "context: ../shop/app")})
    swarm.declare(stacks={"shop": {}, "staging": {}})
    with cheap(swarm):
        swarm.cli("deploy staging --yes")
    names = f"{image(swarm)} {image(swarm, 'staging')}"
    assert len({one for node in NODES for one in docker(swarm, f"inspect -f '{{{{.Id}}}}' {names}", node).split()}) == 1
    swarm.declare(stacks={"shop": {}})
    swarm.cli("up --yes")
    assert on(swarm, BUILDER, f"ls {KEPT}") == "shop"


@pytest.mark.parametrize("fault", ["reset", "blackhole"])
def test_an_upload_survives_an_outage(swarm, fault):
    new_asset(swarm, "large", 20)
    write(swarm, "shop", {"app/Dockerfile": dockerfile(10), "app/app.txt": f"upload {fault}"})
    done = swarm.interrupted("deploy shop --yes", getattr(swarm.link, fault), when="iB/s")
    assert done.returncode == 0 and re.search(rf"{BUILDER}, [\d.]+ MiB of 19.1 MiB", done.stdout)
    assert_runs(swarm, f"upload {fault}")
    assert_nothing_is_left(swarm)


@pytest.mark.parametrize("fault", ["reset", "blackhole"])
def test_a_build_survives_an_outage_and_runs_once(swarm, fault):
    write(
        swarm, "shop", {"app/Dockerfile": dockerfile(10, f"sleep 40 && echo {fault}"), "app/app.txt": f"build {fault}"}
    )
    builds = set()

    def interrupt():
        getattr(swarm.link, fault)()
        while running := on(swarm, BUILDER, "pgrep -f '^timeout .*[b]uildx build'; sleep 2").split():
            builds.update(running)

    assert swarm.interrupted("deploy shop --yes", interrupt, when="RUN sleep 40").returncode == 0
    assert len(builds) == 1
    assert_runs(swarm, f"build {fault}")
    assert_nothing_is_left(swarm)


@pytest.mark.parametrize("fault", ["reset", "blackhole"])
def test_a_copy_survives_an_outage(swarm, fault):
    write(
        swarm, "shop", {"app/Dockerfile": dockerfile(10, f"head -c 30m /dev/urandom > /{fault}"), "app/app.txt": fault}
    )
    on(swarm, BUILDER, "tc qdisc add dev eth0 root tbf rate 30mbit burst 256k latency 100ms")
    try:
        done = swarm.interrupted("deploy shop --yes", getattr(swarm.link, fault), when="iB/s")
    finally:
        on(swarm, BUILDER, "tc qdisc del dev eth0 root")
    assert done.returncode == 0
    assert_runs(swarm, fault)
    assert_nothing_is_left(swarm)


def test_a_full_manager_gets_a_warning_and_the_image_later(swarm):
    swarm.link.shape(0, 0)
    write(swarm, "shop", {"app/Dockerfile": dockerfile(11), "app/app.txt": "spare"})
    with full(swarm, MANAGER, "/var/lib/docker/tmp"):
        assert re.search(f"warning: .*{MANAGER}.*no space left", swarm.cli("deploy shop --yes").stdout)
    assert_runs(swarm, "spare", WORKERS)
    assert not docker(swarm, f"images -q {image(swarm)}")
    swarm.cli("deploy shop --yes")
    assert_runs(swarm, "spare")


def test_a_full_node_that_runs_the_service_stops_the_deployment(swarm):
    before = image(swarm)
    write(swarm, "shop", {"app/Dockerfile": dockerfile(12), "app/app.txt": "needed"})
    with full(swarm, OTHER, "/var/lib/docker/tmp"):
        done = swarm.cli("deploy shop --yes", check=False)
    assert done.returncode and re.search(f"{OTHER}.*no space left", done.stdout + done.stderr)
    assert image(swarm) == before
    assert_nothing_is_left(swarm)


def test_another_node_builds_if_the_builder_is_full(swarm):
    write(swarm, "shop", {"app/app.txt": "elsewhere"})
    with full(swarm, BUILDER, KEPT):
        swarm.cli("deploy shop --yes")
    assert on(swarm, OTHER, f"ls {KEPT}") == "shop"
    assert_runs(swarm, "elsewhere")


@pytest.mark.parametrize("node", [OTHER, BUILDER], ids=["to containerd", "from containerd"])
def test_layers_are_not_sent_again_with_the_containerd_store(swarm, node):
    use_containerd(swarm, node)
    docker(swarm, "pull busybox:1.37.0", node)  # Its blob is compressed, unlike the one that overlay2 sends.
    write(swarm, "shop", {"app/app.txt": f"first on {node}"})
    assert "whole image" not in swarm.cli("deploy shop --yes").stdout
    write(swarm, "shop", {"app/app.txt": node})
    with cheap(swarm):
        swarm.cli("deploy shop --yes")
    assert_runs(swarm, node)
    # The copy is complete: it can be exported, and be the source for a node that has none of its layers.
    assert int(on(swarm, OTHER, f"docker save {image(swarm)} | wc -c")) > 32 * 10**6
    assert_nothing_is_left(swarm)


def test_an_image_that_containerd_cannot_unpack_does_not_count_as_present(swarm):
    write(swarm, "shop", {"app/Dockerfile": dockerfile(13), "app/app.txt": "unpacked"})
    before = docker(swarm, "images -q localhost:0/shop", OTHER).split()
    with full(swarm, OTHER, "/var/lib/containerd/io.containerd.snapshotter.v1.overlayfs/snapshots"):
        assert swarm.cli("deploy shop --yes", check=False).returncode
    assert set(docker(swarm, "images -q localhost:0/shop", OTHER).split()) <= set(before)
    swarm.cli("deploy shop --yes")
    assert_runs(swarm, "unpacked")
