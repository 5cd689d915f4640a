"""Create, update and remove a service from its declared fields.

:mod:`converge` waits for the service's tasks, and :mod:`drift` later compares the service with its declaration.
"""

from __future__ import annotations

import copy
from collections import Counter
from collections.abc import Sequence

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.engine import nodes
from proxmox_swarm.swarm.engine.access import Access
from proxmox_swarm.swarm.engine.api import EngineApi, Json
from proxmox_swarm.swarm.engine.errors import EngineError, SwarmError, none_if_missing
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.engine.retry import retry_until
from proxmox_swarm.swarm.engine.tasks import matches_spec, state_of
from proxmox_swarm.swarm.objects import homes, mounts, volumes
from proxmox_swarm.swarm.objects.homes import Home
from proxmox_swarm.swarm.services import digests, homing, image_check, images, shared_data
from proxmox_swarm.swarm.services.drift import (
    Fields,
    Observed,
    Written,
    differences,
    live_fields,
    networks_by_name,
    observe,
)
from proxmox_swarm.swarm.services.labels import BY_HAND, has_external_replicas
from proxmox_swarm.swarm.services.placement import constraints_of, may_run, placement_of
from proxmox_swarm.swarm.services.rollout.converge import Convergence
from proxmox_swarm.swarm.services.rollout.health import ServiceStatus, compute_statuses, error_of, mode_of, update_of
from proxmox_swarm.swarm.services.rollout.rollback import is_rollback_enabled
from proxmox_swarm.swarm.services.rollout.watch import MANAGER_TIMEOUT
from proxmox_swarm.swarm.services.service_spec import is_same, spec_of

__all__ = ["Observed", "Written", "observe", "outcome_of", "remove", "write"]


def write(
    swarm: Swarm,
    fields: Fields,
    *,
    limit: Deadline,
    accept: int | None = None,
    auth: str = "",
    renew: bool = True,
    repair: bool = False,
    hosts: Sequence[Target] = (),
    proposed: Sequence[Home] = (),
    former_names: Sequence[str] = (),
) -> tuple[Written, Convergence]:
    """Create or update a service. Return the fields that the engine changed, and an object that waits for convergence.

    ``auth`` is the registry login in the engine's format (X-Registry-Auth). With ``renew``, the image's tag is resolved
    again even if the service already has that tag. With ``repair``, it is resolved again only if its digest has never run.
    It is never resolved again after a rollback. A recreated service gets the digest that it last ran, also under its
    ``former_names``. The volumes on ``hosts`` are checked against their declaration, and node-local data gets a home,
    if possible the ``proposed`` one.

    Raises ImageUnavailable before an existing service is changed; SwarmError if the engine rejects the spec; NoManager,
    EngineError.
    """
    engine = swarm.manager(limit).engine
    spec = spec_of(fields)
    name = spec["Name"]
    live = retry_until(lambda: _find(engine, name), limit)
    _check_volumes(engine, spec, hosts, limit, swarm.access)
    registry_error = ""
    if live is not None and not repair and images.has_image(live["Spec"], spec):
        digests.remember_if_ran(engine, live, limit)
    if kept := _kept_image(engine, live, spec, limit, former_names, renew=renew, repair=repair):
        images.keep(spec, kept)
    else:
        by_digest = "@" in images.image_of(spec)
        registry_error = images.pin(engine, spec, auth)
        if live is not None and (registry_error or by_digest):
            known_hosts = hosts or swarm.managers
            retry_until(
                lambda: image_check.require(engine, spec, live, auth=auth, hosts=known_hosts, access=swarm.access),
                limit,
            )
        if live is not None:
            retry_until(lambda: image_check.require_architecture(engine, spec), limit)
    retry_until(lambda: _resolve_references(engine, spec), limit)
    spec = homes.with_constraints(spec, homing.settle(swarm, engine, spec, hosts, proposed, limit))
    tasks = retry_until(lambda: engine.tasks({"service": [live["ID"]]}), limit) if live is not None else []
    shared_data.wait_for_removed(engine, spec, limit)
    scaled = has_external_replicas(fields)
    try:
        if live is not None and _enforce_max_replicas_per_node(engine, live, spec, limit) and scaled:
            spec["Mode"], scaled = live["Spec"]["Mode"], False
        service = retry_until(lambda: _write(engine, spec, auth, scaled=scaled), limit)
    except EngineError as error:
        raise SwarmError(
            f"deploying service {name}",
            target=error.target,
            cause=error.message,
            hint=f"The engine rejected the service. Fix the cause and run again; `docker service ps {name}` on a manager "
            "shows what is running now.",
        ) from error
    convergence = Convergence(
        engine,
        swarm.id,
        service["ID"],
        name,
        tasks,
        limit,
        accept,
        registry_error,
        is_rollback_enabled(fields),
        service,
    )
    return differences(fields, live_fields(service["Spec"])), convergence


