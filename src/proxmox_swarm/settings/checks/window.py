"""A maintenance window, as ``Sat,Sun 02:00-05:00 Europe/Berlin``."""

from __future__ import annotations

import re
from dataclasses import dataclass
from datetime import datetime, time
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

from proxmox_swarm.settings.checks.values import refuse, text

DAYS = ("mon", "tue", "wed", "thu", "fri", "sat", "sun")
_TIME = r"(?:[01]?[0-9]|2[0-3]):[0-5][0-9]"
_FORM = re.compile(rf"(?:(?P<days>[A-Za-z, -]+) )?(?P<start>{_TIME})-(?P<end>{_TIME})(?: (?P<zone>\S+))?")


@dataclass(frozen=True)
class Window:
    """``days`` are those on which it opens, Monday being 0. Without a ``zone`` it is this machine's."""

    written: str
    days: frozenset[int]
    start: time
    end: time
    zone: ZoneInfo | None

    def is_open(self, moment: datetime) -> bool:
        """Whether the moment is in it. One that ends no later than it starts goes on into the next day."""
        local = moment.astimezone(self.zone)
        opened = local.weekday() in self.days and local.time() >= self.start
        if self.start < self.end:
            return opened and local.time() < self.end
        return opened or ((local.weekday() - 1) % 7 in self.days and local.time() < self.end)


def window(value: object) -> Window:
    """The window that is written."""
    found = _FORM.fullmatch(text(value)) or refuse("not a time window")
    try:
        zone = ZoneInfo(found["zone"]) if found["zone"] else None
    except (ZoneInfoNotFoundError, ValueError, OSError):
        refuse(f"this machine knows no time zone {found['zone']}")
    start, end = (time.fromisoformat(found[edge].zfill(5)) for edge in ("start", "end"))
    days = frozenset(day for part in (found["days"] or "mon-sun").split(",") for day in _days(part.strip()))
    return Window(found[0], days, start, end, zone)


def _days(written: str) -> list[int]:
    names = written.lower().split("-", 1)
    if not set(names) <= set(DAYS):
        refuse(f"'{written}' is no day: write Mon, or Mon-Fri")
    first, last = DAYS.index(names[0]), DAYS.index(names[-1])
    return [(first + step) % 7 for step in range((last - first) % 7 + 1)]
