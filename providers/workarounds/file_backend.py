"""The Pulumi CLI cannot list a stack's locks, and is slow to export a state. This module locates both in a file backend.

``backend`` is the folder of a ``file://`` URL (pkg/backend/diy, 3.259).
"""

from __future__ import annotations

from pathlib import Path

#: The version of the checkpoint format that can be read without the CLI.
CHECKPOINT_VERSION = 3


def checkpoint(backend: Path, project: str, stack: str) -> Path:
    """Return the file that contains a stack's state."""
    return backend / ".pulumi" / "stacks" / project / f"{stack}.json"


def has_stack(backend: Path, project: str, stack: str) -> bool:
    """Return whether a stack has a state, which may be compressed."""
    file = checkpoint(backend, project, stack)
    return any(file.with_name(file.name + ending).exists() for ending in ("", ".gz", ".zst"))


def locks(backend: Path, project: str, stack: str) -> Path:
    """Return the folder that contains one file for each lock on a stack."""
    return backend / ".pulumi" / "locks" / "organization" / project / stack
