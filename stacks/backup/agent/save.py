"""Make one snapshot of a volume or path: of its files, or of a dump that replaces them."""

from __future__ import annotations

import glob
import os
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any
from urllib.parse import quote

import databases
import sources
from databases import Watch
from report import FOLDER, MAX_AGE, Entry, Report
from repository import UNFINISHED, Incomplete, restic
from sources import LABEL, RECIPES, SERVICE, Failure, Source, User

#: The seconds for which a service may be paused if its label asks for that.
MAX_PAUSE = 300
#: Without a label, the limits are these seconds, and these bytes that restic must read during the pause.
SHORT_PAUSE, SHORT_PAUSE_BYTES = 120, 1 << 30
#: The values of the tag `live`: a database has changed during the copy, or it may have and its label accepts that.
TORN, ACCEPTED = "database", "accepted"


def save(source: Source, entry: Entry, series: str, report: Report, *, is_repeated: bool = False) -> str:
    """Back up the data, record that in its entry, and describe the result. Raises Failure.

    ``is_repeated`` means that the data already has today's backup, and only a failed attempt is repeated.
    """
    backup = _Backup(source, entry, series, report)
    if not source.running and backup.contents.changed < entry.last and not entry.error:
        entry.unchanged = backup.started
        return "not in use, and unchanged since its last backup"
    dumping = next((user for user in source.running if user.method in (*RECIPES, "dump")), None)
    if dumping is None:
        return backup.files()
    try:
        return backup.dump(dumping)
    except Failure as error:
        if dumping.method == "dump" or LABEL in dumping.labels:
            raise
        # Only the image's name has chosen the recipe, which may never work for this service.
        if not is_repeated:
            print(f"{source.key}: {backup.files()}")
        entry.has_paused = False  # The next attempts repeat only the dump.
        instead = "" if entry.dump else ", so the files were saved instead"
        raise Failure(f"the dump failed{instead}: {error}") from None


