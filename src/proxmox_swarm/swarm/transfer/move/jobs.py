"""Record the jobs of :mod:`job_choice`, and run them.

A job that is due gets a label and is halted, as after a failed deployment. That is its only record: `status` reports it,
and a deployment sees it as drift and runs the job. A job that is only shown must not run then, and any change to its spec
would run it, so its record is a label of the swarm.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from functools import partial

from proxmox_swarm.common import cluster_time, hints
from proxmox_swarm.common.errors import OperationError
from proxmox_swarm.swarm.data import homes
from proxmox_swarm.swarm.data.home_choice import needing_home
from proxmox_swarm.swarm.engine.errors import SwarmError
from proxmox_swarm.swarm.engine.retry import retry_until
from proxmox_swarm.swarm.engine.service_view import Service, ServiceSpec
from proxmox_swarm.swarm.engine.snapshot import Snapshot
from proxmox_swarm.swarm.engine.swarm_view import SwarmInfo
from proxmox_swarm.swarm.objects import labels, swarm_labels
from proxmox_swarm.swarm.services import restart
from proxmox_swarm.swarm.services.rollout.health import ServiceStatus
from proxmox_swarm.swarm.transfer.move import job_choice
from proxmox_swarm.swarm.transfer.move.job_choice import Jobs
from proxmox_swarm.swarm.transfer.move.request import Cluster, Request

#: The start of the label for a job that is only shown. Its value is the job's run, and the end of its note.
_SHOWN = "proxmox-swarm.not-run-again."
NOTE_SECONDS = 7 * 86400


def describe(jobs: Jobs, request: Request) -> Iterator[str]:
    """Yield a line for each job."""
    for job in jobs.run:
        yield f"{job.name}: runs again, because the new data may lack its work"
    for job in jobs.shown:
        yield _note(job.name, hints.command(request.stack, "run", job.name))


def notes(swarm: SwarmInfo, snapshot: Snapshot) -> list[str]:
    """Return the notes of `status` about the jobs that were shown, and have not run since."""
    return [_note(job.name, f"{hints.PROGRAM} run {job.name}") for job in _still_shown(swarm, snapshot)]


def _note(name: str, command: str) -> str:
    return f"{name}: does not run again, although the new data may lack its work. If that is needed, run `{command}`"


def _still_shown(swarm: SwarmInfo, snapshot: Snapshot) -> Iterator[Service]:
    for job in snapshot.services:
        run, _, end = swarm.labels.get(_SHOWN + job.id, "").partition(" ")
        if end.isdecimal() and cluster_time.now() < int(end) and run == str(job_choice.completed_at(snapshot, job)):
            yield job


def record(cluster: Cluster, jobs: Jobs) -> None:
    """Record the jobs. Call this just before the data is replaced, because it cannot be undone without running them."""
    for job in jobs.run:
        retry_until(partial(_halt, cluster, job), cluster.limit)
    if jobs.shown:
        swarm, end = retry_until(cluster.engine.swarm_inspect, cluster.limit), int(cluster_time.now()) + NOTE_SECONDS
        outdated = swarm_labels.records(swarm, _SHOWN).keys() - {
            _SHOWN + j.id for j in _still_shown(swarm, cluster.before)
        }
        new = {_SHOWN + job.id: f"{job_choice.completed_at(cluster.before, job)} {end}" for job in jobs.shown}
        swarm_labels.write(cluster.engine, {**dict.fromkeys(outdated), **new}, cluster.limit)


def _halt(cluster: Cluster, job: Service) -> None:
    live = cluster.engine.service(job.id)
    if labels.DUE not in live.spec.labels:
        spec = live.spec.with_labels({**live.spec.labels, labels.DUE: str(live.spec.max_concurrent)})
        cluster.engine.service_update(
            live.id, live.version, (labels.stopped(spec) if spec.is_global else spec.halted()).raw
        )


def _resumed(spec: ServiceSpec) -> ServiceSpec:
    """Undo :func:`_halt`, or the halt after a failed deployment."""
    spec = labels.without_temporary(spec)
    own = dict(spec.labels)
    before = int(own.pop(labels.DUE, 0))
    is_halted = spec.mode == "replicated-job" and not spec.max_concurrent
    return (spec.with_max_concurrent(before or 1) if is_halted else spec).with_labels(own)


def run_all(
    cluster: Cluster, request: Request, jobs: Jobs, start: Callable[[Sequence[str]], object] = lambda _: None
) -> None:
    """Run the jobs that are due. If one fails, it and the later ones stay due. Raises OperationError.

    ``start`` is called before each job, with the names of the jobs that have yet to run.
    """
    for index, job in enumerate(jobs.run):
        remaining = [one.name for one in jobs.run[index:]]
        start(remaining)
        try:
            run(cluster, job, request.timeout)
        except OperationError as error:
            advice = f"Fix the cause, and run {_commands(request, remaining)}"
            with suppress(OperationError):
                now = cluster.snapshot()
                if job_choice.is_running(now, job):
                    later = f" When it has completed, run {_commands(request, remaining[1:])}" if remaining[1:] else ""
                    advice = f"The job keeps running.{later}".removesuffix(".")
                elif not any(task.is_on_node for task in now.tasks_of(job)):  # A new leader would start it again.
                    _halt(cluster, job)
            hint = f"The new data is in place. {advice}."
            raise request.error(f"the job {job.name} did not complete: {error.cause}", hint) from error


def _commands(request: Request, names: Sequence[str]) -> str:
    return ", and then ".join(f"`{hints.command(request.stack, 'run', name)}`" for name in names)


def run_after_move(
    cluster: Cluster, request: Request, jobs: Jobs, down: list[ServiceStatus], wait: Callable[[], list[ServiceStatus]]
) -> list[ServiceStatus]:
    """Run the jobs, unless they wait for a service that is ``down``. Return the services that are down afterward."""
    if not jobs.run or any(one.name in job_choice.awaited_by(request, jobs.run[0].name) for one in down):
        return down
    run_all(cluster, request, jobs)
    return wait() if down else down


def run_again(cluster: Cluster, service: Service) -> None:
    """Run a job for `run` without a command, and wait however long it takes. Raises OperationError."""
    cause = ""
    if service.spec.is_job and not service.spec.total_completions:
        cause = "it is declared without tasks"
    elif not service.spec.is_job and not job_choice.completed_at(cluster.before, service):
        cause = "it is neither a job nor a one-shot that has completed"
    if cause:
        raise SwarmError(f"running {service.name} again", cause=cause, hint="Give a command after `--`.")
    run(cluster, service, math.inf)


def run(cluster: Cluster, job: Service, timeout: float) -> None:
    """Run a job or a one-shot again, on the present home of its data, and wait for it. Raises OperationError."""
    engine, now, known = cluster.engine, cluster.snapshot(), homes.read(cluster.engine, cluster.limit)
    if job_choice.is_running(now, job):
        raise SwarmError(f"running {job.name}", cause="it is already running", hint="Wait for it to end.")
    cluster.say(f"running {job.name}")
    count = retry_until(partial(engine.service, job.id), cluster.limit).spec.template.force_update + 1

    def attempt() -> None:
        live = engine.service(job.id)
        spec = _resumed(live.spec).with_force_update(count)
        if held := [home for mount in needing_home(spec) if (home := homes.find(mount.key, job.name, known))]:
            spec = homes.with_constraints(spec, held)
        if live.spec.template.force_update < count:  # A write that timed out may have been applied.
            engine.service_update(live.id, live.version, spec.raw)

    retry_until(attempt, cluster.limit)
    started = retry_until(partial(engine.service, job.id), cluster.limit)
    status = restart.wait(engine, cluster.swarm.id, started, now.tasks_of(job), cluster.swarm.deadline(timeout))
    cluster.say(f"{job.name}: {status.progress if status.is_job else 'started'}")
