"""Create, update and remove a service from its declared fields.

:mod:`converge` waits for the service's tasks, and :mod:`drift` later compares the service with its declaration.
"""

from __future__ import annotations

import itertools
from collections import Counter
from collections.abc import Sequence

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.data import homes, volumes
from proxmox_swarm.swarm.data.homes import Home
from proxmox_swarm.swarm.engine import nodes
from proxmox_swarm.swarm.engine.access import Access
from proxmox_swarm.swarm.engine.api import EngineApi
from proxmox_swarm.swarm.engine.errors import EngineError, SwarmError, none_if_missing
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.engine.parallel import together
from proxmox_swarm.swarm.engine.retry import retry_until
from proxmox_swarm.swarm.engine.service_view import Service, ServiceSpec
from proxmox_swarm.swarm.objects.labels import BY_HAND, ONE_OFF, has_external_replicas, without_temporary
from proxmox_swarm.swarm.objects.placement import may_run
from proxmox_swarm.swarm.services import digests, homing, image_check, images, next_spec
from proxmox_swarm.swarm.services.drift import Fields, Observed, Written, differences, live_fields, observe
from proxmox_swarm.swarm.services.images import ResolvedImage
from proxmox_swarm.swarm.services.one_writer import Report, Writer, quiet
from proxmox_swarm.swarm.services.rollout.converge import Convergence
from proxmox_swarm.swarm.services.rollout.health import ServiceStatus, compute_statuses, error_of
from proxmox_swarm.swarm.services.rollout.rollback import is_rollback_enabled
from proxmox_swarm.swarm.services.rollout.watch import MANAGER_TIMEOUT
from proxmox_swarm.swarm.services.service_spec import spec_of

__all__ = ["Observed", "Written", "observe", "outcome_of", "remove", "write"]


def write(
    swarm: Swarm,
    fields: Fields,
    *,
    deadline: Deadline,
    accept: int | None = None,
    auth: str = "",
    renew: bool = True,
    repair: bool = False,
    hosts: Sequence[Target] = (),
    proposed: Sequence[Home] = (),
    former_names: Sequence[str] = (),
    once: bool = False,
    report: Report = quiet,
) -> tuple[Written, Convergence]:
    """Create or update a service. Return the fields that the engine changed, and an object that waits for convergence.

    ``auth`` is the registry login in the engine's format (X-Registry-Auth). With ``renew``, the image's tag is resolved
    again even if the service already has that tag. With ``repair``, it is resolved again only if its digest has never run.
    It is never resolved again after a rollback. A recreated service gets the digest that it last ran, also under its
    ``former_names``. The volumes on ``hosts`` are checked against their declaration, and node-local data gets a home,
    if possible the ``proposed`` one. A job that runs ``once`` gets no second attempt. ``report`` gets a line for
    each wait for a running job or a slow stop, whose time is added to the deadline.

    Raises ImageUnavailable before an existing service is changed; SwarmError if the engine rejects the spec; NoManager,
    EngineError.
    """
    engine = swarm.for_refresh().manager(deadline).engine  # The diff, or another service, has just found one.
    spec = ServiceSpec(spec_of(fields))
    name, spec = spec.name, spec.without_restarts() if once else spec
    live, records = together(
        lambda: retry_until(lambda: _find(engine, name), deadline), lambda: digests.read(engine, deadline)
    )
    _check_volumes(engine, spec, hosts, deadline, swarm.access)
    registry_error = ""
    keeps_tag = live is not None and not repair and images.has_image(live.spec, spec)
    if live is not None and keeps_tag and not digests.is_remembered(records, live.spec):
        digests.remember_if_ran(engine, live, deadline)
        records = digests.read(engine, deadline)
    remembered = digests.recall(records, spec, former_names if live is None else ())
    if kept := _kept_image(engine, live, spec, deadline, remembered, renew=renew, repair=repair):
        spec = kept.applied_to(spec)
    else:
        by_digest = "@" in spec.image
        spec, registry_error = images.pin(engine, spec, auth)
        if live is not None and (registry_error or by_digest):
            known_hosts = hosts or swarm.managers
            retry_until(
                lambda: image_check.require(engine, spec, live, auth=auth, hosts=known_hosts, access=swarm.access),
                deadline,
            )
        if live is not None:
            retry_until(lambda: image_check.require_architecture(engine, spec), deadline)
    spec = retry_until(lambda: next_spec.resolve_references(engine, spec), deadline)
    has_home = live is not None and homes.is_constrained(live.spec)
    spec = homes.with_constraints(
        spec, homing.settle(swarm, engine, spec, hosts, proposed, deadline, has_home=has_home)
    )
    tasks = retry_until(lambda: engine.tasks({"service": [live.id]}), deadline) if live is not None else []
    writer = Writer(engine, deadline, report)
    scaled = has_external_replicas(fields)
    try:
        if live is not None and _enforce_max_replicas_per_node(writer, live, spec) and scaled:
            spec, scaled = spec.with_replicas(live.spec.replicas), False
        service = _write(writer, live, spec, auth, scaled=scaled)
    except EngineError as error:
        raise SwarmError(
            f"deploying service {name}",
            target=error.target,
            cause=error.message,
            hint=f"The engine rejected the service. Fix the cause and run again; `docker service ps {name}` on a manager "
            "shows what is running now.",
        ) from error
    convergence = Convergence(
        engine, swarm.id, service, tasks, writer.deadline, accept, registry_error, is_rollback_enabled(fields)
    )
    convergence.is_remembered = digests.is_remembered(records, service.spec)
    return differences(fields, live_fields(service.spec)), convergence


