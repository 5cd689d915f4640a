"""Translates a service's ``restart`` into ``deploy.restart_policy``.

The Docker CLI has the same rules (docker/cli cli/compose/convert/service.go, convertRestartPolicy), but it warns that it
ignores the key. Two results differ from the CLI's. ``always`` and ``unless-stopped`` give no policy, which means the same as
its "any", and is what deployed services have. ``no`` gives "none", where the CLI sends no policy and the service restarts.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence

from proxmox_swarm.compose.document import Scalar, Table, is_null
from proxmox_swarm.compose.interpolation import InterpolationError, substitute
from proxmox_swarm.compose.report import Report

_ON_FAILURE = re.compile(r"on-failure(?::(?P<attempts>[0-9]{1,9})?)?")


def policy(layers: Sequence[Table], env: Mapping[str, str], report: Report) -> dict[str, Scalar]:
    """The keys of ``restart_policy`` that the last of a service's definitions with a ``restart`` stands for."""
    restart = next((layer.entries["restart"] for layer in reversed(layers) if "restart" in layer.entries), None)
    if not isinstance(restart, Scalar) or is_null(restart):
        return {}
    place = restart.place
    try:
        word = substitute(restart.text, env)
    except InterpolationError as error:
        report.warn(place, f"restart {error.why}, so the service always restarts; set it in stacks.{report.stack}.env")
        return {}
    deploys = [layer.table("deploy") for layer in layers]
    if word.lower() in ("no", "false"):
        if not any("condition" in deploy.table("restart_policy").entries for deploy in deploys):
            report.warn(
                place,
                'with restart: "no" the service stays down after a crash or a reboot of its node, unlike with docker stack '
                "deploy. If that is intended, add deploy: {restart_policy: {condition: none}}, which restarts nothing",
            )
        return {"condition": Scalar("none", place)}
    if word in ("always", "unless-stopped", "") or any("restart_policy" in deploy.entries for deploy in deploys):
        return {}
    found = _ON_FAILURE.fullmatch(word)
    if found is None:
        report.refuse(place, f"restart is {word!r}", 'Write always, unless-stopped, on-failure, on-failure:3 or "no".')
        return {}
    attempts = int(found["attempts"] or 0)
    limit = {"max_attempts": Scalar(str(attempts), place, plain=True)} if attempts else {}
    return {"condition": Scalar("on-failure", place), **limit}
