"""Changing ``docker.version`` upgrades the engines of a swarm one at a time, while a service keeps running."""

from __future__ import annotations

import re
import subprocess
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.lab.project import ADDRESS, MANAGERS, Project
from tests.lab.stream import Stream
from tests.lab.support import assert_healthy, kill, pending, until

pytestmark = pytest.mark.long

WORKER = "swarmpit-mgmt"
NODES = (*MANAGERS, WORKER)
#: The versions of the packages that this module builds. The third does not start.
FIRST, SECOND, BROKEN, THIRD = "29.8.1", "29.9.0", "29.9.1", "29.9.2"
PACKAGES = (Path(__file__).parent / "docker_packages.py").read_text()
PACKAGE_VERSION = "5:{}-1~debian.13~trixie"
#: Replaces the distribution's packages with Docker's, as on a node created from an image without Docker.
INSTALL = f"""
export DEBIAN_FRONTEND=noninteractive
rm -f /etc/apt/sources.list /etc/apt/sources.list.d/*
echo "deb [trusted=yes] http://{ADDRESS[WORKER]}:8099 ./" > /etc/apt/sources.list.d/docker.list
echo 'Acquire::http::Proxy::{ADDRESS[WORKER]} "DIRECT";' > /etc/apt/apt.conf.d/99-direct
apt-get -q update
apt-get -q -y install docker-ce={PACKAGE_VERSION.format(FIRST)} docker-ce-cli={PACKAGE_VERSION.format(FIRST)} containerd.io
apt-mark hold docker-ce docker-ce-cli containerd.io
"""
REPLICAS = 3
#: Runs on a node and repeatedly prints the number of the service's processes. It works while the engine is down.
COUNT = r"""
import glob, time
def command(path):
    try:
        return open(path).read()
    except OSError:
        return ""
while True:
    print(sum(command(path) == "/usr/bin/sleep\0infinity\0" for path in glob.glob("/proc/[0-9]*/cmdline")))
    time.sleep(0.3)
"""


def versions(swarm: Project) -> dict[str, str]:
    """Return each engine's version, without the distribution suffix of the repackaged binary."""
    found: dict[str, str] = {}
    command = "docker version --format '{{.Server.Version}}'"
    swarm.on_all_nodes(
        lambda address: found.update({address: swarm.ssh(address, command, check=False).partition("+")[0].strip()})
    )
    return {name: found[ADDRESS[name]] for name in NODES}


def start_order(swarm: Project) -> list[str]:
    """The nodes in the order in which their engines were started."""
    found: dict[str, int] = {}
    command = "systemctl show --value --property=ActiveEnterTimestampMonotonic docker"
    swarm.on_all_nodes(lambda address: found.update({address: int(swarm.ssh(address, command))}))
    return sorted(NODES, key=lambda name: found[ADDRESS[name]])


def leader(swarm: Project) -> str:
    return next(row[0] for row in swarm.summary() if row[3] == "Leader")


@contextmanager
def watch_task_count(swarm: Project) -> Iterator[list[int]]:
    """Sample the number of running tasks, by counting their processes, for the duration of the block."""
    samples: list[int] = []
    stopped = threading.Event()
    counts: dict[str, int] = {}

    def count_on(name: str) -> Stream:
        command = ("ssh", f"ansible@{ADDRESS[name]}", f"sudo -n python3 -S -u - <<'END'\n{COUNT}\nEND")

        def connect() -> subprocess.Popen[str]:
            if name in counts:
                counts[name] = 0  # the connection was lost, so the last count is stale
            return swarm.open(*command)

        return Stream(connect, lambda line: counts.update({name: int(line)}), pause=0.3)

    def sample() -> None:
        while not stopped.wait(0.3):
            if len(counts) == len(NODES):
                samples.append(sum(counts.values()))

    streams = [count_on(name) for name in NODES]
    thread = threading.Thread(target=sample)
    thread.start()
    try:
        until(lambda: samples, 60, "the first sample")
        yield samples
    finally:
        stopped.set()
        thread.join()
        for stream in streams:
            stream.stop()


def declare(swarm: Project, version: str) -> None:
    swarm.declare(docker={"version": version}, deadlines={"boot": "60s"})


def test_a_distribution_engine_is_not_upgraded_and_a_warning_suggests_a_rebuild(swarm: Project) -> None:
    before, installed = start_order(swarm), versions(swarm)
    declare(swarm, SECOND)
    output = swarm.make("up").stdout
    warnings = re.findall(
        rf"warning: (.*): engine {installed[WORKER]} is from docker\.io .* rebuild .* without Docker", output
    )
    assert [sorted(names.split(", ")) for names in warnings] == [sorted(NODES)], output
    assert versions(swarm) == installed and start_order(swarm) == before
    swarm.up("--expect-no-changes")


