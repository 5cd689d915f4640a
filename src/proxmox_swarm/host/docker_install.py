"""Inspect, download, install and upgrade Docker Engine on a host, using Docker's official packages."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from proxmox_swarm.common.errors import CommandFailed
from proxmox_swarm.host.script import run_script
from proxmox_swarm.host.ssh.connection import Connection

#: Docker's signing keys, by package format (docs.docker.com, "Install Docker Engine on Debian" and "… on RHEL").
FINGERPRINTS = {"deb": "9DC858229FC7DD38854AE2D88D81803C0EBFCD88", "rpm": "060A61C51B558A7F742B77AAC52FEB6B621E9F35"}
ORIGIN = "https://download.docker.com/linux"
#: The name of the engine's package in Docker's repository.
PACKAGE = "docker-ce"

#: The setting docker.repository: ``url`` and, optionally, ``key``. None means Docker's official repository.
Mirror = Mapping[str, str | None] | None


@dataclass(frozen=True)
class Engine:
    """The Docker Engine on a host: its version ("" if none is installed), and the name and version of its package.

    ``complete`` is false if an installation was interrupted. ``offered`` lists the versions that Docker's repository has for
    this host, newest first; it is empty if the engine is from another source or already has the declared version.
    """

    version: str
    package: str
    complete: bool
    offered: tuple[str, ...]

    @property
    def from_docker(self) -> bool:
        """Whether Docker's packages can be installed: the engine is from Docker's repository, or there is no engine."""
        return not self.version or self.package.partition(" ")[0] == PACKAGE


def inspect_engine(conn: Connection, version: str, *, timeout: float) -> Engine:
    """Return the installed engine; ``version`` is the declared one. Only updates the package lists. Raises HostError."""
    result = _run(conn, {"step": "look", "version": version}, "inspecting Docker Engine", timeout)
    return Engine(result["version"] or "", " ".join(result["package"]), result["complete"], tuple(result["offered"]))


def fetch(conn: Connection, version: str, *, timeout: float) -> None:
    """Download the packages of ``version`` while the engine keeps running.

    Raises HostError, including when the installed engine is not from Docker's repository.
    """
    what = f"downloading the packages of Docker Engine {version}"
    _run(conn, {"step": "fetch", "version": version}, what, timeout, "The installed engine was not changed.")


def set_repository(conn: Connection, mirror: Mirror, *, timeout: float) -> None:
    """Point a host that has Docker's packages at ``mirror``; other hosts are not changed. Raises HostError."""
    _run(conn, {"step": "repository", **source(mirror)}, "setting Docker's repository", timeout)


def source(mirror: Mirror) -> dict[str, Any]:
    """Return the remote program's arguments for the package repository and its signing key."""
    declared = mirror or {}
    root = f"{declared.get('url') or ORIGIN}/{{distribution}}"
    return {"repository": root, "key_url": f"{root}/gpg", "key": declared.get("key"), "fingerprints": FINGERPRINTS}


def install(
    conn: Connection,
    version: str | None,
    *,
    timeout: float,
    fetched: bool = False,
    mirror: Mirror = None,
    shared: bool = False,
) -> str:
    """Install Docker's official packages, hold them, and wait until dockerd responds. Return the engine's version.

    ``version`` is an engine version such as ``29.8.2``; None means the newest. ``timeout`` includes the wait for
    cloud-init and for other package managers. An installed engine is replaced and restarted;
    :func:`proxmox_swarm.host.state.apply` decides when to call this function. A repeated call resumes an interrupted
    installation. With ``fetched``, the packages are already downloaded and no network is needed. On a ``shared`` host the
    installation is recorded, so that it can be undone. Raises HostError.
    """
    what, hint = "installing Docker", ""
    if fetched:
        what = f"upgrading the engine to {version}"
        hint = (
            "The remaining nodes were not upgraded. See `journalctl -u docker` on this node; the next `up` resumes here. "
            "To roll back, restore docker.version and increase this node's generation."
        )
    args = {"step": "install", "version": version, "fetched": fetched, **source(mirror)}
    result = _run(conn, {**args, "shared": True} if shared else args, what, timeout, hint)
    return str(result["version"])


def _run(conn: Connection, args: dict[str, Any], what: str, timeout: float, hint: str = "") -> Any:
    all_args = {**source(None), **args, "timeout": timeout}
    try:
        return run_script(conn, "docker_install", all_args, what=what, timeout=timeout + 10)
    except CommandFailed as error:
        raise CommandFailed(error.action, target=error.target, cause=error.cause, hint=error.hint or hint) from None
