"""Find the jobs that are running, and wait for them.

Any write to a job starts a new run, and the engine stops the tasks of the earlier run without waiting for them (swarmkit
manager/controlapi/service.go, UpdateService; manager/orchestrator/jobs/replicated/reconciler.go).
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.common.plural import form
from proxmox_swarm.swarm.engine.api import EngineApi
from proxmox_swarm.swarm.engine.errors import SwarmError
from proxmox_swarm.swarm.engine.retry import retry_until
from proxmox_swarm.swarm.engine.service_view import ServiceSpec
from proxmox_swarm.swarm.engine.snapshot import EVERYTHING, Scope, Snapshot
from proxmox_swarm.swarm.engine.task_view import Task
from proxmox_swarm.swarm.objects.labels import LIFETIME, ONE_OFF, ONE_SHOT

POLL = 1.0


@dataclass(frozen=True, order=True)
class RunningJob:
    """A job with a task on the node of this host name."""

    name: str
    node: str

    def __str__(self) -> str:
        return f"{self.name} on {self.node}"


class JobIsRunning(SwarmError):
    """A job did not end before the deadline, and was left running."""


def runs_to_completion(spec: ServiceSpec) -> bool:
    """Return whether a service is a job, or is declared as a one-shot. Our own temporary services do not count."""
    return spec.is_job or (spec.labels.get(LIFETIME) == ONE_SHOT and ONE_OFF not in spec.labels)


def may_use(job: ServiceSpec, server: ServiceSpec) -> bool:
    """Return whether the first service is a job that can connect to a server of its own Docker stack."""
    is_client = runs_to_completion(job) and not runs_to_completion(server)
    return is_client and job.stack == server.stack and not {*job.networks}.isdisjoint(server.networks)


def find(snapshot: Snapshot, concerns: Callable[[Task], bool]) -> list[RunningJob]:
    """Return the jobs with a started task that ``concerns`` selects. A task on a node that is down does not count."""
    names = {service.id: service.name for service in snapshot.services if runs_to_completion(service.spec)}
    nodes = {node.id: node.hostname for node in snapshot.nodes if not node.is_down}
    # A task that waits for its restart delay has the desired state "ready".
    started = (task for task in snapshot.tasks if task.is_on_node and task.desired_state != "ready" and concerns(task))
    known = (task for task in started if task.service_id in names and task.node_id in nodes)
    return sorted({RunningJob(names[task.service_id], nodes[task.node_id]) for task in known})


def advice(jobs: Sequence[RunningJob]) -> str:
    """Return what to do about jobs that keep a command from running."""
    names = " ".join(sorted({job.name for job in jobs}))
    return (
        "No job was stopped. Run this command again later. To stop a job that hangs, first run "
        f"`docker service rm {names}` on a manager."
    )


def wait(
    engine: EngineApi,
    concerns: Callable[[Task], bool],
    action: str,
    deadline: Deadline,
    report: Callable[[str], None],
    scope: Scope = EVERYTHING,
) -> None:
    """Wait until :func:`find` finds no job in the scope. ``action`` says what has to wait. Raises JobIsRunning, NoManager."""

    def running(among: Scope = scope) -> list[RunningJob]:
        return find(retry_until(lambda: Snapshot.read(engine, among), deadline), concerns)

    if jobs := running():
        report(f"waiting up to {deadline.left:.0f} s for the running {form(jobs, 'job')} {', '.join(map(str, jobs))}")
    while jobs:
        if deadline.over:
            cause = f"the {form(jobs, 'job')} {', '.join(map(str, jobs))} {form(jobs, 'is', 'are')} still running"
            raise JobIsRunning(action, cause=cause, hint=advice(jobs))
        deadline.clock.sleep(POLL)
        if not (jobs := running(Scope.named(*(job.name for job in jobs)))):
            # A job with several completions has no task for a moment between two of them, and another may have started.
            deadline.clock.sleep(POLL)
            jobs = running()