def remove(swarm: Swarm, name: str, timeout: float = MANAGER_TIMEOUT, report: Report = quiet) -> None:
    """Remove a service if it exists. Its volumes are kept. A running job gets ``timeout`` seconds to end.

    Raises JobIsRunning, NoManager, EngineError.
    """
    deadline = swarm.deadline(MANAGER_TIMEOUT)
    engine = swarm.for_refresh().manager(deadline).engine
    if (live := retry_until(lambda: _find(engine, name), deadline)) is None:
        return
    if ONE_OFF not in live.spec.labels:
        none_if_missing(lambda: digests.remember_if_ran(engine, live, deadline))
    writer = Writer(engine, swarm.deadline(max(timeout, MANAGER_TIMEOUT)), report)
    writer.remove(live)
    writer.wait_for_removed(live)


def halt_failed_job(engine: EngineApi, name: str, deadline: Deadline) -> None:
    """Keep a job whose tasks have all ended from running again until it is deployed. Raises NoManager, EngineError.

    Whatever the restart policy, each new leader starts the missing tasks (swarmkit manager/orchestrator/jobs, init).
    """

    def attempt() -> None:
        live = engine.service(name)
        if live.spec.mode == "replicated-job" and all(task.has_ended for task in engine.tasks({"service": [live.id]})):
            engine.service_update(live.id, live.version, live.spec.halted().raw)

    retry_until(attempt, deadline)


def next_image(
    engine: EngineApi, fields: Fields, deadline: Deadline, *, auth: str, repair: bool
) -> tuple[str, str] | None:
    """Return the live image and the one that :func:`write` would deploy for the same tag, if they differ.

    Raises NoManager, EngineError.
    """
    spec = ServiceSpec(spec_of(fields))
    live = retry_until(lambda: _find(engine, spec.name), deadline)
    if live is None:
        return None
    remembered = digests.recall(digests.read(engine, deadline), spec)
    if _kept_image(engine, live, spec, deadline, remembered, renew=False, repair=repair):
        return None
    current, resolved = live.spec.image, images.resolve(engine, spec.image, auth).image
    return None if current == resolved else (current, resolved)


def outcome_of(status: ServiceStatus) -> str:
    """Return a short description of a converged service's state. It is stored as the service's ``outcome`` output."""
    if status.running and not status.is_job:
        return "running"
    if status.awaits:
        return "waiting for an offline worker"
    if not status.wanted:
        return "without tasks"
    if not status.healthy:
        return "left to its schedule"
    return "scheduled" if status.scheduled else "completed"


def _find(engine: EngineApi, name: str) -> Service | None:
    return none_if_missing(lambda: engine.service(name))


def _kept_image(
    engine: EngineApi,
    live: Service | None,
    spec: ServiceSpec,
    deadline: Deadline,
    remembered: ResolvedImage | None,
    *,
    renew: bool,
    repair: bool,
) -> ResolvedImage | None:
    """Return the live or remembered image that the service keeps, or None if its tag must be resolved."""
    if live is None:
        return remembered
    running = ResolvedImage.of(live.spec)
    has_run = remembered is not None and remembered.image == running.image
    if retry_until(lambda: _keeps_image(engine, live, spec, renew=renew, repair=repair and not has_run), deadline):
        return running
    return None if images.is_same_tag(spec.image, running.image) else remembered


def _keeps_image(engine: EngineApi, live: Service, spec: ServiceSpec, *, renew: bool, repair: bool) -> bool:
    """Return whether the service keeps its current image, instead of having the tag resolved again.

    A service that was rolled back keeps its digest, because that version was chosen deliberately. A service without a
    digest keeps its image unless its task template changes anyway: adding the digest alone would restart its tasks.
    """
    if "@" in spec.image:
        return spec.image == live.spec.image
    if not images.has_image(live.spec, spec):
        live_image = live.spec.image
        return (
            not renew
            and images.is_same_tag(spec.image, live_image)
            and next_spec.has_equivalent_template(engine, spec.with_image(live_image), live.spec)
            and not (repair and _never_runs(engine, live))
        )
    if live.update.is_rollback:
        return True
    return not renew and not (repair and _never_runs(engine, live))


