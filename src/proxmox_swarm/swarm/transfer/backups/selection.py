"""Decide which backups a restore uses, and on which nodes. Nothing is changed."""

from __future__ import annotations

import difflib
import re
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

from proxmox_swarm.common import hints
from proxmox_swarm.swarm.data import mounts
from proxmox_swarm.swarm.data.home_choice import lasting_data
from proxmox_swarm.swarm.data.homes import Home
from proxmox_swarm.swarm.engine.errors import SwarmError
from proxmox_swarm.swarm.engine.service_view import ServiceSpec
from proxmox_swarm.swarm.objects.labels import BACKUP_AGENT
from proxmox_swarm.swarm.objects.placement import is_schedulable
from proxmox_swarm.swarm.transfer.backups import catalog
from proxmox_swarm.swarm.transfer.backups.catalog import Backup
from proxmox_swarm.swarm.transfer.move import selection, service_checks, users
from proxmox_swarm.swarm.transfer.move.request import Cluster, Request

DAY = 86400


@dataclass(frozen=True)
class Restore(Request):
    """The request for a restore. ``name`` may also be a Docker stack, and ``to`` and ``at`` may be empty."""

    at: str = ""

    def error(self, cause: str, hint: str) -> SwarmError:
        """Return the error for a restore that is refused or has failed."""
        return SwarmError(f"restoring {self.name}", cause=cause, hint=hint)


@dataclass(frozen=True)
class Part:
    """One volume or path of a restore. Without a ``backup``, it only follows the restored data to its node."""

    home: Home
    to: str
    backup: Backup | None


def keys_of(cluster: Cluster, name: str, declared: Mapping[str, ServiceSpec]) -> list[str]:
    """Return the keys of a Docker stack's data, or the key of the volume or path with this name."""
    specs = [*(service.spec for service in cluster.before.services), *declared.values()]
    own = [spec for spec in specs if spec.stack == name and BACKUP_AGENT not in spec.labels]
    # A volume with the name of a stack is the smaller request.
    if any(mount.source == name for spec in specs for mount in mounts.of_service(spec)) or not own:
        return [selection.key_of(cluster, Request("", name, "", declared=declared))]
    return sorted({mount.key for spec in own for mount in lasting_data(spec)})


def select(cluster: Cluster, request: Restore, backups: Sequence[Backup]) -> list[Part]:
    """Return the parts of a restore, with each folder before the folders inside it. Raises SwarmError."""
    keys, homed = keys_of(cluster, request.name, request.declared), {home.key for home in cluster.homes}
    saved = {key if key in homed else one.key for key in keys for one in catalog.of_key(backups, key)}
    if not saved:
        close = difflib.get_close_matches(request.name, {one.key for one in backups}, n=1)
        suggestion = f"Did you mean {close[0]}? " if close else ""
        raise request.error("the repository has no backup of it", suggestion + _listing(request))
    parts = {key: _named(cluster, request, key, backups) for key in sorted(saved)}
    # With --at ID, the other data comes from the same night, whose backups are made one after the other.
    by_id = next((one for one in backups if _is_id(request.at) and one.id.startswith(request.at)), None)
    later = replace(request, at=replace(by_id, time=by_id.time + 3600).when) if by_id else request
    for part in list(parts.values()):
        moves = part.home.node != part.to
        for home in selection.together(cluster, replace(request, to=part.to), part.home):
            if home.key in parts:
                continue
            is_nested = (mounts.overlap if moves else mounts.is_within)(home.key, part.home.key)
            if is_nested or home.node != part.to:
                restores = (is_nested or not cluster.responding(home.node)) and catalog.of_key(backups, home.key)
                if restores or not is_nested:
                    parts[home.key] = Part(home, part.to, _choose(cluster, later, home, backups) if restores else None)
                else:
                    cause = f"it overlaps {mounts.describe(home.key)}, which has no backup"
                    raise request.error(cause, "Restore the files manually: see `proxmox-swarm docs backups`.")
    for key in keys:
        if key not in parts and not catalog.of_key(backups, key):
            cluster.say(f"{key}: has no backup, and stays as it is")
    return [part for _, part in sorted(parts.items())]


