"""Restore data: check, prepare complete copies, stop the services, swap the data, start the services, run the jobs.

The present data is renamed and never deleted. A label on each stopped service and on each job that is due records the
restore, so a restore that was killed can be repeated, and `up` starts the services and runs the jobs too.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import ExitStack, suppress
from dataclasses import replace
from functools import partial

from proxmox_swarm.common import hints
from proxmox_swarm.common.errors import OperationError
from proxmox_swarm.swarm.data import homes, locations
from proxmox_swarm.swarm.data.home_choice import needing_home
from proxmox_swarm.swarm.engine.retry import retry_until
from proxmox_swarm.swarm.engine.service_view import Service
from proxmox_swarm.swarm.objects import labels
from proxmox_swarm.swarm.services import previous_version
from proxmox_swarm.swarm.services.rollout.health import ServiceStatus
from proxmox_swarm.swarm.transfer.backups import into, selection, unfinished
from proxmox_swarm.swarm.transfer.backups.agents import Agents
from proxmox_swarm.swarm.transfer.backups.on_node import OnNode
from proxmox_swarm.swarm.transfer.backups.selection import Part, Restore
from proxmox_swarm.swarm.transfer.move import job_choice, jobs, service_checks, users
from proxmox_swarm.swarm.transfer.move.request import Cluster
from proxmox_swarm.swarm.transfer.volume_data import SSH_DATA, VolumeData


def restore(
    cluster: Cluster, request: Restore, confirm: Callable[[str], None] | None, data: VolumeData = SSH_DATA
) -> set[str]:
    """Restore a volume, a path or a Docker stack. Return the Docker stacks that need the data. Raises OperationError."""
    run = _Restore(cluster, request, data)
    if confirm:
        confirm(run.question())
    for line in unfinished.remove(cluster.swarm, cluster.hosts, data):
        cluster.say(line)
    with ExitStack() as cleanup:
        for node in run.nodes:
            node.stage(cleanup)
        run.stop()
        run.install()
    run.start()
    return run.jobs.stacks


class _Restore:
    """One run of a restore. The constructor checks and describes it."""

    def __init__(self, cluster: Cluster, request: Restore, data: VolumeData) -> None:
        self.cluster, self.request = cluster, request
        # Judge the services that a killed restore has stopped as they were before.
        self.found_stopped = {one.id for one in cluster.before.services if labels.STOPPED in one.spec.labels}
        original = [one.with_spec(labels.without_temporary(one.spec)) for one in cluster.before.services]
        cluster.before = replace(cluster.before, services=original)
        agents = Agents(cluster.before, cluster.hosts)
        if request.into:
            parts, self.spared = into.select(cluster, request, agents.backups())
        else:
            parts, self.spared = selection.select(cluster, request, agents.backups()), set()
        self.times = {part.home.key: _time_of(cluster, part) for part in parts}
        job_choice.require_idle(cluster.before, request, self.times, self.spared)
        by_node = {part.to: [one for one in parts if one.to == part.to] for part in parts}
        self.nodes = [OnNode(cluster, replace(request, to=to), own, agents, data) for to, own in by_node.items()]
        self.services = list({service.id: service for node in self.nodes for service in node.services}.values())
        self.names = ", ".join(service.name for service in self.services if service.spec.replicas)
        self.jobs = job_choice.choose(cluster.before, request, self.times, self.spared, run=not request.skip_jobs)
        for line in jobs.describe(self.jobs, request):
            cluster.say(line)

    def question(self) -> str:
        """Return the question that the user must confirm."""
        restarts = f", and restart {self.names}" if self.names else ""
        runs = f", and run {', '.join(job.name for job in self.jobs.run)} again" if self.jobs.run else ""
        return f"Restore {self.request}{restarts}{runs}? The present data is kept"

    def stop(self) -> None:
        """Stop the services, and bring over the data that is not restored. After a failure, start them again."""
        cluster = self.cluster
        job_choice.require_idle(cluster.snapshot(), self.request, self.times, self.spared)
        if self.names:
            cluster.say(f"stopping {self.names}. If this command is killed, run it again")
        try:
            for service in self.services:
                retry_until(partial(_stop, cluster, service), cluster.limit)
            if running := _wait_for_exit(cluster, self.services):
                cause = f"{', '.join(running)} did not stop within the stop_grace_period"
                raise self.request.error(cause, "No data was changed. Check the node, then run this command again.")
            for node in self.nodes:
                node.transfer()
        except BaseException:
            self._start_unchanged()
            raise

    def _start_unchanged(self) -> None:
        """Undo :meth:`stop`. An earlier restore may have replaced a part of the data of the services that it stopped."""
        cluster, left = self.cluster, {service.name for service in self.services}
        with suppress(OperationError):
            stopped = [one for one in cluster.snapshot().services if labels.STOPPED in one.spec.labels]
            left &= {one.name for one in stopped}
            own = [one for one in stopped if one.name in left and one.id not in self.found_stopped]
            if own:
                cluster.say(
                    f"starting {', '.join(one.name for one in own)} again, as soon as the containers have exited"
                )
            running = _wait_for_exit(cluster, own)
            for service in (one for one in own if one.name not in running):
                retry_until(partial(_start, cluster, service), cluster.limit)
                left.remove(service.name)
        if left:
            cluster.say(f"warning: still stopped: {', '.join(sorted(left))}. Run this command again")

    def install(self) -> None:
        """Replace the data. After a failure, the services must not start with only a part of it."""
        try:
            jobs.record(self.cluster, self.jobs)
            for node in self.nodes:
                node.install()
        except BaseException:
            text = "the data may be only partly restored, so its services stay stopped. Run this command again"
            self.cluster.say(f"warning: {text}")
            raise
        for node in self.nodes:
            node.continue_series()

    def start(self) -> None:
        """Start the services and run the jobs, in the order of a deployment."""
        cluster, request, stopped, down = self.cluster, self.request, list(self.services), list[ServiceStatus]()

        def start(due: Sequence[str] = ()) -> None:
            ready = [one for one in stopped if job_choice.awaited_by(request, one.name).isdisjoint(due)]
            for service in ready:
                retry_until(partial(_start, cluster, service, self.nodes), cluster.limit)
                stopped.remove(service)
            # A service that has failed may have needed the job that has run since.
            waiting = [one for one in self.services if one in ready or any(s.service_id == one.id for s in down)]
            down[:] = users.wait(cluster, [one for one in waiting if one.spec.replicas], "", request.timeout)
            if due and job_choice.awaited_by(request, due[0]) & {status.name for status in down}:
                raise self._not_started(down)

        try:
            jobs.run_all(cluster, request, self.jobs, start)
            start()
        except OperationError:
            # As in a deployment, a failed job does not keep a service down.
            for service in list(stopped):
                retry_until(partial(_start, cluster, service, self.nodes), cluster.limit)
                stopped.remove(service)
            raise
        finally:
            if stopped:
                names = ", ".join(service.name for service in stopped)
                cluster.say(f"warning: the data is restored. To start {names}, run `{hints.up(request.stack)}`")
        if down:
            raise self._not_started(down)
        cluster.say(f"restored {request}{f', and started {self.names}' if self.names else ''}")

    def _not_started(self, down: Sequence[ServiceStatus]) -> OperationError:
        cause = "; ".join(f"{status.name} did not start: {status.reason}" for status in down)
        logs = hints.command(self.request.stack, "logs", down[0].name)
        return self.request.error(
            cause, f"The data is restored. `{logs}` may show why, and --at selects an older backup."
        )


def _time_of(cluster: Cluster, part: Part) -> float:
    """Return the time up to which a part's new data has the work of its jobs."""
    if part.origin:  # Other jobs have worked on that data.
        return job_choice.EMPTY
    if part.backup:
        return part.backup.time
    return job_choice.CURRENT if cluster.responding(part.home.node) else job_choice.EMPTY