def remove(swarm: Swarm, name: str) -> None:
    """Remove a service if it exists. Its volumes are kept. Raises NoManager, EngineError."""
    limit = swarm.deadline(MANAGER_TIMEOUT)
    engine = swarm.manager(limit).engine
    if live := retry_until(lambda: _find(engine, name), limit):
        none_if_missing(lambda: digests.remember_if_ran(engine, live, limit))
    retry_until(lambda: _remove(engine, name), limit)


def next_image(
    engine: EngineApi, fields: Fields, limit: Deadline, *, auth: str, repair: bool
) -> tuple[str, str] | None:
    """Return the live image and the one that :func:`write` would deploy for the same tag, if they differ.

    Raises NoManager, EngineError.
    """
    spec = spec_of(fields)
    live = retry_until(lambda: _find(engine, spec["Name"]), limit)
    if live is None or _kept_image(engine, live, spec, limit, (), renew=False, repair=repair):
        return None
    current, (resolved, _) = images.image_of(live["Spec"]), images.resolve(engine, images.image_of(spec), auth)
    return None if current == resolved else (current, resolved)


def outcome_of(status: ServiceStatus) -> str:
    """Return a short description of a converged service's state. It is stored as the service's ``outcome`` output."""
    if status.running and not status.is_job:
        return "running"
    if status.awaits:
        return "waiting for an offline worker"
    if not status.wanted:
        return "without tasks"
    if not status.whole:
        return "left to its schedule"
    return "scheduled" if status.scheduled else "completed"


def _find(engine: EngineApi, name: str) -> Json | None:
    return none_if_missing(lambda: engine.look("services", name))


def _remove(engine: EngineApi, name: str) -> None:
    none_if_missing(lambda: engine.remove("services", name))


def _kept_image(
    engine: EngineApi,
    live: Json | None,
    spec: Json,
    limit: Deadline,
    former: Sequence[str],
    *,
    renew: bool,
    repair: bool,
) -> Json | None:
    """Return the live or remembered spec whose image the service keeps, or None if its tag must be resolved."""
    remembered = digests.recall(engine, spec, limit, former if live is None else ())
    if live is None:
        return remembered
    running: Json = live["Spec"]
    has_run = remembered is not None and images.image_of(remembered) == images.image_of(running)
    if retry_until(lambda: _keeps_image(engine, live, spec, renew=renew, repair=repair and not has_run), limit):
        return running
    return None if images.is_same_tag(images.image_of(spec), images.image_of(running)) else remembered


def _keeps_image(engine: EngineApi, live: Json, spec: Json, *, renew: bool, repair: bool) -> bool:
    """Return whether the service keeps its current image, instead of having the tag resolved again.

    A service that was rolled back keeps its digest, because that version was chosen deliberately. A service without a
    digest keeps its image unless its task template changes anyway: adding the digest alone would restart its tasks.
    """
    if "@" in images.image_of(spec):
        return images.image_of(spec) == images.image_of(live["Spec"])
    if not images.has_image(live["Spec"], spec):
        live_image = images.image_of(live["Spec"])
        return (
            not renew
            and images.is_same_tag(images.image_of(spec), live_image)
            and _is_equivalent(
                engine, {"TaskTemplate": _with_image(spec, live_image)}, {"TaskTemplate": live["Spec"]["TaskTemplate"]}
            )
            and not (repair and _never_runs(engine, live))
        )
    if update_of(live).startswith("rollback"):
        return True
    return not renew and not (repair and _never_runs(engine, live))


