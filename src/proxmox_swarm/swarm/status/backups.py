"""Judge the backups, from the reports in which each node's backup service summarizes the repository."""

from __future__ import annotations

import shlex
from collections.abc import Iterable, Iterator, Mapping

from proxmox_swarm.common import hints, manual
from proxmox_swarm.common.plural import format_duration
from proxmox_swarm.common.text import printable
from proxmox_swarm.swarm.data import homes, volume_names
from proxmox_swarm.swarm.data.home_choice import is_anywhere, lasting_data
from proxmox_swarm.swarm.data.mounts import Mount
from proxmox_swarm.swarm.engine.service_view import Service
from proxmox_swarm.swarm.engine.swarm_view import SwarmInfo
from proxmox_swarm.swarm.services.rollout.data_problem import Remedy
from proxmox_swarm.swarm.status import unrestored
from proxmox_swarm.swarm.status.probing import Round
from proxmox_swarm.swarm.status.report import Problem
from proxmox_swarm.swarm.transfer.backups import agents, catalog, records, reports
from proxmox_swarm.swarm.transfer.backups.reports import Entry, Report

#: restic renews a lock every 5 minutes, and takes it for stale after 30 (internal/repository/lock.go, lock_file.go).
OVERDUE_LOCK, STALE_LOCK = 360, 1800
_UPGRADE = "run `proxmox-swarm stacks upgrade backup`"

#: A problem, or a note.
_Finding = Problem | str


def examine(probed: Round, swarm: SwarmInfo) -> tuple[list[Problem], list[str]]:
    """Return the backups that fail, are late or are not restored, and the notes about data without a usable backup."""
    services = agents.services(probed.snapshot)
    if not services and probed.snapshot.named(agents.DEFAULT):
        return [], [f"backups are not checked, because their stack is outdated: {_UPGRADE}"]
    found: list[_Finding] = []
    everything: list[tuple[str, Report]] = []
    for service in services:
        own = {
            one.node: reports.read(raw, service)
            for one in probed.running
            if one.service == service and one.node in probed.results
            if (raw := probed.results[one.node].backups.get(service.name))
        }
        everything += own.items()
        if service is services[0]:  # The commands use this one.
            found += _unrestored(probed, swarm, own)
            retry = Remedy("volumes backup", "tries again, and explains a failure")
        else:
            retry = Remedy(f"logs --tail 50 {service.name}", "shows why")
        found += (*_variables(probed, service, own), *_lock(probed, service, own), *_failures(probed, own, retry))
    if not any(isinstance(one, Problem) for one in found):
        found += _without_backup(probed, swarm, everything)
        found += _doubtful(swarm, [entry for _, report in everything for entry in report.entries])
    return [one for one in found if isinstance(one, Problem)], [printable(one) for one in found if isinstance(one, str)]


def _problem(subject: str, text: str, remedy: Remedy) -> Problem:
    return Problem("backup", printable(subject), hints.as_typed(printable(text)), remedy)


def _failures(probed: Round, by_node: Mapping[str, Report], retry: Remedy) -> Iterator[Problem]:
    for node, report in by_node.items():
        if text := report.error or report.retention_error:
            yield _problem(node, text, retry)
        for entry in () if report.error else report.entries:
            if text := _fault(entry, node, probed.results[node].now):
                yield _problem(entry.key, text, retry)


def _fault(entry: Entry, node: str, now: float) -> str:
    last = f"its last backup is {format_duration(max(0.0, now - entry.last))} old" if entry.last else "it has no backup"
    if entry.error:
        return f"the backup fails on {node}, and {last}: {entry.error}"
    return f"the backup is late on {node}: {last}" if entry.deadline is not None and entry.deadline < now else ""


def _unrestored(probed: Round, swarm: SwarmInfo, by_node: Mapping[str, Report]) -> Iterator[_Finding]:
    for one in unrestored.find(swarm, probed.snapshot, list(by_node.values())):
        text = (
            f"the repository has an earlier cluster's backup of {', '.join(one.keys)}, which was not restored. "
            f"`proxmox-swarm {one.restore}` restores it, and `proxmox-swarm {one.start_fresh}` keeps the present data"
        )
        # After some days of use, the present data is probably the data that the user wants.
        if max(result.now for result in probed.results.values()) - one.since > catalog.EMPTY_START:
            yield text
        else:
            yield _problem(one.name, text, Remedy(one.restore, "brings back the earlier cluster's data"))