def _wait_for_exit(cluster: Cluster, services: Sequence[Service]) -> list[str]:
    """Wait for the containers of stopped services on all nodes. Return the services that still have one.

    The tasks alone do not tell: Swarm rejects a global service's task at once, while its container is stopping.
    """
    running: set[str] = set()

    def have_exited() -> bool | None:
        now = cluster.snapshot(services)
        used = {task.node_id for one in services for task in (*cluster.before.tasks_of(one), *now.tasks_of(one))}
        hosts = [host for name, node in cluster.nodes.items() if node.id in used and (host := cluster.responding(name))]
        answers = locations.ask_each(hosts, lambda host: cluster.access.engine(host).running_containers())
        names = {container.service for listed in answers.values() for container in listed}
        asked = {cluster.nodes[name].id for name in answers}
        running.clear()
        for service in services:
            if service.name in names or any(t.is_on_node and t.node_id in asked for t in now.tasks_of(service)):
                running.add(service.name)
        return not running or None

    users.stop_deadline(cluster, services).poll(have_exited, users.POLL)
    return sorted(running)


def _stop(cluster: Cluster, service: Service) -> None:
    live = cluster.engine.service(service.id)
    if (stopped := labels.stopped(labels.without_temporary(live.spec))) != live.spec:
        previous_version.save(cluster.engine, live)
        cluster.engine.service_update(live.id, live.version, stopped.raw)


def _start(cluster: Cluster, service: Service, nodes: Sequence[OnNode] = ()) -> None:
    """Undo :func:`_stop`, and tie the service to the data that has arrived on these nodes."""
    live = cluster.engine.service(service.id)
    spec = labels.without_temporary(live.spec)
    keys = {mount.key for mount in needing_home(spec)}
    for node in (node for node in nodes if service in node.services):
        if held := [home for home in node.arrived if home.key in keys]:
            # The checks have shown that the next `up` removes or meets these constraints.
            unmet = service_checks.excluding(spec, cluster.nodes[node.request.to])
            spec = spec.with_constraints(one for one in spec.constraints if one not in unmet) if unmet else spec
            spec = homes.with_constraints(spec, [*homes.holding(spec, cluster.homes), *held])
    if spec != live.spec:
        cluster.engine.service_update(live.id, live.version, spec.raw)
