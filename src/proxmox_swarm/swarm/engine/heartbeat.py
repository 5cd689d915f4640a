"""How long a swarm may take to miss a node: a matter of the heartbeat period that it is set to, `dispatcherHeartbeat`."""

from __future__ import annotations

from proxmox_swarm.swarm.engine.api import EngineApi
from proxmox_swarm.swarm.engine.errors import OperationError

#: Seconds between a node's heartbeats where the swarm says nothing else, and by how much they may be late.
PERIOD, LATE = 5.0, 0.5
#: A node is down after three periods without one; a new leader gives every node twice that (swarmkit dispatcher/nodes.go).
MISSED = 6
DEFAULT_MISSED_AFTER = MISSED * (PERIOD + LATE)
#: Waits end, however long the period is.
LONGEST = 600.0


def missed_after(engine: EngineApi) -> float:
    """Seconds after which a node that is not heard is down for sure: 33 with the engine's default. Raises nothing.

    A shorter period makes no wait shorter: there is more to wait for than heartbeats.
    """
    try:
        period = (engine.swarm_inspect()["Spec"].get("Dispatcher") or {}).get("HeartbeatPeriod") or 0
    except OperationError:
        period = 0
    return min(LONGEST, MISSED * (max(PERIOD, period / 1e9) + LATE))
