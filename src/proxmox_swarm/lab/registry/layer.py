"""One layer of an image: a tar archive. What is written first under a path stays; later entries of it are left out."""

from __future__ import annotations

import io
import os
import subprocess
import tarfile
from collections.abc import Mapping, Sequence
from fnmatch import fnmatch
from pathlib import Path, PurePosixPath
from typing import IO, Any

from proxmox_swarm.lab.image.build import BuildError

#: Directories that have moved below /usr; the first image has links in their place.
_MERGED = ("bin", "sbin", "lib", "lib64")
#: What nobody reads in a container.
_LEFT_OUT = (
    "etc/cron.d", "etc/cron.daily", "etc/default", "etc/init.d", "etc/logrotate.d", "etc/ufw", "usr/include",
    "usr/lib/systemd", "usr/lib/tmpfiles.d", "usr/lib/sysusers.d", "usr/share/applications", "usr/share/apport",
    "usr/share/bash-completion", "usr/share/bug", "usr/share/doc", "usr/share/doc-base", "usr/share/icons",
    "usr/share/info", "usr/share/lintian", "usr/share/locale", "usr/share/man", "usr/share/pixmaps",
)  # fmt: skip


class Layer:
    """Writes the archive to ``out``, which needs no more than ``write``; to be closed."""

    def __init__(self, out: Any, users: Mapping[str, int], drop: Sequence[str] = ()) -> None:
        self._tar = tarfile.open(fileobj=out, mode="w|", format=tarfile.PAX_FORMAT)  # noqa: SIM115 - closed by close()
        self._users = {"root": 0, **users}
        self._drop = drop
        self._written: set[str] = set()

    def close(self) -> None:
        """Write the archive's end."""
        self._tar.close()

    def text(self, path: str, text: str) -> None:
        """A file of this text, readable by all."""
        entry = self._entry(path, tarfile.REGTYPE, 0o644)
        self._add(entry, io.BytesIO(text.encode()), len(text.encode()))

    def directory(self, path: str, owner: str = "root") -> None:
        """A directory; /tmp and such are open to all."""
        entry = self._entry(path, tarfile.DIRTYPE, 0o1777 if PurePosixPath(path).name == "tmp" else 0o755)
        entry.uid = entry.gid = self._users[owner]
        self._add(entry)

    def link(self, path: str, target: str) -> None:
        """A symbolic link."""
        entry = self._entry(path, tarfile.SYMTYPE, 0o777)
        entry.linkname = target
        self._add(entry)

    def tree(self, folder: Path) -> None:
        """All below a folder, owned by root; a file may be executed if it may be here."""
        for path in sorted(folder.rglob("*")):
            name = str(path.relative_to(folder))
            if path.is_dir():
                self.directory(name)
            else:
                self.file(name, path)

    def file(self, path: str, source: Path) -> None:
        """A copy of a file."""
        entry = self._entry(path, tarfile.REGTYPE, 0o755 if os.access(source, os.X_OK) else 0o644)
        with source.open("rb") as stream:
            self._add(entry, stream, source.stat().st_size)

    def package(self, archive: Path) -> None:
        """The files of a Debian package. Raises ``BuildError``."""
        with (
            subprocess.Popen(["dpkg-deb", "--fsys-tarfile", str(archive)], stdout=subprocess.PIPE) as process,
            tarfile.open(fileobj=process.stdout, mode="r|") as files,
        ):
            for entry in files:
                entry.name = _place(entry.name)
                if not entry.name or _left_out(entry.name) or any(fnmatch(entry.name, one) for one in self._drop):
                    continue
                if entry.islnk():
                    entry.linkname = _place(entry.linkname)
                entry.uname = entry.gname = ""
                self._add(entry, files.extractfile(entry) if entry.isreg() else None, entry.size)
        if process.returncode:
            raise BuildError(f"dpkg-deb cannot read {archive.name}")

    def _entry(self, path: str, kind: bytes, mode: int) -> tarfile.TarInfo:
        entry = tarfile.TarInfo(path.strip("/"))
        entry.type, entry.mode = kind, mode
        return entry

    def _add(self, entry: tarfile.TarInfo, content: IO[bytes] | None = None, size: int = 0) -> None:
        if entry.name in self._written:
            return
        self._written.add(entry.name)
        entry.size = size if content else 0
        self._tar.addfile(entry, content)


def _place(name: str) -> str:
    name = name.removeprefix("./").strip("/")
    return f"usr/{name}" if name.partition("/")[0] in _MERGED else name.removeprefix(".")


def _left_out(name: str) -> bool:
    return any(name == folder or name.startswith(f"{folder}/") for folder in _LEFT_OUT)
