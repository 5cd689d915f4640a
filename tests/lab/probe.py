"""A replicated service under continuous writes, used to check that no acknowledged write is lost."""

from __future__ import annotations

import itertools
import sys
import time
from collections import deque
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Self

from tests.lab.project import ADDRESS, MANAGERS, Project
from tests.lab.stream import Stream

HERE = Path(__file__).parent
REGISTRY = "192.168.2.20:5000"
IMAGE = f"{REGISTRY}/probe:1"
SERVICE = "probe"
PORT = 7007
#: The nodes with a data disk; each holds at most one replica.
DISKS = ("docker-infra-1", "docker-infra-2", "docker-infra-3")
FOLDER = "/var/lib/data/probe"
WRITE_INTERVAL = 0.2
TIMEOUT = 90


@dataclass(frozen=True)
class Write:
    """A write that a replica acknowledged."""

    number: int
    node: str
    at: float


class Probe:
    """A service with a replica on each node with a data disk, and a client that writes to it during a ``with`` block.

    A replica appends each number to a file on the node's data disk, syncs the file and responds. The client uses any
    replica that responds, and retries an unacknowledged write on another replica.
    """

    def __init__(self, swarm: Project, disks: Iterable[str] = DISKS, manager: str = MANAGERS[0]) -> None:
        self._swarm = swarm
        self._manager = ADDRESS[manager]
        self._disks = tuple(disks)
        self._writes: deque[Write] = deque()
        self._client: Stream | None = None
        self._start_time = 0.0
        self._end_time = 0.0

    def __enter__(self) -> Self:
        self.deploy()
        self._start_client()
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def deploy(self) -> None:
        """Push the image to the lab's registry, and create the folders and the service, unless they exist."""
        for node in self._disks:
            self._swarm.ssh(ADDRESS[node], f"mkdir -p {FOLDER}")
        first = self._manager
        self._swarm.ssh(first, _IMAGE_SCRIPT)
        if SERVICE not in self._swarm.ssh(first, "docker service ls --format '{{.Name}}'").split():
            server = (HERE / "probe_server.py").read_text().replace("'", "'\\''")
            self._swarm.ssh(first, _service(len(self._disks)) + f" {IMAGE} /usr/bin/python3 -S -u -c '{server}' {PORT}")

    def _start_client(self) -> None:
        addresses = [f"{node}={ADDRESS[node]}" for node in self._disks]
        command = (
            sys.executable,
            "-S",
            "-u",
            str(HERE / "probe_client.py"),
            str(PORT),
            str(WRITE_INTERVAL),
            *addresses,
        )
        self._client = Stream(
            lambda: self._swarm.open(*command, str(self._next_number())), self._record_write, pause=0.1
        )
        self.await_all()
        self._start_time = time.time()

    def await_all(self) -> None:
        """Wait until every replica has acknowledged a new write."""
        write_count = len(self._writes)
        limit = time.monotonic() + TIMEOUT
        while {write.node for write in list(self._writes)[write_count:]} != set(self._disks):
            if time.monotonic() > limit:
                self.stop()
                tasks = self._swarm.ssh(self._manager, f"docker service ps --no-trunc {SERVICE}", check=False)
                raise AssertionError(f"not every replica of the probe answers:\n{tasks}")
            time.sleep(0.1)

    def _next_number(self) -> int:
        return self._writes[-1].number + 1 if self._writes else 1

    def _record_write(self, line: str) -> None:
        with suppress(ValueError):
            number, node, at = line.split()
            self._writes.append(Write(int(number), node, float(at)))

    def stop(self) -> None:
        """Stop the client, and leave the service running."""
        if self._client is not None:
            self._client.stop()
            self._client = None
            self._end_time = time.time()

    def remove(self) -> None:
        """Stop the client, and remove the service and its data."""
        self.stop()
        self._swarm.ssh(self._manager, f"docker service rm {SERVICE}", check=False)
        for node in self._disks:
            self._swarm.ssh(ADDRESS[node], f"rm -rf {FOLDER}", check=False)

    def acknowledged(self, since: float = 0.0) -> list[Write]:
        """Return the writes acknowledged at or after ``since``."""
        return [write for write in tuple(self._writes) if write.at >= since]

    def lost(self) -> list[Write]:
        """Return the acknowledged writes that are missing from their node's disk. All nodes must be online."""
        acknowledged = self.acknowledged()  # before reading the disks, because the client is still writing
        on_disk = {
            node: {int(line) for line in self._swarm.ssh(ADDRESS[node], f"cat {FOLDER}/writes").split()}
            for node in self._disks
        }
        return [write for write in acknowledged if write.number not in on_disk[write.node]]

    def gaps(self, since: float = 0.0, until: float | None = None) -> float:
        """The longest time, in seconds, in which no replica acknowledged a write."""
        since = max(since, self._start_time)
        until = until or self._end_time or time.time()
        times = [since, *(w.at for w in tuple(self._writes) if since <= w.at <= until), until]
        return max(later - earlier for earlier, later in itertools.pairwise(times))

    def summary(self, since: float = 0.0) -> str:
        """Return a one-line summary for assertion messages."""
        by_node = {node: sum(w.node == node for w in self.acknowledged(since)) for node in self._disks}
        return f"{sum(by_node.values())} writes acknowledged {by_node}, longest time without {self.gaps(since):.1f} s"


#: The image has only links into the node's bind-mounted /usr, so it needs no build and is 10 KB to pull.
_IMAGE_SCRIPT = f"""
set -e
! docker manifest inspect --insecure {IMAGE} >/dev/null 2>&1 || exit 0
work=$(mktemp -d); trap 'rm -rf "$work"' EXIT; cd "$work"
mkdir usr data etc proc sys dev tmp
for name in lib lib64 bin; do ln -s usr/$name $name; done
tar -c . | docker import - {IMAGE} >/dev/null
docker push --quiet {IMAGE} >/dev/null
"""


def _service(replicas: int) -> str:
    options: dict[str, Any] = {
        "name": SERVICE,
        "replicas": replicas,
        "replicas-max-per-node": 1,
        "constraint": "node.labels.storage==ssd",
        "endpoint-mode": "dnsrr",
        "publish": f"mode=host,target={PORT},published={PORT}",
        "restart-delay": "500ms",
        "stop-grace-period": "3s",
    }
    mounts = (
        "type=bind,source=/usr,target=/usr,readonly",
        f"type=volume,source={SERVICE},target=/data,volume-driver=local,volume-opt=type=none,volume-opt=o=bind,"
        f"volume-opt=device={FOLDER}",
    )
    flags = [f"--{key}={value}" for key, value in options.items()] + [f"--mount={mount}" for mount in mounts]
    return " ".join(["docker service create --quiet --detach --no-resolve-image", *flags])
