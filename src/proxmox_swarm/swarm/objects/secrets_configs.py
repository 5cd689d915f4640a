"""Create and remove secrets and configs. Each version is a separate swarm object, see :mod:`versioned_names`.

The engine refuses to remove a version that a service uses. Such a version is kept until a later run.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Literal

from proxmox_swarm.swarm.engine.api import EngineApi, Json
from proxmox_swarm.swarm.engine.errors import EngineError, OperationError, SwarmError, none_if_missing
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.engine.object_views import StoredFile
from proxmox_swarm.swarm.engine.retry import retry_until
from proxmox_swarm.swarm.objects.versioned_names import NAME_LABEL

Kind = Literal["secrets", "configs"]
TIMEOUT = 90.0


@dataclass(frozen=True)
class SecretOrConfig:
    """One version of a secret or config.

    ``name`` is the declared name, ``engine_name`` the name with the version suffix, and ``data`` the content in base64.
    """

    kind: Kind
    name: str
    engine_name: str
    data: str = field(repr=False)
    labels: dict[str, str]
    templating: str = ""

    @property
    def body(self) -> Json:
        """The body of the request that creates this version."""
        body = {"Name": self.engine_name, "Data": self.data, "Labels": {**self.labels, NAME_LABEL: self.name}}
        return {**body, "Templating": {"Name": self.templating}} if self.templating else body


def put(swarm: Swarm, version: SecretOrConfig) -> None:
    """Create a version of a secret or config, unless it exists already.

    The name includes a hash of the content, so a conflict arises only if a user manually creates an object with that
    name. Raises SwarmError in that case; NoManager, EngineError.
    """
    deadline = swarm.deadline(TIMEOUT)
    engine = swarm.manager(deadline).engine

    def attempt() -> None:
        found = none_if_missing(lambda: engine.stored_file(version.kind, version.engine_name))
        if found is None:
            engine.make(version.kind, version.body)
        elif conflict := _name_conflict(version, found):
            kind = version.kind.removesuffix("s")
            raise SwarmError(
                f"creating {kind} {version.engine_name}",
                target=engine.where,
                cause=f"a {kind} with this name already exists {conflict}",
                hint=f"Remove it with `docker {kind} rm {version.engine_name}`, or rename the {kind} in the Compose "
                "file. Then run `up` again.",
            )

    retry_until(attempt, deadline)


def exists(swarm: Swarm, kind: Kind, engine_name: str) -> bool | None:
    """Return whether a secret or config exists, or None if no manager responds."""
    deadline = swarm.deadline(20)
    try:
        engine = swarm.manager(deadline).engine
        return none_if_missing(lambda: retry_until(lambda: engine.stored_file(kind, engine_name), deadline)) is not None
    except OperationError:
        return None


def collect(swarm: Swarm, kind: Kind, name: str, *, besides: Collection[str] = (), keep: int = 0) -> dict[str, str]:
    """Remove the old versions of ``name``. Keep the engine names in ``besides``, and ``keep`` further versions.

    Versions that `docker service rollback` needs are kept first, then the newest. Return the versions that are still in
    use, each with the engine's message that names the services. Raises NoManager, EngineError.
    """
    deadline = swarm.deadline(TIMEOUT)
    engine = swarm.manager(deadline).engine

    def attempt() -> dict[str, str]:
        versions = [one for one in engine.stored_files(kind) if one.labels.get(NAME_LABEL) == name]
        old = [one for one in versions if one.name not in besides]
        rollback_ids = _ids_in_previous_specs(engine, kind) if keep else set()
        old.sort(key=lambda one: (one.id in rollback_ids, one.created_at), reverse=True)
        return dict(_remove_unused(engine, kind, old[keep:]))

    return retry_until(attempt, deadline)


def _ids_in_previous_specs(engine: EngineApi, kind: Kind) -> set[str]:
    """Return the ids of the secrets or configs that the services used before their last update."""
    specs = [spec for service in engine.services() if (spec := service.previous_spec)]
    return {used.id for spec in specs for used in spec.template.references if f"{used.kind}s" == kind}


def _remove_unused(engine: EngineApi, kind: Kind, objects: Sequence[StoredFile]) -> Iterator[tuple[str, str]]:
    """Remove secrets or configs. Yield the name and the engine's message for each one that is still in use."""
    for one in objects:
        try:
            none_if_missing(partial(engine.remove, kind, one.id))
        except EngineError as error:
            if "in use" not in error.message:
                raise
            yield one.name, error.message.rpartition(" desc = ")[2]


def _name_conflict(version: SecretOrConfig, existing: StoredFile) -> str:
    """Explain how an existing object with the same name conflicts with this version. Return "" if it does not.

    The engine never returns a secret's content, so a secret is checked by its label.
    """
    if version.kind == "configs":
        is_same = (existing.data, existing.templating) == (version.data, version.templating)
        return "" if is_same else "with different content"
    return "" if NAME_LABEL in existing.labels else "and is not managed by proxmox-swarm"
