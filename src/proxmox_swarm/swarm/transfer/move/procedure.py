"""Run a move: check, stop the services, copy, verify, change the homes, and start the services.

The homes are the only record of a move. While they have ``moving_to``, the source is the valid copy and nothing writes to
it, so every step can be repeated. One write then changes all of them. After it, a repeated move only starts the services.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import replace

from proxmox_swarm.common import hints
from proxmox_swarm.common.errors import OperationError
from proxmox_swarm.common.plural import form
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.data import homes, mounts, volumes
from proxmox_swarm.swarm.data.home_choice import needing_home
from proxmox_swarm.swarm.data.homes import Home
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.engine.service_view import Service, ServiceSpec
from proxmox_swarm.swarm.services import running_jobs
from proxmox_swarm.swarm.services.one_writer import Writer
from proxmox_swarm.swarm.services.rollout.health import ServiceStatus
from proxmox_swarm.swarm.transfer.move import data_checks, job_choice, jobs, selection, service_checks, users
from proxmox_swarm.swarm.transfer.move.request import Cluster, Request
from proxmox_swarm.swarm.transfer.volume_data import SSH_DATA, VolumeData
from proxmox_swarm.swarm.transfer.volume_move import EmptyStart


def move(
    swarm: Swarm, hosts: Sequence[Target], request: Request, say: Callable[[str], None], data: VolumeData = SSH_DATA
) -> None:
    """Move data and its services, or finish or cancel an unfinished move. Raises OperationError."""
    run = _Move(Cluster(swarm, hosts, say), request, data)
    if not (down := run.run()):
        return
    cause, source = "; ".join(f"{status.name} did not start: {status.reason}" for status in down), run.named.node
    logs = f"`{hints.command(request.stack, 'logs', down[0].name)}` may show why."
    ran = {task.service_id for task in run.cluster.before.tasks if task.is_running}
    if run.leaving and request.mode == "copy" and any(one.service_id in ran and not one.starting for one in down):
        # A service may have written to the new copy, so the way back is a move too.
        say(f"{cause}. Moving the data back to {source}")
        back = Request(request.stack, request.name, source, request.to, timeout=request.timeout)
        still_down = _Move(Cluster(swarm, hosts, say), back, data).run()
        outcome = f"{still_down[0].name} does not start either" if still_down else "its services are running"
        raise request.error(cause, f"The data is back on {source}, where {outcome}. {logs}")
    raise request.error(cause, f"The data's home is {request.to}. {logs} To keep waiting, run this command again.")


class _Move:
    """One run of a move. ``leaving`` has the homes of ``group`` that are not on the target yet."""

    def __init__(self, cluster: Cluster, request: Request, data: VolumeData) -> None:
        self.cluster, self.request, self.data, self.say = cluster, request, data, cluster.say
        self.group = selection.select(cluster, request)
        self.named = self.group[0]
        self.leaving = [home for home in self.group if home.node != request.to]
        self.held = users.held(cluster.before, self.group)
        self.wanted = [service for service in self.held if service.spec.replicas]
        target = None if request.manual else cluster.nodes.get(request.to)
        loose = users.loose(cluster.before, cluster.homes, [self.named.key])
        self.loose = [service for service in loose if target and not service_checks.excluding(service.spec, target)]
        self.times = job_choice.times_of_move(request, self.group)
        self.jobs = job_choice.choose(cluster.before, request, self.times)

    def run(self) -> list[ServiceStatus]:
        """Make the target the home, and return the status of the services that did not start there."""
        request = self.request
        service_checks.require_one_copy(self.cluster, request, self.named, self.loose)
        if not self.leaving:
            self._stay()
        else:
            try:
                self._transfer()
            except BaseException as error:
                self._recover(wait=isinstance(error, Exception))  # Ctrl-C does not wait.
                raise
            self._report()
        self.wanted += [service for service in self.loose if service.spec.replicas and service not in self.wanted]
        if self.wanted and not request.manual:
            service_checks.require_available(self.cluster, request)
        for service in self.loose:
            self._writer().update(service.id, self._with_home_constraints)
        down = self._start(request.to)
        self._clear({home.moving_to for home in self.group} - {"", request.to})
        return jobs.run_after_move(self.cluster, request, self.jobs, down, lambda: self._start(request.to))

    def _transfer(self) -> None:
        cluster, request, leaving = self.cluster, self.request, self.leaving
        if others := [mounts.describe(home.key) for home in leaving if home.key != self.named.key]:
            self.say(f"also moving {', '.join(others)}, which must stay together with {request.name}")
        if not request.manual:
            service_checks.require_available(cluster, request)
            service_checks.require_runnable(cluster, request, self.group, self.held)
        following = {one.id for one in self.held if running_jobs.runs_to_completion(one.spec)}
        if busy := running_jobs.find(cluster.before, lambda task: task.service_id in following):
            raise request.error(f"the job {busy[0]} is running", running_jobs.advice(busy))
        service_checks.require_stoppable(cluster, request, leaving, self.held)
        steps = data_checks.plan(cluster, request, leaving, self.named, self.data)
        job_choice.require_idle(cluster.before, request, self.times)
        for line in jobs.describe(self.jobs, request):
            self.say(line)

        if self.wanted:
            self.say(f"stopping {', '.join(service.name for service in self.wanted)}")
        # If the move is cancelled, the target may keep a copy.
        receiver = {request.to} if request.mode == "copy" else set()
        moving = [
            replace(home, moving_to=request.to, copies=tuple(sorted({*home.copies, *receiver} - {home.node})))
            for home in self._of_group(cluster.homes)
        ]
        self._require_recorded(self._of_group(cluster.homes))
        self._write(moving)
        users.stop(cluster, self.wanted, leaving)

        def require_unused() -> None:
            self._require_recorded(moving)
            if running := users.containers(cluster, leaving, service_checks.affected_nodes(request, leaving)):
                hint = "Stop that container, then run this command again."
                raise request.error(f"the data is still used by {', '.join(running)}", hint)

        require_unused()
        for step in steps:
            step.run(self.data, self.say, require_unused)
        require_unused()
        for service in () if request.manual else self.held:
            self._writer().update(service.id, self._without_old_constraints)
        jobs.record(cluster, self.jobs)
        self._write([home.arrived(request.to) for home in self.group])

    def _writer(self) -> Writer:
        return Writer(self.cluster.engine, self.cluster.limit, self.say)

    def _without_old_constraints(self, live: Service) -> ServiceSpec | None:
        """Remove the constraints that exclude the target only until the next `up`. The home holds the service."""
        to = self.request.to
        if unmet := service_checks.excluding(live.spec, self.cluster.nodes[to]):
            self.say(
                f"{live.name}: removing the constraint `{'`, `'.join(map(str, unmet))}`, because the declaration allows "
                f"{to}. Run `{hints.up(self.request.stack)}` afterward to apply the declared constraints and labels"
            )
            kept = [constraint for constraint in live.spec.constraints if constraint not in unmet]
            return live.spec.with_constraints(kept)
        return None

    def _with_home_constraints(self, live: Service) -> ServiceSpec:
        keys = {mount.key for mount in needing_home(live.spec)}
        held = [*homes.holding(live.spec, self.cluster.homes), *(home for home in self.group if home.key in keys)]
        return homes.with_constraints(live.spec, held)

    def _stay(self) -> None:
        """Cancel an unfinished move, or restore the labels of a move that was killed after the homes had changed."""
        what, to = mounts.describe(self.named.key), self.request.to
        if self.named not in self.cluster.homes:
            raise self.request.error("the source and the target are the same node", "Specify another node.")
        if self.named.moving_to:
            self.say(f"cancelling the move of {what} to {self.named.moving_to}")
        self.say(f"the home of {what} is already {to}, and its data stays as it is")
        for home in self.group if self.request.mode == "empty" else ():  # A rebuild may have deleted a bound folder.
            path, location = data_checks.locate(self.cluster, home.key, self.cluster.host(to))
            if path.path and not location.exists:
                EmptyStart(path, self.data.measure(path)).run(self.data, self.say, lambda: None)
        self._release(self.group)

    def _release(self, recorded: Sequence[Home]) -> None:
        """Let the services run on these homes again."""
        if any(home.moving_to for home in recorded):
            users.finish_stopping(self.cluster, self.wanted, recorded)
        self._write([replace(home, moving_to="") for home in recorded])

    def _recover(self, *, wait: bool) -> None:
        """Start the services on their recorded home. It is read again, because a failed write may have been applied."""
        try:
            recorded = self._of_group(homes.read(self.cluster.engine, self.cluster.limit))
            if any(home.moving_to or home not in self.cluster.homes for home in recorded):
                self.say(f"the move has stopped, and the home of {self.request.name} is {recorded[0].node}")
                self._release(recorded)
                for status in self._start(recorded[0].node, wait=wait):
                    self.say(f"warning: {status.name} did not start: {status.reason}")
            elif recorded:
                return
            self._clear({self.request.to})
        except OperationError as error:
            self.say(
                f"warning: the services may still be stopped: {error.cause}. To finish the move, run this command "
                f"again. To return to {self.named.node}, run {self.request.command(to=self.named.node)}"
            )

    def _start(self, node: str, *, wait: bool = True) -> list[ServiceStatus]:
        cluster, services = self.cluster, self.wanted
        users.create_tasks(cluster, services)
        if not wait or service_checks.unavailable(cluster, node):
            return []
        if self.request.manual:
            services = [one for one in services if not service_checks.excluding(one.spec, cluster.nodes[node])]
        if names := ", ".join(service.name for service in services):
            self.say(f"waiting for {names} on {node}")
        down = users.wait(cluster, services, node, self.request.timeout)
        if names and not down:
            self.say(f"{names} {form(services, 'has', 'have')} started on {node}")
        return down

    def _report(self) -> None:
        request = self.request
        for home in self.leaving:
            if request.remove_source and home is self.named:
                name, host = self.cluster.mount(home.key, home.node).source, self.cluster.host(home.node)
                is_kept = bool(volumes.remove([name], [host], access=self.cluster.access))
            else:
                is_kept = True
            if not is_kept:
                original = f". The original on {home.node} was removed"
            elif request.mode == "copy":
                original = f". The original is still on {home.node}"
            else:
                original = ". No data was deleted"
            self.say(f"the home of {mounts.describe(home.key)} is now {request.to}{original}")

    def _clear(self, targets: set[str]) -> None:
        """Remove unfinished copies from these nodes. If that fails, the next move to the node removes them."""
        for host in filter(None, map(self.cluster.responding, targets)):
            with suppress(OperationError):
                for home in self.group:
                    if (path := data_checks.locate(self.cluster, home.key, host)[0]).path:
                        self.data.clear(path)

    def _of_group(self, known: Sequence[Home]) -> list[Home]:
        return [home for member in self.group for home in known if home.label == member.label]

    def _require_recorded(self, expected: list[Home]) -> None:
        """Raise SwarmError if the homes have changed. The stack's lock does not cover a move on another workstation."""
        if self._of_group(homes.read(self.cluster.engine, self.cluster.limit)) != expected:
            hint = "Wait for that command to end, then run this command again."
            raise self.request.error("another command has changed the data's home", hint)

    def _write(self, changed: Sequence[Home]) -> None:
        homes.write(self.cluster.engine, changed, self.cluster.hosts, self.cluster.limit)
