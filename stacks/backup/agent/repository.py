"""Run restic in this service's container. The format of a snapshot is in docs/backups.md#repository-format"""

from __future__ import annotations

import json
import os
import re
import subprocess
import tempfile
import time
from collections.abc import Callable, Collection
from contextlib import AbstractContextManager, nullcontext, suppress
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path
from typing import Any
from urllib.parse import unquote

import variables
from sources import Failure, output

#: restic's exit statuses.
INCOMPLETE, LOCKED = 3, 11
#: The age at which restic takes a lock for stale (internal/repository/lock_file.go), and the longest wait for a lock.
STALE_LOCK, LOCK_TIMEOUT = 1800, 3600
#: The tag of a snapshot that is no backup: one that lacks files, or the first pass before a pause.
UNFINISHED = "unfinished"
YEAR = 366 * 86400


class Incomplete(Failure):
    """restic has saved a ``snapshot`` that lacks unreadable files."""

    def __init__(self, reason: str, snapshot: str) -> None:
        super().__init__(reason)
        self.snapshot = snapshot


@dataclass(frozen=True)
class Lock:
    """A lock that was taken or renewed at ``time``. The ``host`` of an agent is its node's ID."""

    host: str
    pid: int
    time: float
    exclusive: bool


#: Receives the lock that restic waits for, and None when the wait is over.
on_wait: Callable[[Lock | None], None] = lambda _: None  # noqa: E731


@dataclass(frozen=True)
class Snapshot:
    """A snapshot in the repository. Its host is the ``series``: one body of data, through its moves and restores."""

    id: str
    time: float
    series: str
    size: int
    tags: dict[str, str]
    path: str = ""


def restic(
    *words: str, timeout: int = 0, during: Callable[[], AbstractContextManager[None]] = nullcontext, name: str = ""
) -> Any:
    """Return restic's last JSON value, and print its progress with ``name``. ``during`` never includes a wait for a lock."""
    end, announced = time.time() + LOCK_TIMEOUT, None
    while True:
        with during():
            code, result, errors = _run(words, timeout, name)
        if code != LOCKED or time.time() > end:
            break
        _run(("unlock",), 60, "")  # removes only stale locks
        # If no lock is exclusive, this command needs the repository for itself.
        lock = min(locks(), key=lambda one: (not one.exclusive, one.time), default=announced)
        if lock and lock != announced:
            on_wait(announced := lock)
            print(_waiting(lock, end))
        time.sleep(10)
    if announced and code != LOCKED:
        on_wait(None)
    if code == INCOMPLETE and not any("no such file" not in error for error in errors[:-1]):
        return result  # A running service has deleted files meanwhile.
    if code == INCOMPLETE and words[0] == "backup":
        raise Incomplete("; ".join(errors[:2]), result["snapshot_id"])
    if code:
        late = [f"restic {words[0]} did not finish within {timeout} s"] if timeout and code == 137 else []
        raise Failure("; ".join(dict.fromkeys([*late, *errors[:2], *errors[-1:]])) or f"restic exited with {code}")
    return result


def locks() -> list[Lock]:
    """Return the repository's locks, without those that cannot be read, as when their holder has just removed them."""
    command, found = ("docker", "exec", os.environ["CONTAINER"], "timeout", "60", "restic", "--no-lock"), []
    with suppress(Failure):
        for name in re.findall("[0-9a-f]{64}", output(*command, "list", "locks")):
            with suppress(Failure, ValueError):
                lock = json.loads(output(*command, "--json", "cat", "lock", name))
                found.append(Lock(lock["hostname"], lock["pid"], _timestamp(lock["time"]), lock["exclusive"]))
    return found


def _waiting(lock: Lock, end: float) -> str:
    stale, last = (time.strftime("%H:%M UTC", time.gmtime(moment)) for moment in (lock.time + STALE_LOCK, end))
    return (
        f"waiting for the repository's lock, which process {lock.pid} on {lock.host} took or renewed "
        f"{max(0, time.time() - lock.time):.0f} s ago. Unless it is renewed, it expires at {stale}. The wait ends by {last}. "
        f"If that process has ended, run `proxmox-swarm shell {os.environ['SERVICE']} -- restic unlock --remove-all`"
    )


def _timestamp(text: str) -> float:
    return datetime.strptime(re.sub(r"\.\d+", "", text), "%Y-%m-%dT%H:%M:%S%z").timestamp()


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
            _timestamp(one["time"]),
            one.get("hostname", ""),
            one.get("summary", {}).get("total_bytes_processed", 0),
            {name: unquote(value) for name, _, value in (tag.partition("=") for tag in one.get("tags") or ())},
            one["paths"][0],
        )
        for one in restic("snapshots", "--no-lock", timeout=120) or ()
    ]
    return sorted(found, key=lambda snapshot: snapshot.time)


def summaries(listed: list[Snapshot]) -> list[dict[str, Any]]:
    """Return the key of each series, the time of its first backup, and what identifies its last backup."""
    found: dict[tuple[str, str], dict[str, Any]] = {}
    for one in listed:
        volume = Path(one.path).parent.name  # The stack's first version had only this tag.
        if key := one.tags.get("key") or (
            volume if one.path == f"/volumes/{volume}/_data" and volume in one.tags else ""
        ):
            summary = found.setdefault((key, one.series), {"key": key, "first": one.time})
            node_id = one.tags.get("node-id") or one.series.partition("@")[2]
            summary.update(last=one.time, id=one.id[:8], node_id=node_id, copy=one.tags.get("copy", ""))
    return list(found.values())


def before_losses(series: list[Snapshot]) -> set[str]:
    """Return the IDs of the past year's snapshots after which nine tenths of the data were gone."""
    pairs = ((series[index], later) for index, later in enumerate(series[1:]))
    return {one.id for one, later in pairs if later.size < one.size / 10 and one.time > time.time() - YEAR}


def forget(own: Collection[str]) -> None:
    """Apply BACKUP_KEEP to each of these series. Other series stay, so new data never displaces lost data's backups.

    Without a series, only check the variable. Raises Failure, ValueError.
    """
    hosts = [f"--host={series}" for series in own or ["no series"]]
    groups = restic("forget", *hosts, "--dry-run", "--no-lock", "--group-by=host", *variables.retention())
    if not own:
        return
    if not groups:
        raise Failure("restic applies it to no backup. Use only its --keep options, such as --keep-within 30d")
    expired = {one["id"] for group in groups for one in group["remove"] or ()}
    listed = snapshots()
    expired |= {one.id for one in listed if one.tags.get(UNFINISHED) in own}
    for series in own:
        backups = [one for one in listed if one.series == series and "key" in one.tags]
        # A node that still has an old copy would otherwise back it up again.
        expired -= before_losses(backups) | {*{one.tags["node"]: one.id for one in backups}.values()}
    if expired:
        restic("forget", "--prune", *sorted(expired))