def _with_image(spec: Json, image: str) -> Json:
    template: Json = spec["TaskTemplate"]
    return {**template, "ContainerSpec": {**template["ContainerSpec"], "Image": image}}


def _never_runs(engine: EngineApi, live: Json) -> bool:
    """Return whether tasks of the current spec fail and none runs. If any task runs, the image is not the cause."""
    tasks = engine.tasks({"service": [live["ID"]]})
    states = {state_of(task) for task in tasks if matches_spec(task, live["Spec"])}
    return "running" not in states and not states.isdisjoint(("failed", "rejected"))


def _write(engine: EngineApi, spec: Json, auth: str, *, scaled: bool) -> Json:
    """Create the service or replace its spec, and return the resulting service.

    With ``scaled``, the service is scaled externally and keeps its current number of replicas.
    """
    live = _find(engine, spec["Name"])
    if live is not None and mode_of(live) != mode_of({"Spec": spec}):  # the engine cannot change a service's mode
        _remove(engine, spec["Name"])
        live = None
    if live is None:
        return engine.service(engine.make("services", spec, auth=auth))
    merged = _merge_live({**spec, "Mode": live["Spec"]["Mode"]} if scaled else spec, live["Spec"])
    if not _is_applied(engine, live, merged, auth):
        engine.service_update(
            live["ID"], live["Version"]["Index"], _reuse_live_parts(engine, merged, live["Spec"]), auth=auth
        )
    return engine.service(live["ID"])


def _is_applied(engine: EngineApi, live: Json, spec: Json, auth: str) -> bool:
    """Return whether an interrupted run already wrote this spec, and its update is in progress or complete.

    Writing the spec again would run a job twice. It would also break rollbacks, because the engine rolls back to the spec
    before the last write. The result is still false if tasks fail, or if a registry login may have to be updated.
    """
    update, is_job = update_of(live), mode_of(live).endswith("-job")
    if update not in ("", "updating", "completed"):
        return False
    if not is_job and constraints_of(spec) != constraints_of(live["Spec"]):  # The homes differ.
        return False
    both = (spec, live["Spec"])
    if not _is_equivalent(engine, *(map(_without_ownership_labels, both) if is_job else both)):
        return False
    tasks = engine.tasks({"service": [live["ID"]]})
    if not is_job and any(error_of(task) for task in tasks if matches_spec(task, live["Spec"])):
        return False
    return update == "updating" or ((is_job or not auth) and compute_statuses([live], tasks, engine.nodes())[0].whole)


def _is_equivalent(engine: EngineApi, spec: Json, live: Json) -> bool:
    current = live_fields(live)
    return is_same(live_fields(spec), {**current, "networks": networks_by_name(engine, current.get("networks"))})


def _without_ownership_labels(spec: Json) -> Json:
    """Return the spec without the labels that only record who manages the service. They must not rerun a job."""
    labels = {
        k: v for k, v in (spec.get("Labels") or {}).items() if k != BY_HAND and not k.startswith("com.docker.stack.")
    }
    return {**spec, "Labels": labels}


def _reuse_live_parts(engine: EngineApi, spec: Json, live: Json) -> Json:
    """Return the spec with the live task template and ports wherever they are equivalent, so that no task restarts.

    The engine compares specs literally. A manually created service omits defaults that the Docker CLI writes for a stack,
    and vice versa.
    """
    template, running = spec["TaskTemplate"], live["TaskTemplate"]
    same: Json = {
        key: live.get(key)
        for key in ("TaskTemplate", "EndpointSpec")
        if _is_equivalent(engine, {key: spec.get(key)}, {key: live.get(key)})
    }
    if "TaskTemplate" in same and _reference_ids(template) == _reference_ids(running):
        same["TaskTemplate"] = {**running, "ForceUpdate": template["ForceUpdate"]}
        if constraints_of(spec) != constraints_of(live):  # The homes differ.
            same["TaskTemplate"]["Placement"] = {**placement_of(live), "Constraints": constraints_of(spec)}
    else:
        same["TaskTemplate"] = template
    return {key: value for key, value in {**spec, **same}.items() if value is not None}


