"""Build the spec that a deployment writes, so that no task restarts unless the declaration has changed."""

from __future__ import annotations

import copy
from collections.abc import Mapping

from proxmox_swarm.swarm.engine.api import EngineApi, Json
from proxmox_swarm.swarm.engine.errors import EngineError, SwarmError
from proxmox_swarm.swarm.engine.service_view import ServiceSpec
from proxmox_swarm.swarm.services.drift import live_fields, networks_by_name
from proxmox_swarm.swarm.services.service_spec import is_same


def resolve_references(engine: EngineApi, spec: ServiceSpec) -> ServiceSpec:
    """Return the spec with the ids of its secrets and configs, which the engine requires. Raises SwarmError."""
    resolved = copy.deepcopy(spec.raw)
    for kind, key in (("secrets", "Secret"), ("configs", "Config")):
        for reference in _container(resolved).get(f"{key}s") or ():
            name = reference[f"{key}Name"]
            try:
                reference[f"{key}ID"] = engine.stored_file(kind, name).id
            except EngineError as error:
                if error.status != 404:
                    raise
                raise SwarmError(
                    f"deploying service {spec.name}",
                    target=engine.where,
                    cause=f"{key.lower()} {name} does not exist",
                    hint=f"Declare it, or create it on a manager from a file: `docker {key.lower()} create {name} FILE`.",
                ) from error
    return ServiceSpec(resolved)


def rename_references(spec: ServiceSpec, names: Mapping[tuple[str, str], str]) -> ServiceSpec:
    """Return the spec with other names for some secrets and configs. ``names`` is keyed by kind and present name."""
    renamed = copy.deepcopy(spec.raw)
    for key in ("Secret", "Config"):
        for reference in _container(renamed).get(f"{key}s") or ():
            name = reference[f"{key}Name"]
            reference[f"{key}Name"] = names.get((key.lower(), name), name)
    return ServiceSpec(renamed)


def merge_live(spec: ServiceSpec, live: ServiceSpec) -> ServiceSpec:
    """Return the spec with the live ForceUpdate counter and list order, because changing either restarts all tasks."""
    merged = copy.deepcopy(spec.raw)
    for key in ("Env", "Mounts", "Secrets", "Configs"):
        current = _container(live.raw).get(key) or []
        if entries := _container(merged).get(key):
            entries.sort(key=lambda entry, current=current: current.index(entry) if entry in current else len(current))
    return ServiceSpec(merged).with_force_update(max(spec.template.force_update, live.template.force_update))


def reuse_live_parts(engine: EngineApi, spec: ServiceSpec, live: ServiceSpec) -> ServiceSpec:
    """Return the spec with the live task template and ports wherever they are equivalent, so that no task restarts.

    The engine compares specs literally. A manually created service omits defaults that the Docker CLI writes for a stack,
    and vice versa.
    """
    parts = dict(spec.raw)
    if has_equivalent_template(engine, spec, live) and _reference_ids(spec) == _reference_ids(live):
        kept = live.with_force_update(spec.template.force_update)
        if spec.constraints != live.constraints:  # The homes differ.
            kept = kept.with_constraints(spec.constraints)
        parts["TaskTemplate"] = kept.template.raw
    if is_equivalent(engine, _only("EndpointSpec", spec), _only("EndpointSpec", live)):
        parts["EndpointSpec"] = live.raw.get("EndpointSpec")
    return ServiceSpec({key: value for key, value in parts.items() if value is not None})


def is_equivalent(engine: EngineApi, spec: ServiceSpec, live: ServiceSpec) -> bool:
    """Return whether two specs differ only in the engine's defaults, in ids, in restarts and in homes."""
    wanted, current = live_fields(spec), live_fields(live)
    if not is_same({**wanted, "networks": None}, {**current, "networks": None}):  # This saves a request.
        return False
    return is_same(wanted, {**current, "networks": networks_by_name(engine, current.get("networks"))})


def has_equivalent_template(engine: EngineApi, spec: ServiceSpec, live: ServiceSpec) -> bool:
    """Return whether the task templates of two specs are equivalent; see :func:`is_equivalent`."""
    return is_equivalent(engine, _only("TaskTemplate", spec), _only("TaskTemplate", live))


def _only(key: str, spec: ServiceSpec) -> ServiceSpec:
    return ServiceSpec({key: spec.raw.get(key)})


def _container(spec: Json) -> Json:
    return spec["TaskTemplate"].get("ContainerSpec") or {}


def _reference_ids(spec: ServiceSpec) -> set[str]:
    """Return the ids of a spec's secrets and configs. A recreated object has the same name but a new id."""
    return {used.id for used in spec.template.references}
