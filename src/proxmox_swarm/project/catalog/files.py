"""Copy shipped Docker stacks into a project. Existing files are never overwritten."""

from __future__ import annotations

import hashlib
import json
import os
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path

from proxmox_swarm.common import atomic, manual, shipped
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.project.catalog import needs

COMPOSE = "compose.yaml"
#: The digest of the shipped version that each copied file comes from.
ORIGINS = "stacks/.shipped.json"


def of_stack(name: str, others: Sequence[str]) -> list[Path]:
    """Return a shipped stack's files, relative to ``stacks/``. The Compose file is last, as it marks a complete copy."""
    top = shipped.folder("stacks")
    own = sorted(path.relative_to(top) for path in (top / name).rglob("*") if path.is_file())
    own = [path for path in own if "__pycache__" not in path.parts and path.name not in (COMPOSE, needs.FILE)]
    return [*map(Path, others), *own, Path(name, COMPOSE)]


def content(file: Path) -> bytes:
    """Return the content of a shipped file for a project, with manual paths replaced by ``docs`` commands."""
    return manual.with_references((shipped.folder("stacks") / file).read_text("utf-8")).encode()


def digest(data: bytes) -> str:
    """Return the name of a file's version."""
    return hashlib.sha256(data).hexdigest()[:12]


def origins(project: Path) -> dict[str, str]:
    """Return the recorded version of each copied file. Earlier releases recorded none."""
    with suppress(OSError, ValueError, TypeError):
        return dict(json.loads((project / ORIGINS).read_bytes()))
    return {}


def record(project: Path, files: Sequence[Path], *, known: bool = True) -> None:
    """Record that these files come from this release, or that their version is no longer ``known``."""
    before, owner = origins(project), project.stat()
    if (after := before | {str(file): digest(content(file)) if known else "" for file in files}) != before:
        with suppress(OSError):  # An upgrade then finds the closest version.
            atomic.write(project / ORIGINS, json.dumps(after, indent=2, sort_keys=True) + "\n", mode=0o644)
            os.lchown(project / ORIGINS, owner.st_uid, owner.st_gid)


@contextmanager
def copied(project: Path, files: Sequence[Path]) -> Iterator[None]:
    """Create files below the project's ``stacks/``, and remove them if the block fails. Raises CommandError."""
    owner = project.stat()
    created: list[Path] = []
    try:
        for file in files:
            target = project / "stacks" / file
            try:
                for folder in reversed([parent for parent in target.parents if not parent.exists()]):
                    folder.mkdir()
                    created.append(folder)
                with target.open("xb") as stream:
                    created.append(target)
                    stream.write(content(file))
            except OSError as error:
                raise CommandError(f"stacks/{file} cannot be written: {error.strerror}") from None
        if os.geteuid() == 0:  # the lab's commands run with sudo, and the user edits these files
            for path in created:
                with suppress(PermissionError):
                    os.lchown(path, owner.st_uid, owner.st_gid)
        yield
        record(project, files)
    except BaseException:
        for path in reversed(created):
            with suppress(OSError):
                (path.rmdir if path.is_dir() else path.unlink)()
        raise
