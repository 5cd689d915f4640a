"""The one way to packages on a node: which package manager it has, and a program from the distribution."""

from __future__ import annotations

import shutil
from collections.abc import Callable, Mapping
from pathlib import Path

from proxmox_swarm.host.remote.shared.apt import Apt
from proxmox_swarm.host.remote.shared.dnf import Dnf
from proxmox_swarm.host.remote.shared.manager import PackageManager

RELEASE = Path("/etc/os-release")
SUPPORTED = "Debian, Ubuntu, and AlmaLinux or Rocky Linux 9 and 10"
PATH = "/usr/sbin:/usr/bin:/sbin"


def release() -> dict[str, str]:
    """/etc/os-release."""
    pairs = (line.partition("=") for line in RELEASE.read_text().splitlines())
    return {key: value.strip("\"'") for key, _, value in pairs}


def system_name() -> str:
    """The system, for a message: ``debian trixie``, ``rocky 9.6``."""
    system = release()
    return f"{system.get('ID', 'linux')} {system.get('VERSION_CODENAME') or system.get('VERSION_ID', '')}".strip()


def find(timeout: float = 60) -> PackageManager | None:
    """The node's package manager, with so many seconds from now; None on a system that is not supported."""
    system = release()
    name, major = system.get("ID"), system.get("VERSION_ID", "").partition(".")[0]
    if name in ("almalinux", "rocky", "rhel") and major in ("9", "10"):
        return Dnf(system, timeout)
    return Apt(system, timeout) if {name, *system.get("ID_LIKE", "").split()} & {"debian", "ubuntu"} else None


def need(
    program: str, package: Mapping[str, str], timeout: float, record: Callable[[list[str]], None] | None = None
) -> None:
    """Install a program if it is missing. ``package`` names its package by format: ``deb``, ``rpm``.

    ``record`` gets the new packages before they are installed.
    """
    if shutil.which(program, path=PATH):
        return
    manager = find(timeout)
    if manager is None or manager.format not in package:
        raise SystemExit(
            f"{program} is missing, and is installed on {SUPPORTED if 'rpm' in package else 'Debian and Ubuntu'} only, not "
            f"on {system_name()}. Use an image that includes it, or another system for this node. Nothing was changed"
        )
    manager.refresh()
    if record:
        record(manager.would_add([package[manager.format]]))
    manager.install([package[manager.format]])
