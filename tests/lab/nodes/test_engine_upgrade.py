"""Another ``docker.version`` on a running swarm: its engines are replaced in turn, and a service goes on meanwhile."""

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
from tests.lab.support import assert_whole, kill, pending, until

pytestmark = pytest.mark.long

WORKER = "swarmpit-mgmt"
NODES = (*MANAGERS, WORKER)
#: The versions of the packages that this module builds. The third does not start.
FIRST, SECOND, BROKEN, THIRD = "29.8.1", "29.9.0", "29.9.1", "29.9.2"
PACKAGES = (Path(__file__).parent / "docker_packages.py").read_text()
FULL = "5:{}-1~debian.13~trixie"
#: Docker's own packages in the place of the distribution's, as on a node that was made from an image without Docker.
INSTALL = f"""
export DEBIAN_FRONTEND=noninteractive
rm -f /etc/apt/sources.list /etc/apt/sources.list.d/*
echo "deb [trusted=yes] http://{ADDRESS[WORKER]}:8099 ./" > /etc/apt/sources.list.d/docker.list
echo 'Acquire::http::Proxy::{ADDRESS[WORKER]} "DIRECT";' > /etc/apt/apt.conf.d/99-direct
apt-get -q update
apt-get -q -y install docker-ce={FULL.format(FIRST)} docker-ce-cli={FULL.format(FIRST)} containerd.io
apt-mark hold docker-ce docker-ce-cli containerd.io
"""
REPLICAS = 3
#: On a node: how many processes of the service it has, a line each time. Its engine is away for a while.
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
    """What each engine itself tells of its version; the distribution's addition is of the binary that stands in."""
    found: dict[str, str] = {}
    ask = "docker version --format '{{.Server.Version}}'"
    swarm.everywhere(
        lambda address: found.update({address: swarm.ssh(address, ask, check=False).partition("+")[0].strip()})
    )
    return {name: found[ADDRESS[name]] for name in NODES}


def order(swarm: Project) -> list[str]:
    """The nodes in the order in which their engines were started."""
    found: dict[str, int] = {}
    ask = "systemctl show --value --property=ActiveEnterTimestampMonotonic docker"
    swarm.everywhere(lambda address: found.update({address: int(swarm.ssh(address, ask))}))
    return sorted(NODES, key=lambda name: found[ADDRESS[name]])


def leader(swarm: Project) -> str:
    return next(row[0] for row in swarm.summary() if row[3] == "Leader")


@contextmanager
def watched(swarm: Project) -> Iterator[list[int]]:
    """How many tasks of the service run, by their processes, again and again until the end."""
    seen: list[int] = []
    over = threading.Event()
    counts: dict[str, int] = {}

    def count_on(name: str) -> Stream:
        command = ("ssh", f"ansible@{ADDRESS[name]}", f"sudo -n python3 -S -u - <<'END'\n{COUNT}\nEND")

        def connect() -> subprocess.Popen[str]:
            if name in counts:
                counts[name] = 0  # it was lost: what it said last holds no more
            return swarm.open(*command)

        return Stream(connect, lambda line: counts.update({name: int(line)}), pause=0.3)

    def look() -> None:
        while not over.wait(0.3):
            if len(counts) == len(NODES):
                seen.append(sum(counts.values()))

    streams = [count_on(name) for name in NODES]
    thread = threading.Thread(target=look)
    thread.start()
    try:
        until(lambda: seen, 60, "a count of each node")
        yield seen
    finally:
        over.set()
        thread.join()
        for stream in streams:
            stream.stop()


def declare(swarm: Project, version: str) -> None:
    swarm.declare(docker={"version": version}, deadlines={"boot": "60s"})


def test_an_engine_of_the_distribution_stays_and_the_way_out_is_told(swarm: Project) -> None:
    before, installed = order(swarm), versions(swarm)
    declare(swarm, SECOND)
    said = swarm.make("up").stdout
    told = re.findall(
        rf"warning: (.*): engine {installed[WORKER]} is from docker\.io .* rebuild .* without Docker", said
    )
    assert [sorted(names.split(", ")) for names in told] == [sorted(NODES)], said
    assert versions(swarm) == installed and order(swarm) == before
    swarm.up("--expect-no-changes")


