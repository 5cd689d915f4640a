"""Run commands in the containers of the backup service, which have restic and the repository's credentials."""

from __future__ import annotations

import json
import re
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass

from proxmox_swarm.common import manual
from proxmox_swarm.common.errors import CommandFailed, HostError, OperationError
from proxmox_swarm.common.text import printable
from proxmox_swarm.host.script import stream_script
from proxmox_swarm.host.ssh.connection import Connection
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.engine import nodes
from proxmox_swarm.swarm.engine.errors import SwarmError
from proxmox_swarm.swarm.engine.parallel import map_as_completed
from proxmox_swarm.swarm.engine.service_view import Service
from proxmox_swarm.swarm.engine.snapshot import Snapshot
from proxmox_swarm.swarm.objects.labels import BACKUP_AGENT
from proxmox_swarm.swarm.transfer.backups import catalog
from proxmox_swarm.swarm.transfer.backups.catalog import Backup

SCRIPT = ("sh", "/usr/local/bin/backup.sh")
#: The service of the shipped stack.
DEFAULT = "backup_volumes"
#: Seconds for listing the backups, in a report and for a restore. restic retries a server that is down for 15 minutes.
REPORT_TIMEOUT, READ_TIMEOUT = 20, 120
#: Seconds after which the other nodes are asked too.
HEAD_START = 10.0
ERROR_LINES = 6
#: How restic and the clients and servers of databases begin an error, such as ``ERROR 1227 (42000) at line 9:``.
_REASON = re.compile(r"\b(error|fatal|failed)\b[^:]{0,40}:|\[error\]", re.IGNORECASE)
#: The clients of MySQL and MariaDB print a statement that fails between two such lines (client/mysql.cc).
_STATEMENT = "-" * 14
#: A password in a URL, and the rest of a quoted SQL statement that sets one.
_PASSWORD = re.compile(
    r"(://[^\s/:@]*:)[^\s/]+(?=@)|(\bIDENTIFIED (?=BY|WITH|VIA)|\bPASSWORD *[(=]? *(?=E?')).*", re.IGNORECASE
)
#: The advice for restic's exit statuses (restic, doc/075_scripting.rst).
_HINTS = {
    130: "The repository's server did not answer in time. Check that the nodes can reach it.",
    10: "Check BACKUP_REPOSITORY. To begin a new one, run `proxmox-swarm shell {service} -- restic init`.",
    11: "Another backup has locked the repository. Run this command again later.",
    12: "Set the repository's password with `proxmox-swarm secret set backup_password`, and run `proxmox-swarm up`.",
}


@dataclass(frozen=True)
class Agent:
    """The backup service's container on one node. It has the node's root folder at ``/host``."""

    host: Target
    service: str
    container: str

    def run(
        self, argv: Sequence[str], what: str, on_line: Callable[[str], None] = lambda _: None, fills: str = ""
    ) -> None:
        """Run a command. It ends if this process does, or if the staging directory ``fills`` is cleared. Raises HostError."""
        args = {"argv": ["docker", "exec", "-i", self.container, *SCRIPT, "attached", *argv], "fills": fills}
        status = 0

        def errors() -> Iterator[str]:
            nonlocal status
            for stream, value in stream_script(Connection(self.host), "command_lines", args, what=what):
                if stream == "out":
                    on_line(value)
                elif stream == "err":
                    yield value
                else:
                    status = value

        cause = "\n".join(reason_first(errors()))
        if status:
            hint = _HINTS.get(status, f"See {manual.page('backups#troubleshoot-backups')}.").format(
                service=self.service
            )
            raise CommandFailed(what, target=str(self.host), cause=cause or f"exit code {status}", hint=hint)

    def backups(self, timeout: int, names: Mapping[str, str]) -> list[Backup]:
        """List the repository's backups, oldest first. ``names`` has the nodes' names by ID. Raises HostError."""
        lines: list[str] = []
        argv = ["timeout", str(timeout), "restic", "snapshots", "--no-lock", "--json"]
        self.run(argv, "reading the backup repository", lines.append)
        return catalog.read(json.loads(lines[-1]) or (), names)

    def adopt(self, key: str, backup: Backup) -> None:
        """Let this node's copy of the data continue a backup's series. If that fails, the copy begins a new one."""
        if backup.created is not None:
            with suppress(OperationError):
                self.run([*SCRIPT, "adopt", key, backup.series], f"continuing the backups of {key}")


def reason_first(output: Iterable[str]) -> list[str]:
    """Return the first line of a program's output that reports an error, and then the last other lines."""
    reason, last, in_statement = "", deque[str](maxlen=ERROR_LINES), False
    for line in filter(None, map(_message, output)):
        if line == _STATEMENT:
            in_statement = not in_statement
        elif in_statement:
            continue
        elif not reason and _REASON.search(line):
            reason = line
        else:
            last.append(line)
    return [reason, *list(last)[1 - ERROR_LINES :]] if reason else list(last)


def _message(line: str) -> str:
    with suppress(ValueError, KeyError, AttributeError):
        value = json.loads(line)
        line = value.get("message") or value["error"]["message"]
    return printable(_PASSWORD.sub(r"\1\2…", line[:600]))


def services(snapshot: Snapshot) -> list[Service]:
    """Return the backup services. The commands use the first one."""
    found = (service for service in snapshot.services if BACKUP_AGENT in service.spec.labels)
    return sorted(found, key=lambda service: (service.name != DEFAULT, service.name))


class Agents:
    """The running containers of the backup service, ``by_node``."""

    def __init__(self, snapshot: Snapshot, hosts: Sequence[Target]) -> None:
        self._snapshot, self.service = snapshot, next(iter(services(snapshot)), None)
        self._names = {node.id: nodes.name_of(node, hosts) for node in snapshot.nodes}
        self.by_node = {
            host.node: Agent(host, self.service.name, task.container_id)
            for host in hosts
            if self.service
            for task in snapshot.serving(self.service)
            if self._names.get(task.node_id) == host.node
        }

    def require(self, node: str = "") -> Agent:
        """Return the agent on a node, or on any node. Raises SwarmError."""
        if agent := self.by_node.get(node or next(iter(self.by_node), "")):
            return agent
        if self.service:
            cause, hint = (
                f"{self.service.name} does not run on {node or 'any node'}",
                "`proxmox-swarm status` shows why.",
            )
        elif self._snapshot.named(DEFAULT):
            cause = "the stack `backup` is from an earlier release"
            hint = "Run `proxmox-swarm stacks upgrade backup`, and then `proxmox-swarm up`. Its backups stay readable."
        else:
            cause, hint = "none is deployed", "Run `proxmox-swarm stacks add backup`, and then `proxmox-swarm up`."
        raise SwarmError("finding the backup service", cause=cause, hint=hint)

    def backups(self, timeout: int = READ_TIMEOUT) -> list[Backup]:
        """List the repository's backups through any node, oldest first. Raises OperationError."""

        def ask(agent: Agent) -> list[Backup] | HostError:
            try:
                return agent.backups(timeout, self._names)
            except HostError as error:
                return error

        self.require()
        errors = []
        for _, answer in map_as_completed(ask, list(self.by_node.values()), head_start=HEAD_START):
            if not isinstance(answer, HostError):
                return answer
            errors.append(answer)
        raise max(errors, key=lambda error: isinstance(error, CommandFailed))
