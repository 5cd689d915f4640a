"""Look for newer packages of the system, and install them; the engine's stay as they are.

``args``: ``install`` (whether to), ``security`` (security updates only), ``timeout``.
Result: ``packages`` {name: [old version, new version]} that are, or would be, installed; ``reboot`` (whether the system waits
for one).
"""

from __future__ import annotations

import re
from typing import Any

from proxmox_swarm.host.remote.shared import packages

#: A new engine restarts every container, and all nodes of a swarm want the same one.
ENGINE = re.compile(r"(docker|containerd|moby|runc)([.-].*)?")


def main(args: dict[str, Any]) -> dict[str, Any]:
    """Look, and install what was found where that is asked for."""
    manager = packages.find(args["timeout"])
    if manager is None:
        raise SystemExit(
            f"{packages.system_name()} is none of {packages.SUPPORTED}: update it with its own tools, drained"
        )
    manager.refresh()
    found = manager.upgradable(security=args["security"])
    newer = {name: versions for name, versions in found.items() if not ENGINE.fullmatch(name)}
    if args["install"] and newer:
        manager.upgrade(newer)
    return {"packages": newer, "reboot": manager.waits_for_reboot()}
