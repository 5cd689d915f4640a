"""Docker's engine for the lab's nodes: the one that Docker's own repository has, years ahead of the distribution's."""

from __future__ import annotations

import os
from collections.abc import Sequence
from pathlib import Path

from proxmox_swarm.toolchain import download, gobuild, process, store, versions
from proxmox_swarm.toolchain.errors import SourceFailed, ToolchainError
from proxmox_swarm.toolchain.gobuild import GoProgram
from proxmox_swarm.toolchain.store import Report
from proxmox_swarm.toolchain.tool import Tool

VARIABLE = "PROXMOX_SWARM_LAB_ENGINE"
MOBY, CONTAINERD = "github.com/moby/moby/v2", "github.com/containerd/containerd/v2"
PROGRAMS = {"dockerd": MOBY, "docker-proxy": MOBY, "containerd": CONTAINERD, "containerd-shim-runc-v2": CONTAINERD}


class DockerEngine(Tool):
    """The directory that holds ``dockerd`` and what it starts, but for ``runc``."""

    title = "docker-engine"

    @property
    def version(self) -> str:
        """The engine's version, which is no other than the pinned one."""
        return versions.pinned().docker_engine

    @property
    def go_programs(self) -> Sequence[GoProgram]:
        """The engine and containerd, with the dependencies of the engine's own release."""
        return [
            GoProgram(
                name=name,
                module="docker-engine",
                package=f"{module}/cmd/{name}",
                variables=((f"{MOBY}/dockerversion.Version", self.version),),
                tags="netgo,osusergo,no_btrfs",
            )
            for name, module in PROGRAMS.items()
        ]

    def installed(self) -> Path:
        """None: nodes get the pinned one."""
        raise SourceFailed("an engine of this machine is not used")

    def download(self, target: Path, report: Report) -> None:
        """Take the programs from Docker's static release, checked against the pinned sum."""
        download.fetch(download.docker_release(self.version), [*PROGRAMS], target, report)

    def build(self, target: Path, report: Report) -> None:
        """Build the programs."""
        for program in self.go_programs:
            gobuild.build(program, target, report)

    def check(self, directory: Path) -> None:
        """Check that the engine says the pinned version."""
        said = process.run([directory / "dockerd", "--version"], deadline=30)
        if self.version not in said:
            raise SourceFailed(f"{directory / 'dockerd'} says {said.strip()!r}; {self.version} is needed")


def cached() -> Path | None:
    """Return the directory of the pinned engine if it is in the cache; uses no network.

    None means that the lab's nodes run Debian's engine, which ``PROXMOX_SWARM_LAB_ENGINE=debian`` also selects.
    """
    return None if _wants_debian() else DockerEngine().stored()


def available(report: Report) -> Path | None:
    """Return the directory of the pinned engine if it is cached or can be downloaded, otherwise None.

    It is never compiled here: that takes longer than everything else the lab's image needs.
    """
    if _wants_debian() or cached():
        return cached()
    try:
        with store.locked(report):
            return DockerEngine().obtain(report, build=False)
    except ToolchainError:
        report("docker-engine: the lab uses Debian's engine; `proxmox-swarm prepare --build-engine` compiles Docker's")
        return None


def ensure(report: Report) -> Path:
    """Return the directory of the pinned engine, downloaded or compiled first if necessary. Raises ToolchainError."""
    engine = DockerEngine()
    if found := engine.stored():
        return found
    with store.locked(report):
        return engine.obtain(report)


def _wants_debian() -> bool:
    return os.environ.get(VARIABLE) == "debian"
