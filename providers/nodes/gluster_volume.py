"""``GlusterVolume``: files with a copy on each of three nodes."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any, TypeVar

import pulumi
from pulumi.dynamic import CreateResult, DiffResult, ReadResult, Resource, UpdateResult

from proxmox_swarm.common.errors import HostError, OperationError, Unreachable
from proxmox_swarm.providers.support.base import Addresses, Props, Provider, say, targets
from proxmox_swarm.providers.support.lazy import Lazy
from proxmox_swarm.providers.support.on_node import CONNECT_TIMEOUT
from proxmox_swarm.providers.workarounds.wire_values import plain

if TYPE_CHECKING:
    from proxmox_swarm.host.features import glusterfs
    from proxmox_swarm.host.ssh import connection
    from proxmox_swarm.host.ssh.connection import Connection
else:
    connection = Lazy("proxmox_swarm.host.ssh.connection")
    glusterfs = Lazy("proxmox_swarm.host.features.glusterfs")

T = TypeVar("T")


class GlusterVolumeProvider(Provider):
    """Any of its servers does for all. ``in_force`` is false where a refresh found something else there."""

    watched = ("bricks", "clients", "folders", "in_force")

    def diff(self, _id: str, _olds: dict[str, Any], _news: dict[str, Any]) -> DiffResult:
        """As every provider's. Raises HostError where copies would have to move."""
        old, new = set(plain(_olds["bricks"])), set(plain(_news["bricks"]))
        if old != new:
            raise HostError(
                f"moving copies of GlusterFS's volume {_news['volume']}",
                cause=f"they are at {', '.join(sorted(old - new))}, and declared at {', '.join(sorted(new - old))}",
                hint=f"Restore glusterfs.{_news['volume']}.nodes, and those nodes' addresses and dataMount. A node that is "
                "lost keeps its name and address, and may be declared on another host. Nothing was changed.",
            )
        return super().diff(_id, _olds, _news)

    def create(self, props: dict[str, Any]) -> CreateResult:
        """Once all its servers run. One that was stopped has its files again."""
        return CreateResult(props["volume"], _start(props))

    def read(self, id_: str, props: dict[str, Any]) -> ReadResult:
        """Whether it is as declared; what was recorded stays where no server answers."""
        outputs = dict(props)
        try:
            outputs["in_force"] = _on_any(props, lambda ssh: glusterfs.runs(ssh, _volume(props)))
        except OperationError as error:
            say("swarm", f"GlusterFS's volume {props['volume']} not looked at: {str(error).splitlines()[0]}")
        return ReadResult(id_, outputs, inputs=outputs)

    def update(self, _id: str, _olds: dict[str, Any], _news: dict[str, Any]) -> UpdateResult:
        """As declared now."""
        return UpdateResult(_start(_news))

    def delete(self, _id: str, _props: dict[str, Any]) -> None:
        """Stop it, where nobody has it mounted. Its files stay."""
        _on_any(_props, lambda ssh: glusterfs.stop(ssh, _volume(_props)))
        say("swarm", f"volume {_props['volume']} is stopped. Its files stay at {', '.join(sorted(_props['bricks']))}")


def _start(props: Props) -> dict[str, Any]:
    served = _on_any(props, lambda ssh: glusterfs.start(ssh, _volume(props), list(props["folders"])))
    if served < len(props["bricks"]):
        say("swarm", f"volume {props['volume']} has {served} of {len(props['bricks'])} copies: a server is away")
    return {**props, "in_force": True}


def _on_any(props: Props, action: Callable[[Connection], T]) -> T:
    """Do it on the first server that can be logged in to. Raises HostError."""
    *others, last = targets(props["servers"])
    for server in others:
        try:
            ssh = connection.connect(server, CONNECT_TIMEOUT)
        except Unreachable:
            continue
        with ssh:
            return action(ssh)
    with connection.connect(last, CONNECT_TIMEOUT) as ssh:
        return action(ssh)


def _volume(props: Props) -> glusterfs.Volume:
    return glusterfs.Volume(props["volume"], tuple(props["bricks"]), tuple(props["clients"]))


class GlusterVolume(Resource, module="swarm", name="GlusterVolume"):
    """The fields of :class:`proxmox_swarm.host.features.glusterfs.Volume`; ``servers`` is how its nodes are reached.

    ``folders`` are to be there for containers.
    """

    def __init__(
        self,
        name: str,
        *,
        servers: Addresses,
        bricks: list[str],
        clients: list[str],
        folders: list[str],
        opts: pulumi.ResourceOptions | None = None,
    ) -> None:
        super().__init__(
            GlusterVolumeProvider(),
            name,
            {
                "servers": servers,
                "volume": name,
                "bricks": bricks,
                "clients": clients,
                "folders": folders,
                "in_force": True,
            },
            opts,
        )
