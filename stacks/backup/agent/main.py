"""Back up this node's data every day. Only the repository decides what is due, so a missed backup is caught up."""

from __future__ import annotations

import fcntl
import hashlib
import os
import re
import signal
import subprocess
import sys
import time
from collections.abc import Collection
from dataclasses import asdict
from functools import partial
from pathlib import Path

import databases
import repository
import save
import sources
import variables
from report import FOLDER, METRICS, Entry, Report, write
from repository import Lock, Snapshot
from sources import Failure, Source

DAY = 86400
#: The seconds between two readings of the repository, and after a reading that failed.
INTERVAL, RETRY = 900, 60
#: The seconds before new data or a failed backup is due. A new database first has to initialize itself.
DELAY = 600
ERRORS = (Failure, OSError, ValueError, subprocess.TimeoutExpired)


def last_scheduled(now: float) -> float:
    """Return the most recent occurrence of BACKUP_AT."""
    hour, minute = map(int, variables.backup_time().split(":")[:2])
    return now - (now - hour * 3600 - minute * 60) % DAY


def is_due(entry: Entry, now: float) -> bool:
    """Return whether the schedule calls for a backup."""
    scheduled = last_scheduled(now)
    if entry.error or not entry.last:
        waiting_since = max(entry.tried, entry.first_seen)
        return (now - waiting_since >= DELAY and not entry.has_paused) or waiting_since < scheduled
    return max(entry.last, entry.unchanged) < int(scheduled)


def run(names: Collection[str] = (), *, now: bool, retention: bool, is_first: bool = False) -> Report:
    """Read the repository, and back up the data that is due. With ``now``, back up the named data, or all.

    ``is_first`` means that the variables may have changed since the last report.
    """
    with (FOLDER / "lock").open("w") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            print("waiting for the backup that is running")
            fcntl.flock(lock, fcntl.LOCK_EX)
        report = Report.load()
        report.schedule_error, repository.on_wait = variables.schedule_error(), partial(_publish_lock, report)
        if is_first:
            report.unmatched = {}
            report.save()
        try:
            save.resume(report)
            own = _back_up(report, names, now=now)
            if report.retention_error or (retention and report.busy_since):
                _apply_retention(report, own)
            elif is_first:
                _apply_retention(report, ())
        except ERRORS as error:
            report.error = str(error)
            print(f"cannot start the backups: {error}", file=sys.stderr)
        finally:
            report.busy_since = 0
            report.save()
    return report


def _publish_lock(report: Report, lock: Lock | None) -> None:
    report.lock = asdict(lock) if lock else {}
    report.save()


def _back_up(report: Report, names: Collection[str], *, now: bool) -> set[str]:
    """Return the series whose last backup is good."""
    listed = repository.snapshots()
    snapshots, report.series = [one for one in listed if "key" in one.tags], repository.summaries(listed)
    if report.lock or not now:
        report.lock = next((asdict(lock) for lock in repository.locks() if lock.exclusive), {})
    earlier = {one.tags["key"] for one in snapshots if one.tags.get("node") == os.environ["NODE_HOSTNAME"]}
    read_at = time.time()
    on_node = sources.find({*earlier, *(key for key, entry in report.data.items() if not entry.skipped)})
    found, report.unmatched, report.read_at = on_node.sources, on_node.unmatched, read_at
    report.error, report.data = "", {one.key: report.data[one.key] for one in found if one.key in report.data}
    series = {source.key: _compare(source, snapshots, report) for source in found}
    for source in found:
        entry = report.data[source.key]
        if (
            entry.skipped == "excluded"
            or (names and source.key not in names)
            or not (now or is_due(entry, time.time()))
        ):
            continue
        try:
            entry.tried, entry.has_paused = time.time(), False
            save.require_daily_file(source)
            if not entry.skipped:
                report.busy_since = report.busy_since or entry.tried
                report.save()
                is_repeated = not now and entry.last >= int(last_scheduled(entry.tried))
                print(f"{source.key}: {save.save(source, entry, series[source.key], report, is_repeated=is_repeated)}")
            entry.error = ""
        except ERRORS as error:
            entry.error = str(error)
            print(f"{source.key}: {error}", file=sys.stderr)
    for key, entry in report.data.items():
        if now and entry.skipped and (not names or key in names):
            print(f"{key}: skipped, because it is {entry.skipped}")
    return {series[key] for key, entry in report.data.items() if entry.last and not (entry.error or entry.skipped)}


