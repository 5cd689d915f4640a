"""Read the report in which each node's backup service summarizes its data and the repository.

stacks/backup/agent/report.py writes it. A field with a default is missing in the reports of the stack of 0.4.0.
"""

from __future__ import annotations

import fnmatch
import shlex
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, fields
from typing import Any, TypeVar

from proxmox_swarm.swarm.data import mounts, volume_names
from proxmox_swarm.swarm.engine.service_view import Service
from proxmox_swarm.swarm.engine.snapshot import Snapshot
from proxmox_swarm.swarm.objects.labels import BACKUP_AGENT
from proxmox_swarm.swarm.services.rollout import lifetime

T = TypeVar("T", "Entry", "Series", "Lock")
#: The report of a service, as its own container sees it.
FILE = "/host/run/proxmox-swarm-backup/{service}/report.json"
#: The values of ``Entry.skipped`` that leave existing data without a backup.
EXCLUDED, NOT_MOUNTED = "excluded", "not mounted"
ONLY, EXCLUDE = "BACKUP_VOLUMES", "BACKUP_EXCLUDE"


@dataclass(frozen=True)
class Entry:
    """One copy of the data with this ``key``. ``last`` is the time of its last backup, or 0."""

    key: str
    identity: str
    last: float
    #: The time after which its backup is late, or None if it needs none.
    deadline: float | None
    skipped: str
    error: str
    live_database: bool
    dump: str = ""


@dataclass(frozen=True)
class Series:
    """A series in the repository: the times of its backups, and the ID, node and ``Entry.identity`` of the last one."""

    key: str
    first: float
    last: float
    id: str
    node_id: str
    copy: str


@dataclass(frozen=True)
class Lock:
    """A lock that blocks the repository. ``host`` is a host name or a node's ID, and ``time`` is its last renewal."""

    host: str
    pid: int
    time: float


@dataclass(frozen=True)
class Report:
    """The report of one node."""

    entries: Sequence[Entry]
    error: str
    retention_error: str
    #: By variable, the entries that matched nothing on this node at the time ``read_at``.
    unmatched: Mapping[str, Sequence[str]]
    read_at: float = 0
    schedule_error: str = ""
    series: Sequence[Series] = ()
    lock: Lock | None = None


def read(raw: Mapping[str, Any], service: Service) -> Report:
    """Return the report in the JSON of a service's agent."""
    entries = [
        _of(Entry, {**one, "key": key, "deadline": raw["deadlines"].get(key)}) for key, one in raw["data"].items()
    ]
    unmatched = raw.get("unmatched")
    if unmatched is None:  # That agent splits the variable at white space only.
        words = variable(service, ONLY).split()
        unmatched = {ONLY: [word for word in words if not _matches(raw["data"], word)]}
    return Report(
        entries,
        raw["error"],
        raw["retention_error"],
        unmatched,
        raw.get("read_at", 0),
        raw.get("schedule_error", ""),
        [_of(Series, one) for one in raw.get("series", ())],
        _of(Lock, raw["lock"]) if raw.get("lock") else None,
    )


def _of(kind: type[T], values: Mapping[str, Any]) -> T:
    return kind(**{one.name: values[one.name] for one in fields(kind) if one.name in values})


def variable(service: Service, name: str) -> str:
    """Return the value of a service's variable, or ""."""
    return dict(entry.partition("=")[::2] for entry in service.spec.template.env).get(name, "")


def is_outdated(service: Service) -> bool:
    """Return whether a backup service is that of 0.4.0."""
    return service.spec.labels.get(BACKUP_AGENT) == "1"


def unmatched(name: str, by_node_id: Mapping[str, Report], snapshot: Snapshot) -> list[str]:
    """Return the entries of a variable that match nothing on any node, and nothing that the reports may have missed."""
    lists = [report.unmatched.get(name, ()) for report in by_node_id.values()]
    everywhere = [entry for entry in next(iter(lists), ()) if all(entry in other for other in lists)]
    silent = {node.id for node in snapshot.nodes} - by_node_id.keys()
    missed = {one.key for report in by_node_id.values() for one in report.series if one.node_id in silent}
    for service in snapshot.services:
        started = [(task.node_id, lifetime.changed_at(task) or 0) for task in snapshot.serving(service)]
        was_seen = started and all(node in by_node_id and by_node_id[node].read_at > at for node, at in started)
        if not was_seen:
            missed |= {text for mount in mounts.data_of(service.spec) for text in (mount.key, mount.source)}
            missed |= {service.name} if name == EXCLUDE else set()
    return [entry for entry in everywhere if not _matches(missed, entry)]


def describe_unmatched(entries: Sequence[str], service: Service) -> str:
    """Return what is wrong with these entries of BACKUP_VOLUMES."""
    text = f"no volume or path on a node's disks matches {shlex.join(entries)}"
    old = ". Commas, quotes and trailing slashes need `proxmox-swarm stacks upgrade backup`"
    return text + old * is_outdated(service)


def _matches(names: Iterable[str], entry: str) -> bool:
    return any(fnmatch.fnmatchcase(name, entry) or volume_names.may_expand_to(name, entry) for name in names)
