"""Record the last backup in the swarm, so that every workstation can read it.

The record is a Docker config that no service uses. A swarm or node label would be drift, as the settings manage those.
"""

from __future__ import annotations

import base64
import secrets
from dataclasses import dataclass
from datetime import datetime

from proxmox_swarm.common.text import printable
from proxmox_swarm.swarm.engine.errors import none_if_missing
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.engine.object_views import StoredFile
from proxmox_swarm.swarm.engine.retry import retry_until

NAME = "proxmox-swarm-last-backup"
TAKEN = "proxmox-swarm.backup.taken"
FILE = "proxmox-swarm.backup.file"


@dataclass(frozen=True, order=True)
class Record:
    """The time of a backup, and its file as ``HOST:PATH``."""

    taken: datetime
    file: str


def write(swarm: Swarm, record: Record, timeout: float) -> None:
    """Replace the swarm's record of the last backup. Raises NoManager, EngineError."""
    deadline = swarm.deadline(timeout)
    engine = swarm.manager(deadline).engine
    earlier = [c.id for c in retry_until(lambda: engine.stored_files("configs"), deadline) if TAKEN in c.labels]
    body = {
        "Labels": {TAKEN: record.taken.isoformat(), FILE: record.file},
        "Data": base64.b64encode(b"Written by `proxmox-swarm backup`, read by `proxmox-swarm status`.\n").decode(),
    }
    # Configs are immutable. Create the new one before removing the old ones, so that a record always exists.
    retry_until(lambda: engine.make("configs", {**body, "Name": f"{NAME}-{secrets.token_hex(4)}"}), deadline)

    def remove(config_id: str) -> None:
        none_if_missing(lambda: retry_until(lambda: engine.remove("configs", config_id), deadline))

    for config_id in earlier:
        remove(config_id)


def read(swarm: Swarm, timeout: float) -> Record | None:
    """Return the record of the last backup, or None if there is none. Raises NoManager, EngineError."""
    deadline = swarm.deadline(timeout)
    engine = swarm.manager(deadline).engine
    records = (_record(config) for config in retry_until(lambda: engine.stored_files("configs"), deadline))
    return max((record for record in records if record is not None), default=None)


def _record(config: StoredFile) -> Record | None:
    try:
        taken = datetime.fromisoformat(config.labels[TAKEN]).astimezone()
    except (KeyError, ValueError, OverflowError):
        return None
    return Record(taken, printable(config.labels.get(FILE, ""), keep="", replacement=""))
