"""``GlusterVolume``: a GlusterFS volume with a brick on each of three nodes."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any, TypedDict, TypeVar, Unpack

from pulumi import ResourceOptions
from pulumi.dynamic import CreateResult, DiffResult, ReadResult, Resource, UpdateResult

from proxmox_swarm.common.errors import HostError, OperationError, Unreachable
from proxmox_swarm.providers.support.base import Addresses, Props, Provider, log_in, say
from proxmox_swarm.providers.workarounds.wire_values import plain

if TYPE_CHECKING:
    from proxmox_swarm.host.features import glusterfs
    from proxmox_swarm.host.ssh.connection import Connection
T = TypeVar("T")


class Inputs(TypedDict):
    """The fields of :class:`proxmox_swarm.host.features.glusterfs.Volume`, and the ``folders`` to create in it."""

    bricks: list[str]
    clients: list[str]
    folders: list[str]


class State(Inputs):
    """The properties that the provider gets."""

    volume: str
    servers: Sequence[Props]


class GlusterVolumeProvider(Provider[State]):
    """A volume belongs to no single node: each operation runs on the first server that is online."""

    watched = ("bricks", "clients", "folders", "in_force")

    def diff(self, _id: str, olds: State, news: State) -> DiffResult:
        """Raises HostError if bricks would have to move."""
        old, new = set(plain(olds["bricks"])), set(plain(news["bricks"]))
        if old != new:
            raise HostError(
                f"moving copies of GlusterFS's volume {news['volume']}",
                cause=f"they are at {', '.join(sorted(old - new))}, and declared at {', '.join(sorted(new - old))}",
                hint=f"Restore glusterfs.{news['volume']}.nodes, and those nodes' addresses and dataMount. A node that is "
                "lost keeps its name and address, and may be declared on another host. If the copies are on the network "
                "`storage`, every node must be on it, which an existing host cannot be. Nothing was changed.",
            )
        return super().diff(_id, olds, news)

    def create(self, props: State) -> CreateResult:
        """Start the volume. One that was stopped still has its files."""
        return CreateResult(props["volume"], _start(props))

    def read(self, id_: str, props: State) -> ReadResult:
        """Check the volume. Nothing changes if all servers are offline."""
        from proxmox_swarm.host.features import glusterfs

        outputs = dict(props)
        try:
            outputs["in_force"] = _on_any(props, lambda ssh: not glusterfs.check_volume(ssh, _volume(props)))
        except OperationError as error:
            say("swarm", f"GlusterFS's volume {props['volume']} not looked at: {str(error).splitlines()[0]}")
        return ReadResult(id_, outputs, inputs=outputs)

    def update(self, _id: str, _olds: State, news: State) -> UpdateResult:
        """Apply the new options and folders."""
        return UpdateResult(_start(news))

    def delete(self, _id: str, props: State) -> None:
        """Stop the volume, which fails while it is mounted. Its files stay."""
        from proxmox_swarm.host.features import glusterfs

        _on_any(props, lambda ssh: glusterfs.remove_volume(ssh, _volume(props)))
        say("swarm", f"volume {props['volume']} is stopped. Its files stay at {', '.join(sorted(props['bricks']))}")


def _start(props: State) -> dict[str, Any]:
    from proxmox_swarm.host.features import glusterfs

    served = _on_any(props, lambda ssh: glusterfs.apply_volume(ssh, _volume(props), list(props["folders"])))
    if served < len(props["bricks"]):
        say("swarm", f"volume {props['volume']} has {served} of {len(props['bricks'])} copies: a server is away")
    return {**props, "in_force": True}


def _on_any(props: State, action: Callable[[Connection], T]) -> T:
    """Do it on the first server that can be logged in to. Raises HostError."""
    *others, last = props["servers"]
    for server in others:
        try:
            ssh = log_in(server)
        except Unreachable:
            continue
        with ssh:
            return action(ssh)
    with log_in(last) as ssh:
        return action(ssh)


def _volume(props: State) -> glusterfs.Volume:
    from proxmox_swarm.host.features import glusterfs

    return glusterfs.Volume(props["volume"], tuple(props["bricks"]), tuple(props["clients"]))


class GlusterVolume(Resource, module="swarm", name="GlusterVolume"):
    """One volume. ``servers`` are the SSH addresses of its nodes."""

    def __init__(self, name: str, servers: Addresses, opts: ResourceOptions, **inputs: Unpack[Inputs]) -> None:
        props = {**inputs, "servers": servers, "volume": name, "in_force": True}
        super().__init__(GlusterVolumeProvider(), name, props, opts)
