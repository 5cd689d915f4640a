"""The base class of tools, and the order in which a tool's sources are tried."""

from __future__ import annotations

import hashlib
import platform
from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import ClassVar

from proxmox_swarm.toolchain import store
from proxmox_swarm.toolchain.errors import SourceFailed, all_sources_failed
from proxmox_swarm.toolchain.gobuild import GoProgram
from proxmox_swarm.toolchain.store import Report

INSTALLED = "installed already"
OFFICIAL = "-official"
"""The suffix of a downloaded cache entry, so that a build made during an outage can be replaced later."""


class Tool(ABC):
    """A tool: a directory of programs that is already installed, downloaded from a release, or built."""

    title: ClassVar[str]
    #: The suffix of a built cache entry. Change it when ``build`` writes other files from the same Go programs.
    built: ClassVar[str] = ""

    @property
    @abstractmethod
    def version(self) -> str:
        """The pinned version."""

    @property
    @abstractmethod
    def go_programs(self) -> Sequence[GoProgram]:
        """The programs that ``build`` builds."""

    @abstractmethod
    def installed(self) -> Path:
        """Return the directory of an existing installation. Raises SourceFailed if it is missing or unsuitable."""

    @abstractmethod
    def download(self, target: Path, report: Report) -> None:
        """Download the official release's programs into ``target``. Raises SourceFailed."""

    @abstractmethod
    def build(self, target: Path, report: Report) -> None:
        """Build the programs from Go modules into ``target``. Raises SourceFailed."""

    @abstractmethod
    def check(self, directory: Path) -> None:
        """Run the tool in ``directory`` and check its version. Raises SourceFailed."""

    def entry_name(self) -> str:
        """Return the name of the tool's cache entry, which is derived from its version and build inputs."""
        digest = hashlib.sha256(f"{self.version} {platform.machine()}".encode())
        for program in self.go_programs:
            digest.update(repr((program, program.build_flags())).encode())
            for file in sorted(program.folder.iterdir()):
                digest.update(f"\0{file.name}\0".encode() + file.read_bytes())
        return f"{self.title}-{self.version}-{digest.hexdigest()[:16]}"

    def stored(self, *, official: bool = False) -> Path | None:
        """Return the tool's cache entry, or None. Prefers the official release; ``official`` excludes local builds."""
        name = self.entry_name()
        return store.entry(name + OFFICIAL) or (None if official else store.entry(name + self.built))

    def locate(self) -> Path | None:
        """Return the tool's installed or cached directory, or None. Never downloads or builds."""
        try:
            return self.installed()
        except SourceFailed:
            return self.stored()

    def obtain(self, report: Report, *, build: bool = True, official: bool = False) -> Path:
        """Return the tool's directory, downloading it into the cache or, with ``build``, compiling it if necessary.

        Lock the cache first. With ``official``, local builds are not used, even cached ones. Raises ToolchainError,
        which lists every source that was tried, if all fail.
        """
        failures: list[tuple[str, str]] = []
        try:
            return self.installed()
        except SourceFailed as reason:
            failures.append((INSTALLED, str(reason)))
        cached = self.stored(official=official)
        if cached:  # another run added the entry while this run waited for the lock
            return cached
        sources: list[tuple[str, str, Callable[[Path, Report], None]]] = [
            ("official download", OFFICIAL, self.download)
        ]
        if build and not official:
            sources.append(("build from Go modules", self.built, self.build))
        for source, suffix, install in sources:
            report(f"{self.title} {self.version}: {source}")
            try:
                return self.add(suffix, install, report)
            except SourceFailed as reason:
                failures.append((source, str(reason)))
                report(f"{self.title} {self.version}: {source} failed: {str(reason).splitlines()[0]}")
        raise all_sources_failed(
            f"{self.title} {self.version}",
            failures,
            "Allow this machine to reach get.pulumi.com, github.com and download.docker.com, "
            "or provide Go and a Go module proxy (GOPROXY), "
            "or install the tool manually.",
        )

    def add(self, suffix: str, install: Callable[[Path, Report], None], report: Report) -> Path:
        """Create and check a cache entry from one source. Lock the cache first. Raises SourceFailed."""

        def fill(target: Path) -> None:
            install(target, report)
            self.check(target)

        return store.add(self.entry_name() + suffix, fill)
