"""Read and write backup files. A backup is a tar archive with a plain-text manifest and the content.

Format 1 contains the archive of the swarm directory, unencrypted. Format 2 contains a compressed tar archive of that
directory and further files, encrypted with AES-256-GCM and a key from scrypt. The encryption also authenticates the
manifest.
"""

from __future__ import annotations

import hashlib
import io
import json
import os
import tarfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Any

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.kdf.scrypt import Scrypt

from proxmox_swarm.common import atomic
from proxmox_swarm.swarm.engine.errors import BackupUnusable

CLEAR, ENCRYPTED = 1, 2
MANIFEST = "manifest.json"
CONTENT = "swarm.tar.gz"
#: The archive member that contains the salt, the nonce and the ciphertext, in that order.
SEALED = "content.enc"
SALT_SIZE, NONCE_SIZE = 16, 12
#: Part of format 2. Changing the cost requires a new format.
SCRYPT_COST = 1 << 17


@dataclass(frozen=True)
class Manifest:
    """The description of a backup.

    ``taken`` is in UTC. ``contents`` counts the swarm's objects, and is empty if there was no quorum. ``node_id`` is the
    swarm node id; the Raft state and certificate are valid only for that node. With ``autolock``, a restore requires
    the unlock key from the time of the backup. ``stack`` is empty in format 1. ``rotated`` means that the retention
    policy may delete the file.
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
    stack: str = ""
    rotated: bool = False


@dataclass(frozen=True)
class SavedFile:
    """A file's content, or the target of a symbolic ``link``."""

    data: bytes = field(default=b"", repr=False)
    mode: int = 0o600
    link: str = ""


@dataclass(frozen=True)
class Contents:
    """The contents of a backup: the archive of the swarm directory and, in format 2, further ``files`` by name."""

    manifest: Manifest
    swarm: bytes = field(repr=False)
    files: Mapping[str, SavedFile] = field(default_factory=dict)


def write_backup(file: Path, contents: Contents, passphrase: str | None) -> Path:
    """Write the backup atomically with mode 0600, verify it, and return its path.

    Without a passphrase, only the swarm directory is written, in format 1. An existing file is never overwritten, as it
    may be the last copy of a swarm; the new file becomes FILE.2, FILE.3 and so on. Raises OSError, BackupUnusable.
    """
    fields = asdict(contents.manifest)
    if passphrase is None:
        del fields["stack"], fields["rotated"]
    manifest = json.dumps({"format": CLEAR if passphrase is None else ENCRYPTED, **fields}, indent=2).encode() + b"\n"
    body = {CONTENT: contents.swarm} if passphrase is None else {SEALED: _encrypt(contents, manifest, passphrase)}
    file.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    partial = file.with_name(f".{file.name}.new")
    partial.unlink(missing_ok=True)
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w") as archive:
        for name, data in {MANIFEST: manifest, **body}.items():
            _add(archive, name, SavedFile(data))
    with atomic.draft(partial, packed.getvalue()):
        read_backup(partial, passphrase)
        written = _reserve(file)
        atomic.publish(partial, written)
    return written


def _reserve(file: Path) -> Path:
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


def read_manifest(file: Path) -> tuple[Manifest, bool]:
    """Return a backup's manifest, and whether its content is encrypted. Raises BackupUnusable."""
    with _open_archive(file) as archive:
        return _parse(file, _read(archive, MANIFEST))


def is_backup(file: Path) -> bool:
    """Return whether a file is a backup, judging by its content."""
    try:
        read_manifest(file)
    except BackupUnusable:
        return False
    return True


def read_backup(file: Path, passphrase: str | None = None) -> Contents:
    """Read a backup of any format. Raises BackupUnusable for an invalid or damaged file, or a wrong passphrase."""
    with _open_archive(file) as archive:
        manifest_json = _read(archive, MANIFEST)
        manifest, encrypted = _parse(file, manifest_json)
        if encrypted:
            files = _decrypt(file, _read(archive, SEALED), manifest_json, passphrase or "")
            content = files.pop(CONTENT).data
        else:
            files, content = {}, _read(archive, CONTENT)
    if hashlib.sha256(content).hexdigest() != manifest.sha256:
        raise _unusable(file, "the file is damaged: its content does not match the sha256 in its manifest")
    return Contents(manifest, content, files)


@contextmanager
def _open_archive(file: Path) -> Iterator[tarfile.TarFile]:
    try:
        with tarfile.open(file, mode="r:") as archive:
            yield archive
    except (OSError, tarfile.TarError, KeyError, ValueError, TypeError, AttributeError) as error:
        raise _unusable(file, f"the file cannot be read: {error}") from error


def _parse(file: Path, text: bytes) -> tuple[Manifest, bool]:
    fields = json.loads(text)
    version = fields.pop("format")
    if version not in (CLEAR, ENCRYPTED):
        raise _unusable(file, f"the file has format {version}, but this release reads formats {CLEAR} and {ENCRYPTED}")
    return Manifest(**fields), version == ENCRYPTED


def _cipher(passphrase: str, salt: bytes) -> AESGCM:
    return AESGCM(Scrypt(salt, 32, SCRYPT_COST, 8, 1).derive(passphrase.encode(errors="surrogateescape")))


def _encrypt(contents: Contents, manifest: bytes, passphrase: str) -> bytes:
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w:gz", compresslevel=6) as archive:
        for name, saved in {CONTENT: SavedFile(contents.swarm), **contents.files}.items():
            _add(archive, name, saved)
    salt, nonce = os.urandom(SALT_SIZE), os.urandom(NONCE_SIZE)
    return salt + nonce + _cipher(passphrase, salt).encrypt(nonce, packed.getvalue(), manifest)


def _decrypt(file: Path, sealed: bytes, manifest: bytes, passphrase: str) -> dict[str, SavedFile]:
    start = SALT_SIZE + NONCE_SIZE
    try:
        packed = _cipher(passphrase, sealed[:SALT_SIZE]).decrypt(sealed[SALT_SIZE:start], sealed[start:], manifest)
    except InvalidTag:
        raise BackupUnusable(
            f"decrypting the backup {file}",
            cause="the passphrase is wrong, or the file is damaged",
            hint="Use the passphrase that was set when the backup was taken, or use another backup. Nothing was changed.",
        ) from None
    with tarfile.open(fileobj=io.BytesIO(packed), mode="r:gz") as archive:
        return {
            member.name: SavedFile(b"" if member.issym() else _read(archive, member), member.mode, member.linkname)
            for member in archive
        }


def _unusable(file: Path, reason: str) -> BackupUnusable:
    return BackupUnusable(f"reading the backup {file}", cause=reason, hint="Use another backup. Nothing was changed.")


def _add(archive: tarfile.TarFile, name: str, saved: SavedFile) -> None:
    member = tarfile.TarInfo(name)
    member.size, member.mode = len(saved.data), saved.mode
    if saved.link:
        member.type, member.linkname = tarfile.SYMTYPE, saved.link
    archive.addfile(member, io.BytesIO(saved.data))


def _read(archive: tarfile.TarFile, name: str | tarfile.TarInfo) -> Any:
    member = archive.extractfile(name)
    if member is None:
        raise KeyError(name)
    return member.read()
