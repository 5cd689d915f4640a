"""One reading of a swarm for everybody who waits for its services.

A hundred services that are deployed at once would otherwise ask a manager for the same lists a hundred times.
"""

from __future__ import annotations

import threading
from collections.abc import Sequence
from dataclasses import dataclass, field

from proxmox_swarm.common.deadline import Clock
from proxmox_swarm.swarm.engine.api import EngineApi, Json

#: Seconds to look for a manager and wait for its answers, an election included.
MANAGER_TIMEOUT = 30.0


@dataclass(frozen=True)
class Snapshot:
    """All services, tasks and nodes of a swarm at one moment."""

    services: Sequence[Json]
    tasks: Sequence[Json]
    nodes: Sequence[Json]
    at: float = 0.0

    def service(self, service_id: str) -> Json | None:
        """The service with this id."""
        return next((service for service in self.services if service["ID"] == service_id), None)

    def tasks_of(self, service: Json) -> list[Json]:
        """The tasks of one service."""
        return [task for task in self.tasks if task.get("ServiceID") == service["ID"]]


@dataclass
class Watch:
    """The last snapshot of one swarm. Its tasks are only those made from their service's current spec."""

    _last: Snapshot | None = None
    _lock: threading.Lock = field(default_factory=threading.Lock)

    def since(self, engine: EngineApi, moment: float, clock: Clock) -> Snapshot:
        """A snapshot taken at that moment or later, by another thread or now. Raises EngineError, NoManager."""
        with self._lock:
            if self._last is None or self._last.at < moment:
                at = clock.now()
                # Tasks come last: one that runs by then belongs to a service and a node that are listed.
                services, nodes = engine.services(), engine.nodes()
                self._last = Snapshot(services, engine.tasks({"_up-to-date": ["true"]}), nodes, at)
            return self._last


_watches: dict[str, Watch] = {}
_watches_lock = threading.Lock()


def watch_of(cluster_id: str) -> Watch:
    """The watch over a swarm, shared by all threads of this process."""
    with _watches_lock:
        return _watches.setdefault(cluster_id, Watch())
