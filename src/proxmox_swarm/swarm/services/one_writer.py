"""Change and remove services so that no task starts on data that a stopping container writes to, and no job is cut short.

Where the engine would not wait long enough (see :mod:`shared_data`), a service is first held: it gets a constraint that
no node meets. Scaling to 0 would not do, because the next write or leader deletes the tasks of an unused slot while they
still run (swarmkit manager/orchestrator/replicated/services.go, deleteTasksMap). The held spec is the only record, so
the next write through this module completes an interrupted one.

A hold stops all tasks. A service whose tasks are replaced in turn is therefore watched instead, and is held only if a
container really is slow.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, field, replace
from functools import partial
from typing import TypeVar

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.swarm.data import shared_data
from proxmox_swarm.swarm.engine.api import EngineApi
from proxmox_swarm.swarm.engine.errors import EngineError, OperationError, SwarmError, none_if_missing
from proxmox_swarm.swarm.engine.retry import retry_until
from proxmox_swarm.swarm.engine.service_view import Service, ServiceSpec
from proxmox_swarm.swarm.engine.snapshot import Scope, Snapshot
from proxmox_swarm.swarm.engine.task_view import Task
from proxmox_swarm.swarm.engine.template_view import TaskTemplate
from proxmox_swarm.swarm.objects.labels import STACK
from proxmox_swarm.swarm.objects.placement import is_schedulable, may_run
from proxmox_swarm.swarm.services import previous_version, running_jobs, service_spec

T = TypeVar("T")

POLL = 0.5
#: Seconds to wait for a container to exit, in addition to its stop_grace_period.
STOP_TIMEOUT = 60.0
#: Seconds that a container of a rolling update gets to exit. The rest of the engine's minute is for holding the service.
ROLLING_STOP_LIMIT = 45.0

Report = Callable[[str], None]
#: Returns the spec to write, or None if the service has it already. It is called again after each wait and each retry.
Change = Callable[[Service], ServiceSpec | None]
#: Tasks that have a container, by ID, each with its node's host name and its grace period.
_Containers = dict[str, tuple[str, float]]


def quiet(_text: str) -> None:
    """Report nothing."""


def to_log(text: str) -> None:
    """Print a line about the swarm as a provider does. `up` shows it, too."""
    print(f"swarm: {text}", file=sys.stderr, flush=True)


@dataclass
class Writer:
    """The writes of one command. The time that it waits for containers and jobs is added to ``deadline``."""

    engine: EngineApi
    deadline: Deadline
    report: Report = quiet
    #: When :meth:`watch` first and last saw each stopping task.
    _seen: dict[str, tuple[float, float]] = field(default_factory=dict)

    def update(self, service_id: str, change: Change, *, auth: str = "", rollback: bool = False) -> None:
        """Write a service's changed spec. With ``rollback``, the service is always held, and then counts as rolled back.

        Raises JobIsRunning; SwarmError if a container does not exit; NoManager, EngineError.
        """

        def attempt() -> Callable[[], None] | None:
            """Write the spec and return None, or return what must happen first."""
            live = self.engine.service(service_id)
            spec = change(live.with_spec(live.spec.released()))
            if not live.spec.is_held and not (spec and spec.is_held) and self.overtaken(live):
                # Nobody has watched this stop, so the engine's minute may be nearly over.
                return partial(self.hold, live.id, rollback=rollback) if spec else partial(self.start_again, live.id)
            if spec is None and not live.spec.is_held:
                return None
            spec = spec or live.spec.released()
            if first := None if spec.is_held else self._obstacle(live, spec):
                return first
            if jobs := set() if rollback or spec.is_held else self._client_jobs(live, spec):
                return partial(self.wait_for_jobs, jobs, f"restarting service {live.name}")
            is_unmarked = rollback and not live.spec.is_held_for_rollback
            if is_unmarked or self.must_hold(live, spec):
                return partial(self.hold, live.id, rollback=rollback)
            self.engine.service_update(live.id, live.version, spec.raw, auth=auth)
            return None

        try:
            while first := retry_until(attempt, self.deadline):
                first()
        except EngineError as error:
            if 400 <= error.status < 500:  # The engine rejected the spec, which must not leave the service stopped.
                with suppress(OperationError):
                    self._release_if_stopped(service_id)
            raise

    def must_hold(self, live: Service, spec: ServiceSpec) -> bool:
        """Return whether the engine could start a task of ``spec`` beside a task that it replaces. Raises EngineError."""
        if live.spec.is_held or spec.is_held or not shared_data.exclusive(spec):
            return False
        tasks = [task for task in self.engine.tasks({"service": [live.id]}) if task.is_on_node and task.is_wanted]
        if shared_data.rolls(spec, len(tasks)):
            return False
        if shared_data.would_overlap(live.spec.template, spec) and not self._keeps_tasks(live.spec, spec):
            return live.spec.replicas > 0
        # An unfinished update has left tasks of an earlier spec, and a task moves if its node no longer matches.
        slow = [task for task in tasks if shared_data.would_overlap(task.template, spec)]
        allowed = {node.id for node in self.engine.nodes() if may_run(spec, node)} if slow else set()
        return any(not task.matches(live.spec) or task.node_id not in allowed for task in slow)

    def watch(self, live: Service) -> bool:
        """Hold a service before the engine stops waiting for one of its containers, and return whether that was done.

        Call this in each poll while the engine replaces tasks. Raises SwarmError, NoManager, EngineError.
        """
        stopping, now = retry_until(partial(self.overtaken, live), self.deadline), self.deadline.clock.now()
        before = [self._seen[task.id] for task in stopping if task.id in self._seen]
        self._seen |= {task.id: (self._seen.get(task.id, (now, now))[0], now) for task in stopping}
        self._extend(max((now - last for _, last in before), default=0.0))
        if is_late := any(now - first >= ROLLING_STOP_LIMIT for first, _ in before):
            self.report(f"stopping all tasks of {live.name}, because Swarm would start one beside a slow container")
            self.start_again(live.id)
        return is_late

    def poll(self, check: Callable[[], T | None], interval: float) -> T | None:
        """Poll like ``Deadline.poll``, until the deadline that ``check`` may extend."""
        found, polled = None, None
        while found is None and polled != self.deadline:
            polled = self.deadline
            found = polled.poll(check, interval)
        return found

    def start_again(self, service_id: str) -> None:
        """Stop all tasks, and start the current spec after they have exited. Raises SwarmError, NoManager, EngineError."""
        live = retry_until(partial(self.engine.service, service_id), self.deadline)
        rollback, current = live.update.is_rollback, live.spec.released()
        retry_until(partial(previous_version.save, self.engine, live), self.deadline)
        # The engine remembers the spec before the last write, so it is the previous one that is held.
        previous = (live.previous_spec or current).held(rollback=rollback)
        try:
            self.update(service_id, lambda _: previous)
        except EngineError:  # The previous spec may need something, such as a port, that another service now uses.
            self.hold(service_id, rollback=rollback)
        self.update(service_id, lambda _: current)

    def hold(self, service_id: str, *, rollback: bool = False) -> None:
        """Ask all tasks of a service to stop, and let none start until the next :meth:`update`. Raises EngineError."""

        def attempt() -> None:
            live = self.engine.service(service_id)
            if live.spec != (held := live.spec.held(rollback=rollback)):
                previous_version.save(self.engine, live)
                self.engine.service_update(live.id, live.version, held.raw)

        retry_until(attempt, self.deadline)

    def remove(self, live: Service) -> None:
        """Remove a service, unless it is a job that keeps running. Raises JobIsRunning, NoManager, EngineError."""
        self.wait_for_job(live, "removing")
        retry_until(lambda: none_if_missing(partial(self.engine.remove, "services", live.id)), self.deadline)

    def wait_for_job(self, live: Service, verb: str) -> None:
        """Wait for a service's tasks to end if it is a job. Raises JobIsRunning, NoManager, EngineError."""
        if running_jobs.runs_to_completion(live.spec):
            self.wait_for_jobs([live.id], f"{verb} service {live.name}")

    def wait_for_jobs(self, ids: Collection[str], action: str) -> None:
        """Wait for the tasks of these jobs to end. Raises JobIsRunning, NoManager, EngineError."""
        with self._waiting():
            scope = Scope.of(*ids)
            running_jobs.wait(
                self.engine, lambda task: task.service_id in ids, action, self.deadline, self.report, scope
            )

    def wait_for_data(self, spec: ServiceSpec) -> None:
        """Wait until no stopping container writes to the data of ``spec``. Raises SwarmError."""
        self._wait(partial(self._on_data_of, spec), f"starting service {spec.name}", f"the data of {spec.name}")

    def wait_for_removed(self, live: Service) -> None:
        """Wait for a removed service's containers if they stop slowly, so that its volumes are free. Raises SwarmError."""
        if is_slow_writer(live.spec.template):
            self._wait_for_tasks(live)

    def wait_on_node(self, node_id: str) -> None:
        """Wait for the slow writers that a drain has asked to stop. The node must get no task before. Raises SwarmError."""
        stopping = partial(self._on_node, node_id, lambda task: _is_slow_on(node_id, task) and not task.is_wanted)
        self._wait(stopping, "stopping the tasks of the node", "its data")

    def drain(self, node_id: str, mark: Callable[[], object]) -> None:
        """Call ``mark``, which drains a node, and wait for its slow writers. Raises SwarmError, NoManager, EngineError."""
        snapshot = retry_until(partial(Snapshot.read, self.engine), self.deadline)
        services = moved_by_drain(snapshot, node_id)
        held = [service for service in services if service.spec.replicas == 1]
        with ExitStack() as release:
            for service in held:
                self.hold(service.id)
                release.callback(self._release_if_stopped, service.id)
            for service in held:
                self._wait_for_tasks(service)
            mark()

        def have_stopped() -> bool | None:
            for service in services:
                self.watch(service)
            return (
                not retry_until(partial(self._on_node, node_id, partial(_is_slow_on, node_id)), self.deadline) or None
            )

        grace = [task.template.stop_grace_period for task in snapshot.tasks if _is_slow_on(node_id, task)]
        if grace:
            self.report(f"waiting up to {max(grace):.0f} s for the containers on the drained node to exit")
            with self._waiting():
                Deadline.after(max(grace) + STOP_TIMEOUT, self.deadline.clock).poll(have_stopped, POLL)

    def overtaken(self, live: Service) -> list[Task]:
        """Return the slow tasks that are stopping, and whose successors the engine starts within a minute."""
        specs = filter(None, (live.spec, live.previous_spec))
        if live.spec.is_job or not any(is_slow_writer(spec.template) for spec in specs):
            return []
        tasks = self.engine.tasks({"service": [live.id]})
        waiting = {task.place for task in tasks if task.desired_state == "ready" and task.is_on_node}
        stopping = (t for t in tasks if t.desired_state == "shutdown" and t.is_on_node and t.place in waiting)
        slow = [task for task in stopping if shared_data.would_overlap(task.template, live.spec)]
        down = {node.id for node in self.engine.nodes() if node.is_down} if slow else set()
        return [task for task in slow if task.node_id not in down]

    def _keeps_tasks(self, live: ServiceSpec, spec: ServiceSpec) -> bool:
        """Return whether two specs differ only in fields that replace no task (swarmkit orchestrator, IsTaskDirty)."""
        ids = {network.name: network.id for network in self.engine.networks()} if spec.networks else {}

        def of_tasks(one: ServiceSpec) -> dict[str, object]:
            fields = service_spec.fields_of(one.with_force_update(one.template.force_update).raw)
            networks = {ids.get(name, name): rest for name, rest in (fields.get("networks") or {}).items()}
            return {key: value for key, value in fields.items() if key not in service_spec.IN_PLACE} | {
                "networks": networks
            }

        has_same_files = {*live.template.references} == {*spec.template.references}
        return has_same_files and service_spec.is_same(of_tasks(spec), of_tasks(live))

    def _obstacle(self, live: Service, spec: ServiceSpec) -> Callable[[], None] | None:
        """Return the wait that must come before any write to the service, or None."""
        if running_jobs.runs_to_completion(live.spec) and running_jobs.find(
            Snapshot.read(self.engine, Scope.of(live.id)), lambda task: task.service_id == live.id
        ):
            return partial(self.wait_for_job, live, "changing")
        if live.spec.is_held and self._of_service(live):
            return partial(self._wait_for_tasks, live)
        return partial(self.wait_for_data, spec) if self._on_data_of(spec) else None

    def _client_jobs(self, live: Service, spec: ServiceSpec) -> set[str]:
        """Return the IDs of the running jobs that the write could cut off from their database."""
        if not (live.spec.stack and live.spec.networks and shared_data.written(live.spec.template)):
            return set()
        stack = Scope.labeled(STACK, live.spec.stack).services(self.engine)
        clients = {one.id for one in stack if running_jobs.may_use(one.spec, live.spec)}
        if not clients or self._keeps_tasks(live.spec, spec):
            return set()
        snapshot = Snapshot.read(self.engine, Scope.of(live.id, *clients))
        # A job cannot use a database that is down, and may be waiting for this write.
        is_in_use = snapshot.serving(live) and running_jobs.find(snapshot, lambda task: task.service_id in clients)
        return clients if is_in_use else set()

    def _release_if_stopped(self, service_id: str) -> None:
        def attempt() -> None:
            live = self.engine.service(service_id)
            if live.spec.is_held and not self._of_service(live):
                self.engine.service_update(live.id, live.version, live.spec.released().raw)

        retry_until(attempt, self.deadline)

    def _wait_for_tasks(self, live: Service) -> None:
        self._wait(partial(self._of_service, live), f"stopping service {live.name}", f"the data of {live.name}")

    def _of_service(self, live: Service) -> _Containers:
        return self._containers(lambda task: task.service_id == live.id, self._tasks({"service": [live.id]}))

    def _on_node(self, node_id: str, selects: Callable[[Task], bool]) -> _Containers:
        return self._containers(selects, self._tasks({"node": [node_id]}))

    def _tasks(self, filters: Mapping[str, list[str]]) -> list[Task]:
        """Return at least the matching tasks. The engine refuses to filter by a removed service, whose tasks live on."""
        found = none_if_missing(partial(self.engine.tasks, filters))
        return self.engine.tasks({}) if found is None else found

    def _on_data_of(self, spec: ServiceSpec) -> _Containers:
        """Return the :meth:`_containers` that stop on a service's data, and that the engine would not wait for."""
        data, exclusive = shared_data.written(spec.template, spec.name), shared_data.exclusive(spec)
        if not data or not spec.replicas:
            return {}

        def may_be_in_the_way(task: Task) -> bool:
            is_stopping = task.desired_state in ("remove", "shutdown")
            return is_stopping or shared_data.any_overlap(shared_data.written(task.template), data)

        # Tasks are read first, or those of a service that was just created would look like a removed one's.
        # No filter selects the tasks of a removed service, which keep their desired state for a moment.
        tasks = [task for task in self.engine.tasks({}) if task.is_on_node and may_be_in_the_way(task)]
        owners = Scope.of(*(task.service_id for task in tasks)).services(self.engine)
        names = {service.id: service.name for service in owners}

        def is_in_the_way(task: Task) -> bool:
            if task.service_id not in names:  # swarmkit manager/orchestrator/service.go, SetServiceTasksRemove
                return shared_data.any_overlap(shared_data.written(task.template), data)
            is_scaled_down = task.desired_state == "remove"
            is_late = task.desired_state == "shutdown" and shared_data.stops_slowly(task.template)
            used = shared_data.written(task.template, names[task.service_id]) if is_scaled_down or is_late else []
            return shared_data.any_overlap(used, exclusive)

        return self._containers(is_in_the_way, tasks)

    def _containers(self, selects: Callable[[Task], bool], tasks: list[Task]) -> _Containers:
        """Return the selected tasks that have a container. Nodes that are down are ignored."""
        active = [task for task in tasks if task.is_on_node and selects(task)]
        ready = {node.id: node.hostname for node in self.engine.nodes() if not node.is_down} if active else {}
        return {t.id: (ready[t.node_id], t.template.stop_grace_period) for t in active if t.node_id in ready}

    def _wait(self, containers: Callable[[], _Containers], action: str, data: str) -> None:
        if not (found := retry_until(containers, self.deadline)):
            return

        def remaining() -> _Containers:
            """Poll only the known tasks, and search again when they have exited."""
            return self._containers(lambda task: task.id in found, self.engine.tasks({"id": [*found]})) or containers()

        def hosts() -> str:
            return ", ".join(sorted({host for host, _ in found.values()}))

        grace, clock = max(grace for _, grace in found.values()), self.deadline.clock
        if grace > shared_data.SHORT_GRACE:
            self.report(f"waiting up to {grace:.0f} s for the container on {hosts()} that uses {data}")
        limit = Deadline.after(max(grace + STOP_TIMEOUT, self.deadline.left), clock)
        with self._waiting():
            while found := retry_until(remaining, limit):
                if limit.over:
                    raise SwarmError(
                        action,
                        target=hosts(),
                        cause=f"a container that uses {data} has not exited after {limit.seconds:.0f} s",
                        hint="`docker ps` on that node shows it. After it has stopped, run this command again.",
                    )
                clock.sleep(POLL)

    @contextmanager
    def _waiting(self) -> Iterator[None]:
        start = self.deadline.clock.now()
        yield
        self._extend(self.deadline.clock.now() - start)

    def _extend(self, seconds: float) -> None:
        self.deadline = replace(self.deadline, at=self.deadline.at + seconds)


def moved_by_drain(snapshot: Snapshot, node_id: str) -> list[Service]:
    """Return the services that a drain could start on another node while their task on this node writes to their data."""
    others = [node for node in snapshot.nodes if node.id != node_id]

    def moves(spec: ServiceSpec) -> bool:
        may_follow = shared_data.stops_slowly(spec.template) and bool(shared_data.reachable_elsewhere(spec))
        return may_follow and any(is_schedulable(spec, node) for node in others)

    running = (task for task in snapshot.tasks if task.is_on_node and task.node_id not in snapshot.down)
    here = {task.service_id for task in running if task.node_id == node_id}
    return [one for one in snapshot.services if one.id in here and moves(one.spec.released())]


def _is_slow_on(node_id: str, task: Task) -> bool:
    return task.node_id == node_id and task.is_on_node and is_slow_writer(task.template)


def is_slow_writer(template: TaskTemplate) -> bool:
    """Return whether a task writes lasting data, and may still run when the engine stops waiting for it."""
    return shared_data.stops_slowly(template) and bool(shared_data.written(template))
