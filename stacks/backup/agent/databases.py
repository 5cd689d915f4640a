"""Recognize databases by evidence, notice if a copy may have torn one, and check those in a restored copy."""

from __future__ import annotations

import importlib
import json
import os
import stat
import time
from collections.abc import Collection, Iterator
from contextlib import closing, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, NamedTuple

SQLITE = "SQLite"
#: The bytes that identify a database in one file, and their offset. Numbers are little-endian.
HEADERS = (
    (SQLITE, 0, b"SQLite format 3\0"),
    ("Bolt", 16, bytes.fromhex("edda0ced")),
    ("LMDB", 16, bytes.fromhex("dec0efbe")),
    ("Berkeley DB", 12, bytes.fromhex("62310500")),
    ("Berkeley DB", 12, bytes.fromhex("61150600")),
    ("DuckDB", 8, b"DUCK"),
    ("H2", 0, b"H:2,"),
)
#: The file that identifies a folder as a database, and how that file begins.
MARKERS = {
    "PG_VERSION": ("PostgreSQL", b""),
    "ibdata1": ("InnoDB", b""),
    "WiredTiger": ("MongoDB", b"WiredTiger"),
    "CURRENT": ("LevelDB or RocksDB", b"MANIFEST-"),
}
JOURNALS = ("-wal", "-journal", ".wal")
#: A database file consists of pages, so other files need not be opened.
PAGE = 512
#: A file of an unknown format is watched if it has this size, and has changed within these seconds.
WATCHED_SIZE, RECENT = 64 << 10, 86400


@dataclass
class Contents:
    """What one walk through the data has found. ``changed`` is the time of the last change."""

    used: int = 0
    changed: float = 0
    #: The kind of each database, by its file or folder.
    databases: dict[Path, str] = field(default_factory=dict)
    #: The other large files that are in use. One that is rewritten in place counts as a database too.
    active: list[Path] = field(default_factory=list)


def walk(top: Path, skipped: Collection[Path] = ()) -> Iterator[tuple[Path, os.stat_result]]:
    """Yield a path and everything below it, without following links."""
    todo = [top]
    while todo:
        with suppress(FileNotFoundError, NotADirectoryError):
            found = (path := todo.pop()).lstat()
            if stat.S_ISDIR(found.st_mode):
                todo += (child for child in path.iterdir() if child not in skipped)
            yield path, found


def scan(top: Path, skipped: Collection[Path] = (), *, every_file: bool = False) -> Contents:
    """Measure the data, and find its databases. ``every_file`` also finds one that was cut off within a page."""
    contents, now = Contents(), time.time()
    for path, found in walk(top, skipped):
        contents.used += found.st_blocks * 512 // (1 if stat.S_ISDIR(found.st_mode) else found.st_nlink or 1)
        contents.changed = max(contents.changed, found.st_ctime)
        if not (stat.S_ISREG(found.st_mode) and found.st_size):
            continue
        if path != top and path.name in MARKERS and _head(path).startswith(MARKERS[path.name][1]):
            contents.databases[path.parent] = MARKERS[path.name][0]
        elif (every_file or found.st_size % PAGE == 0) and (kind := _kind(_head(path))):
            contents.databases[path] = kind
        elif found.st_size >= WATCHED_SIZE and now - found.st_ctime < RECENT:
            contents.active.append(path)
    known = contents.databases
    contents.databases = {path: kind for path, kind in known.items() if known.keys().isdisjoint(path.parents)}
    return contents


def _kind(head: bytes) -> str:
    return next((kind for kind, offset, magic in HEADERS if head.startswith(magic, offset)), "")


def _head(path: Path) -> bytes:
    # The service may have replaced the file with a link or a pipe. restic reports a file that cannot be read.
    with suppress(OSError), os.fdopen(os.open(path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK), "rb", 0) as file:
        return file.read(4096) or b""
    return b""


class _State(NamedTuple):
    inode: int
    size: int
    written: int
    head: int = 0


class Watch:
    """The state of the files that a copy can tear, from before that copy."""

    def __init__(self, contents: Contents) -> None:
        self._contents = contents
        self._databases, self._active = self._of_databases(), self._of_active()

    def torn(self) -> dict[Path, int]:
        """Return the files that have changed since in a way that a copy does not survive, with their sizes."""
        before, now = self._databases, self._of_databases()
        found = {path: 0 for path in before if path not in now}
        found |= {path: state.size for path, state in now.items() if state != before.get(path)}
        for path, state in self._of_active().items():
            old = self._active.get(path, state)
            is_replaced = state.inode != old.inode  # The copy has the whole old or the whole new file.
            is_appended = state.size > old.size and state.head == old.head  # The copy has the beginning of a log.
            if state != old and not is_replaced and not is_appended:
                found[path] = state.size
        return found

    def _of_databases(self) -> dict[Path, _State]:
        tops = (Path(f"{path}{suffix}") for path in self._contents.databases for suffix in ("", *JOURNALS))
        files = ((path, one) for top in tops for path, one in walk(top) if stat.S_ISREG(one.st_mode))
        return {path: _State(one.st_ino, one.st_size, one.st_mtime_ns) for path, one in files}

    def _of_active(self) -> dict[Path, _State]:
        files = (found for path in self._contents.active for found in walk(path))
        return {path: _State(one.st_ino, one.st_size, one.st_mtime_ns, hash(_head(path))) for path, one in files}


def check(copy: Path) -> None:
    """Print a JSON object for each database in a scratch copy, which SQLite may change. This process stays in that copy."""
    try:
        sqlite3 = importlib.import_module("sqlite3")
    except ImportError:
        sqlite3 = None
    # A service wrote these files, and a journal can name any other file, which SQLite would delete.
    os.chroot(copy if copy.is_dir() else copy.parent)
    os.chdir("/")
    for path, kind in sorted(scan(Path("/"), every_file=True).databases.items()):
        if kind != SQLITE:
            result, reason = "unchecked", "only its own program can check it"
        elif sqlite3 is None:
            result, reason = "unchecked", "the node's Python has no module sqlite3"
        else:
            result, reason = _check_sqlite(sqlite3, path)
        print(json.dumps({"path": str(path), "kind": kind, "result": result, "reason": reason}))


def _check_sqlite(sqlite3: Any, path: Path) -> tuple[str, str]:
    try:
        with closing(sqlite3.connect(path)) as database:  # Opening it applies its journal, as the service would.
            database.text_factory = lambda text: text.decode(errors="replace")
            database.execute("PRAGMA temp_store = MEMORY")
            found = [row[0] for row in database.execute("PRAGMA integrity_check(3)")]
    except sqlite3.DatabaseError as error:
        # The application may have its own collations and functions, or a newer SQLite.
        is_foreign = isinstance(error, sqlite3.OperationalError) or "syntax error" in str(error)
        if is_foreign:
            return "unchecked", f"the node's SQLite {sqlite3.sqlite_version} cannot read it: {error}"
        return "damaged", str(error)
    if found == ["ok"]:
        return "intact", ""
    is_foreign = all(row.startswith("unable to validate") for row in found)  # such as an index with its own tokenizer
    return "unchecked" if is_foreign else "damaged", " ".join(found[0].rpartition("***")[2].split())[:200]
