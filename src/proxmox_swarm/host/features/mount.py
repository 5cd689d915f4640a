"""A network file system on a node, mounted by systemd on first access.

A boot does not wait for the server. While the server is offline, a container that binds the folder does not start.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any
from urllib.parse import urlsplit

from proxmox_swarm.host.files import HEAD
from proxmox_swarm.host.script import run_feature
from proxmox_swarm.host.ssh.connection import Connection

#: Seconds that each access waits for an offline server.
MOUNT_TIMEOUT = 30
#: For containers that are ending, and for looking around.
TIMEOUT = 120.0
#: Ceph shuts out a node that it has not heard of for minutes: without the first the mount would stay dead. The second is how
#: long unmounting may wait, too, as it does on Linux 6.12 for writes that have ended; systemd ends it after `MOUNT_TIMEOUT`.
CEPH_OPTIONS = ("recover_session=clean", "mount_timeout=20")


#: What mounts each type: the program, and its package by format. Red Hat's relatives have no current client of GlusterFS
#: or CephFS in their own repositories.
PROGRAMS = {
    "nfs": ("mount.nfs", {"deb": "nfs-common", "rpm": "nfs-utils"}),
    "nfs4": ("mount.nfs", {"deb": "nfs-common", "rpm": "nfs-utils"}),
    "glusterfs": ("mount.glusterfs", {"deb": "glusterfs-client"}),
    "ceph": ("mount.ceph", {"deb": "ceph-common"}),
}
#: Where GlusterFS's servers and Ceph's monitors answer.
PORTS = {"glusterfs": 24007, "ceph": 6789}
#: Where a node has the keys for what it mounts: a command line would show them to everybody.
KEYS = "/etc/ceph"


@dataclass(frozen=True)
class Mount:
    """What is mounted where: the fields of a line in /etc/fstab. CephFS wants to know who asks, and that one's key."""

    source: str
    path: str
    type: str
    options: str = ""
    client: str | None = None
    key: str | None = field(default=None, repr=False)
    #: the source may not exist yet, so apply does not try to mount it
    later: bool = False


def units(mount: Mount) -> dict[str, str]:
    """The texts of both units, by the ends of their names. dockerd needs the second alone, which needs no server."""
    given = [mount.options] if mount.options else []
    if mount.type == "ceph":
        given = [*CEPH_OPTIONS, *given, f"name={mount.client}", f"secretfile={_key_file(mount.path)}"]
    options = f"Options={_literal(','.join(given))}\n" if given else ""
    return {
        "mount": f"""\
{HEAD}[Unit]
Before=docker.service
# After too many tries systemd would take the automount away, and leave an empty folder for containers to write into.
StartLimitIntervalSec=0

[Mount]
What={_literal(mount.source)}
Where={mount.path}
Type={mount.type}
{options}TimeoutSec={MOUNT_TIMEOUT}
""",
        "automount": f"""\
{HEAD}[Unit]
Before=docker.service

[Automount]
Where={mount.path}

[Install]
WantedBy=remote-fs.target
RequiredBy=docker.service
""",
    }


def apply(conn: Connection, mount: Mount, *, install_timeout: float) -> str:
    """Set up the automount. If the server is offline, return the error; otherwise "".

    Where the server refuses, or something uses what is mounted there now, all stays as it was. Raises HostError.
    """
    program, package = PROGRAMS[mount.type]
    args = {
        **_declared(mount),
        "program": program,
        "package": package,
        "servers": _servers(mount),
        "later": mount.later,
        "timeout": install_timeout,
    }
    found = _run(conn, "apply", f"mounting {mount.source} at", mount.path, args, install_timeout + 2 * TIMEOUT)
    return str(found)


def check(conn: Connection, mount: Mount) -> list[str]:
    """Return what is not as declared. The server is not contacted. Raises HostError."""
    return list(_run(conn, "check", "looking at the mount", mount.path, _declared(mount), TIMEOUT))


def remove(conn: Connection, path: str) -> None:
    """Unmount it and remove its units. Raises HostError, which names the users of a busy mount."""
    args = {"texts": {_key_file(path): None, "mount": None, "automount": None}}
    _run(conn, "remove", "unmounting", path, args, 2 * TIMEOUT)


def _key_file(path: str) -> str:
    return f"{KEYS}/proxmox-swarm{path.replace('/', ':')}.secret"


def _declared(mount: Mount) -> dict[str, Any]:
    return {"texts": {_key_file(mount.path): mount.key, **units(mount)}, "source": mount.source}


def _servers(mount: Mount) -> list[tuple[str | None, int]]:
    """The servers to probe if the mount program reports an offline server and a refusal alike."""
    if mount.type not in PORTS:
        return []
    options = dict(option.partition("=")[::2] for option in mount.options.split(","))
    names = [*mount.source.partition(":/")[0].split(","), *options.get("backup-volfile-servers", "").split(":")]
    servers = [urlsplit(f"//{name}") for name in names if name]
    return [(server.hostname, server.port or PORTS[mount.type]) for server in servers]


def _literal(text: str) -> str:
    """Text in a unit that systemd would else look for specifiers in."""
    return text.replace("%", "%%")


def _run(conn: Connection, action: str, what: str, path: str, args: dict[str, Any], timeout: float) -> Any:
    return run_feature(conn, "mount", action, {"path": path, **args}, what=f"{what} {path}", timeout=timeout)
