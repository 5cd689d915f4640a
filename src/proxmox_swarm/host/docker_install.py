"""Docker's own packages on a host: what there is, and having a version of it where there is none or another one."""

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
#: The package that Docker's repository has its engine in.
PACKAGE = "docker-ce"

#: The setting docker.repository: ``url`` and, optionally, ``key``. None is Docker's own repository.
Mirror = Mapping[str, str | None] | None


@dataclass(frozen=True)
class Engine:
    """The engine of a host: its version, "" where there is none, and the package it is from, by name and version.

    ``whole`` is false where an installation was cut short. ``offered`` are the versions that Docker's repository has for this
    host, newest first; none where the engine is from elsewhere or is the wanted one.
    """

    version: str
    package: str
    whole: bool
    offered: tuple[str, ...]

    @property
    def from_docker(self) -> bool:
        """Whether Docker's repository has packages that take its place; they do where there is no engine."""
        return not self.version or self.package.partition(" ")[0] == PACKAGE


def look(conn: Connection, version: str, *, timeout: float) -> Engine:
    """What engine a host has, which is to have ``version``. Changes nothing but the package lists. Raises HostError."""
    found = _run(conn, {"step": "look", "version": version}, "looking at the engine", timeout)
    return Engine(found["version"] or "", " ".join(found["package"]), found["whole"], tuple(found["offered"]))


def fetch(conn: Connection, version: str, *, timeout: float) -> None:
    """Have the packages on the host's disk; its engine goes on. Raises HostError, also where it is not Docker's own."""
    what = f"fetching the packages of engine {version}"
    _run(conn, {"step": "fetch", "version": version}, what, timeout, "Its engine was left as it is.")


def set_repository(conn: Connection, mirror: Mirror, *, timeout: float) -> None:
    """Point a host that has Docker's packages at ``mirror``; other hosts are not changed. Raises HostError."""
    _run(conn, {"step": "repository", **source(mirror)}, "setting Docker's repository", timeout)


def source(mirror: Mirror) -> dict[str, Any]:
    """The remote program's arguments that say where packages come from and which key signs them."""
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
    """Install Docker's own packages, hold them, and wait until dockerd answers; returns the engine's version.

    ``version`` is the engine's, such as ``29.8.2`` (None: the newest). Waits for cloud-init and for other package managers,
    ``timeout`` seconds in all. Another engine that is there is replaced, and restarts: :func:`proxmox_swarm.host.state.apply`
    knows when to call this. Gone through again after a kill, it goes on where it was. ``fetched`` packages need no network.
    On a ``shared`` host the installation is recorded, so that it can be undone. Raises HostError.
    """
    what, hint = "installing Docker", ""
    if fetched:
        what = f"upgrading the engine to {version}"
        hint = (
            "Nodes after this one keep their engines. See `journalctl -u docker` there; `up` goes on with this node. To go "
            "back, restore docker.version and raise this node's generation."
        )
    args = {"step": "install", "version": version, "fetched": fetched, **source(mirror)}
    found = _run(conn, {**args, "shared": True} if shared else args, what, timeout, hint)
    return str(found["version"])


def _run(conn: Connection, args: dict[str, Any], what: str, timeout: float, hint: str = "") -> Any:
    asked = {**source(None), **args, "timeout": timeout}
    try:
        return run_script(conn, "docker_install", asked, what=what, timeout=timeout + 10)
    except CommandFailed as error:
        raise CommandFailed(error.action, target=error.target, cause=error.cause, hint=error.hint or hint) from None
