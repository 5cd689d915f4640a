"""Backup files: a tar archive of a readable manifest and the packed swarm folder. They contain private keys."""

from __future__ import annotations

import hashlib
import io
import json
import os
import tarfile
from collections.abc import Mapping
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

from proxmox_swarm.swarm.engine.errors import BackupUnusable

FORMAT = 1
MANIFEST = "manifest.json"
CONTENT = "swarm.tar.gz"


@dataclass(frozen=True)
class Manifest:
    """Describes a backup. ``taken`` is in UTC; ``contents`` counts the swarm's objects, and is empty without a quorum.

    ``node_id`` is the node's id in the swarm: state and certificate in the backup are valid for that node only.
    ``autolock``: the keys in it are encrypted, so restoring it takes the unlock key of that time.
    """

    cluster_id: str
    node: str
    address: str
    node_id: str
    engine: str
    taken: str
    commit: int
    autolock: bool
    contents: Mapping[str, int]
    sha256: str


def write_backup(file: Path, manifest: Manifest, content: bytes) -> Path:
    """Write the file atomically, readable by its owner only. Returns its path. Raises OSError.

    An existing file is kept, because it may be all that is left of a swarm: the new one is then FILE.2, FILE.3, …
    """
    file.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    partial = file.with_name(f".{file.name}.new")
    partial.unlink(missing_ok=True)
    handle = os.open(partial, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
    try:
        with os.fdopen(handle, "wb") as target:
            with tarfile.open(fileobj=target, mode="w") as archive:
                described = {"format": FORMAT, **asdict(manifest)}
                _add(archive, MANIFEST, json.dumps(described, indent=2).encode() + b"\n")
                _add(archive, CONTENT, content)
            target.flush()
            os.fsync(target.fileno())
        name = _reserved(file)
        partial.replace(name)
        return name
    finally:
        partial.unlink(missing_ok=True)


def _reserved(file: Path) -> Path:
    """Create an empty file of this name, or with the first free number, so that no other process takes the name."""
    name, number = file, 1
    while True:
        try:
            os.close(os.open(name, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600))
        except FileExistsError:
            number += 1
            name = file.with_name(f"{file.name}.{number}")
        else:
            return name


def read_backup(file: Path) -> tuple[Manifest, bytes]:
    """The manifest and the packed swarm folder. Raises BackupUnusable if the file is not a backup, or damaged."""
    try:
        with tarfile.open(file, mode="r:") as archive:
            described = json.loads(_read(archive, MANIFEST))
            content = _read(archive, CONTENT)
        found = described.pop("format")
        if found != FORMAT:
            raise _unusable(file, f"its format is {found}, and this version reads format {FORMAT}")
        manifest = Manifest(**described)
    except (OSError, tarfile.TarError, KeyError, ValueError, TypeError, AttributeError) as error:
        raise _unusable(file, f"it cannot be read: {error}") from error
    if hashlib.sha256(content).hexdigest() != manifest.sha256:
        raise _unusable(file, "it is damaged: its content does not match the sha256 in its manifest")
    return manifest, content


def _unusable(file: Path, reason: str) -> BackupUnusable:
    return BackupUnusable(f"reading the backup {file}", cause=reason, hint="Use another backup. Nothing was changed.")


def _add(archive: tarfile.TarFile, name: str, content: bytes) -> None:
    member = tarfile.TarInfo(name)
    member.size, member.mode = len(content), 0o600
    archive.addfile(member, io.BytesIO(content))


def _read(archive: tarfile.TarFile, name: str) -> Any:
    member = archive.extractfile(name)
    if member is None:
        raise KeyError(name)
    return member.read()