class _Backup:
    """The runs of restic for one backup."""

    def __init__(self, source: Source, entry: Entry, series: str, report: Report) -> None:
        self.source, self.entry, self.series, self.report = source, entry, series, report
        self.started, self.contents = int(time.time()), databases.scan(source.path, source.foreign())
        #: The time and the own tags of the last snapshot, and the snapshots that may have a torn database.
        self.when, self.tags, self.torn = 0, dict[str, str](), list[str]()

    def dump(self, user: User) -> str:
        """Save the output of a recipe or of the service's own command."""
        top = self.source.path.stat()
        tags = {"dump": user.method, "target": user.target, "owner": f"{top.st_mode}-{top.st_uid}-{top.st_gid}"}
        result = self._snapshot(tags, "--stdin-filename=dump", "--stdin-from-command", "--", *_dump_command(user))
        if not result["total_bytes_processed"]:
            restic("forget", result["snapshot_id"])
            raise Failure("the dump command printed nothing")
        return self._finish(result, "a dump")

    def files(self) -> str:
        """Save the files, as the label says, or else as the evidence of a database requires."""
        running = self.source.running
        if any(user.method == "pause" for user in running):
            result = self._copy(self._first_pass(), timeout=MAX_PAUSE, during=lambda: self._pause(MAX_PAUSE))
        elif any(user.labels.get(LABEL) == "copy" for user in running):
            result = self._copy("", live=ACCEPTED if self.contents.databases else "")
        else:
            try:
                result = self._untorn_copy()
            finally:
                if self.torn:
                    restic("tag", f"--set={UNFINISHED}={self.series}", *self.torn)
        if self.tags.get("live") == TORN:
            return self._finish(result, "the files, which a database changed meanwhile,")
        return self._finish(result, "the files, during a pause," if self.entry.has_paused else "the files")

    def _untorn_copy(self) -> Any:
        """Pause the services only if a database changes during the copy. If that cannot help, mark the snapshot."""
        running, watch = self.source.running, Watch(self.contents)
        # A known database gets a first pass, so that not even a killed run leaves a torn snapshot as the last backup.
        parent = self._first_pass() if running and self.contents.databases else ""
        if not (torn := watch.torn() if parent else {}):
            result = self._copy(parent)
            if not (torn := watch.torn()):
                return result
            self.torn.append(parent := result["snapshot_id"])
        if running and sum(torn.values()) <= SHORT_PAUSE_BYTES:
            with suppress(Failure):  # such as the timeout. A fault of the repository fails the last pass too.
                result = self._copy(parent, timeout=SHORT_PAUSE, during=lambda: self._watched_pause(torn))
                if not torn:
                    return result
                self.torn.append(result["snapshot_id"])  # The writer is not one of these services.
        return self._copy(parent, live=TORN)

    @contextmanager
    def _watched_pause(self, torn: dict[Path, int]) -> Iterator[None]:
        """Pause the services, and replace the content of ``torn`` with the files that change nevertheless."""
        with self._pause(SHORT_PAUSE):
            watch = Watch(self.contents)
            yield
            torn.clear()
            torn.update(watch.torn())

    @contextmanager
    def _pause(self, seconds: int) -> Iterator[None]:
        report, self.entry.has_paused = self.report, True
        report.paused, report.paused_until = (
            sorted({user.id for user in self.source.running}),
            time.time() + seconds + 60,
        )
        report.save()
        try:
            sources.output("docker", "pause", *report.paused)
            yield
        finally:
            resume(report)
            report.save()

    def _first_pass(self) -> str:
        """Upload nearly everything, which keeps a pause short. Return the snapshot's ID."""
        words = [f"--host={UNFINISHED}", f"--tag={UNFINISHED}={self.series}", *_files(self.source)]
        return str(self._restic(*words)["snapshot_id"])

    def _copy(self, parent: str, live: str = "", **options: Any) -> Any:
        return self._snapshot({"live": live}, *[f"--parent={parent}"] * bool(parent), *_files(self.source), **options)

    def _snapshot(self, own_tags: dict[str, str], *arguments: str, **options: Any) -> Any:
        source = self.source
        # Unused data gets the time of its last change, so that a copy which a move left behind is never the latest backup.
        moment = int(time.time()) if source.running else int(self.contents.changed) + 1
        self.when, self.tags = max(moment, self.when + 1), own_tags
        tags = {"key": source.key, "copy": self.entry.identity, "stack": source.stack, "used": str(self.contents.used)}
        tags |= {"node": os.environ["NODE_HOSTNAME"], "node-id": os.environ["NODE_ID"], **own_tags}
        words = [f"--tag={name}={quote(value)}" for name, value in tags.items() if value]
        words += [] if source.key.startswith("/") else [f"--tag={source.key}"]
        words += [f"--host={self.series}", time.strftime("--time=%Y-%m-%d %H:%M:%S", time.gmtime(self.when))]
        return self._restic(*words, *arguments, **options)

    def _restic(self, *arguments: str, **options: Any) -> Any:
        try:
            return restic("backup", "--no-scan", *arguments, name=self.source.key, **options)
        except Incomplete as error:  # It stays until the next good backup, but a restore must not choose it.
            restic("tag", f"--set={UNFINISHED}={self.series}", error.snapshot)
            raise

    def _finish(self, result: Any, content: str) -> str:
        entry, size = self.entry, result["total_bytes_processed"]
        if self.source.identity() != entry.identity:
            restic("forget", result["snapshot_id"])
            raise Failure("the data was replaced during the backup")
        entry.last, entry.unchanged = self.when, self.started
        entry.live_database, entry.dump = self.tags.get("live") == TORN, self.tags.get("dump", "")
        amount = f"{size / (1 << 20):.1f} MiB" if size >> 20 else f"{size} bytes"
        return f"saved {content} as {result['snapshot_id'][:8]} ({amount})"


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


def _dump_command(user: User) -> list[str]:
    if user.method in RECIPES:
        script = FOLDER / f"{'mysql' if user.method == 'mariadb' else user.method}.sh"
        command = ["bash", "-c", script.read_text(), user.method, "dump"]
    else:
        command = ["sh", "-c", (FOLDER / "dump.sh").read_text(), "dump", user.labels[f"{LABEL}.dump"]]
    return ["chroot", "/host", "docker", "exec", user.id, *command]


def _files(source: Source) -> list[str]:
    """Return restic's arguments for the files, without file servers that are mounted below them."""
    if source.path == (FOLDER / "volumes").resolve() / source.key / "_data":  # backup.sh makes this link and /volumes
        return [f"/volumes/{source.key}/_data"]
    excluded = ["*.proxmox-swarm-arriving", *(f"/host{glob.escape(str(point))}" for point in source.foreign())]
    return [*(f"--exclude={pattern}" for pattern in excluded), f"/host{source.path}"]
