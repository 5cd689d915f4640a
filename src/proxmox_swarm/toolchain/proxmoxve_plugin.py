"""The Pulumi resource plugin for Proxmox VE."""

from __future__ import annotations

import os
from collections.abc import Sequence
from pathlib import Path

from proxmox_swarm.toolchain import download, gobuild, process, store, versions
from proxmox_swarm.toolchain.errors import SourceFailed
from proxmox_swarm.toolchain.gobuild import GoProgram
from proxmox_swarm.toolchain.store import Report
from proxmox_swarm.toolchain.tool import Tool

PROGRAM = "pulumi-resource-proxmoxve"
_RELEASES = "https://github.com/muhlba91/pulumi-proxmoxve/releases/download"


def pulumi_home() -> Path:
    """Return Pulumi's home directory: ``PULUMI_HOME``, or ``~/.pulumi``."""
    return Path(os.environ.get("PULUMI_HOME") or "~/.pulumi").expanduser()


class ProxmoxvePlugin(Tool):
    """The plugin as a tool. Its directory has the layout of Pulumi's ``plugins`` directory."""

    title = "resource-proxmoxve"

    @property
    def version(self) -> str:
        """The version of the plugin that the program asks for, whichever version its Python SDK has."""
        return versions.pinned().proxmoxve

    @property
    def program(self) -> Path:
        """The path of the executable, relative to the ``plugins`` directory."""
        return Path(f"resource-proxmoxve-v{self.version}") / PROGRAM

    @property
    def go_programs(self) -> Sequence[GoProgram]:
        """A small main package around the official plugin's dependencies. Its own module is not fetchable by version."""
        return (GoProgram(name=PROGRAM, module="proxmoxve", package=".", variables=(("main.Version", self.version),)),)

    def installed(self) -> Path:
        """Return the ``plugins`` directory in Pulumi's home if it contains exactly this version. Raises SourceFailed."""
        plugins = pulumi_home() / "plugins"
        program = plugins / self.program
        if not os.access(program, os.X_OK):
            raise SourceFailed(f"{program} is missing or not executable")
        if program.parent.with_name(f"{program.parent.name}.partial").exists():
            raise SourceFailed(f"{program.parent} is an unfinished download by Pulumi")
        # A link from `link_plugins` is not an installation: it may point to a build from an older checkout.
        if program.resolve().is_relative_to(store.root().resolve()):
            raise SourceFailed(f"{program} is only a link into {store.root()}")
        return plugins

    def download(self, target: Path, report: Report) -> None:
        """Download the plugin from its GitHub release and verify the published checksum."""
        version = self.version
        machine = download.machine({"x86_64": "amd64", "aarch64": "arm64"})
        release = download.Release(
            archive=f"{_RELEASES}/v{version}/{PROGRAM}-v{version}-{download.system()}-{machine}.tar.gz",
            checksums=f"{_RELEASES}/v{version}/pulumi-proxmoxve_{version}_checksums.txt",
        )
        download.fetch(release, [PROGRAM], self._program_directory(target), report)

    def build(self, target: Path, report: Report) -> None:
        """Build the plugin from Go modules."""
        for program in self.go_programs:
            gobuild.build(program, self._program_directory(target), report)

    def check(self, directory: Path) -> None:
        """Check that the plugin runs and reports the pinned version."""
        output = process.run([directory / self.program, "-version"], deadline=60).strip()
        if output.removeprefix("v") != self.version:
            raise SourceFailed(f"{directory / self.program} reports version {output!r}; {self.version} is needed")

    def _program_directory(self, target: Path) -> Path:
        directory = (target / self.program).parent
        directory.mkdir(exist_ok=True)
        return directory
