"""Find the services that one deployment changed.

The engine keeps each service's previous spec, however old it is, but does not record which changes belong together. `up`
records that in the Pulumi state. Other changes, such as those of `stacks update`, are grouped by their timestamps.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from typing import Any

from proxmox_swarm.swarm.engine.service_view import Service, ServiceSpec
from proxmox_swarm.swarm.services.drift import live_fields

#: Changes without a recorded run count as one deployment if each begins within this time after the previous one ended.
GAP = timedelta(seconds=15)


@dataclass(frozen=True)
class Record:
    """The last change that `up` made to a service: its time, its ``run`` id ("" if unknown) and the resulting fields.

    ``fields`` are the values that the engine stored, except for the ``secret`` fields. ``converts_data`` is true if the
    Compose file disables automatic rollbacks. ``kept_running`` is true if the tasks were running when that `up` ended.
    """

    at: datetime
    run: str = ""
    fields: Mapping[str, Any] = field(default_factory=dict)
    secret: frozenset[str] = frozenset()
    failed: bool = False
    converts_data: bool = False
    kept_running: bool = False

    def describes(self, spec: ServiceSpec) -> bool:
        """Return whether a spec is the recorded version. Scaling and restarts do not count as a new version."""
        live = live_fields(spec)
        names = {*live, *self.fields} - self.secret - {"replicas", "force_update"}
        return all(live.get(name) == self.fields.get(name) for name in names)


@dataclass(frozen=True)
class Change:
    """The last change of a service. ``record`` is None unless `up` made the change."""

    service: Service
    begun: datetime
    ended: datetime
    record: Record | None = None

    @property
    def name(self) -> str:
        """The service's name."""
        return self.service.name

    @property
    def run(self) -> str:
        """The id of the run that made the change, or "" if it is unknown."""
        return self.record.run if self.record else ""


def change_of(service: Service, record: Record | None) -> Change:
    """Return the last change of a service. A rolled-back service still belongs to the deployment that was undone."""
    if record is not None:
        if not service.update.is_rollback:
            recorded = record.describes(service.spec)
        else:  # the engine's automatic rollback keeps no previous spec
            recorded = record.failed or (service.previous_spec is not None and record.describes(service.previous_spec))
        if recorded:
            return Change(service, record.at, record.at, record)
    # UpdatedAt is the last resort, because it also changes when the engine itself writes to the service.
    begun = service.update.started_at or (service.updated_at if service.previous_spec else service.created_at)
    return Change(service, _time(begun), max(_time(begun), _time(service.update.completed_at)))


def newest(changes: Sequence[Change]) -> list[Change]:
    """Return the changes that belong to the newest deployment, sorted by service name."""
    last, *earlier = sorted(changes, key=lambda change: change.begun, reverse=True)
    found = [last]
    for change in earlier:
        if last.run:
            together = change.run == last.run
        else:
            same_kind = not change.run and (change.record is None) == (last.record is None)
            together = same_kind and found[-1].begun - change.ended <= GAP
        if together:
            found.append(change)
    return sorted(found, key=lambda change: change.name)


def _time(text: str) -> datetime:
    return datetime.fromisoformat(text) if text else datetime.fromtimestamp(0, UTC)