def _never_runs(engine: EngineApi, live: Service) -> bool:
    """Return whether tasks of the current spec fail and none runs. If any task runs, the image is not the cause."""
    tasks = engine.tasks({"service": [live.id]})
    states = {task.state for task in tasks if task.matches(live.spec)}
    return "running" not in states and not states.isdisjoint(("failed", "rejected"))


def _write(writer: Writer, found: Service | None, spec: ServiceSpec, auth: str, *, scaled: bool) -> Service:
    """Create the service or replace its spec, and return the resulting service.

    ``found`` is the service as it was read earlier, which the writer reads again before it writes. With ``scaled``, the
    service is scaled externally and keeps its current number of replicas.
    """
    engine, attempts = writer.engine, itertools.count()

    def declared(live: Service) -> ServiceSpec | None:
        replicas = without_temporary(live.spec).replicas
        merged = next_spec.merge_live(spec.with_replicas(replicas) if scaled else spec, live.spec)
        return (
            None if _is_applied(engine, live, merged, auth) else next_spec.reuse_live_parts(engine, merged, live.spec)
        )

    def create() -> Service:
        # A request that timed out may have created it.
        created = _find(engine, spec.name) if next(attempts) else None
        return created or engine.service(engine.make("services", spec.raw, auth=auth))

    live = found or retry_until(lambda: _find(engine, spec.name), writer.deadline)
    if live is not None and live.spec.mode != spec.mode:  # the engine cannot change a service's mode
        writer.remove(live)
    elif live is not None:
        try:
            writer.update(live.id, declared, auth=auth)
            return retry_until(lambda: engine.service(live.id), writer.deadline)
        except EngineError:
            if retry_until(lambda: _find(engine, spec.name), writer.deadline):
                raise  # Otherwise a user has removed it meanwhile, for example because it is a job that hangs.
    writer.wait_for_data(spec)
    return retry_until(create, writer.deadline)


def _is_applied(engine: EngineApi, live: Service, spec: ServiceSpec, auth: str) -> bool:
    """Return whether an interrupted run already wrote this spec, and its update is in progress or complete.

    Writing the spec again would run a job twice. It would also break rollbacks, because the engine rolls back to the spec
    before the last write. The result is still false if tasks fail, or if a registry login may have to be updated.
    """
    update, is_job = live.update.state, live.spec.is_job
    if update not in ("", "updating", "completed"):
        return False
    if not is_job and spec.constraints != live.spec.constraints:  # The homes differ.
        return False
    both = (spec, live.spec)
    if not next_spec.is_equivalent(engine, *(map(_without_ownership_labels, both) if is_job else both)):
        return False
    tasks = engine.tasks({"service": [live.id]})
    if not is_job and any(error_of(task) for task in tasks if task.matches(live.spec)):
        return False
    return update == "updating" or ((is_job or not auth) and compute_statuses([live], tasks, engine.nodes())[0].healthy)


def _without_ownership_labels(spec: ServiceSpec) -> ServiceSpec:
    """Return the spec without the labels that only record who manages the service. They must not rerun a job."""
    labels = {k: v for k, v in spec.labels.items() if k != BY_HAND and not k.startswith("com.docker.stack.")}
    return spec.with_labels(labels)


def _check_volumes(
    engine: EngineApi, spec: ServiceSpec, hosts: Sequence[Target], deadline: Deadline, access: Access
) -> None:
    """Check the declared volumes on the nodes where the service may run."""
    declared = volumes.declared_in(spec) if hosts else {}
    if declared:
        excluded = [node for node in nodes.list_nodes(engine, deadline) if not may_run(spec, node)]
        volumes.check(
            declared,
            [host for host in hosts if not any(nodes.belongs_to(node, host) for node in excluded)],
            access=access,
        )


def _enforce_max_replicas_per_node(writer: Writer, live: Service, spec: ServiceSpec) -> bool:
    """Stop the tasks that exceed a lowered ``max_replicas_per_node``, and return whether the service was scaled down.

    The engine applies that limit only to new tasks. When a service is scaled down, however, it stops tasks on the nodes
    that have the most (swarmkit manager/orchestrator/replicated/services.go). The other tasks keep running, and the
    update that follows restores the number of replicas.
    """
    engine, max_per_node = writer.engine, spec.template.max_per_node
    if not max_per_node or live.spec.mode != "replicated":
        return False

    def tasks_by_node() -> list[int]:
        tasks = [task for task in engine.tasks({"service": [live.id]}) if task.desired_state == "running"]
        return list(Counter(task.node_id for task in tasks if task.node_id).values())

    counts = retry_until(tasks_by_node, writer.deadline)
    if max(counts, default=0) <= max_per_node:
        return False
    writer.update(live.id, lambda current: current.spec.with_replicas(sum(min(n, max_per_node) for n in counts)))
    deadline = writer.deadline
    deadline.poll(lambda: max(retry_until(tasks_by_node, deadline), default=0) <= max_per_node or None)
    return True