def _reference_ids(template: Json) -> set[str]:
    """Return the ids of a task template's secrets and configs. A recreated object has the same name but a new id."""
    container = template.get("ContainerSpec") or {}
    return {used[f"{key}ID"] for key in ("Secret", "Config") for used in container.get(f"{key}s") or ()}


def _merge_live(spec: Json, live: Json) -> Json:
    """Return the spec with the live ForceUpdate counter and list order, because changing either restarts all tasks."""
    merged = copy.deepcopy(spec)
    template, running = merged["TaskTemplate"], live["TaskTemplate"]
    template["ForceUpdate"] = max(template.get("ForceUpdate") or 0, running.get("ForceUpdate") or 0)
    for key in ("Env", "Mounts", "Secrets", "Configs"):
        current = (running.get("ContainerSpec") or {}).get(key) or []
        if entries := (template.get("ContainerSpec") or {}).get(key):
            entries.sort(key=lambda entry, current=current: current.index(entry) if entry in current else len(current))
    return merged


def _resolve_references(engine: EngineApi, spec: Json) -> None:
    """Add the id to each reference to a secret or config, because the engine resolves references by id."""
    container = spec["TaskTemplate"].get("ContainerSpec") or {}
    for kind, key in (("secrets", "Secret"), ("configs", "Config")):
        for reference in container.get(f"{key}s") or ():
            name = reference[f"{key}Name"]
            try:
                reference[f"{key}ID"] = engine.look(kind, name)["ID"]
            except EngineError as error:
                if error.status != 404:
                    raise
                raise SwarmError(
                    f"deploying service {spec['Name']}",
                    target=engine.where,
                    cause=f"{key.lower()} {name} does not exist",
                    hint=f"Declare it, or create it on a manager from a file: `docker {key.lower()} create {name} FILE`.",
                ) from error


def _check_volumes(engine: EngineApi, spec: Json, hosts: Sequence[Target], limit: Deadline, access: Access) -> None:
    """Check the declared volumes on the nodes where the service may run."""
    declared = volumes.declared_in(mounts.mounts_of(spec)) if hosts else {}
    if declared:
        excluded = [node for node in nodes.list_nodes(engine, limit) if not may_run(spec, node)]
        volumes.check(
            declared,
            [host for host in hosts if not any(nodes.belongs_to(node, host) for node in excluded)],
            access=access,
        )


def _enforce_max_replicas_per_node(engine: EngineApi, live: Json, spec: Json, limit: Deadline) -> bool:
    """Stop the tasks that exceed a lowered ``max_replicas_per_node``, and return whether the service was scaled down.

    The engine applies that limit only to new tasks. When a service is scaled down, however, it stops tasks on the nodes
    that have the most (swarmkit manager/orchestrator/replicated/services.go). The other tasks keep running, and the
    update that follows restores the number of replicas.
    """
    max_per_node = int(placement_of(spec).get("MaxReplicas") or 0)
    if not max_per_node or mode_of(live) != "replicated":
        return False

    def tasks_by_node() -> list[int]:
        tasks = [task for task in engine.tasks({"service": [live["ID"]]}) if task.get("DesiredState") == "running"]
        return list(Counter(task["NodeID"] for task in tasks if task.get("NodeID")).values())

    def scale(replicas: int) -> None:
        current = engine.service(live["ID"])
        scaled = {**current["Spec"], "Mode": {"Replicated": {"Replicas": replicas}}}
        engine.service_update(live["ID"], current["Version"]["Index"], scaled)

    counts = retry_until(tasks_by_node, limit)
    if max(counts, default=0) <= max_per_node:
        return False
    retry_until(lambda: scale(sum(min(count, max_per_node) for count in counts)), limit)
    limit.poll(lambda: max(retry_until(tasks_by_node, limit), default=0) <= max_per_node or None)
    return True
