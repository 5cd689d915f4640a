"""Deploys one service: from its declared fields to the spec that the engine has; and removes it again.

:mod:`converge` waits for its tasks, :mod:`drift` compares it with its declaration later.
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
from proxmox_swarm.swarm.engine.retry import persist
from proxmox_swarm.swarm.engine.tasks import is_of, state_of
from proxmox_swarm.swarm.objects import volumes
from proxmox_swarm.swarm.services import image_check, images, shared_data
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
from proxmox_swarm.swarm.services.placement import may_run, placement_of
from proxmox_swarm.swarm.services.rollout.converge import Convergence
from proxmox_swarm.swarm.services.rollout.health import ServiceStatus, error_of, judge, mode_of, update_of
from proxmox_swarm.swarm.services.rollout.rollback import is_wanted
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
) -> tuple[Written, Convergence]:
    """Create the service, or update the one of that name. Returns what the engine changed of it, and how to wait for it.

    ``auth`` is the registry login as the engine takes it (X-Registry-Auth). With ``renew`` the image's tag is resolved again
    even if the service has that image already, with ``repair`` only if that one does not run; never after a rollback. On
    ``hosts`` its volumes are checked against their declaration.

    Raises ImageUnavailable before an existing service is changed; SwarmError when the engine rejects it; NoManager,
    EngineError.
    """
    engine = swarm.manager(limit).engine
    spec = spec_of(fields)
    name = spec["Name"]
    live = persist(lambda: _find(engine, name), limit)
    _check_volumes(engine, spec, hosts, limit, swarm.access)
    registry_error = ""
    if live is not None and persist(lambda: _keeps_image(engine, live, spec, renew=renew, repair=repair), limit):
        images.keep(spec, live["Spec"])
    else:
        by_digest = "@" in images.image_of(spec)
        registry_error = images.pin(engine, spec, auth)
        if live is not None and (registry_error or by_digest):
            known = hosts or swarm.managers
            persist(lambda: image_check.require(engine, spec, live, auth=auth, hosts=known, access=swarm.access), limit)
        if live is not None:
            persist(lambda: image_check.require_architecture(engine, spec), limit)
    persist(lambda: _resolve_references(engine, spec), limit)
    tasks = persist(lambda: engine.tasks({"service": [live["ID"]]}), limit) if live is not None else []
    shared_data.wait_for_removed(engine, spec, limit)
    scaled = has_external_replicas(fields)
    try:
        if live is not None and _enforce_max_replicas_per_node(engine, live, spec, limit) and scaled:
            spec["Mode"], scaled = live["Spec"]["Mode"], False
        service = persist(lambda: _write(engine, spec, auth, scaled=scaled), limit)
    except EngineError as error:
        raise SwarmError(
            f"deploying service {name}",
            target=error.target,
            cause=error.message,
            hint=f"The engine rejected it. Fix the cause and run again; `docker service ps {name}` on a manager shows what "
            "is running now.",
        ) from error
    convergence = Convergence(
        engine, swarm.id, service["ID"], name, tasks, limit, accept, registry_error, is_wanted(fields), service
    )
    return differences(fields, live_fields(service["Spec"])), convergence


def remove(swarm: Swarm, name: str) -> None:
    """Remove a service; one that does not exist is a success. Its volumes stay. Raises NoManager, EngineError."""
    limit = swarm.deadline(MANAGER_TIMEOUT)
    engine = swarm.manager(limit).engine
    persist(lambda: _remove(engine, name), limit)


def outcome_of(status: ServiceStatus) -> str:
    """The state of a service that has converged, in a word or two."""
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


def _keeps_image(engine: EngineApi, live: Json, spec: Json, *, renew: bool, repair: bool) -> bool:
    """Whether the service goes on with the digest that it has. One that was rolled back does: somebody wanted that one.

    So does one without a digest, unless something else is changed: nothing but the digest would start its tasks anew.
    """
    if "@" in images.image_of(spec):
        return images.image_of(spec) == images.image_of(live["Spec"])
    if not images.has_image(live["Spec"], spec):
        there = images.image_of(live["Spec"])
        return (
            not renew
            and images.is_same_tag(images.image_of(spec), there)
            and _says_the_same(
                engine, {"TaskTemplate": _with_image(spec, there)}, {"TaskTemplate": live["Spec"]["TaskTemplate"]}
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
    """Whether tasks of the current spec fail and none runs: where others run, it is not for the image."""
    tasks = engine.tasks({"service": [live["ID"]]})
    states = {state_of(task) for task in tasks if is_of(task, live["Spec"])}
    return "running" not in states and not states.isdisjoint(("failed", "rejected"))


def _write(engine: EngineApi, spec: Json, auth: str, *, scaled: bool) -> Json:
    """Write the whole spec over the current one; returns the service as the engine has it then.

    One that somebody else has ``scaled`` keeps its number of tasks, as it is at this moment.
    """
    live = _find(engine, spec["Name"])
    if live is not None and mode_of(live) != mode_of({"Spec": spec}):  # the engine cannot change a service's mode
        _remove(engine, spec["Name"])
        live = None
    if live is None:
        return engine.service(engine.make("services", spec, auth=auth))
    merged = _merged({**spec, "Mode": live["Spec"]["Mode"]} if scaled else spec, live["Spec"])
    if not _is_applied(engine, live, merged, auth):
        engine.service_update(
            live["ID"], live["Version"]["Index"], _as_running(engine, merged, live["Spec"]), auth=auth
        )
    return engine.service(live["ID"])


def _is_applied(engine: EngineApi, live: Json, spec: Json, auth: str) -> bool:
    """Whether an earlier run, which was killed, has written this spec already, and its update is in progress or done.

    Writing it again would run a job twice, and would lose the rollback: the engine rolls back to the spec before the last
    write. It is written again all the same where something goes wrong, and for another registry login.
    """
    update, is_job = update_of(live), mode_of(live).endswith("-job")
    if update not in ("", "updating", "completed"):
        return False
    both = (spec, live["Spec"])
    if not _says_the_same(engine, *(map(_without_marks, both) if is_job else both)):
        return False
    tasks = engine.tasks({"service": [live["ID"]]})
    if not is_job and any(error_of(task) for task in tasks if is_of(task, live["Spec"])):
        return False
    return update == "updating" or ((is_job or not auth) and judge([live], tasks, engine.nodes())[0].whole)


def _says_the_same(engine: EngineApi, spec: Json, live: Json) -> bool:
    current = live_fields(live)
    return is_same(live_fields(spec), {**current, "networks": networks_by_name(engine, current.get("networks"))})


def _without_marks(spec: Json) -> Json:
    """The spec without labels that only say whose a service is: no job runs again for them."""
    labels = {
        k: v for k, v in (spec.get("Labels") or {}).items() if k != BY_HAND and not k.startswith("com.docker.stack.")
    }
    return {**spec, "Labels": labels}


def _as_running(engine: EngineApi, spec: Json, live: Json) -> Json:
    """The spec with the live task template and ports where those say the same: other words would start all tasks anew.

    Services that were made by hand leave out what the Docker CLI says in full for a stack, and the other way round.
    """
    template, running = spec["TaskTemplate"], live["TaskTemplate"]
    same = {
        key: live.get(key)
        for key in ("TaskTemplate", "EndpointSpec")
        if _says_the_same(engine, {key: spec.get(key)}, {key: live.get(key)})
    }
    if "TaskTemplate" in same and _ids(template) == _ids(running):
        same["TaskTemplate"] = {**running, "ForceUpdate": template["ForceUpdate"]}
    else:
        same["TaskTemplate"] = template
    return {key: value for key, value in {**spec, **same}.items() if value is not None}


def _ids(template: Json) -> set[str]:
    """The secrets and configs that tasks get: one that was made anew has the same name."""
    container = template.get("ContainerSpec") or {}
    return {used[f"{key}ID"] for key in ("Secret", "Config") for used in container.get(f"{key}s") or ()}


def _merged(spec: Json, live: Json) -> Json:
    """The spec with the live ForceUpdate and the live order of its lists, since a change of either restarts all tasks."""
    merged = copy.deepcopy(spec)
    template, running = merged["TaskTemplate"], live["TaskTemplate"]
    template["ForceUpdate"] = max(template.get("ForceUpdate") or 0, running.get("ForceUpdate") or 0)
    for key in ("Env", "Mounts", "Secrets", "Configs"):
        current = (running.get("ContainerSpec") or {}).get(key) or []
        if entries := (template.get("ContainerSpec") or {}).get(key):
            entries.sort(key=lambda entry, current=current: current.index(entry) if entry in current else len(current))
    return merged


def _resolve_references(engine: EngineApi, spec: Json) -> None:
    """Add the ids of secrets and configs to their names: the engine goes by the ids."""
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
    declared = volumes.declared_in(volumes.mounts_of(spec)) if hosts else {}
    if declared:
        excluded = [node for node in nodes.list_nodes(engine, limit) if not may_run(spec, node)]
        volumes.check(
            declared,
            [host for host in hosts if not any(nodes.belongs_to(node, host) for node in excluded)],
            access=access,
        )


def _enforce_max_replicas_per_node(engine: EngineApi, live: Json, spec: Json, limit: Deadline) -> bool:
    """Before an update with a lower limit: stop the tasks beyond it. The engine applies the limit to new tasks only.

    The other tasks keep running. With fewer replicas the engine stops tasks where most of them are (swarmkit
    manager/orchestrator/replicated/services.go); the update then asks for all replicas again. Returns whether it does so.
    """
    most = int(placement_of(spec).get("MaxReplicas") or 0)
    if not most or mode_of(live) != "replicated":
        return False

    def tasks_by_node() -> list[int]:
        tasks = [task for task in engine.tasks({"service": [live["ID"]]}) if task.get("DesiredState") == "running"]
        return list(Counter(task["NodeID"] for task in tasks if task.get("NodeID")).values())

    def scale(replicas: int) -> None:
        now = engine.service(live["ID"])
        scaled = {**now["Spec"], "Mode": {"Replicated": {"Replicas": replicas}}}
        engine.service_update(live["ID"], now["Version"]["Index"], scaled)

    counts = persist(tasks_by_node, limit)
    if max(counts, default=0) <= most:
        return False
    persist(lambda: scale(sum(min(count, most) for count in counts)), limit)
    limit.poll(lambda: max(persist(tasks_by_node, limit), default=0) <= most or None)
    return True
