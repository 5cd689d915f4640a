"""Apply, check or remove a GlusterFS server, as ``action`` says.

All take ``files`` {path: text}. ``apply`` and ``check`` also take ``folder`` (on the data disk), ``bricks`` {volume: folder},
the node's ``uuid`` and ``address``, and ``peers`` {uuid: address}; ``apply`` the ``timeout`` of an installation. ``apply``
returns the volumes whose brick was lost and is being healed; ``check`` returns what differs.

The server's identity and peers are written before it starts, as in GlusterFS's own procedure for replacing a host. So a
rebuilt node is the same server, and an interrupted run leaves no half-joined pool.
"""

from __future__ import annotations

import os
import re
import socket
import subprocess
import time
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from proxmox_swarm.host.remote.shared import undo
from proxmox_swarm.host.remote.shared.commands import is_active, journal, must, run
from proxmox_swarm.host.remote.shared.files import is_ours, read, write

FEATURE = "glusterfs"
UNIT = "glusterd.service"
#: Red Hat's relatives have none in their own repositories.
PACKAGE = {"deb": "glusterfs-server"}
#: Where the distribution's set-up has what it knows.
OTHERS = Path("/var/lib/glusterd")
VOLUME_ID = "trusted.glusterfs.volume-id"
#: Marks a brick whose reset has not finished, in case the run is interrupted.
RENEWING = "renewing"
#: For the other servers to be connected, both ways.
PEER_TIMEOUT = 60.0
PORT = 24007


def own_files(args: dict[str, Any]) -> dict[Path, str]:
    """What glusterd knows of itself and of the others, as it writes that itself; it adds to it later."""
    state = Path(args["folder"]) / "glusterd"
    return {
        state / "glusterd.info": f"UUID={args['uuid']}\n",
        **{
            state / "peers" / uuid: f"uuid={uuid}\nstate=3\nhostname1={address}\n"
            for uuid, address in args["peers"].items()
        },
    }


def has(file: Path, text: str) -> bool:
    """Whether a file has all lines of a text."""
    return file.exists() and set(text.splitlines()) <= set(file.read_text().splitlines())


def as_declared(args: dict[str, Any]) -> bool:
    """Whether all files are as they should be."""
    setup = all(read(Path(path)) == text for path, text in args["files"].items())
    return setup and all(has(file, text) for file, text in own_files(args).items())


def configure(args: dict[str, Any]) -> None:
    """Write all files, which glusterd reads when it starts."""
    for path, text in args["files"].items():
        write(Path(path), text)
    # Without it a server with a name counts as one of the oldest version.
    version = re.search(r"\d+", must("glusterd", "--version"))
    level = f"operating-version={int(version[0]) * 10000 if version else 1}\n"
    for file, text in own_files(args).items():
        if not has(file, text):
            file.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            write(file, text + (level if file.name == "glusterd.info" else ""), 0o600)


def start() -> None:
    """Run it, now and after each boot."""
    must("systemctl", "daemon-reload")
    must("systemctl", "enable", UNIT)
    run("systemctl", "reset-failed", UNIT)
    if run("systemctl", "start", UNIT, timeout=330).returncode != 0:
        raise SystemExit(f"{journal(UNIT)}\nglusterd does not start: see /var/log/glusterfs/glusterd.log")


def gluster(*words: str) -> subprocess.CompletedProcess[str]:
    """Ask this node's glusterd."""
    return run("gluster", "--mode=script", *words)


def is_made(volume: str, peers: Iterable[str]) -> bool:
    """Whether another server knows such a volume. This one may not have heard of it yet."""
    for peer in peers:
        try:
            socket.create_connection((peer, PORT), timeout=3).close()
        except OSError:
            continue
        if gluster(f"--remote-host={peer}", "volume", "info", volume).returncode == 0:
            return True
    return False


