"""The Docker CLI that reads stack files: the first one on this machine that is new enough, else one of our own."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Sequence
from functools import cache
from pathlib import Path

from proxmox_swarm.toolchain import download, gobuild, process, store, versions
from proxmox_swarm.toolchain.errors import SourceFailed, ToolchainError
from proxmox_swarm.toolchain.gobuild import GoProgram
from proxmox_swarm.toolchain.store import Report
from proxmox_swarm.toolchain.tool import Tool

PROGRAM = "docker"

VARIABLE = "PROXMOX_SWARM_DOCKER_CLI"
"""Names the program to use instead of any that would be found."""

USUAL_PLACES = ("/usr/local/bin", "/usr/bin", "~/bin")
"""Where a person, the packages and Docker's rootless installer put the program; looked at after PATH."""


class DockerCli(Tool):
    """The directory that holds ``docker``. It needs no Docker engine on this machine."""

    title = "docker-cli"

    @property
    def version(self) -> str:
        """The version that is downloaded or built; an installed one may be any from ``versions.toml``'s oldest on."""
        return versions.pinned().docker_cli

    @property
    def go_programs(self) -> Sequence[GoProgram]:
        """The CLI, with the dependencies of its own release."""
        return (
            GoProgram(
                name=PROGRAM,
                module="docker-cli",
                package="github.com/docker/cli/cmd/docker",
                variables=(("github.com/docker/cli/cli/version.Version", self.version),),
                tags="osusergo,grpcnotrace",
            ),
        )

    def installed(self) -> Path:
        """Return the directory of the first CLI on PATH, then in the usual places, that is new enough.

        The error names every other one that was found and why it will not do.
        """
        reasons = []
        for candidate in candidates():
            try:
                _refuse_stand_in(candidate)
                _refuse_old(candidate)
            except SourceFailed as reason:
                reasons.append(str(reason))
            else:
                return candidate.parent
        raise SourceFailed("; ".join(reasons) or f"no `{PROGRAM}` on PATH or in {', '.join(USUAL_PLACES)}")

    def download(self, target: Path, report: Report) -> None:
        """Take the program from Docker's static release, checked against the pinned sum."""
        download.fetch(download.docker_release(self.version), [PROGRAM], target, report)

    def build(self, target: Path, report: Report) -> None:
        """Build the program."""
        for program in self.go_programs:
            gobuild.build(program, target, report)

    def check(self, directory: Path) -> None:
        """Check that the program runs and says the pinned version."""
        found = _version(directory / PROGRAM)
        if found != self.version:
            raise SourceFailed(f"{directory / PROGRAM} is {found}; {self.version} is needed")


@cache
def program() -> Path:
    """Return the Docker CLI to read stacks with; runs one ``docker --version`` as a rule, once a process.

    It is the one that PROXMOX_SWARM_DOCKER_CLI names, else an installed one, else what ``make toolchain`` got.
    Raises ToolchainError when there is none that is new enough.
    """
    oldest = versions.pinned().docker_cli_oldest
    chosen = os.environ.get(VARIABLE)
    if chosen:
        try:
            _refuse_old(Path(chosen))
        except SourceFailed as reason:
            raise ToolchainError(
                f"{VARIABLE} names no Docker CLI {oldest} or newer: {reason}. Name another one, or unset it"
            ) from None
        return Path(chosen)
    tool = DockerCli()
    try:
        return tool.installed() / PROGRAM
    except SourceFailed as reason:
        ours = tool.stored()
        if ours is None:
            raise ToolchainError(
                f"stacks are read by the Docker CLI, {oldest} or newer, and there is none: "
                f"run `make toolchain`, or install docker-cli {oldest} or newer\nFound: {reason}"
            ) from None
        return ours / PROGRAM


def candidates() -> Iterator[Path]:
    """Yield every ``docker`` of this machine that can be run, each file once, in the order a shell would find them.

    Those of our own store are no installation, nor are links to them.
    """
    seen = {store.root().resolve()}
    for place in (*os.get_exec_path(), *USUAL_PLACES):
        path = Path(place).expanduser().absolute() / PROGRAM
        file = path.resolve()
        if seen.isdisjoint((file, *file.parents)) and path.is_file() and os.access(path, os.X_OK):
            seen.add(file)
            yield path


def _refuse_stand_in(path: Path) -> None:
    # What only starts a Docker CLI says a version as the real one does, but may run it on another machine, in a container
    # or in a sandbox, where our files are not.
    if path.resolve().name == "snap":
        raise SourceFailed(f"{path} is a snap, which reads no files outside of the home directory")
    try:
        with path.open("rb") as file:
            script = file.read(2) == b"#!"
    except OSError as error:
        raise SourceFailed(f"{path} cannot be read: {error.strerror}") from error
    if script:
        raise SourceFailed(f"{path} is a script, not the Docker CLI itself")


def _refuse_old(path: Path) -> None:
    found, oldest = _version(path), versions.pinned().docker_cli_oldest
    if versions.parse(found) < versions.parse(oldest):
        raise SourceFailed(f"{path} is {found}, but {oldest} or newer is needed")


def _version(path: Path) -> str:
    """Return what ``docker --version`` says: ``29.1.3`` for ``Docker version 29.1.3, build f52814d``."""
    said = process.run([path, "--version"], deadline=30).strip()
    match = re.match(r"Docker version v?(\d+(?:\.\d+)+)", said)
    if match is None:
        raise SourceFailed(f"{path} is not the Docker CLI: `--version` said {said!r}")
    return match[1]
