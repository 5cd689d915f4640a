"""Have this node keep its copy of GlusterFS's volumes, or do so no more; or say whether it does.

``args``: ``action`` (``put``, ``remove``, ``look``), ``files`` {path: text} of the set-up; but for ``remove`` also ``folder``
(on the data disk), ``bricks`` {volume: folder}, ``uuid`` and ``address`` of this node, ``peers`` {uuid: address}; for ``put``
the ``timeout`` of an installation. Result: of ``put``, ``renewed``: the volumes whose copy was lost with its disk, and comes
from the others now; of ``look``, ``in_force``.

Who a server is, and which others there are, is written down before it starts, as in GlusterFS's own procedure for a host
that was lost. So a node that is made anew is the same server, and no run that breaks off leaves a pool half joined.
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

from proxmox_swarm.host.remote.shared import packages
from proxmox_swarm.host.remote.shared.commands import run

UNIT = "glusterd.service"
#: Red Hat's relatives have none in their own repositories.
PACKAGE = {"deb": "glusterfs-server"}
MARK = "Managed by proxmox-swarm"
#: Where the distribution's set-up has what it knows.
OTHERS = Path("/var/lib/glusterd")
VOLUME_ID = "trusted.glusterfs.volume-id"
#: Beside a copy until the others have noted what it lacks: a run may break off.
RENEWING = "renewing"
#: For the other servers to be connected, both ways.
PATIENCE = 60.0
PORT = 24007


def must(*argv: str, timeout: float = 120) -> str:
    """Run a program that has to succeed."""
    done = run(*argv, timeout=timeout)
    if done.returncode != 0:
        raise SystemExit(f"{done.stderr.strip() or done.stdout.strip()}\n{' '.join(argv)} failed")
    return done.stdout.strip()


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
    setup = all(Path(path).exists() and Path(path).read_text() == text for path, text in args["files"].items())
    return setup and all(has(file, text) for file, text in own_files(args).items())


def write(args: dict[str, Any]) -> None:
    """Write all files, which glusterd reads when it starts."""
    for path, text in args["files"].items():
        Path(path).parent.mkdir(parents=True, exist_ok=True)
        Path(path).write_text(text)
    # Without it a server with a name counts as one of the oldest version.
    version = re.search(r"\d+", must("glusterd", "--version"))
    level = f"operating-version={int(version[0]) * 10000 if version else 1}\n"
    for file, text in own_files(args).items():
        if not has(file, text):
            file.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            file.touch(mode=0o600)
            file.write_text(text + (level if file.name == "glusterd.info" else ""))


def start() -> None:
    """Run it, now and after each boot."""
    must("systemctl", "daemon-reload")
    must("systemctl", "enable", UNIT)
    run("systemctl", "reset-failed", UNIT)
    if run("systemctl", "start", UNIT, timeout=330).returncode != 0:
        said = run("journalctl", "-u", UNIT, "-n", "10", "--no-pager", "-o", "cat").stdout.strip()
        raise SystemExit(f"{said}\nglusterd does not start: see /var/log/glusterfs/glusterd.log")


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
    """Ask for something until it is done: servers need a while to connect, and to tell each other what there is."""
    end = time.monotonic() + PATIENCE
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
    """Have an empty folder take the place of a copy that was lost. The others then note what is missing in it."""
    until_done("volume", "info", volume)
    # It looks for folders of volumes when it starts, and would take this one for another.
    run("systemctl", "stop", UNIT)
    start()
    gluster("volume", "start", volume, "force")  # a stopped one cannot be mended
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
    """Whether there is no copy, or one that the others may not have looked through yet."""
    return not is_brick(brick) or brick.with_name(RENEWING).exists()


def bricks_of(args: dict[str, Any]) -> dict[str, Path]:
    """The folder of each volume's copy."""
    return {name: Path(folder) for name, folder in args["bricks"].items()}


def put(args: dict[str, Any]) -> list[str]:
    """As declared; the volumes whose copy is made anew."""
    known = [entry.name for kind in ("vols", "peers") for entry in OTHERS.glob(f"{kind}/*")]
    if known and not all(Path(path).exists() for path in args["files"]):
        raise SystemExit(
            f"this node serves GlusterFS for somebody else ({known[0]}). Take that away, or name other nodes"
        )
    packages.need("glusterd", PACKAGE, args["timeout"])
    bricks = bricks_of(args)
    Path(args["folder"]).mkdir(mode=0o700, parents=True, exist_ok=True)
    for brick in bricks.values():
        brick.mkdir(parents=True, exist_ok=True)  # glusterd looks for it when it starts
    if not as_declared(args):
        run("systemctl", "stop", UNIT)
        write(args)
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
    """Stop it for good. Copies, and what it knows of them, stay where they are."""
    ours = [Path(path) for path in args["files"] if Path(path).exists() and MARK in Path(path).read_text()]
    if ours:
        must("systemctl", "disable", "--now", UNIT, timeout=330)
        for file in ours:
            file.unlink()
        must("systemctl", "daemon-reload")


def main(args: dict[str, Any]) -> dict[str, Any]:
    """Do what ``action`` says."""
    if args["action"] == "remove":
        remove(args)
        return {}
    if args["action"] == "look":
        active = run("systemctl", "is-active", UNIT).stdout.strip() == "active"
        return {"in_force": active and as_declared(args) and not any(map(is_lost, bricks_of(args).values()))}
    return {"renewed": put(args)}
