"""Apply, check or remove (stop) the GlusterFS volume ``name``, on one of its servers, as ``action`` says.

``apply`` and ``check`` take ``bricks`` [address:folder] and ``options``. ``apply`` also takes the ``folders`` to create in
the volume, and returns how many bricks are online; ``check`` returns what differs. The action ``copying`` returns the
offline bricks of all volumes and the number of files that wait for healing.
"""

from __future__ import annotations

import re
import tempfile
import time
from pathlib import Path
from typing import Any
from xml.etree import ElementTree

from proxmox_swarm.host.remote.shared.commands import must, run

#: For all servers to know each other.
PEER_TIMEOUT = 60.0
CONNECTING = 20.0
#: For all nodes to unmount it, which may wait half a minute for containers to end.
UNMOUNTING = 45.0


def gluster(*words: str) -> str:
    """Run a gluster command on this node."""
    done = run("gluster", "--mode=script", *words, timeout=300)
    if done.returncode != 0:
        raise SystemExit(f"{(done.stderr or done.stdout).strip()}\ngluster {' '.join(words[:3])} failed")
    return done.stdout


def volumes() -> dict[str, ElementTree.Element]:
    """What there is, by name."""
    found = ElementTree.fromstring(gluster("--xml", "volume", "info"))  # noqa: S314 - of our own server
    return {str(volume.findtext("name")): volume for volume in found.iter("volume")}


def bricks_of(volume: ElementTree.Element) -> set[str]:
    """Server and folder of each copy."""
    return {str(name.text) for name in volume.findall("bricks/brick/name")}


def differing(volume: ElementTree.Element, options: dict[str, str]) -> list[str]:
    """Options that are to be set, each followed by its value."""
    there = {option.findtext("name"): option.findtext("value") for option in volume.iter("option")}
    return [word for name, value in options.items() if there.get(name) != value for word in (name, value)]


def is_started(volume: ElementTree.Element) -> bool:
    """Whether it can be mounted."""
    return volume.findtext("statusStr") == "Started"


def create(name: str, bricks: list[str]) -> None:
    """Create the volume, retrying until the servers are connected. ``force`` overrides what a failed attempt left."""
    end = time.monotonic() + PEER_TIMEOUT
    while name not in volumes():
        try:
            gluster("volume", "create", name, "replica", str(len(bricks)), *bricks, "force")
        except SystemExit:
            if time.monotonic() > end:
                raise
            time.sleep(1)


def online(name: str) -> int:
    """How many copies are served; 0 where the servers do not agree that the volume runs."""
    try:
        found = ElementTree.fromstring(gluster("--xml", "volume", "status", name))  # noqa: S314
    except SystemExit:
        return 0
    return sum(
        str(node.findtext("path")).startswith("/") and node.findtext("status") == "1" for node in found.iter("node")
    )


def await_servers(number: int) -> None:
    """Wait for all servers: one that connects during a change would miss it. One that is down hears of it later."""
    end = time.monotonic() + CONNECTING
    while gluster("pool", "list").count("\tConnected") < number and time.monotonic() < end:
        time.sleep(0.5)


def make_folders(name: str, folders: list[str]) -> None:
    """Create these folders in the volume, through a temporary mount."""
    with tempfile.TemporaryDirectory(dir="/run") as place:
        must("mount", "-t", "glusterfs", f"localhost:/{name}", place, timeout=60)
        try:
            for folder in folders:
                Path(place, folder).mkdir(parents=True, exist_ok=True)
        finally:
            must("umount", place, timeout=60)


def apply(name: str, bricks: list[str], options: dict[str, str], folders: list[str]) -> int:
    """Create, configure and start the volume. Return how many bricks are online."""
    await_servers(len(bricks))
    create(name, bricks)
    volume = volumes()[name]
    if bricks_of(volume) != set(bricks):
        raise SystemExit(
            f"its copies are at {', '.join(sorted(bricks_of(volume)))}, not at {', '.join(sorted(bricks))}"
        )
    if words := differing(volume, options):
        gluster("volume", "set", name, *words)
    end = time.monotonic() + CONNECTING
    while (served := online(name)) < len(bricks) and time.monotonic() < end:
        gluster("volume", "start", name, "force")  # also where only some servers have heard that it runs
        time.sleep(1)
    if folders:
        make_folders(name, folders)
    return served


def remove(name: str) -> None:
    """Stop the volume once it is unmounted everywhere. It can be started again, with all its files."""
    end = time.monotonic() + UNMOUNTING
    while (volume := volumes().get(name)) is not None and is_started(volume):
        mounted = re.search(r"^fuse +([1-9]\d*)", gluster("volume", "status", name, "client-list"), re.MULTILINE)
        if mounted is None:
            gluster("volume", "stop", name)
        elif time.monotonic() > end:
            raise SystemExit(f"mounted {mounted[1]} times still. Unmount it there, then run `up` again")
        else:
            time.sleep(1)


def copying() -> tuple[list[str], int]:
    """Return the other servers' offline bricks, and the number of files that wait for this server to heal them."""
    try:
        own = re.search(r"^(\S+)\s+localhost\s", gluster("pool", "list"), re.MULTILINE)
    except SystemExit:
        return [], 0  # it does not run
    away, files = [], 0
    for name, volume in volumes().items():
        if not is_started(volume):
            continue
        mine = [brick.findtext("name") for brick in volume.iter("brick") if own and brick.get("uuid") == own[1]]
        found = ElementTree.fromstring(gluster("--xml", "volume", "heal", name, "info", "summary"))  # noqa: S314
        bricks = {str(brick.findtext("name")): brick for brick in found.iter("brick")}
        gone = [brick for brick in bricks if bricks[brick].findtext("status") != "Connected"]
        away += [brick for brick in gone if brick not in mine]
        if not set(mine) & set(gone):  # else all that is noted is what this one lacks itself
            lacking = sum(int(bricks[name].findtext("totalNumberOfEntries") or 0) for name in bricks.keys() - set(gone))
            if lacking and not gone:
                gluster("volume", "heal", name)  # now: by themselves servers look every ten minutes
            files += lacking
    return away, files


def main(args: dict[str, Any]) -> Any:
    """Run the ``action``."""
    if args["action"] == "copying":
        return copying()
    name = args["name"]
    if args["action"] == "check":
        volume = volumes().get(name)
        return [] if volume is not None and not differing(volume, args["options"]) and online(name) > 0 else [name]
    if args["action"] == "remove":
        remove(name)
        return None
    return apply(name, args["bricks"], args["options"], args["folders"])
