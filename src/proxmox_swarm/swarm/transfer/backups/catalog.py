"""The backups in a repository, and the choice of the one to restore. docs/backups.md has the format."""

from __future__ import annotations

import itertools
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any
from urllib.parse import unquote

from proxmox_swarm.common import cluster_time
from proxmox_swarm.common.meter import format_size
from proxmox_swarm.common.plural import format_duration
from proxmox_swarm.swarm.data import volume_names

#: The seconds after an empty start during which a restore prefers the earlier data.
EMPTY_START = 7 * 86400


@dataclass(frozen=True)
class Backup:
    """One restic snapshot of the data with this ``key``. ``path`` is the data's path in the snapshot."""

    id: str
    key: str
    time: float
    path: str
    #: One body of data, through its moves and restores. Data that is created again begins a new series.
    series: str
    #: The node's name in the settings if it is still in the swarm, and otherwise its host name.
    node: str
    in_swarm: bool = False
    #: When the folder was created, or None in a snapshot of the stack's first version.
    created: float | None = None
    #: The bytes in the snapshot, and those that the data used on the disk. They are 0 if unknown.
    size: int = 0
    used: int = 0
    stack: str = ""
    #: For a dump: its recipe or "dump", the data's mount point, and the folder's mode, user and group.
    dump: str = ""
    target: str = ""
    owner: tuple[int, ...] = ()
    #: Whether it has the files of a database that may have changed while they were read.
    live: bool = False

    @property
    def when(self) -> str:
        """The time in the form that ``--at`` accepts."""
        return f"{datetime.fromtimestamp(self.time, UTC):%Y-%m-%dT%H:%M:%SZ}"

    @property
    def age(self) -> str:
        """The age, such as ``3 hours ago``."""
        return f"{format_duration(max(0.0, cluster_time.now() - self.time))} ago"

    def __str__(self) -> str:
        content = f"{'a dump' if self.dump else 'files'}{f', {format_size(self.size)}' if self.size else ''}"
        return f"backup {self.id[:8]} of {self.when} ({self.age}; {content}; from {self.node})"


def read(snapshots: Iterable[Mapping[str, Any]], names: Mapping[str, str]) -> list[Backup]:
    """Return the backups in ``restic snapshots --json``, oldest first. ``names`` has the nodes' names by ID."""
    found = []
    for one in snapshots:
        tags = {name: unquote(value) for name, _, value in (tag.partition("=") for tag in one.get("tags") or ())}
        path, series = one["paths"][0], one.get("hostname", "")
        volume = re.fullmatch("/volumes/([^/]+)/_data", path)
        if key := tags.get("key") or (volume[1] if volume and volume[1] in tags else ""):
            host, node_id = (tags["node"], tags["node-id"]) if "key" in tags else series.partition("@")[::2]
            backup = Backup(
                one["id"],
                key,
                int(datetime.fromisoformat(one["time"]).timestamp()),
                path,
                series,
                names.get(node_id) or host,
                in_swarm=node_id in names,
                created=float(tags["copy"].partition("-")[0]) if "copy" in tags else None,
                size=one.get("summary", {}).get("total_bytes_processed", 0),
                used=int(tags.get("used", 0)),
                stack=tags.get("stack", ""),
                dump=tags.get("dump", ""),
                target=tags.get("target", ""),
                owner=tuple(int(part) for part in tags.get("owner", "").split("-") if part),
                live="live" in tags,
            )
            found.append(backup)
    return sorted(found, key=lambda backup: backup.time)


def of_key(backups: Iterable[Backup], key: str) -> list[Backup]:
    """Return the backups of the data with this key, which may be a template."""
    return [one for one in backups if one.key == key or volume_names.may_expand_to(key, one.key)]


def last(backups: Iterable[Backup], key: str, node: str = "") -> Backup | None:
    """Return the last backup of this data. With a ``node``, those from other nodes of the swarm do not count."""
    return next((b for b in reversed(of_key(backups, key)) if not (node and b.in_swarm and b.node != node)), None)


def without_superseded(backups: Sequence[Backup], home: str) -> list[Backup]:
    """Omit what other nodes have backed up since the data arrived on its home, as a node does that was only cut off."""
    arrived = {one.series: one.created for one in backups if one.node == home and one.created}
    return [
        one for one in backups if one.node == home or not (one.created or 0) < arrived.get(one.series, 0) < one.time
    ]


def parallel(backups: Sequence[Backup]) -> list[Backup]:
    """Return the last backup of each series that was in use beside the newest one, including that one.

    ``backups`` are those of one key. A global service has such series, and so do clusters that share a repository.
    """
    newest = backups[-1]
    began = newest.created or min(one.time for one in backups if one.series == newest.series)
    ends = {one.series: one for one in backups if (one.created is None) == (newest.created is None)}
    return sorted((one for one in ends.values() if one.time > began or one is newest), key=lambda one: one.time)


def before_empty_start(backups: Sequence[Backup], now: float) -> Backup | None:
    """Return the last backup of the earlier data, if the newest backups look like those of a recent empty start."""
    newest, found = backups[-1], None
    for earlier, later in reversed(list(itertools.pairwise(backups))):
        if now - later.time > EMPTY_START:
            break
        is_new = later.series != earlier.series and (later.created or 0) >= earlier.time
        # The sizes of a dump and of files cannot be compared.
        size, before = (newest.size, earlier.size) if newest.dump == earlier.dump else (newest.used, earlier.used)
        if (is_new and (size < before or not before)) or (size and size < before / 10):
            found = earlier
            if size < 0.99 * before:  # Otherwise that may have been an empty start too.
                break
    return found


def parse_time(text: str, now: float) -> float | None:
    """Return the timestamp for an age such as ``2d``, or for an ISO time. A date means its end. The default zone is UTC."""
    if age := re.fullmatch(r"(\d{1,5})([mhd])", text):
        return now - int(age[1]) * {"m": 60, "h": 3600, "d": 86400}[age[2]]
    if not re.match(r"\d{4}-", text):
        return None
    try:
        moment = datetime.fromisoformat(text)
    except ValueError:
        return None
    rest = {len("2026-01-31"): 86399, len("2026-01-31T02:30"): 59}.get(len(text.removesuffix("Z")), 0)
    return moment.replace(tzinfo=moment.tzinfo or UTC).timestamp() + rest