def until_done(*words: str, before: tuple[str, ...] = ()) -> None:
    """Retry a gluster command: servers need time to connect and to exchange their volumes."""
    end = time.monotonic() + PEER_TIMEOUT
    while True:
        if before:
            gluster(*before)
        done = gluster(*words)
        if done.returncode == 0:
            return
        if time.monotonic() > end:
            said = (done.stderr or done.stdout).strip()
            raise SystemExit(f"{said}\nits copy cannot be made anew: {said}. All three servers must be up")
        time.sleep(1)


def renew(volume: str, brick: Path, address: str) -> None:
    """Replace a lost brick with an empty folder, and start healing it."""
    until_done("volume", "info", volume)
    # It looks for folders of volumes when it starts, and would take this one for another.
    run("systemctl", "stop", UNIT)
    start()
    gluster("volume", "start", volume, "force")  # a stopped volume cannot be healed
    change = ("volume", "reset-brick", volume, f"{address}:{brick}")
    # An attempt that fails half-way may have started the copy.
    until_done(*change, f"{address}:{brick}", "commit", "force", before=(*change, "start"))
    until_done("volume", "heal", volume)  # now: by themselves the others look every ten minutes


def is_brick(folder: Path) -> bool:
    """Whether GlusterFS has taken the folder into a volume."""
    try:
        os.getxattr(folder, VOLUME_ID)
    except OSError:
        return False
    return True


def is_lost(brick: Path) -> bool:
    """Whether the brick is missing, or its reset has not finished."""
    return not is_brick(brick) or brick.with_name(RENEWING).exists()


def bricks_of(args: dict[str, Any]) -> dict[str, Path]:
    """The folder of each volume's copy."""
    return {name: Path(folder) for name, folder in args["bricks"].items()}


def apply(args: dict[str, Any]) -> list[str]:
    """Install, configure and start glusterd. Return the volumes whose brick is rebuilt."""
    known = [entry.name for kind in ("vols", "peers") for entry in OTHERS.glob(f"{kind}/*")]
    if known and not all(Path(path).exists() for path in args["files"]):
        raise SystemExit(
            f"this node serves GlusterFS for somebody else ({known[0]}). Take that away, or name other nodes"
        )
    if not any(Path(path).exists() for path in args["files"]):
        undo.begin(FEATURE, [Path(path).parent for path in args["files"]], [UNIT])
    undo.install(FEATURE, "glusterd", PACKAGE, args["timeout"])
    bricks = bricks_of(args)
    Path(args["folder"]).mkdir(mode=0o700, parents=True, exist_ok=True)
    for brick in bricks.values():
        brick.mkdir(parents=True, exist_ok=True)  # glusterd looks for it when it starts
    if not as_declared(args):
        run("systemctl", "stop", UNIT)
        configure(args)
    start()
    renewed = []
    for name, brick in bricks.items():
        mark = brick.with_name(RENEWING)
        if is_lost(brick) and is_made(name, args["peers"].values()):
            if not mark.exists() and any(brick.iterdir()):
                raise SystemExit(f"{brick} has files, but is no copy of {name}. Move them away, then run `up` again")
            mark.touch()
            renew(name, brick, args["address"])
            mark.unlink()
            renewed.append(name)
    return renewed


def remove(args: dict[str, Any]) -> None:
    """Undo :func:`apply`. The bricks and glusterd's state stay on the data disk."""
    ours = [Path(path) for path in args["files"] if is_ours(Path(path))]
    if ours:
        must("systemctl", "disable", "--now", UNIT, timeout=330)
        for file in ours:
            file.unlink()
        must("systemctl", "daemon-reload")
    undo.finish(FEATURE)


def check(args: dict[str, Any]) -> list[str]:
    """Return the unit and the bricks that are not as declared."""
    lost = [str(brick) for brick in bricks_of(args).values() if is_lost(brick)]
    return lost if is_active(UNIT) and as_declared(args) else [UNIT, *lost]


def main(args: dict[str, Any]) -> Any:
    """Run the ``action``."""
    return {"apply": apply, "check": check, "remove": remove}[args["action"]](args)
