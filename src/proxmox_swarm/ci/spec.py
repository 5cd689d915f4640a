"""The inputs of workflow generation: the options of `init-ci` and the layout of the project."""

from __future__ import annotations

import re
from dataclasses import dataclass
from enum import StrEnum
from pathlib import Path


class Forge(StrEnum):
    """The Git hosting service that runs the jobs."""

    GITHUB = "github"
    FORGEJO = "forgejo"
    GITEA = "gitea"
    GITLAB = "gitlab"


class Deploy(StrEnum):
    """The event that starts the `up` job."""

    MANUAL = "manual"
    MERGE = "merge"


@dataclass(frozen=True)
class Layout:
    """A project's location in its repository, and its installation method."""

    repository: Path
    #: the project's directory, relative to the repository
    folder: Path
    #: Whether this is a clone of proxmox-swarm, installed by its Makefile. A project from `new` uses requirements.txt.
    clone: bool

    @classmethod
    def of(cls, project: Path) -> Layout:
        """Return the layout of the project in this directory."""
        repository = next((folder for folder in (project, *project.parents) if (folder / ".git").exists()), project)
        makefile = project / "Makefile"
        clone = makefile.is_file() and bool(re.search(r"^toolchain:", makefile.read_text(), re.MULTILINE))
        return cls(repository, project.relative_to(repository), clone)

    @property
    def versions(self) -> str:
        """The path of the file that pins the tool versions. The cache key is computed from this file."""
        return str(self.folder / ("src/proxmox_swarm/toolchain/versions.toml" if self.clone else "requirements.txt"))

    @property
    def installed(self) -> list[Path]:
        """The files and folders from which a job installs proxmox-swarm and the project's other packages."""
        names = ("src", "components", "providers", "requirements") if self.clone else ("requirements.txt",)
        return [self.repository / self.folder / name for name in names]

    @property
    def nested(self) -> bool:
        """Whether the project is in a subdirectory of its repository."""
        return self.folder != Path()


@dataclass(frozen=True)
class Spec:
    """The specification of one CI workflow."""

    forge: Forge
    layout: Layout
    stacks: tuple[str, ...]
    #: the label of the runner for `drift` and `up`; None omits these jobs
    runner: str | None
    #: the label of the runner for `plan`; None selects the forge's default runner
    plan_runner: str | None
    deploy: Deploy
    #: False if all stacks have only existing hosts
    has_vms: bool = True
    #: the default branch, if the workflow must name it to deploy after a merge
    branch: str | None = None
