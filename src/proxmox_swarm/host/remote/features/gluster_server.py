"""Apply, check or remove a GlusterFS server, depending on ``action``.

All actions take ``files`` {path: text}. ``apply`` and ``check`` also take ``folder`` (on the data disk), ``bricks``
{volume: directory}, the node's ``uuid`` and ``address``, and ``peers`` {uuid: address}. ``apply`` also takes the
installation ``timeout``, and returns the volumes whose brick was lost and is being healed. ``check`` returns the unit and
the bricks that have drifted.

The server's identity and peers are written before it starts, as in GlusterFS's own procedure for replacing a host. So a
rebuilt node is the same server, and an interrupted run leaves no half-joined pool.
"""

from __future__ import annotations

import os
import re
import socket
import subprocess
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from proxmox_swarm.host.remote.shared import undo
from proxmox_swarm.host.remote.shared.commands import is_active, journal, must, run
from proxmox_swarm.host.remote.shared.files import is_managed, read, write
from proxmox_swarm.host.remote.shared.polling import attempts

FEATURE = "glusterfs"
UNIT = "glusterd.service"
#: RHEL-based distributions have no server package in their own repositories.
PACKAGE = {"deb": "glusterfs-server"}
#: glusterd's default state directory. Volumes or peers in it belong to an unmanaged installation.
OTHERS = Path("/var/lib/glusterd")
VOLUME_ID = "trusted.glusterfs.volume-id"
#: Marks a brick whose reset has not finished, in case the run is interrupted.
RENEWING = "renewing"
#: Seconds to wait until the servers are connected to each other in both directions.
PEER_TIMEOUT = 60.0
PORT = 24007


def identity_files(args: dict[str, Any]) -> dict[Path, str]:
    """Return the files with this server's UUID and peers, in glusterd's format. glusterd adds lines to them later."""
    state = Path(args["folder"]) / "glusterd"
    return {
        state / "glusterd.info": f"UUID={args['uuid']}\n",
        **{
            state / "peers" / uuid: f"uuid={uuid}\nstate=3\nhostname1={address}\n"
            for uuid, address in args["peers"].items()
        },
    }


def has_lines(file: Path, text: str) -> bool:
    """Return whether a file exists and contains every line of the text."""
    return file.exists() and set(text.splitlines()) <= set(file.read_text().splitlines())


def is_configured(args: dict[str, Any]) -> bool:
    """Return whether the configuration and identity files match the declared ones."""
    setup = all(read(Path(path)) == text for path, text in args["files"].items())
    return setup and all(has_lines(file, text) for file, text in identity_files(args).items())


def configure(args: dict[str, Any]) -> None:
    """Write all files, which glusterd reads when it starts."""
    for path, text in args["files"].items():
        write(Path(path), text)
    # Without operating-version, glusterd assumes the oldest version for a server that already has a UUID.
    version = re.search(r"\d+", must("glusterd", "--version"))
    level = f"operating-version={int(version[0]) * 10000 if version else 1}\n"
    for file, text in identity_files(args).items():
        if not has_lines(file, text):
            file.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            write(file, text + (level if file.name == "glusterd.info" else ""), 0o600)


def start() -> None:
    """Start glusterd now and at each boot."""
    must("systemctl", "daemon-reload")
    must("systemctl", "enable", UNIT)
    run("systemctl", "reset-failed", UNIT)
    if run("systemctl", "start", UNIT, timeout=330).returncode != 0:
        raise SystemExit(f"{journal(UNIT)}\nglusterd does not start: see /var/log/glusterfs/glusterd.log")


def gluster(*arguments: str) -> subprocess.CompletedProcess[str]:
    """Run a gluster command against this node's glusterd."""
    return run("gluster", "--mode=script", *arguments)


def exists_on_peer(volume: str, peers: Iterable[str]) -> bool:
    """Return whether the volume exists on another server. This server may not have synchronized it yet."""
    for peer in peers:
        try:
            socket.create_connection((peer, PORT), timeout=3).close()
        except OSError:
            continue
        if gluster(f"--remote-host={peer}", "volume", "info", volume).returncode == 0:
            return True
    return False


