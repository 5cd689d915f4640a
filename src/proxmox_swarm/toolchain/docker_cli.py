"""The Docker CLI that parses Compose files: the first installed one that is new enough, else a cached copy."""

from __future__ import annotations

import os
import re
import sys
from collections.abc import Iterator, Sequence
from functools import cache, partial
from pathlib import Path

from proxmox_swarm.common import hints
from proxmox_swarm.toolchain import download, gobuild, process, store, versions
from proxmox_swarm.toolchain.errors import SourceFailed, ToolchainError
from proxmox_swarm.toolchain.gobuild import GoProgram
from proxmox_swarm.toolchain.store import Report
from proxmox_swarm.toolchain.tool import OFFICIAL, Tool

PROGRAM = "docker"

VARIABLE = "PROXMOX_SWARM_DOCKER_CLI"
"""The environment variable that selects a Docker CLI and disables the search."""

USUAL_PLACES = ("/usr/local/bin", "/usr/bin", "~/bin")
"""The directories of manual, packaged and rootless installations. They are searched after PATH."""


class DockerCli(Tool):
    """The Docker CLI as a tool. It does not require a Docker Engine on this machine."""

    title = "docker-cli"

    @property
    def version(self) -> str:
        """The version to download or build. An installed CLI only has to meet ``oldest`` in ``versions.toml``."""
        return versions.pinned().docker_cli

    @property
    def go_programs(self) -> Sequence[GoProgram]:
        """The CLI's Go program, with the dependencies of its own release."""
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
        """Return the directory of the first CLI that is new enough, searching PATH and then ``USUAL_PLACES``.

        Raises SourceFailed, which lists every CLI that was found and why it was rejected.
        """
        reasons = []
        for candidate in candidates():
            try:
                _refuse_wrapper(candidate)
                _refuse_old(candidate)
            except SourceFailed as reason:
                reasons.append(str(reason))
            else:
                return candidate.parent
        raise SourceFailed("; ".join(reasons) or f"no `{PROGRAM}` on PATH or in {', '.join(USUAL_PLACES)}")

    def download(self, target: Path, report: Report) -> None:
        """Download the CLI from Docker's static release and verify the pinned checksum."""
        download.fetch(download.docker_release(self.version), [PROGRAM], target, report)

    def build(self, target: Path, report: Report) -> None:
        """Build the CLI from Go modules."""
        for program in self.go_programs:
            gobuild.build(program, target, report)

    def check(self, directory: Path) -> None:
        """Check that the CLI runs and reports the pinned version."""
        found = _version(directory / PROGRAM)
        if found != self.version:
            raise SourceFailed(f"{directory / PROGRAM} is version {found}; {self.version} is needed")


@cache
def program() -> Path:
    """Return the Docker CLI for parsing Compose files. The result is cached, so the version check runs once.

    Uses PROXMOX_SWARM_DOCKER_CLI, else an installed CLI, else the cached copy, which is downloaded if it is missing.
    Raises ToolchainError if no CLI is new enough.
    """
    oldest = versions.pinned().docker_cli_oldest
    chosen = os.environ.get(VARIABLE)
    if chosen:
        try:
            _refuse_old(Path(chosen))
        except SourceFailed as reason:
            raise ToolchainError(
                f"{VARIABLE} does not point to Docker CLI {oldest} or newer: {reason}. Correct the variable, or unset it"
            ) from None
        return Path(chosen)
    tool = DockerCli()
    try:
        return tool.installed() / PROGRAM
    except SourceFailed as reason:
        try:
            return (tool.stored() or _download(tool)) / PROGRAM
        except (SourceFailed, OSError) as failure:
            module = f"{sys.executable} -m proxmox_swarm.toolchain --no-plugin"
            install = "make toolchain" if hints.in_clone() else module
            raise ToolchainError(
                f"reading Compose files requires Docker CLI {oldest} or newer, and none was found: "
                f"run `{install}`, or install docker-cli {oldest} or newer\nFound: {reason}\nDownload: {failure}"
            ) from None


def _download(tool: DockerCli) -> Path:
    """Download the CLI into the cache, for a plain ``pulumi`` run. A build would stall that run for minutes."""
    report = partial(print, file=sys.stderr)
    with store.locked(report):
        return tool.stored() or tool.add(OFFICIAL, tool.download, report)


def candidates() -> Iterator[Path]:
    """Yield every ``docker`` executable on this machine once, in the order in which a shell would find them.

    Files in the toolchain cache, and links to them, are skipped.
    """
    seen = {store.root().resolve()}
    for directory in (*os.get_exec_path(), *USUAL_PLACES):
        path = Path(directory).expanduser().absolute() / PROGRAM
        file = path.resolve()
        if seen.isdisjoint((file, *file.parents)) and path.is_file() and os.access(path, os.X_OK):
            seen.add(file)
            yield path


def _refuse_wrapper(path: Path) -> None:
    # A wrapper reports a version like the real CLI, but may run it on another machine, in a container or in a sandbox,
    # where it cannot read the project's files.
    if path.resolve().name == "snap":
        raise SourceFailed(f"{path} is a snap, which cannot read files outside the home directory")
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
    """Return the version from ``docker --version``: ``29.1.3`` for ``Docker version 29.1.3, build f52814d``."""
    output = process.run([path, "--version"], deadline=30).strip()
    match = re.match(r"Docker version v?(\d+(?:\.\d+)+)", output)
    if match is None:
        raise SourceFailed(f"{path} is not the Docker CLI: `--version` printed {output!r}")
    return match[1]