def _apply_retention(report: Report, own: Collection[str]) -> None:
    report.save()
    try:
        repository.forget(own)
        report.retention_error = ""
    except ERRORS as error:
        report.retention_error = f"cannot remove the backups that BACKUP_KEEP does not keep: {error}"
        print(report.retention_error, file=sys.stderr)


def _compare(source: Source, snapshots: list[Snapshot], report: Report) -> str:
    """Update the data's entry from the repository, and return its series."""
    try:
        identity, skipped = source.identity(), source.why_skipped()
    except ERRORS:  # The backup of this data then fails with the reason, and the others continue.
        identity, skipped = "", ""
    if source.key not in report.data or report.data[source.key].identity != identity:
        report.data[source.key] = Entry(identity)
    entry, host = report.data[source.key], os.environ["NODE_HOSTNAME"]
    # Nodes from one image may give their folders the same identity.
    own = [
        s for s in snapshots if (s.tags["key"], s.tags.get("copy"), s.tags.get("node")) == (source.key, identity, host)
    ]
    last = own[-1].time if own else 0
    if last < entry.last:
        entry.unchanged, entry.error = 0, "its last backup has disappeared from the repository"
    tags = own[-1].tags if own else {}
    entry.last, entry.live_database, entry.dump = last, tags.get("live") == save.TORN, tags.get("dump", "")
    if entry.skipped and not skipped:
        entry.first_seen = time.time()
    if source.is_excluded:
        entry.skipped, entry.error = "excluded", ""
    else:
        entry.skipped = skipped
    if (adopted := _adoption(source.key, identity)).exists():
        return adopted.read_text()
    readable = re.sub(r"[^\w.-]+", "-", source.key, flags=re.ASCII).strip("-")
    return own[-1].series if own else f"{readable}@{_digest(source.key, identity, os.environ['NODE_ID'])}"


def _digest(*parts: str) -> str:
    return hashlib.sha256(repr(parts).encode()).hexdigest()[:8]


def _adoption(key: str, identity: str) -> Path:
    return FOLDER / f"series-{_digest(key, identity)}"


def adopt(key: str, series: str) -> None:
    """Let moved or restored data continue the series that it comes from."""
    for source in sources.find([key]).sources:
        if source.key == key:
            write(_adoption(key, source.identity()), series)


def serve() -> None:
    """Run the schedule until the container stops."""
    announced, is_first = 0.0, True
    try:
        while True:
            due = round(last_scheduled(time.time())) + DAY
            report = run(now=False, retention=True, is_first=is_first)
            is_first = is_first and bool(report.error)
            if due != announced:
                announced = due
                print(f"next run at {variables.backup_time()} UTC")
            end = min(time.time() + (RETRY if report.error else INTERVAL), due + 1)
            while (left := end - time.time()) > 0:
                time.sleep(min(left, RETRY))
                if Report.load().lock:  # A command that was stopped while it waited may have left this in the report.
                    break
    finally:
        METRICS.unlink(missing_ok=True)  # A stack that is removed must not fire alerts.


def main(command: str = "", *names: str) -> bool:
    """Run a command of backup.sh, and return whether it failed."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    if command == "serve":
        serve()
    elif command == "adopt":
        adopt(*names)
    elif command == "check":
        databases.check(Path(*names))
    elif command in ("", "now"):
        report = run(names, now=True, retention=not command)
        errors = (entry.error for key, entry in report.data.items() if not names or key in names)
        return any((report.error, report.retention_error, *errors))
    else:
        sys.exit(f"unknown command {command}")
    return False


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