@pytest.fixture(scope="module")
def dockers(swarm: Project) -> Project:
    """The swarm with engines from a repository that has what Docker's has."""
    offered = f"{FIRST} {SECOND} '!{BROKEN}' {THIRD}"
    swarm.ssh(ADDRESS[WORKER], f"python3 -S - /srv/offered {offered} <<'END'\n{PACKAGES}\nEND")
    for name in NODES:
        swarm.restart_engines(name, script=INSTALL)
        assert_whole(swarm)
    swarm.add_image()
    swarm.ssh(
        ADDRESS[MANAGERS[0]],
        f"docker service create --detach --name web --replicas {REPLICAS} --replicas-max-per-node 1 "
        "--stop-signal KILL --no-resolve-image sleeper",
    )
    until(lambda: len(swarm.tasks("web", ADDRESS[MANAGERS[0]])) == REPLICAS, 60, "the service")
    return swarm


def test_what_cannot_be_done_is_refused_before_anything_is(dockers: Project) -> None:
    before = order(dockers)
    declare(dockers, "29.9.9")
    said = dockers.refused()
    assert "29.9.9" in said and f"it has {THIRD}, {BROKEN}, {SECOND}, {FIRST}" in said
    declare(dockers, "29.8.0")
    shown = dockers.pulumi("preview", "--stack", "lab", check=False)
    assert shown.returncode != 0
    assert f"{FIRST} on {MANAGERS[0]}" in shown.stdout and "Downgrades are refused" in shown.stdout
    assert order(dockers) == before


def test_workers_then_managers_then_the_leader_and_the_service_goes_on(dockers: Project) -> None:
    dockers.ssh(ADDRESS[WORKER], "echo '# by hand' >> /etc/default/docker")
    declare(dockers, SECOND)
    shown, steps = dockers.preview()
    assert steps == {f"HostState {name}": "update" for name in NODES}
    for name in NODES:
        assert re.search(f"{name}: .*{FIRST} -> {SECOND}.*drain", shown)
    last = leader(dockers)

    with watched(dockers) as seen:
        said = dockers.make("up").stdout

    assert versions(dockers) == dict.fromkeys(NODES, SECOND), said
    turns = order(dockers)
    assert (turns[0], turns[-1]) == (WORKER, last)
    assert len(seen) > 20 and min(seen) >= REPLICAS - 1, seen
    assert_whole(dockers)
    dockers.up("--expect-no-changes")
    held = dockers.ssh(ADDRESS[last], "apt-mark showhold").split()
    assert held == ["containerd.io", "docker-ce", "docker-ce-cli"]


def test_an_engine_that_does_not_start_stops_the_rest(dockers: Project) -> None:
    declare(dockers, BROKEN)
    done = dockers.make("up", check=False)
    assert done.returncode != 0
    told = done.stdout + done.stderr
    assert re.search(f"{re.escape(BROKEN)} .*{WORKER}", told) and "this is no engine" in told, told
    assert "The remaining nodes were not upgraded" in told
    assert versions(dockers) == {**dict.fromkeys(MANAGERS, SECOND), WORKER: ""}
    assert {row[0] for row in dockers.summary() if row[1] == "Ready"} == set(MANAGERS)


def test_a_run_that_was_killed_goes_on_from_there(dockers: Project, tmp_path: Path) -> None:
    """And what the broken one left is put right by the next version."""
    declare(dockers, THIRD)
    running: subprocess.Popen[bytes] = dockers.start("make", "up", log=tmp_path / "log")
    second = next(name for name in MANAGERS if name != leader(dockers))
    until(lambda: pending(dockers, "HostState", second, "updating"), 300, f"{second} in its turn")
    kill(dockers, running.pid, whole_group=True)
    running.wait()

    with watched(dockers) as seen:
        dockers.make("up")

    assert versions(dockers) == dict.fromkeys(NODES, THIRD)
    assert min(seen) >= REPLICAS - 1, seen
    assert_whole(dockers)
    dockers.up("--expect-no-changes")
