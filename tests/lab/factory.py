"""Create the cluster of a test module."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path
from typing import Any

import pytest

from tests.lab.project import Project
from tests.lab.support import ALL_NODES


class ClusterFactory:
    """Creates projects in one lab, each in a new temporary folder."""

    def __init__(self, lab: Path, folders: pytest.TempPathFactory) -> None:
        self._lab = lab
        self._folders = folders

    def project(self, *args: Any, cls: type[Project] = Project) -> Project:
        """Return a project whose nodes are not created yet. ``args`` go to ``cls``: for `Project`, the node names."""
        return cls(self._lab, self._folders.mktemp("declared") / "project", *args)

    def up(self, names: Iterable[str] = ALL_NODES, **settings: Any) -> Project:
        """Declare these nodes and settings in a new project, and run `make up`."""
        project = self.project(names)
        project.declare(**settings)
        project.make("up")
        return project
