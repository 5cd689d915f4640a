"""The time that a swarm takes to mark a node as down, which depends on the `dispatcherHeartbeat` setting."""

from __future__ import annotations

from proxmox_swarm.swarm.engine.api import EngineApi
from proxmox_swarm.swarm.engine.errors import OperationError

#: The default seconds between a node's heartbeats, and the seconds by which a heartbeat may be late.
DEFAULT_PERIOD, TOLERANCE = 5.0, 0.5
#: A node is down after three missed heartbeats. A new leader allows twice as many (swarmkit dispatcher/nodes.go).
MISSED_PERIODS = 6
DEFAULT_MISSED_AFTER = MISSED_PERIODS * (DEFAULT_PERIOD + TOLERANCE)
#: The upper limit in seconds, so that a very long heartbeat period does not block an operation.
MAX_WAIT = 600.0


def missed_after(engine: EngineApi) -> float:
    """Return the seconds after which a node without heartbeats is certainly down: 33 by default. Never raises.

    A period below the default does not lower the result, because callers wait for more than heartbeats.
    """
    try:
        period = engine.swarm_inspect().setting("dispatcher_heartbeat")
    except OperationError:
        period = 0
    return min(MAX_WAIT, MISSED_PERIODS * (max(DEFAULT_PERIOD, period) + TOLERANCE))
