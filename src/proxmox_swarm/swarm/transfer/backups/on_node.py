"""The work of a restore on one node: check its parts, prepare their copies, and swap them for the present data."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import ExitStack, suppress
from dataclasses import replace
from datetime import UTC, datetime

from proxmox_swarm.common.errors import OperationError
from proxmox_swarm.swarm.data import homes, mounts
from proxmox_swarm.swarm.data.home_choice import needing_home
from proxmox_swarm.swarm.engine.service_view import STACK, Service
from proxmox_swarm.swarm.objects.placement import may_run
from proxmox_swarm.swarm.transfer.backups import destination, records, unfinished
from proxmox_swarm.swarm.transfer.backups.agents import Agents
from proxmox_swarm.swarm.transfer.backups.selection import Part, Restore
from proxmox_swarm.swarm.transfer.backups.staging import Staging, lack_of_space
from proxmox_swarm.swarm.transfer.move import data_checks, service_checks, users
from proxmox_swarm.swarm.transfer.move.request import Cluster
from proxmox_swarm.swarm.transfer.volume_data import DataPath, VolumeData
from proxmox_swarm.swarm.transfer.volume_move import Copy, EmptyStart


class OnNode:
    """The parts of a restore that go to one node. The constructor checks and describes them."""

    def __init__(
        self, cluster: Cluster, request: Restore, parts: Sequence[Part], agents: Agents, data: VolumeData
    ) -> None:
        self.cluster, self.request, self.data, self.parts = cluster, request, data, parts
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
                cluster.say(f"{what}: {part.backup}{f' of {part.origin}' if part.origin else ''}")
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
        for key, staging in self.stagings.items():
            disks.append((staging, disk := staging.disk()))
            self._require_apart(key, disk.path)
            if staging.backup.dump:
                staging.loader()
        if lack := lack_of_space(disks):
            raise request.error(lack, "Nothing was changed. Free up space, or choose another node with --to.")

    def _require_apart(self, key: str, path: str) -> None:
        """Raise SwarmError if the data at this real path is a source of --into under another name."""
        for origin in (part.origin for part in self.parts if part.origin not in ("", key)):
            if "path" in map(mounts.kind_of, (key, origin)):
                source = data_checks.locate(self.cluster, origin, self.cluster.host(self.request.to))[0]
                if source.path and mounts.overlap(self.data.measure(source).path, path):
                    cause = f"{key} and {origin} lead to the same folder on {self.request.to}"
                    raise self.request.error(cause, "Give the copy its own volumes and paths.")

    def stage(self, cleanup: ExitStack) -> None:
        """Prepare the copies. A folder inside another restored folder becomes a part of that folder's copy."""
        self._staged: dict[str, str] = {}
        for transfer in self.transfers:
            self._record(transfer.to, cleanup)
        for key, staging in self.stagings.items():
            if outer := next((one for one in self._staged if mounts.is_within(key, one)), ""):
                inside = DataPath(staging.path.node, self._staged[outer] + key.removeprefix(outer))
                if self.data.measure(inside).path != inside.path:
                    raise self.request.error(f"{key} is behind a symbolic link in {outer}", f"Restore {key} by itself.")
                replace(staging, path=inside).run(self.request.timeout)
                self.data.install(inside, {}, "")
            else:
                self._record(staging.path, cleanup)
                self._staged[key] = staging.run(self.request.timeout)

    def _record(self, path: DataPath, cleanup: ExitStack) -> None:
        def clear() -> None:
            with suppress(OperationError):  # The record stays for the next restore or `up`.
                unfinished.clear(self.cluster.swarm, path, self.data)

        cleanup.callback(clear)
        unfinished.record(self.cluster.swarm, path)

    def transfer(self) -> None:
        """Bring over the data that is not restored. The services must have stopped."""
        self._require_unused()
        for transfer in self.transfers:
            transfer.run(self.data, self.cluster.say, self._require_unused)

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

    def continue_series(self) -> None:
        """Let the data continue the series of its backups. A copy for --into begins its own."""
        own = [self.stagings[part.home.key] for part in self.parts if part.backup and not part.origin]
        records.restored(self.cluster, (staging.backup for staging in own))
        for staging in own:
            staging.agent.adopt(self.cluster.mount(staging.backup.key, self.request.to).key, staging.backup)