def _variables(probed: Round, service: Service, by_node: Mapping[str, Report]) -> Iterator[_Finding]:
    def problem(variable: str, text: str) -> Problem:
        return _problem(variable, text, Remedy("up", f"after you correct stacks.{service.spec.stack}.env.{variable}"))

    for text in {report.schedule_error for report in by_node.values()} - {""}:
        yield problem("BACKUP_AT", text)
    by_id = {probed.nodes[node].id: report for node, report in by_node.items()}
    if entries := reports.unmatched(reports.ONLY, by_id, probed.snapshot):
        yield problem(reports.ONLY, reports.describe_unmatched(entries, service))
    if entries := reports.unmatched(reports.EXCLUDE, by_id, probed.snapshot):
        yield f"{reports.EXCLUDE}: no volume, path or service matches {shlex.join(entries)}"


def _lock(probed: Round, service: Service, by_node: Mapping[str, Report]) -> Iterator[_Finding]:
    ages = {report.lock: probed.results[node].now - report.lock.time for node, report in by_node.items() if report.lock}
    if not ages:
        return
    lock, age = min(ages.items(), key=lambda pair: pair[1])  # Another node may have seen it before its renewal.
    if age > STALE_LOCK:  # The next backup removes it.
        return
    holder = next((name for name, node in probed.nodes.items() if node.id == lock.host), lock.host)
    unlock = f"shell {service.name} -- restic unlock --remove-all"
    text = (
        f"backups wait for the lock that process {lock.pid} on {holder} took or renewed {format_duration(max(0.0, age))} "
        f"ago. Unless it is renewed, it expires in {format_duration(STALE_LOCK - age)}"
    )
    if age > OVERDUE_LOCK:
        yield _problem("repository", text, Remedy(unlock, "removes all locks, if that process has ended"))
    else:
        yield f"{text}. If that process has ended, run `proxmox-swarm {unlock}`"


def _needed(probed: Round, swarm: SwarmInfo) -> Iterator[tuple[Mount, str]]:
    """Yield the data that needs a backup, with its node. The model decides, so data that an agent overlooks counts too."""
    known, services = homes.of_swarm(swarm), agents.services(probed.snapshot)
    for one in probed.running:
        spec = one.service.spec
        if not is_anywhere(spec) and one.service not in services and one.node in probed.results:
            written, held = {m.key: m for m in lasting_data(spec)}, {home.key for home in homes.holding(spec, known)}
            # A path or another driver's volume may be shared storage, unless it has a home.
            volumes = {key for key, mount in written.items() if not mount.path and mount.driver == "local"}
            yield from ((written.get(key) or Mount.of_key(key), one.node) for key in held | volumes)


def _without_backup(probed: Round, swarm: SwarmInfo, everything: list[tuple[str, Report]]) -> Iterator[str]:
    services = agents.services(probed.snapshot)
    entries = [(node, entry) for node, report in everything for entry in report.entries]
    covered = [(node, entry.key) for node, entry in entries if entry.last or entry.skipped]
    missing = {entry.key for node, entry in entries if (node, entry.key) not in covered}
    of_drivers, on_devices = set(), set()
    for mount, node in _needed(probed, swarm):
        if any(other == node and volume_names.may_expand_to(mount.key, key) for other, key in covered):
            continue
        if services and mount.driver != "local":
            of_drivers.add(mount.key)
        elif services and mount.options and not mount.path and reports.is_outdated(services[0]):
            on_devices.add(mount.key)
        else:
            missing.add(mount.key)
    advice = "`proxmox-swarm volumes backup` makes one now" if services else f"see {manual.page('backups')}"
    yield from _about(missing, f"no backup of the present data in {{}}: {advice}")
    yield from _about(of_drivers, "no backup of {}: the stack `backup` cannot read the volumes of other drivers")
    yield from _about(on_devices, f"no backup of {{}}: to include volumes on block devices, {_UPGRADE}")
    for skipped, text in (
        (reports.EXCLUDED, "excluded from backups: {}"),
        (
            reports.NOT_MOUNTED,
            "no new backups of {}: a volume on a block device is saved only while a container uses it",
        ),
    ):
        yield from _about((entry.key for _, entry in entries if entry.skipped == skipped), text)


def _doubtful(swarm: SwarmInfo, entries: Iterable[Entry]) -> Iterator[str]:
    saved = [entry for entry in entries if not entry.skipped]
    yield from _about(
        (entry.key for entry in saved if entry.live_database),
        f"the backup of {{}} copies a running database, and may not restore: see {manual.page('backups#databases')}",
    )
    untried = sorted({one.key for one in saved if one.dump and not records.was_loaded(swarm, one.key, one.dump)})
    command = shlex.join(["proxmox-swarm", "volumes", "backup", *untried, "--verify"])
    if untried:
        yield f"no dump of {', '.join(untried)} has ever been loaded: `{command}` proves that it restores"


def _about(keys: Iterable[str], text: str) -> Iterator[str]:
    if names := ", ".join(sorted({*keys})):
        yield text.replace("{}", names)
