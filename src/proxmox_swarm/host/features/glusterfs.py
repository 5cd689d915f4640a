"""Manage GlusterFS on three nodes. Each node stores a replica of every file, and writes require two of the three."""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any
from uuid import NAMESPACE_DNS, uuid5

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.common.errors import HostError, Unreachable
from proxmox_swarm.common.plural import counted, form
from proxmox_swarm.host.files import HEAD
from proxmox_swarm.host.script import run_feature
from proxmox_swarm.host.ssh.connection import Connection, connect
from proxmox_swarm.host.target import Target

SETUP = "/etc/glusterfs/proxmox-swarm.vol"
UNIT = "/etc/systemd/system/glusterd.service.d/50-proxmox-swarm.conf"
#: The port ranges of a server: for glusterd, and for the brick processes.
PORTS = ("24007:24008", "49152:49251")
#: Timeout in seconds for all steps of one change. Each step may wait for other servers.
TIMEOUT = 600.0
CHECK_TIMEOUT = 60.0


@dataclass(frozen=True)
class Server:
    """A node that runs a GlusterFS server.

    ``bricks`` maps each volume to its brick directory, and ``folder`` contains glusterd's state. ``servers`` maps the
    names of all three servers to their addresses.
    """

    node: str
    folder: str
    servers: Mapping[str, str]
    bricks: Mapping[str, str]


@dataclass(frozen=True)
class Volume:
    """A GlusterFS volume: its ``bricks`` (server and directory), and the addresses of the ``clients`` that may mount it."""

    name: str
    bricks: tuple[str, ...]
    clients: tuple[str, ...]

    @property
    def options(self) -> dict[str, str]:
        """The volume options that the GlusterFS manual recommends for three replicas and for many small files."""
        return {
            "auth.allow": ",".join(sorted(self.clients)),
            # Require two of three servers: a network partition with one server can neither write nor read.
            "cluster.quorum-type": "auto",
            "cluster.server-quorum-type": "server",
            # Seconds that a client waits for a dead server. The swarm takes about as long to detect a dead node.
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
    return list(
        run_feature(conn, "gluster_server", "apply", args, what="starting the GlusterFS server", timeout=timeout)
    )


def check(conn: Connection, server: Server) -> list[str]:
    """Return the server's unit and bricks if they have drifted. Raises HostError."""
    what = "checking the GlusterFS server"
    return list(run_feature(conn, "gluster_server", "check", _args(server), what=what, timeout=CHECK_TIMEOUT))


def remove(conn: Connection, server: Server) -> None:
    """Stop and remove the server. Its bricks are kept. Raises HostError."""
    run_feature(conn, "gluster_server", "remove", _args(server), what="stopping GlusterFS", timeout=TIMEOUT)


def apply_volume(conn: Connection, volume: Volume, folders: Sequence[str]) -> int:
    """Start the volume and create these folders in it. Return how many bricks are online. Raises HostError."""
    return int(_volume(conn, "apply", "starting", volume, TIMEOUT, folders=list(folders)))


def check_volume(conn: Connection, volume: Volume) -> list[str]:
    """Return the volume's name in a list if it has drifted, otherwise an empty list. Raises HostError."""
    return list(_volume(conn, "check", "checking", volume, CHECK_TIMEOUT))


def remove_volume(conn: Connection, volume: Volume) -> None:
    """Stop the volume and keep its files. Raises HostError, including when the volume is still mounted."""
    _volume(conn, "remove", "stopping", volume, TIMEOUT)


def wait_for_healing(target: Target, timeout: float, say: Callable[[str], None]) -> None:
    """Before this server goes down, wait until healing is complete. Returns at once if the server is offline.

    ``timeout`` applies only while healing makes no progress, because copying a disk takes hours. Raises HostError.
    """
    deadline, best = Deadline.after(timeout), None
    try:
        conn = connect(target, CHECK_TIMEOUT)
    except Unreachable:
        return
    with conn:
        while any(pending := _copying(conn)):
            if pending[0]:
                status = f"{', '.join(pending[0])} {form(pending[0], 'is', 'are')} offline"
            else:
                status = f"GlusterFS is healing {counted(pending[1], 'file')}"
            if best is None or (len(pending[0]), pending[1]) < best:
                say(status)
                deadline, best = Deadline.after(timeout), (len(pending[0]), pending[1])
            elif deadline.over:
                raise HostError(
                    "waiting for GlusterFS to finish healing",
                    target=str(target),
                    cause=f"no progress for {timeout:.0f} s: {status}",
                    hint="Start the other servers, check `gluster volume heal VOLUME info`, then run this again. "
                    "The node was not changed.",
                )
            time.sleep(2)


def _copying(conn: Connection) -> tuple[list[str], int]:
    """Return the offline bricks and the number of files that wait for healing."""
    what = "reading the GlusterFS heal status"
    offline, files = run_feature(conn, "gluster_volume", "copying", {}, what=what, timeout=TIMEOUT)
    return offline, files


def _volume(conn: Connection, action: str, verb: str, volume: Volume, timeout: float, **more: Any) -> Any:
    args = {**more, "name": volume.name, "bricks": sorted(volume.bricks), "options": volume.options}
    what = f"{verb} GlusterFS volume {volume.name}"
    return run_feature(conn, "gluster_volume", action, args, what=what, timeout=timeout)


def _args(server: Server) -> dict[str, Any]:
    return {
        "folder": server.folder,
        "files": {SETUP: _volfile(server.folder), UNIT: _unit(server.folder)},
        "uuid": identity(server.node),
        "address": server.servers[server.node],
        "peers": {identity(name): address for name, address in server.servers.items() if name != server.node},
        "bricks": dict(server.bricks),
    }


def _volfile(folder: str) -> str:
    """Render glusterd.vol. It differs from the distribution's file only in the working directory and the ports."""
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
    """Render glusterd's drop-in. It requires the data disk, without which glusterd would start with an empty state."""
    return _lines(
        "[Unit]", f"RequiresMountsFor={folder}", "[Service]", f'Environment="GLUSTERD_OPTIONS=--volfile={SETUP}"'
    )


def _lines(*lines: str) -> str:
    return HEAD + "".join(f"{line}\n" for line in lines)
