"""Judge the backups, from the reports in which each node's backup service summarizes the repository."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from proxmox_swarm.common import manual
from proxmox_swarm.common.plural import format_duration
from proxmox_swarm.common.text import printable
from proxmox_swarm.swarm.data import homes, volume_names
from proxmox_swarm.swarm.data.home_choice import is_anywhere, lasting_data
from proxmox_swarm.swarm.data.homes import Home
from proxmox_swarm.swarm.services.rollout.data_problem import Remedy
from proxmox_swarm.swarm.status.probing import Round
from proxmox_swarm.swarm.status.report import Problem
from proxmox_swarm.swarm.transfer.backups import agents


@dataclass(frozen=True)
class _Entry:
    """One copy of the data in a report (stacks/backup/agent/report.py). ``age`` is None if it has no backup."""

    key: str
    node: str
    age: float | None
    is_late: bool
    skipped: str
    error: str
    live_database: bool


def examine(probed: Round, known: Sequence[Home]) -> tuple[list[Problem], list[str]]:
    """Return the backups that fail or are late, and the notes about data without a usable backup."""
    services, problems, entries = agents.services(probed.snapshot), [], list[_Entry]()
    for one in (one for one in probed.running if one.service in services and one.node in probed.results):
        node, name = probed.results[one.node], one.service.name
        if report := node.backups.get(name):
            command = "volumes backup" if one.service is services[0] else f"logs --tail 50 {name}"
            retry = Remedy(
                command, "tries again, and explains a failure" if one.service is services[0] else "shows why"
            )
            entries += (own := list(_entries(report, one.node, node.now)))
            texts = {one.node: report["error"] or report["retention_error"]}
            texts |= {entry.key: _fault(entry) for entry in own if not report["error"]}
            problems += [
                Problem("backup", printable(key), printable(text), retry) for key, text in texts.items() if text
            ]
    if not services and probed.snapshot.named(agents.DEFAULT):
        return [], [
            "backups are not checked, because their stack is outdated: run `proxmox-swarm stacks upgrade backup`"
        ]
    return problems, [] if problems else list(_notes(probed, known, entries, is_configured=bool(services)))


def _entries(report: Mapping[str, Any], node: str, now: float) -> Iterator[_Entry]:
    for key, one in report["data"].items():
        age, is_late = now - one["last"] if one["last"] else None, report["deadlines"].get(key, now) < now
        yield _Entry(key, node, age, is_late, one["skipped"], one["error"], one["live_database"])


def _fault(entry: _Entry) -> str:
    last = "it has no backup" if entry.age is None else f"its last backup is {format_duration(entry.age)} old"
    if entry.error:
        return f"the backup fails on {entry.node}, and {last}: {entry.error}"
    return f"the backup is late on {entry.node}: {last}" if entry.is_late else ""


def _notes(probed: Round, known: Sequence[Home], entries: Sequence[_Entry], *, is_configured: bool) -> Iterator[str]:
    # The data model decides what needs a backup, so data that the backup service overlooks is listed too.
    needed: set[tuple[str, str]] = set()
    for one in probed.running:
        spec = one.service.spec
        if not is_anywhere(spec) and one.service not in agents.services(probed.snapshot) and one.node in probed.results:
            needed |= {(home.key, one.node) for home in homes.holding(spec, known)}
            needed |= {
                (m.key, one.node) for m in lasting_data(spec) if not (m.path or m.options) and m.driver == "local"
            }
    excluded = {entry.key for entry in entries if entry.skipped == "excluded"}
    covered = [entry for entry in entries if entry.age is not None or entry.skipped]
    missing = {entry.key for entry in entries if entry not in covered}
    missing |= {
        key
        for key, node in needed
        if not any(e.node == node and volume_names.may_expand_to(key, e.key) for e in covered)
    }
    advice = "`proxmox-swarm volumes backup` makes one now" if is_configured else f"see {manual.page('backups')}"
    live = {entry.key for entry in entries if entry.live_database and not entry.skipped}
    for keys, text in (
        (missing, f"no backup of the present data in {{}}: {advice}"),
        (excluded, "excluded from backups: {}"),
        (
            live,
            f"the backup of {{}} copies a running database, and may not restore: see {manual.page('backups#databases')}",
        ),
    ):
        if keys:
            yield text.replace("{}", printable(", ".join(sorted(keys))))
