"""Date a stack's drift by the last check on this machine that found none."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path

from proxmox_swarm.plan.model import Plan


def dated(found: Plan, folder: Path, *, whole: bool) -> Plan:
    """Add that time to the plan. A plan of the ``whole`` stack without changes is recorded in ``folder``."""
    file = folder / "no-drift"
    with suppress(OSError):  # not known, then
        if found.changes:
            return replace(found, warnings=(f"there was no drift yet at {file.read_text()}", *found.warnings))
        if whole and not found.refused:
            file.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
            file.write_text(f"{datetime.now(UTC):%Y-%m-%d %H:%M} UTC")
    return found
