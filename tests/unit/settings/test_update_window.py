"""When a maintenance window is open."""

from datetime import datetime

import pytest

from proxmox_swarm.settings.checks.window import window


@pytest.mark.parametrize(
    ("written", "moment", "is_open"),
    [  # 2026-08-01 is a Saturday
        ("Sat, Sun 2:00-05:00 UTC", "08-01T02:00", True),
        ("Sat,Sun 02:00-05:00 UTC", "08-01T05:00", False),
        ("Mon-Fri 02:00-05:00 UTC", "08-01T03:00", False),
        ("Fri-Mon 02:00-05:00 UTC", "08-02T03:00", True),
        ("Sun 22:00-02:00 UTC", "08-03T01:59", True),
        ("Sun 22:00-02:00 UTC", "08-02T01:59", False),
        ("Sat 00:00-00:00 UTC", "08-01T23:59", True),
        ("02:00-03:00 Europe/Berlin", "08-01T00:30", True),
        ("02:00-03:00 Europe/Berlin", "12-01T00:30", False),
    ],
)
def test_a_window_respects_weekdays_midnight_and_daylight_saving_time(written, moment, is_open):
    assert window(written).is_open(datetime.fromisoformat(f"2026-{moment}Z")) == is_open
