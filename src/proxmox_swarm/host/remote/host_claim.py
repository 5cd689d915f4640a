"""Inspect an existing host before it joins, record its original state, and restore that state after it has left.

``args``: ``step``, which is one of:

- ``inspect``: changes nothing. Result: ``python`` (its version), ``systemd``, ``system`` (the distribution),
  ``installable`` (whether Docker has packages for it), ``engine`` (``running``, ``stopped``, ``snap``, ``other``,
  ``containerd`` or ``none``), ``daemon`` (the text of daemon.json) and ``stack`` (the Pulumi stack that manages the host).
  If the engine is running, also its ``info`` and the standalone ``containers``.
- ``record``: record the ``stack`` and, unless it is already recorded, the original state. ``folders`` are the directories
  that managed files may need.
- ``release``: undo the remaining changes, after ``host_state`` has restored the settings. ``timeout`` applies to removing
  packages. Result: ``stays``, the descriptions of whatever could not be removed.
"""

from __future__ import annotations

import grp
import json
import shlex
import shutil
import sys
from contextlib import suppress
from pathlib import Path
from typing import Any

from proxmox_swarm.host.remote.shared import engine, packages, undo
from proxmox_swarm.host.remote.shared.commands import is_active, run
from proxmox_swarm.host.remote.shared.files import read, write
from proxmox_swarm.host.remote.shared.polling import attempts

DAEMON = Path("/etc/docker/daemon.json")
RESOLV = Path("/etc/resolv.conf")
SYSTEMD = Path("/run/systemd/system")
SNAP = Path("/snap/docker")
STATE = Path("/var/lib/proxmox-swarm")
STACK = STATE / "stack"
#: Has the build contexts of image_build.py.
CACHE = Path("/var/cache/proxmox-swarm")
BRIDGE = "docker_gwbridge"
#: The engine disconnects its ingress endpoint from the bridge shortly after it has left the swarm.
DISCONNECT = 10.0
PACKAGES = ("docker-ce", "docker-ce-cli", "containerd.io")


def engine_state() -> str:
    """Return the state of the host's container engine: running, stopped, snap, other, containerd or none."""
    if (STATE / "docker-install-unfinished").exists():
        return "none"
    if engine.dockerd():
        return "running" if engine.is_responding() else "stopped"
    if SNAP.exists():
        return "snap"
    if engine.is_responding():
        return "other"
    return "containerd" if is_active("containerd.service") else "none"


def inspect() -> dict[str, Any]:
    """Return the facts that decide whether the host can join."""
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
    info = engine.request("/info") or {}
    keys = ("ServerVersion", "LiveRestoreEnabled", "DockerRootDir", "Driver", "MemoryLimit", "Swarm")
    return {**found, "info": {key: info.get(key) for key in keys}, "containers": engine.own_containers()}


def has_group() -> bool:
    """Return whether the group ``docker`` exists, which Docker's packages create."""
    return any(group.gr_name == "docker" for group in grp.getgrall())


def record(folders: list[str], stack: str) -> None:
    """Record the original state for :func:`release`, and the Pulumi stack that manages the host."""
    undo.begin(undo.HOST, map(Path, folders))
    with undo.notes(undo.HOST) as notes:
        notes.setdefault("daemon_file", [read(DAEMON), DAEMON.stat().st_mode & 0o777 if DAEMON.exists() else 0])
        notes.setdefault("resolv_link", str(RESOLV.readlink()) if RESOLV.is_symlink() else None)
        notes.setdefault("bridge", engine.request(f"/networks/{BRIDGE}") is not None)
        notes.setdefault("group", has_group())
    write(STACK, f"{stack}\n")


def restore_daemon_file(text: str | None, mode: int) -> None:
    """Restore the original text of daemon.json, unless the host's owner has changed a value since."""
    with suppress(ValueError):
        current, before = (json.loads((content or "").strip() or "{}") for content in (read(DAEMON), text))
        if not engine.dockerd():
            current = {key: value for key, value in current.items() if key in before or key not in engine.STORAGE_KEYS}
        if current == before:
            write(DAEMON, text, mode)


def remove_bridge() -> list[str]:
    """Remove docker_gwbridge and the routing mesh's iptables rules, which outlast the swarm. Return any leftovers."""
    path = f"/networks/{BRIDGE}"
    for _ in attempts(DISCONNECT, 0.2):
        if engine.request(path) is None or engine.request(path, "DELETE") is not None:
            break
    else:
        return [f"the network {BRIDGE}, which is in use"]
    for table in ("nat", "filter") if shutil.which("iptables") else ():
        for rule in map(shlex.split, run("iptables", "-w", "-t", table, "-S").stdout.splitlines()):
            if rule[0] == "-A" and is_leftover(rule):
                run("iptables", "-w", "-t", table, "-D", *rule[1:])
        run("iptables", "-w", "-t", table, "-X", "DOCKER-INGRESS")
    return []


def is_leftover(rule: list[str]) -> bool:
    """Return whether the routing mesh added this iptables rule (moby libnetwork/service_linux.go)."""
    return "DOCKER-INGRESS" in rule or (rule[1] == "POSTROUTING" and {BRIDGE, "LOCAL", "MASQUERADE"} <= {*rule})


def remove_engine(notes: dict[str, Any], timeout: float, *, in_swarm: bool) -> list[str]:
    """Remove an engine that proxmox-swarm installed, unless the host still needs it. Return any leftovers."""
    manager = packages.find(timeout)
    if manager is None or "engine" not in notes:
        return []
    if engine.dockerd():
        manager.unhold(PACKAGES)
        containers, volumes = engine.request("/containers/json?all=1"), engine.request("/volumes")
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
    """Undo the remaining changes and delete the record. Return descriptions of the leftovers."""
    with undo.notes(undo.HOST) as found:
        notes = dict(found)
    if not notes:
        return []
    info = engine.request("/info")
    in_swarm = ((info or {}).get("Swarm") or {}).get("LocalNodeState", "inactive") != "inactive"
    leftovers = ["its swarm membership; run `docker swarm leave` on the host"] if in_swarm else []
    if info is None and engine.dockerd():
        leftovers.append(
            "its swarm membership, because dockerd is not running; start dockerd, then run `docker swarm leave`"
        )
    if not in_swarm and not notes["bridge"]:
        leftovers += remove_bridge()
    leftovers += remove_engine(notes, timeout, in_swarm=in_swarm)
    restore_daemon_file(*notes["daemon_file"])
    # Setting name servers replaced the resolv.conf symlink with a file.
    if notes["resolv_link"] and notes.get("resolv_replaced") and not RESOLV.is_symlink():
        RESOLV.unlink(missing_ok=True)
        RESOLV.symlink_to(notes["resolv_link"])
    for name in ("authorized-keys.json", "docker-install-unfinished", STACK.name):
        (STATE / name).unlink(missing_ok=True)
    shutil.rmtree(CACHE, ignore_errors=True)
    undo.finish(undo.HOST)
    return leftovers


def main(args: dict[str, Any]) -> dict[str, Any]:
    """Run the requested ``step``."""
    if args["step"] == "inspect":
        return inspect()
    if args["step"] == "record":
        record(args["folders"], args["stack"])
        return {}
    return {"stays": release(args["timeout"])}
