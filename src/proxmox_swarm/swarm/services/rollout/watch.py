"""Share snapshots of a swarm between all threads that wait for its services.

Without sharing, a hundred services that are deployed at once would request the same lists from a manager a hundred times.
"""

from __future__ import annotations

import threading
from dataclasses import dataclass, field

from proxmox_swarm.common.deadline import Clock
from proxmox_swarm.swarm.engine.api import EngineApi
from proxmox_swarm.swarm.engine.snapshot import Snapshot

#: Seconds to find a manager and wait for its responses, including a leader election.
MANAGER_TIMEOUT = 30.0


@dataclass
class Watch:
    """The cached snapshot of one swarm. It contains only the tasks that match their service's current spec."""

    _last: Snapshot | None = None
    _lock: threading.Lock = field(default_factory=threading.Lock)

    def since(self, engine: EngineApi, moment: float, clock: Clock) -> Snapshot:
        """Return a snapshot taken at or after ``moment``, reading a new one if needed. Raises EngineError, NoManager."""
        with self._lock:
            if self._last is None or self._last.at < moment:
                self._last = Snapshot.read(engine, up_to_date=True, at=clock.now())
            return self._last


_watches: dict[str, Watch] = {}
_watches_lock = threading.Lock()


def watch_of(cluster_id: str) -> Watch:
    """Return the :class:`Watch` of a swarm, which all threads of this process share."""
    with _watches_lock:
        return _watches.setdefault(cluster_id, Watch())
