"""Make one snapshot of a volume or path: of its files, or of a dump that replaces them."""

from __future__ import annotations

import glob
import os
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Any
from urllib.parse import quote

import sources
from report import FOLDER, MAX_AGE, Entry, Report
from repository import UNFINISHED, Incomplete, restic
from sources import LABEL, RECIPES, SERVICE, Failure, Source, User

#: The seconds for which a service may be paused.
MAX_PAUSE = 300


def save(source: Source, entry: Entry, series: str, report: Report) -> str:
    """Back up the data, record that in its entry, and describe the result. Raises Failure."""
    started, running, top = int(time.time()), source.running, source.path.stat()
    used, changed, is_database = source.measure()
    if not running and changed < entry.last and not entry.error:
        entry.unchanged = started
        return "not in use, and unchanged since its last backup"
    # Unused data gets the time of its last change, so that a copy which a move left behind is never the latest backup.
    when = started if running else int(changed) + 1
    dumping = next((user for user in running if user.method in (*RECIPES, "dump")), None)
    pauses = any(user.method == "pause" for user in running)
    live_database = is_database and bool(running) and not (dumping or pauses) and not _has_method(running)
    tags = {"key": source.key, "copy": entry.identity, "stack": source.stack, "used": str(used)}
    tags |= {"node": os.environ["NODE_HOSTNAME"], "node-id": os.environ["NODE_ID"], "live": "database" * live_database}
    if dumping:
        owner = f"{top.st_mode}-{top.st_uid}-{top.st_gid}"
        tags |= {"dump": dumping.method, "target": dumping.target, "owner": owner}
    words = [f"--tag={name}={quote(value)}" for name, value in tags.items() if value]
    words += [] if source.key.startswith("/") else [f"--tag={source.key}"]
    words += [f"--host={series}", time.strftime("--time=%Y-%m-%d %H:%M:%S", time.gmtime(when))]

    def backup(*arguments: str, **options: Any) -> Any:
        try:
            return restic("backup", "--no-scan", *arguments, name=source.key, **options)
        except Incomplete as error:  # It stays until the next good backup, but a restore must not choose it.
            restic("tag", f"--set={UNFINISHED}={series}", error.snapshot)
            raise

    if dumping:
        result = backup(*words, "--stdin-filename=dump", "--stdin-from-command", "--", *_dump_command(dumping))
    elif pauses:  # The first pass uploads nearly everything, which keeps the pause short.
        first = backup(f"--host={UNFINISHED}", f"--tag={UNFINISHED}={series}", *_files(source))
        entry.has_paused = True
        words.append(f"--parent={first['snapshot_id']}")
        result = backup(*words, *_files(source), timeout=MAX_PAUSE, during=partial(_paused, running, report))
    else:
        result = backup(*words, *_files(source))
    size = result["total_bytes_processed"]
    if source.identity() != entry.identity or (dumping and not size):
        restic("forget", result["snapshot_id"])
        raise Failure("the data was replaced during the backup" if size else "the dump command printed nothing")
    entry.last, entry.unchanged, entry.live_database = when, started, live_database
    amount = f"{size / (1 << 20):.1f} MiB" if size >> 20 else f"{size} bytes"
    return f"saved {'a dump' if dumping else 'the files'} as {result['snapshot_id'][:8]} ({amount})"


def require_daily_file(source: Source) -> None:
    """Raise Failure if a service has stopped writing the dump that its label names."""
    for user in source.running:
        if (file := Path(user.labels.get(f"{LABEL}.daily-file", ""))).is_relative_to(user.target):
            path = source.path / file.relative_to(user.target)
            written = path.stat().st_ctime if path.exists() else int(source.identity().partition("-")[0])
            if time.time() - written > MAX_AGE:
                raise Failure(
                    f"{user.labels[SERVICE]} has not written {file} for more than a day: run its dump command"
                )


def resume(report: Report) -> None:
    """Unpause the containers that this run or a killed one has paused."""
    for container in report.paused:
        with suppress(Failure):  # It may be gone. Otherwise `status` reports it.
            sources.output("docker", "unpause", container)
    report.paused = []


@contextmanager
def _paused(users: list[User], report: Report) -> Iterator[None]:
    report.paused, report.paused_until = sorted({user.id for user in users}), time.time() + MAX_PAUSE + 60
    report.save()
    try:
        sources.output("docker", "pause", *report.paused)
        yield
    finally:
        resume(report)
        report.save()


def _has_method(users: list[User]) -> bool:
    return any(user.labels.get(LABEL) == "copy" for user in users)


def _dump_command(user: User) -> list[str]:
    if user.method in RECIPES:
        command = ["bash", "-c", (FOLDER / f"{user.method}.sh").read_text(), user.method, "dump"]
    else:
        command = ["sh", "-c", (FOLDER / "dump.sh").read_text(), "dump", user.labels[f"{LABEL}.dump"]]
    return ["chroot", "/host", "docker", "exec", user.id, *command]


def _files(source: Source) -> list[str]:
    """Return restic's arguments for the files, without file servers that are mounted below them."""
    if source.path == Path("/var/lib/docker/volumes", source.key, "_data").resolve():
        return [f"/volumes/{source.key}/_data"]
    excluded = ["*.proxmox-swarm-arriving", *(f"/host{glob.escape(str(point))}" for point in source.foreign())]
    return [*(f"--exclude={pattern}" for pattern in excluded), f"/host{source.path}"]
