"""What a workflow is generated from: the options of `init-ci` and the layout of the project."""

from __future__ import annotations

import re
from dataclasses import dataclass
from enum import StrEnum
from pathlib import Path


class Forge(StrEnum):
    """The service that runs the jobs."""

    GITHUB = "github"
    FORGEJO = "forgejo"
    GITEA = "gitea"
    GITLAB = "gitlab"


class Deploy(StrEnum):
    """What starts `up`."""

    MANUAL = "manual"
    MERGE = "merge"


@dataclass(frozen=True)
class Layout:
    """Where a project is in its repository, and how it is installed."""

    repository: Path
    #: relative to the repository
    folder: Path
    #: A clone is installed by its Makefile, a project made by `new` from requirements.txt.
    clone: bool

    @classmethod
    def of(cls, project: Path) -> Layout:
        """The layout of the project in this folder."""
        repository = next((folder for folder in (project, *project.parents) if (folder / ".git").exists()), project)
        makefile = project / "Makefile"
        clone = makefile.is_file() and bool(re.search(r"^toolchain:", makefile.read_text(), re.MULTILINE))
        return cls(repository, project.relative_to(repository), clone)

    @property
    def versions(self) -> str:
        """The file that decides the versions of the tools: the key of their cache."""
        return str(self.folder / ("toolchain/versions.toml" if self.clone else "requirements.txt"))

    @property
    def nested(self) -> bool:
        """Whether the project is below the top of its repository."""
        return self.folder != Path()


@dataclass(frozen=True)
class Spec:
    """One workflow."""

    forge: Forge
    layout: Layout
    stacks: tuple[str, ...]
    #: the label of the runner for `drift` and `up`; without one there are no such jobs
    runner: str | None
    #: the label of the runner for `plan`; None for the forge's usual one
    plan_runner: str | None
    deploy: Deploy
    #: False if all stacks have only existing hosts
    has_vms: bool = True
