"""Have a network file system mounted when its folder is looked into, or no more; or say whether it is as declared.

``args``: ``action`` (``put``, ``remove``, ``look``), ``path``, and ``texts`` {``mount``, ``automount``, the path of the file
with the key: text, or None where there is to be none}; but for ``remove`` also ``source``; for ``put`` the ``program`` that
mounts it, its ``package`` and the ``timeout`` of an installation, ``servers`` [[name, port]] to ask where the program fails
alike for one that is away and one that refuses, and whether it is tried ``later``, by whoever looks into the folder first.
Result: of ``put``, ``away``: what was said where the server does not answer, "" where it does; of ``look``, ``in_force``.
"""

from __future__ import annotations

import fcntl
import json
import os
import re
import socket
import time
from collections.abc import Iterable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

from proxmox_swarm.host.remote.shared import packages
from proxmox_swarm.host.remote.shared.commands import run

UNITS = Path("/etc/systemd/system")
MARK = "Managed by proxmox-swarm"
PROCESSES = Path("/proc")
#: The package manager and systemd are asked for one mount at a time.
LOCK = Path("/run/proxmox-swarm-mount.lock")
#: For what uses a mount to end by itself, as containers of a service that was just changed.
PATIENCE = 30.0

Texts = dict[str, "str | None"]
Servers = Sequence[tuple[str, int]]


def must(*argv: str, timeout: float = 60) -> str:
    """Run a program that has to succeed."""
    done = run(*argv, timeout=timeout)
    if done.returncode != 0:
        raise SystemExit(f"{done.stderr.strip()}\n{' '.join(argv)} failed")
    return done.stdout.strip()


def unit(path: str, kind: str) -> Path:
    """The file of a unit of this folder."""
    return UNITS / must("systemd-escape", "--path", f"--suffix={kind}", path)


def file_of(path: str, name: str) -> Path:
    """The file of a unit of this folder; the key's is named whole."""
    return Path(name) if name.startswith("/") else unit(path, name)


def read(path: str, names: Iterable[str]) -> Texts:
    """The texts of these files as they are."""
    files = {name: file_of(path, name) for name in names}
    return {name: file.read_text() if file.exists() else None for name, file in files.items()}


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
    if run("systemctl", "is-active", "docker.service").stdout.strip() == "active":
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


def let_go(path: str) -> None:
    """Have nothing mounted there any more, not even on demand."""
    end = time.monotonic() + PATIENCE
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


def write(path: str, texts: Texts) -> None:
    """Have these files, or none."""
    for name, text in texts.items():
        file = file_of(path, name)
        # Made anew each time, so that nobody has a key open who may not read it.
        file.unlink(missing_ok=True)
        if text is not None:
            file.parent.mkdir(exist_ok=True)
            mode = 0o600 if name.startswith("/") else 0o644
            with os.fdopen(os.open(file, os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode), "w") as out:
                out.write(text)
    must("systemctl", "daemon-reload")
    if texts["automount"] is not None:
        must("systemctl", "enable", unit(path, "automount").name)
        if not mounted(path):
            must("systemctl", "start", unit(path, "automount").name)


def in_force(path: str, texts: Texts, source: str) -> bool:
    """Whether the folder leads to this source, or nowhere, now and after a reboot."""
    there = mounted(path)
    enabled = run("systemctl", "is-enabled", unit(path, "automount").name).returncode == 0
    return read(path, texts) == texts and enabled and ("autofs" in there or source in there.values())


def answers(server: tuple[str, int]) -> bool:
    """Whether somebody listens there."""
    try:
        socket.create_connection(server, timeout=5).close()
    except OSError:
        return False
    return True


def attempt(path: str, servers: Servers) -> str:
    """Mount it; what was said where the server does not answer. Raises SystemExit where it refuses."""
    name = unit(path, "mount").name
    if run("systemctl", "start", name, timeout=90).returncode == 0:
        return ""
    result, number = must("systemctl", "show", "--value", "--property=Result,InvocationID", name).split()
    said = run("journalctl", "-o", "cat", f"_SYSTEMD_INVOCATION_ID={number}").stdout.strip()
    # mount.ceph also tells of files that it can do without.
    reasons = [line for line in said.splitlines() if line.lower().startswith("mount")]
    if result == "timeout" or (servers and not any(map(answers, servers))):
        return reasons[-1] if reasons else "no answer"
    raise SystemExit(
        f"{said}\n{(reasons or said.splitlines() or [result])[-1]}. Correct os.mounts, then run `up` again"
    )


def put(path: str, texts: Texts, source: str, servers: Servers = (), *, later: bool = False) -> str:
    """As declared, or as it was."""
    before = read(path, texts)
    if in_force(path, texts, source):
        return "" if later else attempt(path, servers)
    there = [text for kind in ("mount", "automount") if (text := before[kind]) is not None]
    if any(MARK not in text for text in there):
        raise SystemExit(f"{unit(path, 'mount')} is somebody else's. Take it away, or the mount out of os.mounts")
    if there:
        let_go(path)
    elif (other := source_at(path)) not in ("", source):
        raise SystemExit(f"{other} is mounted there by somebody else. Unmount it, and take its line out of /etc/fstab")
    elif not other and Path(path).is_dir() and (hidden := sorted(entry.name for entry in Path(path).iterdir())):
        raise SystemExit(f"the folder holds {', '.join(hidden[:3])}, which would be hidden. Move that away")
    try:
        write(path, texts)
        return "" if later else attempt(path, servers)
    except SystemExit:
        let_go(path)
        write(path, before)
        raise


def remove(path: str, absent: Texts) -> None:
    """Leave nothing, so that a container which still wants the folder does not start."""
    if any(MARK in (text or "") for text in read(path, absent).values()):
        let_go(path)
        write(path, absent)
        with suppress(OSError):  # it may hold files of somebody else's
            Path(path).rmdir()


def main(args: dict[str, Any]) -> dict[str, Any]:
    """Do what ``action`` says."""
    path = args["path"]
    with LOCK.open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if args["action"] == "remove":
            remove(path, args["texts"])
            return {}
        if args["action"] == "look":
            return {"in_force": in_force(path, args["texts"], args["source"])}
        packages.need(args["program"], args["package"], args["timeout"])
        servers = [(name, port) for name, port in args["servers"]]
        return {"away": put(path, args["texts"], args["source"], servers, later=args["later"])}
