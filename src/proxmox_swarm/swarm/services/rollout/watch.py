"""Share snapshots of a swarm between all threads that read or wait for its services.

Without sharing, a hundred services that are deployed at once would send a hundred times the requests. Each snapshot
has only the services that are asked for, and only the tasks that match their service's current spec.
"""

from __future__ import annotations

import threading
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field

from proxmox_swarm.common.deadline import Clock
from proxmox_swarm.swarm.engine.api import EngineApi
from proxmox_swarm.swarm.engine.snapshot import EVERYTHING, Scope, Snapshot

#: Seconds to find a manager and wait for its responses, including a leader election.
MANAGER_TIMEOUT = 30.0
#: A run that looks up the services of more Docker stacks than this probably needs all, so it reads them at once.
FEW_STACKS = 3
#: The seconds between two polls for each service in them, and the limit. Large polls would fill a slow link.
PAUSE_PER_SERVICE, MAX_PAUSE = 0.02, 1.0


@dataclass
class Watch:
    """The cached snapshots of one swarm. Each method that returns one raises EngineError, NoManager."""

    _by_scope: dict[Scope, Snapshot] = field(default_factory=dict)
    _prefixes: set[str] = field(default_factory=set)
    _awaited: list[str] = field(default_factory=list)
    #: The last poll, and the IDs that it asked for.
    _poll: tuple[Snapshot, frozenset[str]] | None = None
    _lock: threading.Lock = field(default_factory=threading.Lock)

    def since(self, engine: EngineApi, moment: float, clock: Clock, scope: Scope = EVERYTHING) -> Snapshot:
        """Return a snapshot taken at or after ``moment``, reading a new one if needed."""
        with self._lock:
            if scope not in self._by_scope or self._by_scope[scope].at < moment:
                self._by_scope[scope] = Snapshot.read(engine, scope, up_to_date=True, at=clock.now())
            return self._by_scope[scope]

    def around(self, engine: EngineApi, name: str, moment: float, clock: Clock) -> Snapshot:
        """Return a snapshot like :meth:`since` for the service with this name, and for the others of its Docker stack."""
        prefix = "".join(name.partition("_")[:2])
        self._prefixes.add(prefix)
        return self.since(
            engine, moment, clock, EVERYTHING if len(self._prefixes) > FEW_STACKS else Scope.named(prefix)
        )

    @contextmanager
    def awaiting(self, service_id: str) -> Iterator[None]:
        """Include a service in every poll for the duration of the block."""
        self._awaited.append(service_id)
        try:
            yield
        finally:
            self._awaited.remove(service_id)

    def poll(self, engine: EngineApi, service_id: str, moment: float, clock: Clock) -> Snapshot:
        """Return a snapshot like :meth:`since` for this service, and for all others that are awaited."""
        with self._lock:
            if self._poll is not None:
                last, ids = self._poll
                if last.at >= moment and service_id in ids:
                    return last
                if (pause := last.at + min(PAUSE_PER_SERVICE * len(ids), MAX_PAUSE) - clock.now()) > 0:
                    clock.sleep(pause)
            ids = frozenset([service_id, *self._awaited])
            self._poll = Snapshot.read(engine, Scope.of(*ids), up_to_date=True, at=clock.now()), ids
            return self._poll[0]


_watches: dict[str, Watch] = {}
_watches_lock = threading.Lock()


def watch_of(cluster_id: str) -> Watch:
    """Return the :class:`Watch` of a swarm, which all threads of this process share."""
    with _watches_lock:
        return _watches.setdefault(cluster_id, Watch())
