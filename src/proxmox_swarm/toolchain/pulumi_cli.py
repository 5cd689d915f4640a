"""The Pulumi CLI with its Python language host and the host's two scripts."""

from __future__ import annotations

import os
import shutil
import tempfile
from collections.abc import Sequence
from pathlib import Path

from proxmox_swarm.toolchain import download, gobuild, process, store, versions
from proxmox_swarm.toolchain.errors import SourceFailed
from proxmox_swarm.toolchain.gobuild import GoProgram
from proxmox_swarm.toolchain.store import Report
from proxmox_swarm.toolchain.tool import Tool

SDK_MODULE = "github.com/pulumi/pulumi/sdk/v3"
SCRIPTS = {
    "pulumi-language-python-exec": "python/cmd/pulumi-language-python-exec",
    "pulumi-resource-pulumi-python": "python/dist/pulumi-resource-pulumi-python",
}
"""The scripts to install next to the executables, each with its path in the SDK module."""

_HOST = "pulumi-language-python"
PROGRAMS = ("pulumi", _HOST, *SCRIPTS)

_TAGS = "osusergo,grpcnotrace"
_VERSION_VARIABLE = f"{SDK_MODULE}/go/common/version.Version"


class PulumiCli(Tool):
    """The Pulumi CLI as a tool. Its directory goes first on PATH."""

    title = "pulumi"
    built = "-2"

    @property
    def version(self) -> str:
        """The pinned version of the CLI."""
        return versions.pinned().pulumi

    @property
    def go_programs(self) -> Sequence[GoProgram]:
        """The CLI and the language host. They use separate modules, because no single SDK version builds both."""
        pins = versions.pinned()
        return (
            GoProgram(
                name="pulumi",
                module="pulumi",
                package="github.com/pulumi/pulumi/pkg/v3/cmd/pulumi",
                variables=((_VERSION_VARIABLE, f"v{pins.pulumi}"),),
                tags=_TAGS,
            ),
            GoProgram(
                name=_HOST,
                module="language-python",
                package=f"{SDK_MODULE}/python/cmd/pulumi-language-python",
                variables=((_VERSION_VARIABLE, f"v{pins.language_python}"),),
                tags=_TAGS,
            ),
        )

    def installed(self) -> Path:
        """Return the directory of an installed CLI (PATH or ~/.pulumi/bin) with the pinned or a newer minor version.

        In CI only the pinned version is accepted, because the Pulumi in a runner's image changes from week to week.
        """
        # Skip the toolchain cache, which a parent proxmox-swarm process may have put on PATH.
        directories = [p for p in os.get_exec_path() if p and not Path(p).is_relative_to(store.root())]
        found = shutil.which("pulumi", path=os.pathsep.join([*directories, str(Path("~/.pulumi/bin").expanduser())]))
        if found is None:
            raise SourceFailed("no `pulumi` on PATH or in ~/.pulumi/bin")
        directory = Path(found).parent
        self.check(directory, newer=os.environ.get("CI", "").lower() in ("", "0", "false"))
        return directory

    def download(self, target: Path, report: Report) -> None:
        """Download the release from get.pulumi.com and verify the checksum published on GitHub."""
        version = self.version
        machine = download.machine({"x86_64": "x64", "aarch64": "arm64"})
        release = download.Release(
            archive=f"https://get.pulumi.com/releases/sdk/pulumi-v{version}-{download.system()}-{machine}.tar.gz",
            checksums=f"https://github.com/pulumi/pulumi/releases/download/v{version}/pulumi-{version}-checksums.txt",
        )
        download.fetch(release, PROGRAMS, target, report)

    def build(self, target: Path, report: Report) -> None:
        """Build the two programs, and add the host's launcher and the scripts from the SDK module of the CLI's version."""
        for program in self.go_programs:
            gobuild.build(program, target, report)
        sdk = gobuild.module_directory(self.go_programs[0], SDK_MODULE)
        (target / _HOST).rename(target / f"{_HOST}-bin")
        scripts = {name: sdk / path for name, path in SCRIPTS.items()} | {_HOST: versions.FOLDER / "language_host.sh"}
        for name, script in scripts.items():
            shutil.copyfile(script, target / name)
            (target / name).chmod(0o755)

    def check(self, directory: Path, *, newer: bool = False) -> None:
        """Check that all programs exist and that the CLI has the pinned version. ``newer`` allows a newer minor one."""
        missing = [name for name in PROGRAMS if not os.access(directory / name, os.X_OK)]
        if missing:
            raise SourceFailed(f"{directory} has no {', '.join(missing)}")
        with tempfile.TemporaryDirectory() as home:  # even `pulumi version` writes into its home
            output = process.run(
                [directory / "pulumi", "version"],
                deadline=60,
                env={"PULUMI_HOME": home, "PULUMI_SKIP_UPDATE_CHECK": "true"},
            ).strip()
        try:
            found, required = versions.parse(output), versions.parse(self.version)
        except ValueError as error:
            raise SourceFailed(f"`{directory / 'pulumi'} version` printed {output!r}") from error
        if found != required and not (newer and found[0] == required[0] and found > required):
            or_newer = f" or a newer {required[0]}.x" if newer else ""
            raise SourceFailed(f"{directory / 'pulumi'} is {output}; v{self.version}{or_newer} is needed")
