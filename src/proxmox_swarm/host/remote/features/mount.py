"""Apply, check or remove an automount of a network file system at ``path``, depending on ``action``.

``texts`` contains the units ``mount`` and ``automount``, and the key file under its path; null means that a file must not
exist. ``check`` also takes ``source``, and returns ``[path]`` if the mount has drifted. ``apply`` also takes the mount
``program``, its ``package``, the installation ``timeout``, the ``servers`` [[name, port]] to probe after a failure, and
``later`` (do not mount now). ``apply`` returns the error message if the server is offline, otherwise "".
"""

from __future__ import annotations

import fcntl
import json
import re
import socket
from collections.abc import Iterable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

from proxmox_swarm.host.remote.shared import undo
from proxmox_swarm.host.remote.shared.commands import is_active, must, run
from proxmox_swarm.host.remote.shared.files import MARK, read, write
from proxmox_swarm.host.remote.shared.polling import attempts

UNITS = Path("/etc/systemd/system")
PROCESSES = Path("/proc")
#: Serializes mounts, so that only one at a time uses the package manager and systemd.
LOCK = Path("/run/proxmox-swarm-mount.lock")
#: Seconds to wait for the users of a mount to exit, such as the containers of a service that was just updated.
BUSY_TIMEOUT = 30.0

Texts = dict[str, "str | None"]
Servers = Sequence[tuple[str, int]]


def unit(path: str, kind: str) -> Path:
    """Return the path of a mount point's unit file. ``kind`` is ``mount`` or ``automount``."""
    return UNITS / must("systemd-escape", "--path", f"--suffix={kind}", path)


def file_of(path: str, name: str) -> Path:
    """Return the file for an entry of ``texts``: a unit of the mount point, or the key file if ``name`` is a path."""
    return Path(name) if name.startswith("/") else unit(path, name)


def read_texts(path: str, names: Iterable[str]) -> Texts:
    """Return the current text of each of these files; None for a missing file."""
    return {name: read(file_of(path, name)) for name in names}


def mounted(path: str) -> dict[str, str]:
    """Return the sources mounted at a path, by file system type. Reads mountinfo, because the mount itself may hang."""
    found = {}
    for line in (PROCESSES / "self/mountinfo").read_text().splitlines():
        fields, _, rest = line.partition(" - ")
        if fields.split()[4] == path:
            kind, source, *_ = rest.split()
            found[kind] = re.sub(r"\\([0-7]{3})", lambda octal: chr(int(octal[1], 8)), source)
    return found


def source_at(path: str) -> str:
    """Return the source that is mounted at a path, or "" if there is none or only an inactive automount."""
    return next((source for kind, source in mounted(path).items() if kind != "autofs"), "")


def users(path: str) -> list[str]:
    """Return the services, standalone containers and host processes that use a mount."""
    found = set()
    if is_active("docker.service"):
        running = run("/usr/bin/docker", "ps", "--quiet").stdout.split()
        for container in json.loads(run("/usr/bin/docker", "inspect", *running).stdout) if running else ():
            if any(f"{mount.get('Source')}/".startswith(f"{path}/") for mount in container["Mounts"]):
                service = (container["Config"]["Labels"] or {}).get("com.docker.swarm.service.name")
                found.add(f"service {service}" if service else f"container {container['Name'].strip('/')}")
    own_namespace = (PROCESSES / "self/ns/mnt").readlink()
    for process in PROCESSES.glob("[0-9]*"):
        try:
            # Skip processes in containers, whose paths belong to another mount namespace.
            links = (
                [process / "cwd", *(process / "fd").iterdir()]
                if (process / "ns/mnt").readlink() == own_namespace
                else ()
            )
            if any(f"{link.readlink()}/".startswith(f"{path}/") for link in links):
                found.add(f"process {process.name} ({(process / 'comm').read_text().strip()})")
        except OSError:
            continue  # the process has exited
    return sorted(found)


def unmount(path: str) -> None:
    """Unmount the folder and stop its automount. Raises SystemExit while it is in use."""
    for _ in attempts(BUSY_TIMEOUT, 1):
        if not (using := users(path)):
            break
    else:
        raise SystemExit(
            f"the mount is used by {', '.join(using)}. Stop its users or drain the node, then run `up` again. "
            "Nothing was changed"
        )
    automount = unit(path, "automount").name
    # Remove dockerd's dependency on the automount first, or systemd would stop dockerd too.
    for link in UNITS.glob(f"*/{automount}"):
        link.unlink()
    must("systemctl", "daemon-reload")
    # Stop the mount first. When it stops an automount, systemd unmounts by itself and blocks until that is done.
    must("systemctl", "stop", unit(path, "mount").name, automount, timeout=90)


