"""Apply, check or remove (stop) the GlusterFS volume ``name``, depending on ``action``. Runs on one of its servers.

``apply`` and ``check`` take ``bricks`` [address:directory] and ``options``. ``apply`` also takes the ``folders`` to create
in the volume, and returns the number of online bricks. ``check`` returns ``[name]`` if the volume has drifted. The action
``copying`` returns the offline bricks of all volumes and the number of files that wait for healing.
"""

from __future__ import annotations

import re
import tempfile
import time
from pathlib import Path
from typing import Any
from xml.etree import ElementTree

from proxmox_swarm.host.remote.shared.commands import must, run
from proxmox_swarm.host.remote.shared.polling import attempts

#: Seconds to wait until all servers are peers of each other.
PEER_TIMEOUT = 60.0
CONNECT_TIMEOUT = 20.0
#: Seconds for all nodes to unmount the volume. Each may wait half a minute for containers to exit.
UNMOUNT_TIMEOUT = 45.0


def gluster(*arguments: str) -> str:
    """Run a gluster command on this node."""
    done = run("gluster", "--mode=script", *arguments, timeout=300)
    if done.returncode != 0:
        raise SystemExit(f"{(done.stderr or done.stdout).strip()}\ngluster {' '.join(arguments[:3])} failed")
    return done.stdout


def volumes() -> dict[str, ElementTree.Element]:
    """Return all volumes, by name."""
    found = ElementTree.fromstring(gluster("--xml", "volume", "info"))  # noqa: S314 - from the local server
    return {str(volume.findtext("name")): volume for volume in found.iter("volume")}


def bricks_of(volume: ElementTree.Element) -> set[str]:
    """Return the volume's bricks, each as ``server:directory``."""
    return {str(name.text) for name in volume.findall("bricks/brick/name")}


def changed_options(volume: ElementTree.Element, options: dict[str, str]) -> list[str]:
    """Return the options that differ from the volume's, as alternating names and values for ``volume set``."""
    actual = {option.findtext("name"): option.findtext("value") for option in volume.iter("option")}
    return [word for name, value in options.items() if actual.get(name) != value for word in (name, value)]


def is_started(volume: ElementTree.Element) -> bool:
    """Return whether the volume is started, so that it can be mounted."""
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
    """Return the number of online bricks, or 0 if the servers do not agree that the volume is started."""
    try:
        found = ElementTree.fromstring(gluster("--xml", "volume", "status", name))  # noqa: S314
    except SystemExit:
        return 0
    return sum(
        str(node.findtext("path")).startswith("/") and node.findtext("status") == "1" for node in found.iter("node")
    )


def await_servers(number: int) -> None:
    """Wait for all servers to connect. A server that connects during a change misses it; one that is down syncs later."""
    for _ in attempts(CONNECT_TIMEOUT, 0.5):
        if gluster("pool", "list").count("\tConnected") >= number:
            return


def make_folders(name: str, folders: list[str]) -> None:
    """Create these folders in the volume, through a temporary mount."""
    with tempfile.TemporaryDirectory(dir="/run") as mount_point:
        must("mount", "-t", "glusterfs", f"localhost:/{name}", mount_point, timeout=60)
        try:
            for folder in folders:
                Path(mount_point, folder).mkdir(parents=True, exist_ok=True)
        finally:
            must("umount", mount_point, timeout=60)


def apply(name: str, bricks: list[str], options: dict[str, str], folders: list[str]) -> int:
    """Create, configure and start the volume. Return how many bricks are online."""
    await_servers(len(bricks))
    create(name, bricks)
    volume = volumes()[name]
    if bricks_of(volume) != set(bricks):
        raise SystemExit(
            f"the volume's bricks are at {', '.join(sorted(bricks_of(volume)))}, not at {', '.join(sorted(bricks))}"
        )
    if changes := changed_options(volume, options):
        gluster("volume", "set", name, *changes)
    end = time.monotonic() + CONNECT_TIMEOUT
    while (served := online(name)) < len(bricks) and time.monotonic() < end:
        gluster("volume", "start", name, "force")  # also works if only some servers consider it started
        time.sleep(1)
    if folders:
        make_folders(name, folders)
    return served


def remove(name: str) -> None:
    """Stop the volume once it is unmounted everywhere. It can be started again, with all its files."""
    end = time.monotonic() + UNMOUNT_TIMEOUT
    while (volume := volumes().get(name)) is not None and is_started(volume):
        mounted = re.search(r"^fuse +([1-9]\d*)", gluster("volume", "status", name, "client-list"), re.MULTILINE)
        if mounted is None:
            gluster("volume", "stop", name)
        elif time.monotonic() > end:
            raise SystemExit(
                f"the volume is still mounted (clients: {mounted[1]}). Unmount it everywhere, then run `up` again"
            )
        else:
            time.sleep(1)


def copying() -> tuple[list[str], int]:
    """Return the other servers' offline bricks, and the number of files that wait for this server to heal them."""
    try:
        own = re.search(r"^(\S+)\s+localhost\s", gluster("pool", "list"), re.MULTILINE)
    except SystemExit:
        return [], 0  # glusterd is not running
    offline, files = [], 0
    for name, volume in volumes().items():
        if not is_started(volume):
            continue
        local = [brick.findtext("name") for brick in volume.iter("brick") if own and brick.get("uuid") == own[1]]
        found = ElementTree.fromstring(gluster("--xml", "volume", "heal", name, "info", "summary"))  # noqa: S314
        bricks = {str(brick.findtext("name")): brick for brick in found.iter("brick")}
        disconnected = [brick for brick in bricks if bricks[brick].findtext("status") != "Connected"]
        offline += [brick for brick in disconnected if brick not in local]
        if not set(local) & set(disconnected):  # otherwise the pending entries are those that this server lacks
            connected = bricks.keys() - set(disconnected)
            unhealed = sum(int(bricks[name].findtext("totalNumberOfEntries") or 0) for name in connected)
            if unhealed and not disconnected:
                gluster("volume", "heal", name)  # heal now: the servers check only every ten minutes
            files += unhealed
    return offline, files


def main(args: dict[str, Any]) -> Any:
    """Run the ``action``."""
    if args["action"] == "copying":
        return copying()
    name = args["name"]
    if args["action"] == "check":
        volume = volumes().get(name)
        return (
            [] if volume is not None and not changed_options(volume, args["options"]) and online(name) > 0 else [name]
        )
    if args["action"] == "remove":
        remove(name)
        return None
    return apply(name, args["bricks"], args["options"], args["folders"])
