"""Check whether an existing host can join the swarm, and undo proxmox-swarm's changes after the host has left."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import PurePosixPath
from typing import Any

from proxmox_swarm.common.errors import HostError
from proxmox_swarm.common.finding import Finding
from proxmox_swarm.common.outage import repeatable
from proxmox_swarm.host import authorized_keys, files, state
from proxmox_swarm.host.remote.shared.packages import SUPPORTED
from proxmox_swarm.host.script import run_script
from proxmox_swarm.host.ssh.connection import Connection

OLDEST_PYTHON = (3, 9)
#: Swarm jobs and the capabilities of services need API 1.41.
OLDEST_ENGINE = (20, 10)
TIMEOUT = 60.0
#: The file on a host that names the Pulumi stack which manages the host.
STACK_FILE = "/var/lib/proxmox-swarm/stack"
_FILES = (files.DAEMON, files.RESOLVED, files.APT, files.SYSCTL, files.MODULES)
_FOLDERS = (
    *(str(PurePosixPath(file).parent) for file in _FILES),
    "/etc/apt/keyrings",
    "/etc/systemd/system/timers.target.wants",
)
_CHECK_PYTHON = f"import sys; sys.exit(3 * (sys.version_info < {OLDEST_PYTHON}))"


class HostRefused(HostError):
    """An existing host does not meet the requirements to join. The host was not changed."""

    @property
    def finding(self) -> Finding:
        """The refusal as the result of a check."""
        return Finding.refusal(str(self).rstrip("."))


@dataclass(frozen=True)
class Inspection:
    """The result of inspecting an existing host.

    ``info`` is a subset of the engine's ``GET /info``. ``containers`` are the standalone containers, which are not swarm
    tasks. ``stack`` identifies the Pulumi stack that manages the host, or is "" if none does.
    """

    systemd: bool
    system: str
    installable: bool
    engine: str
    daemon: object
    info: dict[str, Any]
    containers: list[str]
    stack: str = ""

    def restart_keys(self, declared: Mapping[str, object]) -> list[str]:
        """Return the declared daemon.json keys that differ from the host's and require a restart of dockerd."""
        current = self.daemon if isinstance(self.daemon, dict) else {}
        return sorted(
            key for key, value in declared.items() if current.get(key) != value and key not in state.RELOADABLE
        )


@repeatable
def inspect(conn: Connection) -> Inspection:
    """Inspect a host without changing it. Raises HostRefused if it lacks sudo or Python, otherwise HostError."""
    try:
        found = run_script(conn, "host_claim", {"step": "inspect"}, what="inspecting the host", timeout=TIMEOUT)
    except HostError:
        _require_tools(conn)
        raise
    if tuple(found["python"]) < OLDEST_PYTHON:
        _require_tools(conn)
    plain = {key: found[key] for key in ("systemd", "system", "installable", "engine", "stack")}
    daemon = files.read_daemon(found["daemon"])
    return Inspection(**plain, daemon=daemon, info=found.get("info", {}), containers=found.get("containers", []))


def require_usable(conn: Connection, found: Inspection, stack: str) -> None:
    """Raise HostRefused if the host cannot be a node of this stack."""
    for cause, fix in _obstacles(found, stack):
        raise refusal_error(conn, cause, fix)


def require_same_storage(conn: Connection, found: Inspection, daemon: Mapping[str, object]) -> None:
    """Raise HostRefused if the declared daemon.json would make the engine's existing data inaccessible."""
    if found.engine != "none" and (keys := _storage_changes(found, daemon)):
        raise refusal_error(
            conn,
            f"docker.daemon would change {', '.join(keys)}, and the engine would no longer find its containers and images",
            f"Remove the change from docker.daemon, or migrate the data and edit {files.DAEMON} to match",
        )


def refusal_error(conn: Connection, cause: str, fix: str) -> HostRefused:
    """Return the error for a host that cannot join."""
    return HostRefused("checking the host", target=str(conn.target), cause=cause, hint=f"{fix}.")


def record(conn: Connection, stack: str) -> None:
    """Record the Pulumi stack and the host's original state on the host, before the first change. Raises HostError."""
    args = {"step": "record", "folders": _FOLDERS, "stack": stack}
    run_script(conn, "host_claim", args, what="recording the host's settings", timeout=TIMEOUT)


