"""Turn a backup into a complete copy beside the present data. No service is affected."""

from __future__ import annotations

import json
import posixpath
import stat
from collections.abc import Sequence
from dataclasses import dataclass

from proxmox_swarm.common import manual
from proxmox_swarm.common.meter import Meter, format_size
from proxmox_swarm.common.outage import repeatable
from proxmox_swarm.swarm.data import mounts, volume_names
from proxmox_swarm.swarm.engine.errors import SwarmError
from proxmox_swarm.swarm.engine.service_view import Service
from proxmox_swarm.swarm.objects.labels import BACKUP, LOADS_DUMP, ONE_OFF
from proxmox_swarm.swarm.services import deploy, one_off
from proxmox_swarm.swarm.transfer.backups.agents import Agent
from proxmox_swarm.swarm.transfer.backups.catalog import Backup
from proxmox_swarm.swarm.transfer.backups.dump_load import DumpLoad, LoadFailed
from proxmox_swarm.swarm.transfer.move.request import Cluster
from proxmox_swarm.swarm.transfer.volume_data import DataPath, Measurement, VolumeData

#: restic takes no lock here, because the lost node may have left one, and the repository may be full or read-only.
_RESTORE = """to=$1 member=$2; shift 2
restic restore --json --sparse --no-lock --target "$to.all" "$@"
rmdir "$to"; mv "$to.all$member" "$to"
"""
_PRIVATE_FOLDER = (stat.S_IFDIR | 0o700, 0, 0)


@dataclass(frozen=True)
class Staging:
    """The restore of one backup to ``path``, up to the moment at which it would replace the present data."""

    cluster: Cluster
    agent: Agent
    backup: Backup
    path: DataPath
    data: VolumeData

    def disk(self) -> Measurement:
        """Measure the present data and its disk. Raises SwarmError if a renamed copy cannot replace that data."""
        if self.path.path and not (found := self.data.measure(self.path)).mount_points:
            return found
        raise SwarmError(
            f"restoring {self.backup.key}",
            target=str(self.path.node),
            cause="it is not an ordinary folder on a disk, or it is or contains a mount point",
            hint=f"See {manual.page('backups#restore-single-files')}.",
        )

    def loader(self) -> Service:
        """Return the service that can load the dump. Raises SwarmError."""
        backup = self.backup
        for service in sorted(self.cluster.before.services, key=lambda one: (one.spec.is_job, not one.spec.replicas)):
            can_load = backup.dump != "dump" or f"{BACKUP}.load" in service.spec.template.labels
            if can_load and ONE_OFF not in service.spec.labels and self._target(service):
                return service
        label = f" and has the label {BACKUP}.load" if backup.dump == "dump" else ""
        raise SwarmError(
            f"loading the dump of {mounts.describe(backup.key)}",
            cause=f"no service mounts it at {backup.target}{label}",
            hint="Deploy the database with `proxmox-swarm up`, then run this command again. It may start empty.",
        )

    def _target(self, service: Service) -> str:
        found = (m.target for m in mounts.data_of(service.spec) if volume_names.may_expand_to(m.key, self.backup.key))
        return next((target for target in found if mounts.overlap(target, self.backup.target)), "")

    def run(self, timeout: float, *, verify: bool = False) -> str:
        """Create the copy, and return its path. With ``verify``, also read the files back. Raises OperationError."""
        backup, say = self.backup, self.cluster.say
        say(
            f"{backup.key}: {'loading' if backup.dump else 'downloading'} backup {backup.id[:8]} on {self.agent.host.node}"
        )
        self._remove_loaders()
        # Each attempt begins with a new copy, which ends the download or the loader of the attempt before it.
        return repeatable(self._load)(timeout) if backup.dump else repeatable(self._download)(verify)

    def _download(self, verify: bool) -> str:
        backup, staged = self.backup, self._stage()
        meter = Meter(self.cluster.say, f"{backup.key}: downloading to {self.agent.host.node}", backup.size)

        def progress(line: str) -> None:
            found = json.loads(line) if line.startswith("{") else {}
            if found.get("message_type") == "status" and found.get("seconds_elapsed"):
                meter.reach(found.get("bytes_restored", 0))

        folder, name = posixpath.split(backup.path)
        words = [f"/host{staged}", f"/{name}", f"{backup.id}:{folder}", *["--verify"] * verify]
        what = f"downloading the backup of {backup.key}"
        self.agent.run(["sh", "-ec", _RESTORE, "sh", *words], what, progress, fills=posixpath.dirname(staged))
        return staged

    def _remove_loaders(self) -> None:
        for service in self.cluster.before.services:
            if service.spec.labels.get(LOADS_DUMP) == self.backup.key:  # A killed restore has left it.
                deploy.remove(self.cluster.swarm, service.name)

    def _stage(self) -> str:
        return self.data.stage(self.path, self.backup.owner or _PRIVATE_FOLDER)

    def _load(self, timeout: float) -> str:
        """Load the dump after the init scripts, which may write settings that it needs. If that fails, omit them."""
        service = self.loader()
        load = DumpLoad(self.cluster, self.agent, self.backup, service.spec, self._target(service))
        try:
            load.run(staged := self._stage(), timeout, init_scripts=True)
        except LoadFailed as error:
            if not error.init_scripts:
                raise
            reason = error.cause.partition("\n")[0].rstrip(".")
            self.cluster.say(f"{self.backup.key}: {reason}. Trying again without init scripts")
            load.run(staged := self._stage(), timeout, init_scripts=False)
            self.cluster.say(
                f"warning: {self.backup.key}: the dump was loaded without the scripts in {one_off.INIT_SCRIPTS}. Any "
                "settings and users that they create, and that the dump lacks, are missing"
            )
        return staged


def lack_of_space(wanted: Sequence[tuple[Staging, Measurement]]) -> str:
    """Describe the space that a node lacks for these copies together, or return "". Each comes with its disk."""
    for staging, disk in wanted:
        node = staging.path.node
        together = [one.backup for one, other in wanted if (one.path.node, other.device) == (node, disk.device)]
        if (needed := sum(backup.used or backup.size for backup in together)) > disk.free:
            return f"the backup needs {format_size(needed)}, but {node.node} has only {format_size(disk.free)} free"
    return ""
