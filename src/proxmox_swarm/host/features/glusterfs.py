"""GlusterFS on the nodes: three of them keep a copy of every file each, and a majority of them has to agree to a change."""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any
from uuid import NAMESPACE_DNS, uuid5

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.common.errors import HostError, Unreachable
from proxmox_swarm.host.files import HEAD
from proxmox_swarm.host.script import run_feature
from proxmox_swarm.host.ssh.connection import Connection, connect
from proxmox_swarm.host.target import Target

SETUP = "/etc/glusterfs/proxmox-swarm.vol"
UNIT = "/etc/systemd/system/glusterd.service.d/50-proxmox-swarm.conf"
#: Where the servers listen: glusterd, and a process for each copy of a volume.
PORTS = ("24007:24008", "49152:49251")
#: For the steps of one change, each of which may wait for other servers.
TIMEOUT = 600.0
CHECK_TIMEOUT = 60.0


@dataclass(frozen=True)
class Server:
    """A node with a copy of volumes in ``bricks``, folders by volume, and what else there is to know in ``folder``.

    ``servers`` has the addresses of all three by name.
    """

    node: str
    folder: str
    servers: Mapping[str, str]
    bricks: Mapping[str, str]


@dataclass(frozen=True)
class Volume:
    """``bricks`` are its copies, by server and folder; ``clients`` the addresses that may mount it."""

    name: str
    bricks: tuple[str, ...]
    clients: tuple[str, ...]

    @property
    def options(self) -> dict[str, str]:
        """What GlusterFS's manual recommends for three copies, and for many small files."""
        return {
            "auth.allow": ",".join(sorted(self.clients)),
            # Two of three servers: a part of the network with one alone neither writes nor reads.
            "cluster.quorum-type": "auto",
            "cluster.server-quorum-type": "server",
            # A client waits so long for a server without power; a swarm takes about as long to miss a node.
            "network.ping-timeout": "20",
            # Clients cache metadata, and servers invalidate it.
            "features.cache-invalidation": "on",
            "features.cache-invalidation-timeout": "600",
            "performance.cache-invalidation": "on",
            "performance.md-cache-timeout": "600",
            "network.inode-lru-limit": "50000",
        }


def identity(node: str) -> str:
    """Return the server's UUID. It depends only on the node's name, so it survives the loss of its disks."""
    return str(uuid5(NAMESPACE_DNS, node))


def apply(conn: Connection, server: Server, *, install_timeout: float) -> list[str]:
    """Run the server. Return the volumes whose brick was lost and is healed from the others. Raises HostError."""
    args, timeout = {**_args(server), "timeout": install_timeout}, install_timeout + TIMEOUT
    return list(run_feature(conn, "gluster_server", "apply", args, what="serving GlusterFS", timeout=timeout))


def check(conn: Connection, server: Server) -> list[str]:
    """Return what is not as declared on the server. Raises HostError."""
    what = "looking at GlusterFS"
    return list(run_feature(conn, "gluster_server", "check", _args(server), what=what, timeout=CHECK_TIMEOUT))


def remove(conn: Connection, server: Server) -> None:
    """Stop and remove the server. Its bricks stay. Raises HostError."""
    run_feature(conn, "gluster_server", "remove", _args(server), what="stopping GlusterFS", timeout=TIMEOUT)


def apply_volume(conn: Connection, volume: Volume, folders: Sequence[str]) -> int:
    """Start the volume and create these folders in it. Return how many bricks are online. Raises HostError."""
    return int(_volume(conn, "apply", "starting", volume, TIMEOUT, folders=list(folders)))


def check_volume(conn: Connection, volume: Volume) -> list[str]:
    """Return what is not as declared about the volume. Raises HostError."""
    return list(_volume(conn, "check", "looking at", volume, CHECK_TIMEOUT))


def remove_volume(conn: Connection, volume: Volume) -> None:
    """Stop the volume; its files stay. Raises HostError, also while it is mounted."""
    _volume(conn, "remove", "stopping", volume, TIMEOUT)


def await_copies(target: Target, timeout: float, say: Callable[[str], None]) -> None:
    """Before this server goes down, wait until healing is complete. Returns at once if the server is offline.

    ``timeout`` is for as long as nothing moves: to copy a disk takes hours. Raises HostError.
    """
    limit, best = Deadline.after(timeout), None
    try:
        conn = connect(target, CHECK_TIMEOUT)
    except Unreachable:
        return
    with conn:
        while any(left := _copying(conn)):
            words = f"{', '.join(left[0])} is away" if left[0] else f"GlusterFS copies {left[1]} files between nodes"
            if best is None or (len(left[0]), left[1]) < best:
                say(words)
                limit, best = Deadline.after(timeout), (len(left[0]), left[1])
            elif limit.over:
                raise HostError(
                    "waiting for GlusterFS's copies to be whole",
                    target=str(target),
                    cause=f"{words}, and that has not changed for {timeout:.0f} s",
                    hint="Bring the other servers back, see `gluster volume heal VOLUME info`, then run this again. "
                    "The node was left as it is.",
                )
            time.sleep(2)


def _copying(conn: Connection) -> tuple[list[str], int]:
    """Return the offline bricks and the number of files that wait for healing."""
    what = "looking at GlusterFS's copies"
    offline, files = run_feature(conn, "gluster_volume", "copying", {}, what=what, timeout=TIMEOUT)
    return offline, files


def _volume(conn: Connection, action: str, verb: str, volume: Volume, timeout: float, **more: Any) -> Any:
    args = {**more, "name": volume.name, "bricks": sorted(volume.bricks), "options": volume.options}
    what = f"{verb} GlusterFS's volume {volume.name}"
    return run_feature(conn, "gluster_volume", action, args, what=what, timeout=timeout)


def _args(server: Server) -> dict[str, Any]:
    return {
        "folder": server.folder,
        "files": {SETUP: _setup(server.folder), UNIT: _unit(server.folder)},
        "uuid": identity(server.node),
        "address": server.servers[server.node],
        "peers": {identity(name): address for name, address in server.servers.items() if name != server.node},
        "bricks": dict(server.bricks),
    }


def _setup(folder: str) -> str:
    """The distribution's glusterd.vol, but for where it keeps what it knows, and for the ports."""
    low, high = PORTS[1].split(":")
    options = {
        "working-directory": f"{folder}/glusterd",
        "transport-type": "socket",
        "transport.socket.keepalive-time": "10",
        "transport.socket.keepalive-interval": "2",
        "transport.socket.read-fail-log": "off",
        "transport.socket.listen-port": "24007",
        "ping-timeout": "0",
        "event-threads": "1",
        "base-port": low,
        "max-port": high,
    }
    return _lines(
        "volume management",
        "    type mgmt/glusterd",
        *(f"    option {name} {value}" for name, value in options.items()),
        "end-volume",
    )


def _unit(folder: str) -> str:
    """Without its disk it would start as a server that knows nothing."""
    return _lines(
        "[Unit]", f"RequiresMountsFor={folder}", "[Service]", f'Environment="GLUSTERD_OPTIONS=--volfile={SETUP}"'
    )


def _lines(*lines: str) -> str:
    return HEAD + "".join(f"{line}\n" for line in lines)
