"""Secrets and configs in the swarm: each content an object of its own, under a name that versioned_names.py makes.

What a service uses is never taken from it: the engine refuses, and it is left for the next time.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Literal

from proxmox_swarm.swarm.engine.api import EngineApi, Json
from proxmox_swarm.swarm.engine.errors import EngineError, OperationError, SwarmError, none_if_missing
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.engine.retry import persist
from proxmox_swarm.swarm.objects.versioned_names import NAME_LABEL

Kind = Literal["secrets", "configs"]
TIMEOUT = 90.0


@dataclass(frozen=True)
class SecretOrConfig:
    """One content: ``name`` as people gave it, ``engine_name`` with its version, ``data`` in base64."""

    kind: Kind
    name: str
    engine_name: str
    data: str = field(repr=False)
    labels: dict[str, str]
    templating: str = ""

    @property
    def body(self) -> Json:
        """What the engine is sent."""
        body = {"Name": self.engine_name, "Data": self.data, "Labels": {**self.labels, NAME_LABEL: self.name}}
        return {**body, "Templating": {"Name": self.templating}} if self.templating else body


def put(swarm: Swarm, version: SecretOrConfig) -> None:
    """Have it in the swarm. One that is there under this name has this content already.

    Raises NoManager, EngineError; SwarmError where somebody else has made one of this name. Its version is in the name, so it
    takes a copy by hand.
    """
    limit = swarm.deadline(TIMEOUT)
    engine = swarm.manager(limit).engine

    def once() -> None:
        found = none_if_missing(lambda: engine.look(version.kind, version.engine_name))
        if found is None:
            engine.make(version.kind, version.body)
        elif why := _not_ours(version, found["Spec"]):
            kind = version.kind.removesuffix("s")
            raise SwarmError(
                f"creating {kind} {version.engine_name}",
                target=engine.where,
                cause=f"a {kind} of this name exists {why}",
                hint=f"Remove it with `docker {kind} rm {version.engine_name}`, or give yours another name in the Compose "
                "file. Then run `up` again.",
            )

    persist(once, limit)


def exists(swarm: Swarm, kind: Kind, engine_name: str) -> bool | None:
    """Whether it is there; None when no manager answers."""
    limit = swarm.deadline(20)
    try:
        engine = swarm.manager(limit).engine
        return none_if_missing(lambda: persist(lambda: engine.look(kind, engine_name), limit)) is not None
    except OperationError:
        return None


def collect(swarm: Swarm, kind: Kind, name: str, *, besides: Collection[str] = (), keep: int = 0) -> dict[str, str]:
    """Remove all versions of ``name`` but those ``besides`` (engine names) and ``keep`` others.

    Of these, what `docker service rollback` would go back to comes first, then the newest.
    Returns what a service still uses: engine name and the engine's words, which say by whom. Raises NoManager, EngineError.
    """
    limit = swarm.deadline(TIMEOUT)
    engine = swarm.manager(limit).engine

    def once() -> dict[str, str]:
        mine = [one for one in engine.listing(kind) if (one["Spec"].get("Labels") or {}).get(NAME_LABEL) == name]
        old = [one for one in mine if one["Spec"]["Name"] not in besides]
        former = _used_before(engine, kind) if keep else set()
        old.sort(key=lambda one: (one["ID"] in former, str(one["CreatedAt"])), reverse=True)
        return dict(_remove_unused(engine, kind, old[keep:]))

    return persist(once, limit)


def _used_before(engine: EngineApi, kind: Kind) -> set[str]:
    """The ids of what services used before they were last changed."""
    key = kind[:-1].capitalize()
    specs = [service.get("PreviousSpec") or {} for service in engine.services()]
    containers = [(spec.get("TaskTemplate") or {}).get("ContainerSpec") or {} for spec in specs]
    return {used[f"{key}ID"] for container in containers for used in container.get(f"{key}s") or ()}


def _remove_unused(engine: EngineApi, kind: Kind, objects: Sequence[Json]) -> Iterator[tuple[str, str]]:
    """Remove these; what is refused because it is in use, and why."""
    for one in objects:
        try:
            none_if_missing(partial(engine.remove, kind, one["ID"]))
        except EngineError as error:
            if "in use" not in error.message:
                raise
            yield one["Spec"]["Name"], error.message.rpartition(" desc = ")[2]


def _not_ours(version: SecretOrConfig, there: Json) -> str:
    """Why one of the same name is not this very version; "" where it is. No engine tells what a secret holds."""
    if version.kind == "configs":
        return "" if _content(there) == _content(version.body) else "with other content"
    return "" if NAME_LABEL in (there.get("Labels") or {}) else "that somebody else made"


def _content(spec: Json) -> tuple[str, str]:
    return spec["Data"], (spec.get("Templating") or {}).get("Name") or ""
