"""Inspect an existing host before it joins, record how it was, and put that back after it has left.

``args``: ``step``, which is one of:

- ``inspect``: changes nothing. Result: ``python`` (its version), ``systemd``, ``system`` (its name), ``installable`` (Docker
  has packages for it), ``engine`` (``running``, ``stopped``, ``snap``, ``other``, ``containerd`` or ``none``), ``daemon``
  (the text of daemon.json), ``stack`` (that has the host), and of a running engine its ``info`` and the host's own
  ``containers``.
- ``record``: note the ``stack``, and what is there unless that is noted already. ``folders`` are those that our files
  may need.
- ``release``: after our settings were taken back, remove the rest. ``timeout`` is for packages. Result: what ``stays``.
"""

from __future__ import annotations

import grp
import json
import shlex
import shutil
import sys
import time
from contextlib import suppress
from pathlib import Path
from typing import Any

from proxmox_swarm.host.remote.shared import engine, packages, undo
from proxmox_swarm.host.remote.shared.commands import is_active, run
from proxmox_swarm.host.remote.shared.files import read, write

DAEMON = Path("/etc/docker/daemon.json")
RESOLV = Path("/etc/resolv.conf")
SYSTEMD = Path("/run/systemd/system")
SNAP = Path("/snap/docker")
STATE = Path("/var/lib/proxmox-swarm")
STACK = STATE / "stack"
BRIDGE = "docker_gwbridge"
#: The engine disconnects its ingress endpoint from the bridge shortly after it has left the swarm.
DISCONNECT = 10.0
PACKAGES = ("docker-ce", "docker-ce-cli", "containerd.io")


def engine_state() -> str:
    """What kind of engine the host has."""
    if (STATE / "docker-install-unfinished").exists():
        return "none"
    if engine.dockerd():
        return "running" if engine.answers() else "stopped"
    if SNAP.exists():
        return "snap"
    if engine.answers():
        return "other"
    return "containerd" if is_active("containerd.service") else "none"


def inspect() -> dict[str, Any]:
    """What decides whether the host can join."""
    manager, state = packages.find(), engine_state()
    found = {
        "python": sys.version_info[:2],
        "systemd": SYSTEMD.is_dir(),
        "system": packages.system_name(),
        "installable": manager is not None and manager.has_docker_packages,
        "engine": state,
        "daemon": read(DAEMON),
        "stack": (read(STACK) or "").strip(),
    }
    if state != "running":
        return found
    info = engine.ask("/info") or {}
    wanted = ("ServerVersion", "LiveRestoreEnabled", "DockerRootDir", "Driver", "Swarm")
    return {**found, "info": {key: info.get(key) for key in wanted}, "containers": engine.own_containers()}


def has_group() -> bool:
    """Whether the group exists that Docker's packages add."""
    return any(group.gr_name == "docker" for group in grp.getgrall())


def record(folders: list[str], stack: str) -> None:
    """Note what :func:`release` needs, and which stack has the host."""
    undo.begin(undo.HOST, map(Path, folders))
    with undo.notes(undo.HOST) as notes:
        notes.setdefault("daemon_file", [read(DAEMON), DAEMON.stat().st_mode & 0o777 if DAEMON.exists() else 0])
        notes.setdefault("resolv_link", str(RESOLV.readlink()) if RESOLV.is_symlink() else None)
        notes.setdefault("bridge", engine.ask(f"/networks/{BRIDGE}") is not None)
        notes.setdefault("group", has_group())
    write(STACK, f"{stack}\n")


def restore_daemon_file(text: str | None, mode: int) -> None:
    """Put the original bytes back, unless the owner has changed a value since."""
    with suppress(ValueError):
        now, before = (json.loads((one or "").strip() or "{}") for one in (read(DAEMON), text))
        if not engine.dockerd():
            now = {key: value for key, value in now.items() if key in before or key not in engine.STORAGE_KEYS}
        if now == before:
            write(DAEMON, text, mode)


def remove_bridge() -> list[str]:
    """The engine keeps the bridge of overlay networks after it leaves, and some of its iptables rules."""
    end = time.monotonic() + DISCONNECT
    while engine.ask(f"/networks/{BRIDGE}") is not None:
        if engine.ask(f"/networks/{BRIDGE}", "DELETE") is None:
            if time.monotonic() > end:
                return [f"the network {BRIDGE}, which is in use"]
            time.sleep(0.2)
    for table in ("nat", "filter") if shutil.which("iptables") else ():
        for rule in map(shlex.split, run("iptables", "-w", "-t", table, "-S").stdout.splitlines()):
            if rule[0] == "-A" and is_leftover(rule):
                run("iptables", "-w", "-t", table, "-D", *rule[1:])
        run("iptables", "-w", "-t", table, "-X", "DOCKER-INGRESS")
    return []


def is_leftover(rule: list[str]) -> bool:
    """Whether the routing mesh added this rule (moby libnetwork/service_linux.go)."""
    return "DOCKER-INGRESS" in rule or (rule[1] == "POSTROUTING" and {BRIDGE, "LOCAL", "MASQUERADE"} <= {*rule})


def remove_engine(notes: dict[str, Any], timeout: float, *, in_swarm: bool) -> list[str]:
    """Remove the engine that we installed, unless something on the host needs it."""
    manager = packages.find(timeout)
    if manager is None or "engine" not in notes:
        return []
    if engine.dockerd():
        manager.unhold(PACKAGES)
        containers, volumes = engine.ask("/containers/json?all=1"), engine.ask("/volumes")
        if in_swarm or containers is None or volumes is None or containers or volumes["Volumes"]:
            undo.forget(undo.ENGINE)
            return ["the Docker Engine that was installed for the swarm, because it may have containers or volumes"]
        run("systemctl", "disable", "--now", "docker.socket", "docker.service", "containerd.service")
    manager.purge(notes["engine"])
    undo.finish(undo.ENGINE)
    if not notes["group"] and has_group():
        run("groupdel", "docker")
    return []


def release(timeout: float) -> list[str]:
    """Undo the rest, and drop the record."""
    with undo.notes(undo.HOST) as found:
        notes = dict(found)
    if not notes:
        return []
    info = engine.ask("/info")
    in_swarm = ((info or {}).get("Swarm") or {}).get("LocalNodeState", "inactive") != "inactive"
    stays = ["its membership of a swarm; `docker swarm leave` ends it"] if in_swarm else []
    if info is None and engine.dockerd():
        stays.append(
            "its membership of the swarm, because dockerd does not run; start it, then run `docker swarm leave`"
        )
    if not in_swarm and not notes["bridge"]:
        stays += remove_bridge()
    stays += remove_engine(notes, timeout, in_swarm=in_swarm)
    restore_daemon_file(*notes["daemon_file"])
    # Name servers are set by replacing the link with a file.
    if notes["resolv_link"] and notes.get("resolv_replaced") and not RESOLV.is_symlink():
        RESOLV.unlink(missing_ok=True)
        RESOLV.symlink_to(notes["resolv_link"])
    for name in ("authorized-keys.json", "docker-install-unfinished", STACK.name):
        (STATE / name).unlink(missing_ok=True)
    undo.finish(undo.HOST)
    return stays


def main(args: dict[str, Any]) -> dict[str, Any]:
    """Do the step that is asked for."""
    if args["step"] == "inspect":
        return inspect()
    if args["step"] == "record":
        record(args["folders"], args["stack"])
        return {}
    return {"stays": release(args["timeout"])}
