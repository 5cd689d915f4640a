"""Publish what the repository contains, for `proxmox-swarm status` and Prometheus. The files are in the node's memory."""

from __future__ import annotations

import json
import os
import time
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Any

FOLDER = Path(__file__).parent
FILE = FOLDER / "report.json"
METRICS = Path(f"/run/proxmox-swarm-{FOLDER.name}.prom")
#: The age in seconds at which a daily backup is late.
MAX_AGE = 26 * 3600


@dataclass
class Entry:
    """One copy of a volume or path. Times are Unix timestamps, or 0."""

    identity: str
    first_seen: float = field(default_factory=time.time)
    #: "excluded", "empty" or "not mounted" if the data gets no backup.
    skipped: str = ""
    #: The time of the last snapshot, and the time at which unused data was found to be older than that.
    last: float = 0
    unchanged: float = 0
    tried: float = 0
    error: str = ""
    #: Whether the last attempt paused a service. It is then not retried before the next night.
    has_paused: bool = False
    #: Whether the last snapshot has files that a database changed meanwhile, although no label accepts that.
    live_database: bool = False
    #: The recipe of the last snapshot, if that is a dump.
    dump: str = ""


@dataclass
class Report:
    """The state of this node's backups. It outlives the container, so a restart hides no failure."""

    data: dict[str, Entry] = field(default_factory=dict)
    error: str = ""
    retention_error: str = ""
    #: The start of the backup that is running, and the containers that it has paused.
    busy_since: float = 0
    paused: list[str] = field(default_factory=list)
    paused_until: float = 0
    schedule_error: str = ""
    #: The entries of BACKUP_VOLUMES and BACKUP_EXCLUDE that matched nothing on this node at the time ``read_at``.
    unmatched: dict[str, list[str]] = field(default_factory=dict)
    read_at: float = 0
    #: A summary of each series in the repository, whichever cluster has written it.
    series: list[dict[str, Any]] = field(default_factory=list)
    #: The fields of the lock that keeps this node from using the repository.
    lock: dict[str, Any] = field(default_factory=dict)

    @staticmethod
    def load() -> Report:
        """Return the last report. The caller has the lock, so no backup is running."""
        try:
            saved = json.loads(FILE.read_text())
            data = {key: Entry(**entry) for key, entry in saved["data"].items()}
            del saved["deadlines"]
            return Report(**{**saved, "data": data, "busy_since": 0})
        except (OSError, ValueError, KeyError, TypeError):
            return Report()

    def save(self) -> None:
        """Write the report and the metrics. Both give deadlines, so that they also expose an agent that hangs."""
        deadlines = {
            key: max(max(one.last, one.unchanged) if one.last else one.first_seen, self.busy_since) + MAX_AGE
            for key, one in self.data.items()
            if not one.skipped
        }
        write(FILE, json.dumps({**asdict(self), "deadlines": deadlines}))
        samples = [
            ("failing", "the repository", float(bool(self.error or self.retention_error or self.schedule_error)))
        ]
        samples += [("failing", key, float(bool(one.error))) for key, one in self.data.items()]
        samples += [("deadline_seconds", key, deadline) for key, deadline in deadlines.items()]
        lines = (
            f"swarm_backup_{name}{{service={_quoted(FOLDER.name)},data={_quoted(key)}}} {v}\n"
            for name, key, v in samples
        )
        write(METRICS, "".join(lines), 0o644)  # node-exporter does not run as root


def _quoted(text: str) -> str:
    return json.dumps("".join(filter(str.isprintable, text)), ensure_ascii=False)


def write(path: Path, text: str, mode: int = 0o600) -> None:
    """Replace a file atomically."""
    draft = FOLDER / f".{os.getpid()}"
    draft.write_text(text)
    draft.chmod(mode)
    draft.replace(path)
