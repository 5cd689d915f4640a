"""What resources on one node share: the way there, and a refresh that a node which does not answer leaves as it was."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any

from pulumi.dynamic import ReadResult

from proxmox_swarm.common.errors import OperationError
from proxmox_swarm.providers.support.base import Props, say, target
from proxmox_swarm.providers.support.lazy import Lazy

if TYPE_CHECKING:
    from proxmox_swarm.host.ssh import connection
    from proxmox_swarm.host.ssh.connection import Connection
else:
    connection = Lazy("proxmox_swarm.host.ssh.connection")

CONNECT_TIMEOUT = 15.0


def log_in(props: Props) -> Connection:
    """Log in to the node that a resource is on. Raises HostError."""
    return connection.connect(target(props), CONNECT_TIMEOUT)


def as_found(id_: str, props: dict[str, Any], what: str, look: Callable[[Connection], Mapping[str, Any]]) -> ReadResult:
    """What was recorded, with what ``look`` finds on the node now; ``what`` it is, for when nothing answers."""
    outputs = dict(props)
    try:
        with log_in(props) as ssh:
            outputs |= look(ssh)
    except OperationError as error:
        say(props["node"], f"{what} not looked at: {str(error).splitlines()[0]}")
    return ReadResult(id_, outputs, inputs=outputs)