def retry(*arguments: str, before: tuple[str, ...] = ()) -> None:
    """Retry a gluster command: servers need time to connect and to exchange their volumes."""
    for _ in attempts(PEER_TIMEOUT, 1):
        if before:
            gluster(*before)
        done = gluster(*arguments)
        if done.returncode == 0:
            return
    output = (done.stderr or done.stdout).strip()
    raise SystemExit(f"{output}\nthe lost brick cannot be recreated: {output}. All three servers must be running")


def reset_brick(volume: str, brick: Path, address: str) -> None:
    """Replace a lost brick with an empty folder, and start healing it."""
    retry("volume", "info", volume)
    # Restart glusterd, which scans the brick directories at startup. Otherwise it would mistake this brick for another.
    run("systemctl", "stop", UNIT)
    start()
    gluster("volume", "start", volume, "force")  # a stopped volume cannot be healed
    change = ("volume", "reset-brick", volume, f"{address}:{brick}")
    # An attempt that fails halfway may have started the brick, so each attempt first stops it with `reset-brick … start`.
    retry(*change, f"{address}:{brick}", "commit", "force", before=(*change, "start"))
    retry("volume", "heal", volume)  # heal now: the other servers check only every ten minutes


def is_brick(folder: Path) -> bool:
    """Return whether the directory is a brick of a GlusterFS volume."""
    try:
        os.getxattr(folder, VOLUME_ID)
    except OSError:
        return False
    return True


def is_lost(brick: Path) -> bool:
    """Return whether the brick is missing, or its reset has not finished."""
    return not is_brick(brick) or brick.with_name(RENEWING).exists()


def bricks_of(args: dict[str, Any]) -> dict[str, Path]:
    """Return the brick directory of each volume."""
    return {name: Path(folder) for name, folder in args["bricks"].items()}


def apply(args: dict[str, Any]) -> list[str]:
    """Install, configure and start glusterd. Return the volumes whose brick is rebuilt."""
    unmanaged = [entry.name for kind in ("vols", "peers") for entry in OTHERS.glob(f"{kind}/*")]
    if unmanaged and not all(Path(path).exists() for path in args["files"]):
        raise SystemExit(
            f"this node already runs an unmanaged GlusterFS server ({unmanaged[0]}). Remove it, or choose other nodes"
        )
    if not any(Path(path).exists() for path in args["files"]):
        undo.begin(FEATURE, [Path(path).parent for path in args["files"]], [UNIT])
    undo.install(FEATURE, "glusterd", PACKAGE, args["timeout"])
    bricks = bricks_of(args)
    Path(args["folder"]).mkdir(mode=0o700, parents=True, exist_ok=True)
    for brick in bricks.values():
        brick.mkdir(parents=True, exist_ok=True)  # glusterd expects the directory at startup
    if not is_configured(args):
        run("systemctl", "stop", UNIT)
        configure(args)
    start()
    renewed = []
    for name, brick in bricks.items():
        mark = brick.with_name(RENEWING)
        if is_lost(brick) and exists_on_peer(name, args["peers"].values()):
            if not mark.exists() and any(brick.iterdir()):
                raise SystemExit(
                    f"{brick} contains files, but is not a brick of {name}. Move the files elsewhere, then run `up` again"
                )
            mark.touch()
            reset_brick(name, brick, args["address"])
            mark.unlink()
            renewed.append(name)
    return renewed


def remove(args: dict[str, Any]) -> None:
    """Undo :func:`apply`. The bricks and glusterd's state stay on the data disk."""
    managed = [Path(path) for path in args["files"] if is_managed(Path(path))]
    if managed:
        must("systemctl", "disable", "--now", UNIT, timeout=330)
        for file in managed:
            file.unlink()
        must("systemctl", "daemon-reload")
    undo.finish(FEATURE)


def check(args: dict[str, Any]) -> list[str]:
    """Return the unit and the bricks that are not as declared."""
    lost = [str(brick) for brick in bricks_of(args).values() if is_lost(brick)]
    return lost if is_active(UNIT) and is_configured(args) else [UNIT, *lost]


def main(args: dict[str, Any]) -> Any:
    """Run the ``action``."""
    return {"apply": apply, "check": check, "remove": remove}[args["action"]](args)