@pytest.fixture(scope="module")
def docker_ce_swarm(swarm: Project) -> Project:
    """The swarm with engines installed from an imitation of Docker's repository."""
    offered = f"{FIRST} {SECOND} '!{BROKEN}' {THIRD}"
    swarm.ssh(ADDRESS[WORKER], f"python3 -S - /srv/offered {offered} <<'END'\n{PACKAGES}\nEND")
    for name in NODES:
        swarm.restart_engines(name, script=INSTALL)
        assert_healthy(swarm)
    swarm.add_image()
    swarm.ssh(
        ADDRESS[MANAGERS[0]],
        f"docker service create --detach --name web --replicas {REPLICAS} --replicas-max-per-node 1 "
        "--stop-signal KILL --no-resolve-image sleeper",
    )
    until(lambda: len(swarm.tasks("web", ADDRESS[MANAGERS[0]])) == REPLICAS, 60, "the service")
    return swarm


def test_an_unknown_version_and_a_downgrade_are_refused_before_any_restart(docker_ce_swarm: Project) -> None:
    before = start_order(docker_ce_swarm)
    declare(docker_ce_swarm, "29.9.9")
    output = docker_ce_swarm.refused()
    assert "29.9.9" in output and f"it has {THIRD}, {BROKEN}, {SECOND}, {FIRST}" in output
    declare(docker_ce_swarm, "29.8.0")
    shown = docker_ce_swarm.pulumi("preview", "--stack", "lab", check=False)
    assert shown.returncode != 0
    assert f"{FIRST} on {MANAGERS[0]}" in shown.stdout and "Downgrades are refused" in shown.stdout
    assert start_order(docker_ce_swarm) == before


def test_an_upgrade_starts_with_workers_ends_with_the_leader_and_keeps_the_service_running(
    docker_ce_swarm: Project,
) -> None:
    docker_ce_swarm.ssh(ADDRESS[WORKER], "echo '# by hand' >> /etc/default/docker")
    declare(docker_ce_swarm, SECOND)
    shown, steps = docker_ce_swarm.preview()
    assert steps == {f"HostState {name}": "update" for name in NODES}
    for name in NODES:
        assert re.search(f"{name}: .*{FIRST} -> {SECOND}.*drain", shown)
    last = leader(docker_ce_swarm)

    with watch_task_count(docker_ce_swarm) as samples:
        output = docker_ce_swarm.make("up").stdout

    assert versions(docker_ce_swarm) == dict.fromkeys(NODES, SECOND), output
    upgrade_order = start_order(docker_ce_swarm)
    assert (upgrade_order[0], upgrade_order[-1]) == (WORKER, last)
    assert len(samples) > 20 and min(samples) >= REPLICAS - 1, samples
    assert_healthy(docker_ce_swarm)
    docker_ce_swarm.up("--expect-no-changes")
    held = docker_ce_swarm.ssh(ADDRESS[last], "apt-mark showhold").split()
    assert held == ["containerd.io", "docker-ce", "docker-ce-cli"]


def test_an_engine_that_does_not_start_stops_the_upgrade(docker_ce_swarm: Project) -> None:
    declare(docker_ce_swarm, BROKEN)
    done = docker_ce_swarm.make("up", check=False)
    assert done.returncode != 0
    output = done.stdout + done.stderr
    assert re.search(f"{re.escape(BROKEN)} .*{WORKER}", output) and "this is no engine" in output, output
    assert "The remaining nodes were not upgraded" in output
    assert versions(docker_ce_swarm) == {**dict.fromkeys(MANAGERS, SECOND), WORKER: ""}
    assert {row[0] for row in docker_ce_swarm.summary() if row[1] == "Ready"} == set(MANAGERS)


def test_a_killed_upgrade_is_resumed(docker_ce_swarm: Project, tmp_path: Path) -> None:
    """The next version also repairs the node that the broken version left without an engine."""
    declare(docker_ce_swarm, THIRD)
    running: subprocess.Popen[bytes] = docker_ce_swarm.start("make", "up", log=tmp_path / "log")
    second = next(name for name in MANAGERS if name != leader(docker_ce_swarm))
    until(lambda: pending(docker_ce_swarm, "HostState", second, "updating"), 300, f"the update of {second}")
    kill(docker_ce_swarm, running.pid, whole_group=True)
    running.wait()

    with watch_task_count(docker_ce_swarm) as samples:
        docker_ce_swarm.make("up")

    assert versions(docker_ce_swarm) == dict.fromkeys(NODES, THIRD)
    assert min(samples) >= REPLICAS - 1, samples
    assert_healthy(docker_ce_swarm)
    docker_ce_swarm.up("--expect-no-changes")