def _named(cluster: Cluster, request: Restore, key: str, backups: Sequence[Backup]) -> Part:
    known = [home for home in cluster.homes if home.key == key]
    using = users.using(cluster.before, [Home(key, "")])
    if not known:
        known = [Home(key, node) for node in sorted({n for one in using for n in users.nodes_of(cluster, one)})]
    if len(places := sorted({home.node for home in known})) > 1:
        known = [home for node in (request.to, request.source) for home in known if home.node == node]
        if not known:
            cause = f"services use separate copies of {key} on {', '.join(places)}"
            raise request.error(cause, "Restore each copy by itself, with --from NODE.")
        request = replace(request, source=request.source or ("" if _is_id(request.at) else known[0].node))
    home = known[0] if known else Home(key, request.to)
    if home.moving_to and cluster.responding(home.node):
        cancel = Request(request.stack, key, home.node).command()
        raise request.error(f"the move of {key} is unfinished", f"Cancel it with {cancel} first.")
    backup = _choose(cluster, request, home, backups)
    # Data without a home goes where the other data of its services is, or else to a node that they may use.
    beside = [one.node for one in selection.neighbors(cluster, request, key)]
    allowed = [
        name for name, node in sorted(cluster.nodes.items()) if all(is_schedulable(one.spec, node) for one in using)
    ]
    to = request.to or home.node or next(iter(beside or ([] if backup.node in allowed else allowed)), backup.node)
    if reason := service_checks.unavailable(cluster, to) or (
        "" if cluster.responding(to) else f"{to} does not respond"
    ):
        others = [
            name for name in sorted(cluster.nodes) if name != to and not service_checks.unavailable(cluster, name)
        ]
        raise request.error(reason, f"Choose the node for {key} with --to: {', '.join(others) or 'none is available'}.")
    return Part(replace(home, node=home.node or to), to, backup)


def _choose(cluster: Cluster, request: Restore, home: Home, backups: Sequence[Backup]) -> Backup:
    found, now = [one for one in catalog.of_key(backups, home.key) if request.source in ("", one.node)], time.time()
    if _is_id(request.at):
        found = [one for one in found if one.id.startswith(request.at)]
    elif request.at:
        if (until := catalog.parse_time(request.at, now)) is None:
            hint = "Use a form such as 2026-01-31, 2026-01-31T14:00 (UTC) or 2d, or the ID of a backup."
            raise request.error(f"--at {request.at} is not a time", hint)
        found = [one for one in found if one.time <= until]
    if not found:
        options = " ".join(
            f"--{name} {value}" for name, value in (("at", request.at), ("from", request.source)) if value
        )
        raise request.error(f"no backup of {home.key} matches {options}", _listing(request))
    found = catalog.without_superseded(found, home.node)
    if len(copies := catalog.parallel(found)) > 1:
        if not (own := [one for one in copies if one.in_swarm and one.node == home.node]):
            cause = "\n".join([f"the repository has several copies of {home.key}", *map(str, copies)])
            raise request.error(cause, "Choose one with --from NODE or --at ID.")
        others = {one.series for one in copies} - {own[-1].series}
        found = [one for one in found if one.series not in others and one.time <= own[-1].time]
    if not request.at and (earlier := catalog.before_empty_start(found, now)):
        before, after = found[: found.index(earlier) + 1], found[found.index(earlier) + 1 :]
        # After more than a day, the new data may be the data that the user wants.
        if len(copies := catalog.parallel(before)) > 1 or after[-1].time - after[0].time > DAY:
            cause = "\n".join(
                [f"{home.key} seems to have started empty before its last backups", *map(str, [*copies, after[-1]])]
            )
            raise request.error(cause, "Choose one with --at and its time or ID.")
        cluster.say(f"{home.key}: skipping {found[-1]}, because the data seems to have started empty. --at selects it")
        return earlier
    return found[-1]


def _is_id(text: str) -> bool:
    return bool(re.fullmatch("[0-9a-f]{8,64}", text))


def _listing(request: Restore) -> str:
    return f"`{hints.command(request.stack, 'volumes', 'backup', '--list')}` lists the backups."
