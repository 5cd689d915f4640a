"""The inputs from which a Docker stack is read."""

from __future__ import annotations

import os
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from proxmox_swarm.settings.schema import ReadAs

#: The files that Docker Compose looks for, in its order (compose-go cli/options.go).
FILE_NAMES = ("compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml")
OVERRIDE_NAMES = (
    *("compose.override.yml", "compose.override.yaml"),
    *("docker-compose.override.yml", "docker-compose.override.yaml"),
)


@dataclass(frozen=True)
class Sources:
    """The Compose files of a Docker stack, by absolute path, and the settings that affect their meaning."""

    files: Sequence[Path]
    env: Mapping[str, str] = field(default_factory=dict, repr=False)
    profiles: Collection[str] = ()
    #: Whose rules apply where Docker's two tools differ. None is "stack", with a warning for each difference.
    read_as: ReadAs | None = None
    #: The relative folders that are data on a node, even if the project has files in them.
    data_folders: Collection[str] = ()

    @property
    def base(self) -> Path:
        """The folder at which relative paths start."""
        return self.files[0].parent

    @property
    def as_compose(self) -> bool:
        """Whether the rules of Docker Compose apply."""
        return self.read_as == "compose"


def default_files(folder: Path) -> list[Path]:
    """Return the files that Docker Compose reads in a folder: none, a Compose file, or that and its override file."""
    main, overrides = (
        [folder / name for name in names if os.path.exists(folder / name)]  # noqa: PTH110 - never raises
        for names in (FILE_NAMES, OVERRIDE_NAMES)
    )
    return [main[0], *overrides[:1]] if main else []
