"""Apply, check or remove an automount of a network file system at ``path``, as ``action`` says.

``texts`` has the text (null: absent) of ``mount``, ``automount`` and the key file, which is named by its path. ``check`` also
takes ``source``, and returns what differs. ``apply`` also takes the mount ``program``, its ``package``, the ``timeout`` of an
installation, ``servers`` [[name, port]] to probe after a failure, and ``later`` (do not mount now). It returns the error if
the server is offline, otherwise "".
"""

from __future__ import annotations

import fcntl
import json
import re
import socket
import time
from collections.abc import Iterable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

from proxmox_swarm.host.remote.shared import undo
from proxmox_swarm.host.remote.shared.commands import is_active, must, run
from proxmox_swarm.host.remote.shared.files import MARK, read, write

UNITS = Path("/etc/systemd/system")
PROCESSES = Path("/proc")
#: The package manager and systemd are asked for one mount at a time.
LOCK = Path("/run/proxmox-swarm-mount.lock")
#: For what uses a mount to end by itself, as containers of a service that was just changed.
BUSY_TIMEOUT = 30.0

Texts = dict[str, "str | None"]
Servers = Sequence[tuple[str, int]]


def unit(path: str, kind: str) -> Path:
    """The file of a unit of this folder."""
    return UNITS / must("systemd-escape", "--path", f"--suffix={kind}", path)


def file_of(path: str, name: str) -> Path:
    """The file of a unit of this folder; the key's is named whole."""
    return Path(name) if name.startswith("/") else unit(path, name)


def read_texts(path: str, names: Iterable[str]) -> Texts:
    """The texts of these files as they are."""
    return {name: read(file_of(path, name)) for name in names}


def mounted(path: str) -> dict[str, str]:
    """What is mounted at a folder: source by type. The kernel is asked, never the file system, which may not answer."""
    found = {}
    for line in (PROCESSES / "self/mountinfo").read_text().splitlines():
        fields, _, rest = line.partition(" - ")
        if fields.split()[4] == path:
            kind, source, *_ = rest.split()
            found[kind] = re.sub(r"\\([0-7]{3})", lambda octal: chr(int(octal[1], 8)), source)
    return found


def source_at(path: str) -> str:
    """Where the files come from that are to be seen there; "" where an automount only waits."""
    return next((source for kind, source in mounted(path).items() if kind != "autofs"), "")


def users(path: str) -> list[str]:
    """What uses a mount: services, other containers, processes of the node itself."""
    found = set()
    if is_active("docker.service"):
        running = run("/usr/bin/docker", "ps", "--quiet").stdout.split()
        for container in json.loads(run("/usr/bin/docker", "inspect", *running).stdout) if running else ():
            if any(f"{mount.get('Source')}/".startswith(f"{path}/") for mount in container["Mounts"]):
                service = (container["Config"]["Labels"] or {}).get("com.docker.swarm.service.name")
                found.add(f"service {service}" if service else f"container {container['Name'].strip('/')}")
    here = (PROCESSES / "self/ns/mnt").readlink()
    for process in PROCESSES.glob("[0-9]*"):
        try:
            # Those in containers have folders of their own.
            links = [process / "cwd", *(process / "fd").iterdir()] if (process / "ns/mnt").readlink() == here else ()
            if any(f"{link.readlink()}/".startswith(f"{path}/") for link in links):
                found.add(f"process {process.name} ({(process / 'comm').read_text().strip()})")
        except OSError:
            continue  # it has ended
    return sorted(found)


def unmount(path: str) -> None:
    """Unmount the folder and stop its automount. Raises SystemExit while it is in use."""
    end = time.monotonic() + BUSY_TIMEOUT
    while using := users(path):
        if time.monotonic() > end:
            raise SystemExit(
                f"used by {', '.join(using)}. Stop that, or drain the node, then run `up` again. Nothing was changed"
            )
        time.sleep(1)
    automount = unit(path, "automount").name
    # First of all dockerd has to need it no more: it would be stopped as well.
    for link in UNITS.glob(f"*/{automount}"):
        link.unlink()
    must("systemctl", "daemon-reload")
    # The mount first: with the automount systemd would unmount by itself, and stand still for as long as that takes.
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


