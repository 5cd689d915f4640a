"""The request for a move, and the state of the swarm when the move begins."""

from __future__ import annotations

import shlex
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Literal

from proxmox_swarm.common import hints
from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.data import homes, locations, mounts
from proxmox_swarm.swarm.engine import nodes
from proxmox_swarm.swarm.engine.errors import SwarmError
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.engine.node_view import Node
from proxmox_swarm.swarm.engine.retry import LEADER_TIMEOUT, retry_until
from proxmox_swarm.swarm.engine.service_view import Service, ServiceSpec
from proxmox_swarm.swarm.engine.snapshot import EVERYTHING, Scope, Snapshot

Mode = Literal["copy", "empty", "existing"]
#: The default number of seconds that the services may take to start.
START_TIMEOUT = 600.0


@dataclass(frozen=True)
class Request:
    """What the user asked for. ``name`` is a volume or a path, and ``stack`` is the Pulumi stack."""

    stack: str
    name: str
    to: str
    source: str = ""
    mode: Mode = "copy"
    timeout: float = START_TIMEOUT
    #: For `stacks move`: the user stops the services, and changes their constraints afterward.
    manual: bool = False
    replace: bool = False
    remove_source: bool = False
    #: The specs in the project's Compose files by service name. `up` may not have applied them yet.
    declared: Mapping[str, ServiceSpec] = field(default_factory=dict)
    #: The services that each declared service waits for in a deployment.
    after: Mapping[str, Sequence[str]] = field(default_factory=dict)
    #: The target's labels in the settings. A label that `up` will remove has the value "".
    declared_labels: Mapping[str, str] = field(default_factory=dict)

    def command(self, *options: str, to: str = "") -> str:
        """Return a quoted `volumes move` command for the same data, to the same node unless ``to`` is given."""
        source = ["--from", self.source] if self.source and not to else []
        words = [shlex.quote(self.name), "--to", to or self.to, *source, *options]
        return f"`{hints.command(self.stack, 'volumes', 'move', *words)}`"

    def error(self, cause: str, hint: str) -> SwarmError:
        """Return the error for a move that is refused or has failed."""
        return SwarmError(f"moving {mounts.describe(self.name)} to {self.to}", cause=cause, hint=hint)


class Cluster:
    """The access to a swarm and its nodes, and what the swarm contained when the move began."""

    def __init__(self, swarm: Swarm, hosts: Sequence[Target], say: Callable[[str], None]) -> None:
        self.swarm, self.access, self.hosts, self.say = swarm, swarm.access, hosts, say
        self.engine = swarm.manager(self.limit).engine
        self._responding: dict[str, Target | None] = {}
        self.read()

    def read(self) -> None:
        """Read the swarm's objects and homes. Raises EngineError, NoManager."""
        self.before = self.snapshot()
        self.homes = homes.read(self.engine, self.limit)
        self.nodes = nodes.by_name(self.before.nodes, self.hosts)

    @property
    def limit(self) -> Deadline:
        """A new deadline for one request to the managers."""
        return self.swarm.deadline(LEADER_TIMEOUT)

    def snapshot(self, only: Sequence[Service] | None = None) -> Snapshot:
        """Return the current services, or ``only`` these, with tasks and nodes. Raises EngineError, NoManager."""
        scope = EVERYTHING if only is None else Scope.of(*(service.id for service in only))
        return retry_until(lambda: Snapshot.read(self.engine, scope), self.limit)

    def host(self, name: str) -> Target:
        """Return the SSH target of a deployed node."""
        return next(host for host in self.hosts if host.node == name)

    def responding(self, name: str) -> Target | None:
        """Return a node's SSH target, or None if the node was deleted or its engine did not respond when first asked."""
        if name not in self._responding:
            asked = [host for host in self.hosts if host.node == name]
            answers = locations.ask_each(asked, lambda host: self.access.engine(host).info())
            self._responding[name] = asked[0] if answers else None
        return self._responding[name]

    def mount(self, key: str, node: str) -> mounts.Mount:
        """Return the mount that a single task on this node gets for a key, which may be a template."""
        found = self.nodes.get(node, Node({}))
        values = {".Task.Slot": "1", ".Node.Hostname": found.hostname, ".Node.ID": found.id}
        for expression, value in values.items():
            key = mounts.expand(key, expression, value)
        return mounts.Mount.of_key(key)
