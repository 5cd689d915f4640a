"""Translate a service's ``restart`` key to ``deploy.restart_policy``.

The Docker CLI has the same rules (docker/cli cli/compose/convert/service.go, convertRestartPolicy), but warns that it ignores
the key. Two results differ from the CLI's. ``always`` and ``unless-stopped`` produce no policy, which is equivalent to the
CLI's "any" and matches already deployed services. ``no`` produces "none"; the CLI sends no policy, so the service restarts.
"""

from __future__ import annotations

import re

from proxmox_swarm.compose.document import Invalid, Scalar, Table, is_null
from proxmox_swarm.compose.report import Report

_ON_FAILURE = re.compile(r"on-failure(?::(?P<attempts>[0-9]{1,9})?)?")


def policy(service: Table, report: Report) -> dict[str, Scalar]:
    """Return the ``restart_policy`` keys for a service's ``restart``."""
    restart = service.entries.get("restart")
    if not isinstance(restart, Scalar) or is_null(restart):
        return {}
    place, value, deploy = restart.place, restart.text, service.table("deploy")
    if isinstance(restart, Invalid):
        problem = "restart uses a variable without a value, so the service always restarts"
        report.warn(place, f"{problem}; set it in stacks.{report.stack}.env")
        return {}
    if value.lower() in ("no", "false"):
        if "condition" not in deploy.table("restart_policy").entries:
            report.warn(
                place,
                'with restart: "no" the service stays down after a crash or a reboot of its node, unlike with docker stack '
                "deploy. If that is intended, add deploy: {restart_policy: {condition: none}}, which restarts no tasks",
            )
        return {"condition": Scalar("none", place)}
    if value in ("always", "unless-stopped", "") or "restart_policy" in deploy.entries:
        return {}
    found = _ON_FAILURE.fullmatch(value)
    if found is None:
        report.refuse(place, f"restart is {value!r}", 'Use always, unless-stopped, on-failure, on-failure:3 or "no".')
        return {}
    attempts = int(found["attempts"] or 0)
    limit = {"max_attempts": Scalar(str(attempts), place, plain=True)} if attempts else {}
    return {"condition": Scalar("on-failure", place), **limit}
