"""Run restic in this service's container. The format of a snapshot is in docs/backups.md#repository-format"""

from __future__ import annotations

import json
import os
import re
import shlex
import subprocess
import tempfile
import time
from collections.abc import Callable, Collection
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass
from datetime import datetime
from typing import Any
from urllib.parse import unquote

from sources import Failure

#: restic's exit statuses.
INCOMPLETE, LOCKED = 3, 11
#: The lock of a lost node becomes stale after 30 minutes.
LOCK_TIMEOUT = 3600
#: The tag of a snapshot that is no backup: one that lacks files, or the first pass before a pause.
UNFINISHED = "unfinished"
YEAR = 366 * 86400


class Incomplete(Failure):
    """restic has saved a ``snapshot`` that lacks unreadable files."""

    def __init__(self, reason: str, snapshot: str) -> None:
        super().__init__(reason)
        self.snapshot = snapshot


@dataclass(frozen=True)
class Snapshot:
    """A snapshot in the repository. Its host is the ``series``: one body of data, through its moves and restores."""

    id: str
    time: float
    series: str
    size: int
    tags: dict[str, str]


def restic(
    *words: str, timeout: int = 0, during: Callable[[], AbstractContextManager[None]] = nullcontext, name: str = ""
) -> Any:
    """Return restic's last JSON value, and print its progress with ``name``. ``during`` never includes a wait for a lock."""
    end = time.monotonic() + LOCK_TIMEOUT
    while True:
        with during():
            code, result, errors = _run(words, timeout, name)
        if code != LOCKED or time.monotonic() > end:
            break
        print("waiting for the repository's lock")
        _run(("unlock",), 60, "")  # removes only stale locks
        time.sleep(10)
    if code == INCOMPLETE and not any("no such file" not in error for error in errors[:-1]):
        return result  # A running service has deleted files meanwhile.
    if code == INCOMPLETE and words[0] == "backup":
        raise Incomplete("; ".join(errors[:2]), result["snapshot_id"])
    if code:
        late = [f"restic {words[0]} did not finish within {timeout} s"] if timeout and code == 137 else []
        raise Failure("; ".join(dict.fromkeys([*late, *errors[:2], *errors[-1:]])) or f"restic exited with {code}")
    return result


def _run(words: tuple[str, ...], timeout: int, name: str) -> tuple[int, Any, list[str]]:
    argv = ["docker", "exec", "-i", os.environ["CONTAINER"], "sh", "/usr/local/bin/backup.sh", "attached"]
    argv += [*(["timeout", "-s", "KILL", str(timeout)] if timeout else []), "restic", "--json", *words]
    result = None
    with tempfile.TemporaryFile() as stderr:
        with subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=stderr) as process:
            for line in process.stdout or ():
                value = json.loads(line) if line.startswith((b"{", b"[{", b"[]")) else result
                if not isinstance(value, dict) or value.get("message_type") != "status":
                    result = value
                elif value.get("seconds_elapsed"):
                    print(f"{name}: {value.get('bytes_done', 0) >> 20} MiB read")
            process.wait()
        stderr.seek(0)
        return process.returncode, result, [_message(line) for line in stderr.readlines(1 << 20) if line.strip()]


def _message(line: bytes) -> str:
    try:
        value = json.loads(line)
        text = value.get("message") or value["error"]["message"]
    except (ValueError, KeyError, AttributeError):
        text = line.decode(errors="replace")
    return " ".join(text.split())[:300]


def snapshots() -> list[Snapshot]:
    """Return all snapshots, oldest first. Raises Failure."""
    found = [
        Snapshot(
            one["id"],
            datetime.strptime(re.sub(r"\.\d+", "", one["time"]), "%Y-%m-%dT%H:%M:%S%z").timestamp(),
            one.get("hostname", ""),
            one.get("summary", {}).get("total_bytes_processed", 0),
            {name: unquote(value) for name, _, value in (tag.partition("=") for tag in one.get("tags") or ())},
        )
        for one in restic("snapshots", "--no-lock", timeout=120) or ()
    ]
    return sorted(found, key=lambda snapshot: snapshot.time)


def before_losses(series: list[Snapshot]) -> set[str]:
    """Return the IDs of the past year's snapshots after which nine tenths of the data were gone."""
    pairs = ((series[index], later) for index, later in enumerate(series[1:]))
    return {one.id for one, later in pairs if later.size < one.size / 10 and one.time > time.time() - YEAR}


def forget(own: Collection[str]) -> None:
    """Apply BACKUP_KEEP to each of these series. Other series stay, so new data never displaces lost data's backups."""
    hosts = [f"--host={series}" for series in own]
    policy = ["--dry-run", "--no-lock", "--group-by=host", *shlex.split(os.environ["BACKUP_KEEP"])]
    expired = {one["id"] for group in restic("forget", *hosts, *policy) or () for one in group["remove"] or ()}
    listed = snapshots()
    expired |= {one.id for one in listed if one.tags.get(UNFINISHED) in own}
    for series in own:
        backups = [one for one in listed if one.series == series and "key" in one.tags]
        # A node that still has an old copy would otherwise back it up again.
        expired -= before_losses(backups) | {*{one.tags["node"]: one.id for one in backups}.values()}
    if expired:
        restic("forget", "--prune", *sorted(expired))
