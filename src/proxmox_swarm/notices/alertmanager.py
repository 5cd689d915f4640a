"""Build one Alertmanager alert per stack and kind of notice (API v2). A notice that reports success resolves it."""

from __future__ import annotations

from datetime import timedelta
from typing import Any

from proxmox_swarm.common import cluster_time
from proxmox_swarm.notices.notice import Notice

PATH = "/api/v2/alerts"
#: How long an alert stays active unless it is sent again. By default, Alertmanager would resolve it within minutes,
#: long before the next nightly check. This duration also covers one missed check.
ALERT_DURATION = timedelta(hours=50)


def body(notice: Notice, _url: str) -> list[dict[str, Any]]:
    """Return the request body that fires or resolves the alert."""
    now = cluster_time.utc()
    return [
        {
            # Alertmanager identifies an alert by its labels, so they must not change between checks.
            "labels": {"alertname": notice.alert, "severity": "ticket", "stack": notice.stack},
            "annotations": {"summary": notice.title, "description": notice.text, "action": notice.action},
            "startsAt": now.isoformat(),
            "endsAt": (now if notice.good else now + ALERT_DURATION).isoformat(),
        }
    ]
