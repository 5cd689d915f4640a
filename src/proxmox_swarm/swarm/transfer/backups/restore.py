"""Restore data: check, prepare complete copies, stop the services, swap the data, set the homes, start the services.

The present data is renamed and never deleted. A label on each stopped service is the only record of a restore, so a
restore that was killed can be repeated, and `up` starts the services too.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import ExitStack
from dataclasses import replace
from datetime import UTC, datetime
from functools import partial

from proxmox_swarm.common import hints
from proxmox_swarm.swarm.data import homes, mounts
from proxmox_swarm.swarm.data.home_choice import needing_home
from proxmox_swarm.swarm.engine.retry import retry_until
from proxmox_swarm.swarm.engine.service_view import STACK, Service
from proxmox_swarm.swarm.objects import labels
from proxmox_swarm.swarm.objects.placement import may_run
from proxmox_swarm.swarm.services import previous_version
from proxmox_swarm.swarm.transfer.backups import destination, records, selection
from proxmox_swarm.swarm.transfer.backups.agents import Agents
from proxmox_swarm.swarm.transfer.backups.selection import Part, Restore
from proxmox_swarm.swarm.transfer.backups.staging import Staging, lack_of_space
from proxmox_swarm.swarm.transfer.move import data_checks, service_checks, users
from proxmox_swarm.swarm.transfer.move.request import Cluster
from proxmox_swarm.swarm.transfer.volume_data import SSH_DATA, DataPath, VolumeData
from proxmox_swarm.swarm.transfer.volume_move import Copy, EmptyStart


def restore(
    cluster: Cluster, request: Restore, confirm: Callable[[str], None] | None, data: VolumeData = SSH_DATA
) -> None:
    """Restore a volume, a path or a Docker stack. Raises OperationError."""
    # Judge the services that a killed restore has stopped as they were before.
    original = [one.with_spec(labels.without_temporary(one.spec)) for one in cluster.before.services]
    cluster.before = replace(cluster.before, services=original)
    agents = Agents(cluster.before, cluster.hosts)
    parts = selection.select(cluster, request, agents.backups())
    by_node = {part.to: [one for one in parts if one.to == part.to] for part in parts}
    nodes = [_OnNode(cluster, replace(request, to=to), own, agents, data) for to, own in by_node.items()]
    services = list({service.id: service for node in nodes for service in node.services}.values())
    names = ", ".join(service.name for service in services if service.spec.replicas)
    if confirm:
        confirm(f"Restore {request.name}{f', and restart {names}' if names else ''}? The present data is kept")
    with ExitStack() as cleanup:
        for node in nodes:
            node.stage(cleanup)
        with ExitStack() as undo:
            for service in services:
                undo.callback(lambda one: retry_until(partial(_start, cluster, one), cluster.limit), service)
            if names:
                cluster.say(f"stopping {names}. If this command is killed, run it again")
            for service in services:
                retry_until(partial(_stop, cluster, service), cluster.limit)
            for node in nodes:
                node.wait_until_unused()
            undo.pop_all()  # The services must not start with only a part of the restored data.
        try:
            for node in nodes:
                node.install()
            for service in services:
                retry_until(partial(_start, cluster, service, nodes), cluster.limit)
        except BaseException:
            cluster.say(
                "warning: the data may be only partly restored, so its services stay stopped. Run this command again"
            )
            raise
        cleanup.pop_all()
    records.restored(cluster, (staging.backup for node in nodes for staging in node.stagings.values()))
    for staging in (staging for node in nodes for staging in node.stagings.values()):
        staging.agent.adopt(cluster.mount(staging.backup.key, staging.path.node.node).key, staging.backup)
    if down := users.wait(cluster, [service for service in services if service.spec.replicas], "", request.timeout):
        cause = "; ".join(f"{status.name} did not start: {status.reason}" for status in down)
        logs = hints.command(request.stack, "logs", down[0].name)
        raise request.error(cause, f"The data is restored. `{logs}` may show why, and --at selects an older backup.")
    cluster.say(f"restored {request.name}{f', and started {names}' if names else ''}")


class _OnNode:
    """The parts of a restore that go to one node. The constructor checks and describes them."""

    def __init__(
        self, cluster: Cluster, request: Restore, parts: Sequence[Part], agents: Agents, data: VolumeData
    ) -> None:
        self.cluster, self.request, self.data = cluster, request, data
        self.group, agent = [part.home for part in parts], agents.require(request.to)
        self.on = {request.to, *(home.node for home in self.group)}
        self.services = [one for one in users.using(cluster.before, self.group) if self._uses_this_copy(one)]
        self.stagings = {
            part.home.key: Staging(
                cluster, agent, part.backup, destination.of(cluster, part.home.key, agent.host), data
            )
            for part in parts
            if part.backup
        }
        self._check_services()
        self._check_storage()
        self.transfers: list[Copy | EmptyStart] = []
        for part in parts:
            home, what = part.home, f"{part.home.key} on {request.to}"
            if part.backup:
                cluster.say(f"{what}: {part.backup}")
                continue
            is_lost = not cluster.responding(home.node)
            cluster.say(f"{what}: {'has no backup, and STARTS EMPTY' if is_lost else f'is copied from {home.node}'}")
            move = replace(request, mode="empty" if is_lost else "copy")
            self.transfers += data_checks.plan(cluster, move, [home], replace(home, key=""), data)

    def _uses_this_copy(self, service: Service) -> bool:
        if held := homes.holding(service.spec, self.cluster.homes):
            return any(home.node in self.on for home in held)
        return any(may_run(service.spec, node) for name, node in self.cluster.nodes.items() if name in self.on)

    def _check_services(self) -> None:
        cluster, request = self.cluster, self.request
        if leaving := [home for home in self.group if home.node != request.to]:
            for home in cluster.homes:
                if home.node == request.to and any(mounts.overlap(home.key, one.key) for one in leaving):
                    cause = f"{request.to} is the home of other data in {mounts.describe(home.key)}"
                    raise request.error(cause, "Choose another node.")
            following = [one for one in self.services if needing_home(one.spec)]
            following = [one for one in following if request.to not in users.nodes_of(cluster, one)]
            service_checks.require_runnable(cluster, request, [*leaving, *self.group], following)
            for service in (one for one in self.services if not needing_home(one.spec) and not one.spec.is_global):
                cluster.say(f"warning: {service.name} does not follow its data. Constrain it to {request.to}")
        own = {service.name for service in self.services}
        if others := [text for text, name in users.containers(cluster, self.group, self.on).items() if name not in own]:
            hint = "Stop that container or wait for it, then run this command again."
            raise request.error(f"the data is used by {', '.join(others)}, which a restore cannot stop", hint)

    def _check_storage(self) -> None:
        request, disks = self.request, []
        for staging in self.stagings.values():
            disks.append((staging, staging.disk()))
            if staging.backup.dump:
                staging.loader()
        if lack := lack_of_space(disks):
            raise request.error(lack, "Nothing was changed. Free up space, or choose another node with --to.")

    def stage(self, cleanup: ExitStack) -> None:
        """Prepare the copies. A folder inside another restored folder becomes a part of that folder's copy."""
        self._staged: dict[str, str] = {}
        for key, staging in self.stagings.items():
            if outer := next((one for one in self._staged if mounts.is_within(key, one)), ""):
                inside = DataPath(staging.path.node, self._staged[outer] + key.removeprefix(outer))
                if self.data.measure(inside).path != inside.path:
                    raise self.request.error(f"{key} is behind a symbolic link in {outer}", f"Restore {key} by itself.")
                replace(staging, path=inside).run(self.request.timeout)
                self.data.install(inside, {}, "")
            else:
                cleanup.callback(staging.clear)
                self._staged[key] = staging.run(self.request.timeout)

    def wait_until_unused(self) -> None:
        """Wait for the services to stop, and then bring over the data that is not restored."""
        cluster = self.cluster

        def have_stopped() -> bool | None:
            now, ids = (
                cluster.snapshot(),
                {n.id for name, n in cluster.nodes.items() if name in self.on and cluster.responding(name)},
            )
            active = any(t.is_on_node and t.node_id in ids for one in self.services for t in now.tasks_of(one))
            return not active or None

        users.stop_deadline(cluster, self.services).poll(have_stopped, 0.2)
        self._require_unused()
        for transfer in self.transfers:
            transfer.run(self.data, cluster.say, self._require_unused)

    def _require_unused(self) -> None:
        if running := users.containers(self.cluster, self.group, self.on):
            hint = "Stop that container, then run this command again."
            raise self.request.error(f"the data is still used by {', '.join(running)}", hint)

    def install(self) -> None:
        """Replace the present data with the copies, and make the node their home."""
        cluster, to, suffix = self.cluster, self.request.to, f".before-restore-{datetime.now(UTC):%Y%m%d-%H%M%S}"
        for staging in (self.stagings[key] for key in self._staged):
            if self.data.install(staging.path, {STACK: staging.backup.stack} if staging.backup.stack else {}, suffix):
                cluster.say(f"the previous data is kept on {to} as {staging.path}{suffix}")
        shared = [one.spec for one in self.services if not needing_home(one.spec)]
        without_home = {mount.key for spec in shared for mount in mounts.data_of(spec)}
        self.arrived = [
            home.arrived(to) for home in self.group if home in cluster.homes or home.key not in without_home
        ]
        homes.write(cluster.engine, self.arrived, cluster.hosts, cluster.limit)


def _stop(cluster: Cluster, service: Service) -> None:
    live = cluster.engine.service(service.id)
    if (stopped := labels.stopped(labels.without_temporary(live.spec))) != live.spec:
        previous_version.save(cluster.engine, live)
        cluster.engine.service_update(live.id, live.version, stopped.raw)


def _start(cluster: Cluster, service: Service, nodes: Sequence[_OnNode] = ()) -> None:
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
