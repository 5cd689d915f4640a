"""The warning of ``status`` about a backup that is missing or too old."""

from __future__ import annotations

from proxmox_swarm.common import cluster_time, hints
from proxmox_swarm.common.errors import OperationError
from proxmox_swarm.common.plural import format_duration
from proxmox_swarm.settings import Settings
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.recovery import backup_record

TIMEOUT = 5.0


def backup_warnings(settings: Settings, swarm: Swarm) -> tuple[str, ...]:
    """Return a warning if the last backup is missing or overdue. Without a declared schedule, the swarm is not queried."""
    declared = settings.cluster.backup
    if declared is None:
        return ()
    try:
        last = backup_record.read(swarm, TIMEOUT)
    except OperationError as error:
        return (f"the time of the last backup could not be read: {error}",)
    now, timer = (hints.command(settings.stack, word) for word in ("backup", "backup-timer"))
    if last is None:
        return (f"{declared.schedule} backups are declared, but none was taken. Run `{timer}`, then `{now}`",)
    age = (cluster_time.utc() - last.taken).total_seconds()
    if age <= declared.overdue_after:
        return ()
    return (
        f"{declared.schedule} backups are declared, but the last backup is {format_duration(age)} old: {last.file}. "
        f"Run `{now}`, and check the timer's log on that computer",
    )