def install_units(path: str, texts: Texts) -> None:
    """Write or delete the files, and start the automount if there is one."""
    for name, text in texts.items():
        write(file_of(path, name), text, 0o600 if name.startswith("/") else 0o644)
    must("systemctl", "daemon-reload")
    if texts["automount"] is not None:
        must("systemctl", "enable", unit(path, "automount").name)
        if not mounted(path):
            must("systemctl", "start", unit(path, "automount").name)


def is_applied(path: str, texts: Texts, source: str) -> bool:
    """Return whether the units match and are enabled, and the automount is active or this source is mounted."""
    mounts = mounted(path)
    enabled = run("systemctl", "is-enabled", unit(path, "automount").name).returncode == 0
    return read_texts(path, texts) == texts and enabled and ("autofs" in mounts or source in mounts.values())


def is_reachable(server: tuple[str, int]) -> bool:
    """Return whether the server's port accepts connections."""
    try:
        socket.create_connection(server, timeout=5).close()
    except OSError:
        return False
    return True


def try_mount(path: str, servers: Servers) -> str:
    """Start the mount unit. Return the error message if the server is offline; raise SystemExit if it rejects the mount."""
    name = unit(path, "mount").name
    run("systemctl", "reset-failed", name)  # containers that retry the mount can hit the start limit
    if run("systemctl", "start", name, timeout=90).returncode == 0:
        return ""
    result, invocation = must("systemctl", "show", "--value", "--property=Result,InvocationID", name).split()
    log = run("journalctl", "-o", "cat", f"_SYSTEMD_INVOCATION_ID={invocation}").stdout.strip()
    # mount.ceph also reports optional files that are missing.
    reasons = [line for line in log.splitlines() if line.lower().startswith("mount")]
    if result == "timeout" or (servers and not any(map(is_reachable, servers))):
        return reasons[-1] if reasons else "no answer"
    raise SystemExit(f"{log}\n{(reasons or log.splitlines() or [result])[-1]}. Correct os.mounts, then run `up` again")


def apply(path: str, texts: Texts, source: str, servers: Servers = (), *, later: bool = False) -> str:
    """Set up the mount. If the server rejects it, the previous mount is restored."""
    before = read_texts(path, texts)
    if is_applied(path, texts, source):
        return "" if later else try_mount(path, servers)
    existing = [text for kind in ("mount", "automount") if (text := before[kind]) is not None]
    if any(MARK not in text for text in existing):
        raise SystemExit(
            f"{unit(path, 'mount')} is not managed by proxmox-swarm. Delete it, or remove the entry from os.mounts"
        )
    if existing:
        unmount(path)
    elif (other := source_at(path)) not in ("", source):
        raise SystemExit(f"{other} is already mounted at this path. Unmount it, and remove its line from /etc/fstab")
    elif not other and Path(path).is_dir() and (hidden := sorted(entry.name for entry in Path(path).iterdir())):
        raise SystemExit(
            f"the directory contains {', '.join(hidden[:3])}, which the mount would hide. Move its contents elsewhere"
        )
    try:
        install_units(path, texts)
        return "" if later else try_mount(path, servers)
    except SystemExit:
        unmount(path)
        install_units(path, before)
        raise


def remove(path: str, absent: Texts) -> None:
    """Undo :func:`apply`. The mount point is removed, so that a container which still binds it cannot start."""
    managed = any(MARK in (text or "") for text in read_texts(path, absent).values())
    if managed:
        unmount(path)
        install_units(path, absent)
    if not undo.finish(f"mount {path}") and managed:
        with suppress(OSError):  # not empty
            Path(path).rmdir()


def main(args: dict[str, Any]) -> Any:
    """Run the ``action``."""
    path, texts = args["path"], args["texts"]
    with LOCK.open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if args["action"] == "check":
            return [] if is_applied(path, texts, args["source"]) else [path]
        if args["action"] == "remove":
            remove(path, texts)
            return None
        if not unit(path, "mount").exists() and not mounted(path):  # accessing a mounted path may block
            links = [UNITS / "docker.service.requires", UNITS / "remote-fs.target.wants"]
            undo.begin(f"mount {path}", [Path(path), *links, *(file_of(path, name).parent for name in texts)])
        undo.install(f"mount {path}", args["program"], args["package"], args["timeout"])
        return apply(path, texts, args["source"], [(name, port) for name, port in args["servers"]], later=args["later"])
