"""``GlusterVolume``: a GlusterFS volume with a brick on each of three nodes."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any, TypedDict, TypeVar, Unpack

from pulumi import ResourceOptions
from pulumi.dynamic import CreateResult, DiffResult, ReadResult, Resource, UpdateResult

from proxmox_swarm.common.errors import HostError, OperationError, Unreachable
from proxmox_swarm.common.plural import counted
from proxmox_swarm.providers.base.inputs import Addresses, Props, log_in, say
from proxmox_swarm.providers.base.provider import Provider
from proxmox_swarm.providers.state_paths import state_name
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
    """The inputs and outputs of ``GlusterVolume``."""

    volume: str
    servers: Sequence[Props]


class GlusterVolumeProvider(Provider[State]):
    """The provider of ``GlusterVolume``. Each operation runs on the first server that is online."""

    __module__ = state_name(__name__)
    watched = ("bricks", "clients", "folders", "in_force")

    def on_diff(self, _id: str, olds: State, news: State) -> DiffResult:
        """Compare the inputs. Raises HostError if bricks would have to move."""
        old, new = set(plain(olds["bricks"])), set(plain(news["bricks"]))
        if old != new:
            raise HostError(
                f"moving the bricks of GlusterFS volume {news['volume']}",
                cause=f"the volume uses {', '.join(sorted(old - new))}, but the settings declare "
                f"{', '.join(sorted(new - old))}",
                hint=f"Restore glusterfs.{news['volume']}.nodes, and those nodes' addresses and dataMount. To replace a "
                "lost node, keep its name and address; you can declare it on another host. If the bricks use the network "
                "`storage`, every node must be on that network, which an existing host cannot be. Nothing was changed.",
            )
        return super().on_diff(_id, olds, news)

    def on_create(self, props: State) -> CreateResult:
        """Create and start the volume. A volume that was stopped earlier still has its files."""
        return CreateResult(props["volume"], _start(props))

    def on_read(self, id_: str, props: State) -> ReadResult:
        """Check the volume. Nothing changes if all servers are offline."""
        from proxmox_swarm.host.features import glusterfs

        outputs = dict(props)
        try:
            outputs["in_force"] = _on_any_server(props, lambda ssh: not glusterfs.check_volume(ssh, _volume(props)))
        except OperationError as error:
            say("swarm", f"could not check GlusterFS volume {props['volume']}: {str(error).splitlines()[0]}")
        return ReadResult(id_, outputs, inputs=outputs)

    def on_update(self, _id: str, _olds: State, news: State) -> UpdateResult:
        """Apply the new options and folders."""
        return UpdateResult(_start(news))

    def on_delete(self, _id: str, props: State) -> None:
        """Stop the volume, which fails while it is mounted. Its files stay."""
        from proxmox_swarm.host.features import glusterfs

        _on_any_server(props, lambda ssh: glusterfs.remove_volume(ssh, _volume(props)))
        say("swarm", f"volume {props['volume']} is stopped. Its files stay at {', '.join(sorted(props['bricks']))}")


def _start(props: State) -> dict[str, Any]:
    from proxmox_swarm.host.features import glusterfs

    served = _on_any_server(props, lambda ssh: glusterfs.apply_volume(ssh, _volume(props), list(props["folders"])))
    if served < len(props["bricks"]):
        replicas = f"{served} of {counted(props['bricks'], 'replica')}"
        say("swarm", f"volume {props['volume']} has {replicas}: a server is offline")
    return {**props, "in_force": True}


def _on_any_server(props: State, action: Callable[[Connection], T]) -> T:
    """Run ``action`` on the first reachable server, and return its result. Raises HostError."""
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
    """One GlusterFS volume. ``servers`` are the SSH logins of the nodes that store it."""

    def __init__(self, name: str, servers: Addresses, opts: ResourceOptions, **inputs: Unpack[Inputs]) -> None:
        props = {**inputs, "servers": servers, "volume": name, "in_force": True}
        super().__init__(GlusterVolumeProvider(), name, props, opts)
