"""Check the labels that say how a service's data is backed up."""

from __future__ import annotations

from collections.abc import Iterator

from proxmox_swarm.swarm.data import mounts
from proxmox_swarm.swarm.engine.service_view import ServiceSpec
from proxmox_swarm.swarm.objects.labels import BACKUP

_BACKUP_METHODS = ("copy", "pause", "postgres", "mariadb", "mysql", "skip")
_BACKUP_KEYS = ("dump", "load", "path", "daily-file")


def backup_objections(spec: ServiceSpec) -> Iterator[str]:
    """Yield an error for each backup label that would be ignored, or that would give a backup which cannot be restored."""
    labels = spec.template.labels
    for label in (one for one in (*spec.labels, *labels) if f"{one}.".startswith(f"{BACKUP}.")):
        if label not in labels:
            yield f"the label {label} is under `deploy`, where a node cannot read it. Move it to the service's `labels`"
        elif label != BACKUP and label.removeprefix(f"{BACKUP}.") not in _BACKUP_KEYS:
            yield f"the label {label} is unknown. Use {BACKUP}, or add one of .{', .'.join(_BACKUP_KEYS)}"
    if labels.get(BACKUP, "copy") not in _BACKUP_METHODS:
        yield f"the label {BACKUP} is {labels[BACKUP]!r}, but must be one of {', '.join(_BACKUP_METHODS)}"
    has_dump, path = f"{BACKUP}.dump" in labels, labels.get(f"{BACKUP}.path", "").rstrip("/")
    if has_dump and (f"{BACKUP}.load" not in labels or BACKUP in labels):
        yield f"the label {BACKUP}.dump needs {BACKUP}.load, and cannot be combined with {BACKUP}"
    if has_dump or path:
        targets = [mount.target.rstrip("/") for mount in mounts.data_of(spec) if not mount.per_task]
        if path not in targets and (path or len(targets) != 1):
            yield f"set the label {BACKUP}.path to the mount that the dump replaces: {', '.join(targets) or 'add a volume'}"
