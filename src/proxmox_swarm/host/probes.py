"""The questions that ``status`` asks a node about its tasks, and the answers. The node runs host/remote/probes.py."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass, field
from typing import Any

from proxmox_swarm.common.outage import repeatable
from proxmox_swarm.host.script import CONNECT_TIMEOUT, run_script
from proxmox_swarm.host.ssh.connection import Connection

Endpoint = tuple[str, int]


@dataclass(frozen=True)
class TaskProbe:
    """What one container must be able to do."""

    container: str
    #: The descriptions of its secrets and configs, by ID.
    files: Mapping[str, str]
    #: The mount points that it may write to.
    writes: Sequence[str]
    publishes: bool
    #: The overlay addresses that it must reach, and the names that it must resolve.
    peers: list[str] = field(default_factory=list)
    names: list[str] = field(default_factory=list)


@dataclass(frozen=True)
class Probes:
    """The probes for one node. With a ``data_path_port``, the node also looks for a rule that blocks that port."""

    timeout: float
    data_path_port: int = 0
    tasks: list[TaskProbe] = field(default_factory=list)
    ports: list[Endpoint] = field(default_factory=list)


@dataclass(frozen=True)
class TaskResult:
    """The result of a :class:`TaskProbe`. The defaults mean that no fault was found."""

    paused: bool = False
    #: The ID of the main process, if a signal has suspended it.
    suspended: int = 0
    missing: Sequence[str] = ()
    #: A mount point, its path on the node, and an error's name or "inodes".
    unwritable: Sequence[str] = ()
    listening: Sequence[int] | None = None
    unreachable: Sequence[str] = ()
    unresolved: Sequence[str] = ()


@dataclass(frozen=True)
class Results:
    """A node's answers. ``now`` is its clock, ``tasks`` is by container, and ``backups`` has the reports by service."""

    now: float = 0.0
    tasks: Mapping[str, TaskResult] = field(default_factory=dict)
    closed: Sequence[Endpoint] = ()
    forwarding_fault: str = ""
    has_mesh: bool = False
    blocking_rule: str = ""
    backups: Mapping[str, Mapping[str, Any]] = field(default_factory=dict)


@repeatable
def probe(conn: Connection, probes: Probes) -> Results:
    """Run the probes on a node. Raises HostError."""
    found = run_script(
        conn, "probes", asdict(probes), what="probing the tasks", timeout=CONNECT_TIMEOUT + 2 * probes.timeout
    )
    tasks = {container: TaskResult(**result) for container, result in found["tasks"].items()}
    return Results(**{**found, "tasks": tasks, "closed": [tuple(endpoint) for endpoint in found["closed"]]})
