"""Load a dump into a folder, with a temporary task of its service that no application can reach.

The scripts are those of this version, because the deployed stack `backup` may be older.
"""

from __future__ import annotations

import re
import shlex
from contextlib import suppress
from dataclasses import dataclass

from proxmox_swarm.common import manual, shipped
from proxmox_swarm.common.errors import CommandFailed, OperationError
from proxmox_swarm.swarm.engine.errors import SwarmError
from proxmox_swarm.swarm.engine.service_view import ServiceSpec
from proxmox_swarm.swarm.objects.labels import BACKUP, LOADS_DUMP
from proxmox_swarm.swarm.services import one_off
from proxmox_swarm.swarm.transfer.backups.agents import REPORT_TIMEOUT, Agent, reason_first
from proxmox_swarm.swarm.transfer.backups.catalog import Backup
from proxmox_swarm.swarm.transfer.move.request import Cluster

#: The script for each kind of dump. "dump" is a dump by the service's own commands.
_SCRIPTS = {"postgres": "postgres.sh", "mariadb": "mysql.sh", "mysql": "mysql.sh", "dump": "dump.sh"}
#: Waits for the final server, and prints the names of the init scripts.
_WAIT = f"""container=$1
ports=$(chroot /host docker inspect --format '{{{{len .Config.ExposedPorts}}}}' "$container" 2> /dev/null) || ports=0
chroot /host docker exec "$container" sh -c "$2" ready "$3" "$ports" || {{ echo "its server did not start" >&2; exit 1; }}
chroot /host docker exec "$container" ls -A {one_off.INIT_SCRIPTS} 2> /dev/null || true
"""
#: Prints a line only if the download has failed. restic ends with 141 if the loader has stopped reading.
#: The official images of MySQL and MariaDB print a random root password only to their log.
_LOAD = """set -o pipefail
id=$1 path=$2 container=$3; shift 3
export GENERATED_PASSWORD="$(chroot /host docker logs "$container" 2>&1 | sed -n 's/.*GENERATED ROOT PASSWORD: //p')"
exec 3>&1
{ restic dump --no-lock "$id" "$path" || { status=$?; [ $status = 141 ] || echo $status >&3; exit $status; }; } |
  chroot /host docker exec -i -e GENERATED_PASSWORD "$container" "$@" > /dev/null
"""
_ROOT_HASH = re.compile("^MARIADB_ROOT_PASSWORD_HASH(?=(_FILE)?=.)")


class LoadFailed(SwarmError):
    """The temporary server did not start, or refused the dump. ``init_scripts`` is whether they may be the cause."""

    init_scripts = False


@dataclass(frozen=True)
class DumpLoad:
    """The load of a dump by a copy of ``service``, whose data is at ``target`` in the container."""

    cluster: Cluster
    agent: Agent
    backup: Backup
    service: ServiceSpec
    target: str

    @property
    def _action(self) -> str:
        return f"loading the dump of {self.backup.key}"

    def run(self, folder: str, timeout: float, *, init_scripts: bool) -> None:
        """Fill an empty folder on the agent's node. Raises LoadFailed, or another OperationError."""
        backup, agent, command = self.backup, self.agent, self._command()
        with one_off.started(self.cluster.swarm, self._spec(folder, init_scripts), timeout) as task:
            container, found, download = task.container_id if task else "", list[str](), list[str]()
            try:
                if task is None or not task.is_running:
                    raise one_off.failure(self._action, task, "")
                wait = ["sh", "-c", _WAIT, "sh", container, _script("ready.sh"), str(int(timeout))]
                agent.run(wait, self._action, found.append)
            except (SwarmError, CommandFailed) as error:
                # An init script that fails may write its passwords to the log.
                log = self._log(container) if container and not init_scripts else []
                check = (
                    f"Check that {self.service.name} can start empty, with only its read-only mounts and no network. "
                )
                raise self._failure([*log, error.cause], init_scripts, check) from error
            try:
                load = ["sh", "-c", _LOAD, "sh", backup.id, backup.path, container, *command]
                agent.run(load, self._action, download.append)
            except CommandFailed as error:
                if download:
                    raise
                raise self._failure([error.cause], bool(found)) from error
            agent.run(["chroot", "/host", "docker", "stop", container], self._action)

    def _command(self) -> list[str]:
        kind = self.backup.dump
        if kind not in _SCRIPTS:
            raise self._failure([f"this version of proxmox-swarm does not know the recipe {kind!r}"], False)
        if kind == "dump":
            return ["sh", "-c", _script(_SCRIPTS[kind]), "load", self.service.template.labels[f"{BACKUP}.load"]]
        return ["bash", "-c", _script(_SCRIPTS[kind]), kind, "load"]

    def _spec(self, folder: str, init_scripts: bool) -> ServiceSpec:
        is_recipe, env = self.backup.dump != "dump", self.service.template.env
        if is_recipe and any(map(_ROOT_HASH.match, env)):  # Root cannot log in with a hash. The recipe sets it last.
            env = [_ROOT_HASH.sub("MARIADB_PRESENT_ROOT_HASH", one) for one in env]
            env.append("MARIADB_ALLOW_EMPTY_ROOT_PASSWORD=1")
        node = self.cluster.nodes[self.agent.host.node]
        spec = one_off.isolated(
            self.service, node.id, folder, self.target, env=env, health_check=not is_recipe, init_scripts=init_scripts
        )
        return spec.with_labels({**spec.labels, LOADS_DUMP: self.backup.key})

    def _log(self, container: str) -> list[str]:
        """Return the end of a container's log, which may say why its server did not start."""
        lines: list[str] = []
        with suppress(OperationError):
            read = 'chroot /host docker logs --tail 30 "$1" 2>&1'
            self.agent.run(["sh", "-c", read, "sh", container], self._action, lines.append)
        return reason_first(line for line in lines if "GENERATED ROOT PASSWORD" not in line)

    def _saved_key(self) -> str:
        """Return the name under which the repository has the backup. It differs in a restore into other data."""
        keys: dict[str, str] = {}
        with suppress(OperationError):
            keys = {one.id: one.key for one in self.agent.backups(REPORT_TIMEOUT, {})}
        return keys.get(self.backup.id, self.backup.key)

    def _failure(self, cause: list[str], init_scripts: bool, check: str = "") -> LoadFailed:
        download = (
            f"proxmox-swarm volumes restore {shlex.quote(self._saved_key())} --at {self.backup.id[:8]} --download FILE"
        )
        hint = f"{check}To load the dump yourself, run `{download}`. See {manual.page('backups#troubleshoot-backups')}."
        error = LoadFailed(self._action, target=str(self.agent.host), cause="\n".join(cause), hint=hint)
        error.init_scripts = init_scripts
        return error


def _script(name: str) -> str:
    return (shipped.folder("stacks") / "backup" / "agent" / name).read_text("utf-8")