def release(conn: Connection, *, timeout: float) -> list[str]:
    """Undo the changes to a host that has left the swarm. Return descriptions of the leftovers. Raises HostError."""
    leftovers = []
    if keys := state.apply(conn, state.HostSpec({}, (), (), None, shared=True)).get(state.DEFERRED):
        leftovers.append(f"{', '.join(keys)} in the running dockerd, until its next restart")
    try:
        authorized_keys.apply(conn, [], ours=(), cloud_init=False, only_here=True)
    except HostError as error:
        leftovers.append(f"the SSH keys of access.keys ({error.cause.splitlines()[0]})")
    args = {"step": "release", "timeout": timeout}
    return leftovers + list(
        run_script(conn, "host_claim", args, what="restoring the host", timeout=timeout + 30)["stays"]
    )


def _require_tools(conn: Connection) -> None:
    user = conn.target.user
    if conn.run(["true"], sudo=True, timeout=TIMEOUT).code != 0:
        raise refusal_error(
            conn,
            f"{user} cannot run sudo without a password",
            f"Install sudo and write `{user} ALL=(ALL) NOPASSWD:ALL` to /etc/sudoers.d/{user}, or set `user: root`",
        )
    if conn.run(["python3", "-c", _CHECK_PYTHON], sudo=True, timeout=TIMEOUT).code != 0:
        version = ".".join(map(str, OLDEST_PYTHON))
        raise refusal_error(conn, f"python3 is missing or older than {version}", "Install the package python3")


def _obstacles(found: Inspection, stack: str) -> Iterator[tuple[str, str]]:
    """Yield each reason why the host cannot be a node, together with the fix."""
    replace = (
        "Migrate the containers to Docker's official packages, or uninstall this engine: `up` then installs Docker"
    )
    if found.stack not in ("", stack):
        yield (
            f"the host is a node of the stack {found.stack}",
            "Remove the host from that Pulumi stack and run `up` for it. If that stack no longer declares the host, "
            f"delete {STACK_FILE} on the host",
        )
    if not found.systemd:
        yield "the host does not run systemd", "Use a Linux distribution with systemd"
    if not isinstance(found.daemon, dict):
        yield f"{files.DAEMON} is not a JSON object", "Correct the file"
    if found.engine == "snap":
        yield (
            "Docker is installed as a snap, which uses a different daemon.json and cannot mount most host paths",
            replace,
        )
    if found.engine == "other":
        yield "/var/run/docker.sock is served by a program other than dockerd, such as Podman", replace
    if found.engine == "containerd":
        yield (
            "the host runs containerd without Docker, and Docker's packages would replace or restart containerd",
            "Install Docker Engine yourself, or remove containerd",
        )
    if found.engine == "stopped":
        yield (
            "the system-wide dockerd is not running (rootless Docker cannot be used: it has no overlay networks)",
            "Run `systemctl enable --now docker` on the host",
        )
    if found.engine == "none" and not found.installable:
        yield (
            f"Docker is missing, and `up` can install it only on {SUPPORTED}, not on {found.system}",
            "Install Docker Engine",
        )
    if found.engine != "running":
        return
    version = str(found.info["ServerVersion"])
    if (numbers := tuple(map(int, re.findall(r"\d+", version)[:2]))) and numbers < OLDEST_ENGINE:
        yield (
            f"Docker Engine {version} is older than {'.'.join(map(str, OLDEST_ENGINE))}",
            "Upgrade Docker on the host",
        )
    if found.info["LiveRestoreEnabled"]:
        yield (
            "the engine has live-restore enabled, which Swarm does not support",
            f'Set "live-restore": false in {files.DAEMON} and run `systemctl reload docker`, which stops no container',
        )


def _storage_changes(found: Inspection, daemon: Mapping[str, object]) -> list[str]:
    """Return the declared daemon.json keys that would change where or how the engine stores its data."""
    current = found.daemon if isinstance(found.daemon, dict) else {}
    driver = found.info.get("Driver")  # unknown while the engine is stopped
    effective = {
        "storage-driver": current.get("storage-driver", driver),
        "userns-remap": current.get("userns-remap", ""),
    }
    keys = [key for key, value in effective.items() if daemon.get(key, value) != value]
    snapshotter = "containerd-snapshotter"
    if isinstance(features := daemon.get("features"), Mapping):
        before = (current.get("features") or {}).get(snapshotter)
        # With containerd's image store the engine reports the snapshotter, overlayfs, as its driver.
        if features.get(snapshotter) not in (before, driver == "overlayfs" if before is None else before):
            keys.append(f"features.{snapshotter}")
    return keys