def is_in_force(path: str, texts: Texts, source: str) -> bool:
    """Whether the folder leads to this source, or nowhere, now and after a reboot."""
    there = mounted(path)
    enabled = run("systemctl", "is-enabled", unit(path, "automount").name).returncode == 0
    return read_texts(path, texts) == texts and enabled and ("autofs" in there or source in there.values())


def answers(server: tuple[str, int]) -> bool:
    """Whether the port accepts connections."""
    try:
        socket.create_connection(server, timeout=5).close()
    except OSError:
        return False
    return True


def attempt(path: str, servers: Servers) -> str:
    """Mount it. Return the error if the server is offline; raise SystemExit if it refuses."""
    name = unit(path, "mount").name
    run("systemctl", "reset-failed", name)  # containers that retry the mount can hit the start limit
    if run("systemctl", "start", name, timeout=90).returncode == 0:
        return ""
    result, number = must("systemctl", "show", "--value", "--property=Result,InvocationID", name).split()
    said = run("journalctl", "-o", "cat", f"_SYSTEMD_INVOCATION_ID={number}").stdout.strip()
    # mount.ceph also reports optional files that are missing.
    reasons = [line for line in said.splitlines() if line.lower().startswith("mount")]
    if result == "timeout" or (servers and not any(map(answers, servers))):
        return reasons[-1] if reasons else "no answer"
    raise SystemExit(
        f"{said}\n{(reasons or said.splitlines() or [result])[-1]}. Correct os.mounts, then run `up` again"
    )


def apply(path: str, texts: Texts, source: str, servers: Servers = (), *, later: bool = False) -> str:
    """Set up the mount. If the server refuses it, the previous one is restored."""
    before = read_texts(path, texts)
    if is_in_force(path, texts, source):
        return "" if later else attempt(path, servers)
    there = [text for kind in ("mount", "automount") if (text := before[kind]) is not None]
    if any(MARK not in text for text in there):
        raise SystemExit(
            f"{unit(path, 'mount')} is not managed by proxmox-swarm. Delete it, or remove it from os.mounts"
        )
    if there:
        unmount(path)
    elif (other := source_at(path)) not in ("", source):
        raise SystemExit(f"{other} is mounted there by somebody else. Unmount it, and take its line out of /etc/fstab")
    elif not other and Path(path).is_dir() and (hidden := sorted(entry.name for entry in Path(path).iterdir())):
        raise SystemExit(f"the folder holds {', '.join(hidden[:3])}, which would be hidden. Move that away")
    try:
        install_units(path, texts)
        return "" if later else attempt(path, servers)
    except SystemExit:
        unmount(path)
        install_units(path, before)
        raise


def remove(path: str, absent: Texts) -> None:
    """Undo :func:`apply`. Without the folder, a container that still binds it does not start."""
    ours = any(MARK in (text or "") for text in read_texts(path, absent).values())
    if ours:
        unmount(path)
        install_units(path, absent)
    if not undo.finish(f"mount {path}") and ours:
        with suppress(OSError):  # not empty
            Path(path).rmdir()


def main(args: dict[str, Any]) -> Any:
    """Run the ``action``."""
    path, texts = args["path"], args["texts"]
    with LOCK.open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if args["action"] == "check":
            return [] if is_in_force(path, texts, args["source"]) else [path]
        if args["action"] == "remove":
            remove(path, texts)
            return None
        if not unit(path, "mount").exists() and not mounted(path):  # looking into a mount may block
            links = [UNITS / "docker.service.requires", UNITS / "remote-fs.target.wants"]
            undo.begin(f"mount {path}", [Path(path), *links, *(file_of(path, name).parent for name in texts)])
        undo.install(f"mount {path}", args["program"], args["package"], args["timeout"])
        return apply(path, texts, args["source"], [(name, port) for name, port in args["servers"]], later=args["later"])
