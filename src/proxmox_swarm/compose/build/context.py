"""List and hash the files of a build context.

The ``.dockerignore`` rules are those of moby/patternmatcher. docker-py's matcher ignores case, so it omits too much.
"""

from __future__ import annotations

import hashlib
import os
import posixpath
import re
import stat
import tarfile
from collections.abc import Iterator
from functools import cached_property
from pathlib import Path, PurePosixPath
from typing import NamedTuple

#: The context is read in every preview, and kept on the builder.
MAX_BYTES = 512 << 20
_TOKEN = re.compile(r"\*\*/?|\\.|\[(?:\\.|[^]])+]|.", re.DOTALL)


class InvalidContext(ValueError):
    """The context is too large, or has an invalid pattern."""


class _Rule(NamedTuple):
    pattern: re.Pattern[str]
    includes: bool
    #: The text before the first wildcard.
    prefix: str


class Context:
    """The files in a folder that the text of a ``.dockerignore`` file does not exclude. Raises InvalidContext, OSError."""

    def __init__(self, folder: Path, ignore: str) -> None:
        self._folder = folder
        lines = (line.strip() for line in ignore.removeprefix("\ufeff").splitlines() if not line.startswith("#"))
        self._rules = [_rule(line) for line in lines if line]

    @cached_property
    def entries(self) -> list[tarfile.TarInfo]:
        """The files, folders and links."""
        entries, size = [], 0
        for entry in self._walk(""):
            entries.append(entry)
            if (size := size + entry.size) > MAX_BYTES:
                raise InvalidContext(f"it has more than {MAX_BYTES >> 20} MiB")
        return entries

    def digest(self) -> str:
        """Return a hash of the names, contents and executable bits, which is the same in every clone."""
        total = hashlib.sha256()
        for entry in self.entries:
            total.update(os.fsencode(f"{entry.name}\0{entry.type!r}{entry.mode}{entry.linkname}\0"))
            total.update(self._contents.get(entry.name, b""))
        return total.hexdigest()

    def listing(self) -> dict[str, str]:
        """Return the entries in the form of :data:`proxmox_swarm.host.remote.image_build.Listing`."""
        found: dict[str, str] = {}
        for entry in self.entries:
            if posixpath.dirname(entry.name) not in found:  # A file can be included from an excluded folder.
                found |= dict.fromkeys(map(str, PurePosixPath(entry.name).parents[:-1]), "d")
            if entry.isfile():
                found[entry.name] = ("x" if entry.mode & stat.S_IXUSR else "f") + self._contents[entry.name].hex()
            else:
                found[entry.name] = f"l{entry.linkname}" if entry.issym() else "d"
        return found

    def has_unasked(self, name: str) -> bool:
        """Return whether a file, or a file in a folder, is part of the context although no ``!`` line names that path."""
        if any(rule.includes and rule.prefix == name for rule in self._rules):
            return False
        if (path := self._folder / name).is_dir() and not path.is_symlink():
            entered = self._includes(name) or self._may_include_below(f"{name}/")
            return entered and any(not entry.isdir() for entry in self._walk(f"{name}/"))
        return path.is_file() and not path.is_symlink() and self._includes(name)

    def empty_folders(self) -> list[Path]:
        """Return the folders that have nothing in them on the disk, which may include the context itself."""
        parents = {posixpath.dirname(entry.name) for entry in self.entries}
        names = {"", *(entry.name for entry in self.entries if entry.isdir())} - parents
        return [self._folder / name for name in sorted(names) if not any((self._folder / name).iterdir())]

    @cached_property
    def _contents(self) -> dict[str, bytes]:
        found = {}
        for entry in filter(tarfile.TarInfo.isfile, self.entries):
            with (self._folder / entry.name).open("rb") as file:
                found[entry.name] = hashlib.file_digest(file, "sha256").digest()
        return found

    def _includes(self, name: str) -> bool:
        return next((rule.includes for rule in reversed(self._rules) if rule.pattern.fullmatch(name)), True)

    def _walk(self, parent: str) -> Iterator[tarfile.TarInfo]:
        for path in sorted((self._folder / parent).iterdir()):
            entry, status = tarfile.TarInfo(parent + path.name), path.lstat()
            entry.mode = 0o755 if status.st_mode & stat.S_IXUSR else 0o644  # Git records only this bit.
            if stat.S_ISLNK(status.st_mode):
                entry.type, entry.linkname = tarfile.SYMTYPE, str(path.readlink())
            elif stat.S_ISDIR(status.st_mode):
                entry.type = tarfile.DIRTYPE
            elif stat.S_ISREG(status.st_mode):
                entry.size = status.st_size
            else:
                continue
            if included := self._includes(entry.name):
                yield entry
            if entry.isdir() and (included or self._may_include_below(f"{entry.name}/")):
                yield from self._walk(f"{entry.name}/")

    def _may_include_below(self, folder: str) -> bool:
        prefixes = (rule.prefix for rule in self._rules if rule.includes)
        return any(prefix.startswith(folder) or folder.startswith(prefix) for prefix in prefixes)


def _rule(line: str) -> _Rule:
    """Parse a pattern, which also matches everything below a matching folder."""
    text = posixpath.normpath(line.removeprefix("!").strip()).lstrip("/")

    def translate(token: re.Match[str]) -> str:
        if token[0].startswith("**"):
            return ".*" if token.end() == len(text) or _is_suffix(text) else "(?:.*/)?"
        return token[0] if token[0][0] == "[" else {"*": "[^/]*", "?": "[^/]"}.get(token[0], re.escape(token[0][-1]))

    try:
        pattern = re.compile(f"{_TOKEN.sub(translate, text)}(?:/.*)?", re.DOTALL)
    except re.error:
        raise InvalidContext(f"{line!r} is not a valid pattern") from None
    return _Rule(pattern, line.startswith("!"), re.split(r"[*?[\\]", text)[0])


def _is_suffix(pattern: str) -> bool:
    """Return whether a pattern has the form ``**.log``, which Docker compares with the end of a path."""
    return bool(re.fullmatch(r"\*\*[^/*?[\\][^*?[\\]*", pattern))
