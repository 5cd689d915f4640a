"""Decide which backups a restore uses, and on which nodes. Nothing is changed."""

from __future__ import annotations

import difflib
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

from proxmox_swarm.common import cluster_time, hints, manual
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
    #: The Docker stack, volume or path that gets the data instead of ``name``.
    into: str = ""
    skip_jobs: bool = False

    def error(self, cause: str, hint: str) -> SwarmError:
        """Return the error for a restore that is refused or has failed."""
        return SwarmError(f"restoring {self}", cause=cause, hint=hint)

    def __str__(self) -> str:
        return f"{self.name} into {self.into}" if self.into not in ("", self.name) else self.name


@dataclass(frozen=True)
class Part:
    """One volume or path of a restore. Without a ``backup``, it only follows the restored data to its node."""

    home: Home
    to: str
    backup: Backup | None
    #: With --into, the key of the data that the backup was made of.
    origin: str = ""


def keys_of(cluster: Cluster, name: str, declared: Mapping[str, ServiceSpec]) -> list[str]:
    """Return the keys of a Docker stack's data, or the key of the volume or path with this name."""
    specs = [*(service.spec for service in cluster.before.services), *declared.values()]
    own = [spec for spec in specs if spec.stack == name and BACKUP_AGENT not in spec.labels]
    # A volume with the name of a stack is the smaller request.
    if any(mount.source == name for spec in specs for mount in mounts.of_service(spec)) or not own:
        return [selection.key_of(cluster, Request("", name, "", declared=declared))]
    return sorted({mount.key for spec in own for mount in lasting_data(spec)})


def select(cluster: Cluster, request: Restore, backups: Sequence[Backup], keys: Sequence[str] = ()) -> list[Part]:
    """Return the parts for the named data or these keys, each folder before those inside it. Raises SwarmError."""
    keys = keys or keys_of(cluster, request.name, request.declared)
    parts = {key: _named(cluster, request, key, backups) for key in _saved(cluster, request, keys, backups)}
    for part in list(parts.values()):
        for home in selection.together(cluster, replace(request, to=part.to), part.home):
            if home.key not in parts and (other := _following(cluster, request, part, home, backups)):
                parts[home.key] = other
    for key in keys:
        if key not in parts and not catalog.of_key(backups, key):
            cluster.say(f"{key}: has no backup, and stays as it is")
    return [part for _, part in sorted(parts.items())]


def saved(cluster: Cluster, request: Restore, backups: Sequence[Backup]) -> list[str]:
    """Return the keys of the named data that has a backup, also if this cluster lacks its stack. Raises SwarmError."""
    keys = keys_of(cluster, request.name, request.declared)
    if not any(catalog.of_key(backups, key) for key in keys):
        keys = [one.key for one in backups if one.stack == request.name]
    return _saved(cluster, request, keys, backups)


def backup_of(cluster: Cluster, request: Restore, key: str, backups: Sequence[Backup]) -> Backup:
    """Return the backup to read, for data that is not replaced itself. Raises SwarmError."""
    copies = _copies(cluster, key)
    return _choose(cluster, request, copies[0] if len(copies) == 1 else Home(key, request.source), backups)


def _saved(cluster: Cluster, request: Restore, keys: Sequence[str], backups: Sequence[Backup]) -> list[str]:
    """Return those of these keys that have a backup. A template without a home stands for each of its volumes."""
    homed = {home.key for home in cluster.homes}
    if found := {key if key in homed else one.key for key in keys for one in catalog.of_key(backups, key)}:
        return sorted(found)
    close = difflib.get_close_matches(request.name, {one.key for one in backups}, n=1)
    suggestion = f"Did you mean {close[0]}? " if close else ""
    raise request.error("the repository has no backup of it", suggestion + _listing(request))


def _following(cluster: Cluster, request: Restore, part: Part, home: Home, backups: Sequence[Backup]) -> Part | None:
    """Return what happens to data that must stay together with a restored part, or None if nothing does."""
    has_backup, moves = bool(catalog.of_key(backups, home.key)), part.home.node != part.to
    # A folder around the part keeps its other files, unless it has to move too.
    is_replaced = (mounts.overlap if moves else mounts.is_within)(home.key, part.home.key)
    if is_replaced and not has_backup:
        cause = f"it overlaps {mounts.describe(home.key)}, which has no backup"
        raise request.error(cause, f"See {manual.page('backups#restore-single-files')}.")
    if not is_replaced and home.node == part.to:
        return None
    if is_replaced or (not cluster.responding(home.node) and has_backup):
        return Part(home, part.to, _choose(cluster, _same_night(request, backups), home, backups))
    return Part(home, part.to, None)


def _same_night(request: Restore, backups: Sequence[Backup]) -> Restore:
    """Return the request with a time in place of --at ID. The backups of one night are made one after the other."""
    by_id = next((one for one in backups if _is_id(request.at) and one.id.startswith(request.at)), None)
    return replace(request, at=replace(by_id, time=by_id.time + 3600).when) if by_id else request


def _named(cluster: Cluster, request: Restore, key: str, backups: Sequence[Backup]) -> Part:
    """Return the part for data that the user has named."""
    copies = _copies(cluster, key)
    if len({home.node for home in copies}) > 1:
        home = _chosen_copy(request, copies)
        if not (request.source or _is_id(request.at)):  # Each copy gets its own backup.
            request = replace(request, source=home.node)
    else:
        home = copies[0] if copies else Home(key, request.to)
    if home.moving_to and cluster.responding(home.node):
        cancel = Request(request.stack, key, home.node).command()
        raise request.error(f"the move of {key} is unfinished", f"Cancel it with {cancel} first.")
    backup = _choose(cluster, request, home, backups)
    to = request.to or home.node or _first_node(cluster, request, key, backup)
    _require_usable(cluster, request, key, to)
    return Part(replace(home, node=home.node or to), to, backup)


def _copies(cluster: Cluster, key: str) -> list[Home]:
    """Return the homes of the data. Without any, return an unrecorded one for each node on which a service uses it."""
    if recorded := [home for home in cluster.homes if home.key == key]:
        return recorded
    using = users.using(cluster.before, [Home(key, "")])
    return [Home(key, node) for node in sorted({node for one in using for node in users.nodes_of(cluster, one)})]


def _chosen_copy(request: Restore, copies: Sequence[Home]) -> Home:
    """Return the copy on the node that --to names, or else --from. Raises SwarmError."""
    for node in (request.to, request.source):
        if found := next((home for home in copies if home.node == node), None):
            return found
    cause = f"services use separate copies of {copies[0].key} on {', '.join(sorted({one.node for one in copies}))}"
    raise request.error(cause, "Restore each copy by itself, with --from NODE.")


def _first_node(cluster: Cluster, request: Restore, key: str, backup: Backup) -> str:
    """Return the node for data that has no home, and that no task uses."""
    if beside := selection.neighbors(cluster, request, key):
        return beside[0].node
    using = users.using(cluster.before, [Home(key, "")])
    allowed = [name for name, node in cluster.nodes.items() if all(is_schedulable(one.spec, node) for one in using)]
    return backup.node if backup.node in allowed or not allowed else min(allowed)


def _require_usable(cluster: Cluster, request: Restore, key: str, to: str) -> None:
    reason = service_checks.unavailable(cluster, to) or ("" if cluster.responding(to) else f"{to} does not respond")
    if reason:
        others = [one for one in sorted(cluster.nodes) if one != to and not service_checks.unavailable(cluster, one)]
        raise request.error(reason, f"Choose the node for {key} with --to: {', '.join(others) or 'none is available'}.")


def _choose(cluster: Cluster, request: Restore, home: Home, backups: Sequence[Backup]) -> Backup:
    """Return the backup of a home's data. Raises SwarmError if none matches, or if the user must choose."""
    found = catalog.without_superseded(_matching(request, home.key, backups), home.node)
    found = _of_one_copy(request, home, found)
    if request.at or not (earlier := catalog.before_empty_start(found, cluster_time.now())):
        return found[-1]
    before, after = found[: found.index(earlier) + 1], found[found.index(earlier) + 1 :]
    # After more than a day, the new data may be the data that the user wants.
    if len(copies := catalog.parallel(before)) > 1 or after[-1].time - after[0].time > DAY:
        cause = f"{home.key} seems to have started empty before its last backups"
        raise request.error(
            "\n".join([cause, *map(str, [*copies, after[-1]])]), "Choose one with --at and its time or ID."
        )
    cluster.say(f"{home.key}: skipping {found[-1]}, because the data seems to have started empty. --at selects it")
    return earlier


def _matching(request: Restore, key: str, backups: Sequence[Backup]) -> list[Backup]:
    """Return the backups that --from and --at allow. Raises SwarmError if there are none."""
    found = [one for one in catalog.of_key(backups, key) if request.source in ("", one.node)]
    if _is_id(request.at):
        found = [one for one in found if one.id.startswith(request.at)]
    elif request.at:
        if (until := catalog.parse_time(request.at, cluster_time.now())) is None:
            hint = "Use a form such as 2026-01-31, 2026-01-31T14:00 (UTC) or 2d, or the ID of a backup."
            raise request.error(f"--at {request.at} is not a time", hint)
        found = [one for one in found if one.time <= until]
    if not found:
        options = [f"--{name} {value}" for name, value in (("at", request.at), ("from", request.source)) if value]
        raise request.error(f"no backup of {key} matches {' '.join(options)}", _listing(request))
    return found


def _of_one_copy(request: Restore, home: Home, found: list[Backup]) -> list[Backup]:
    """Omit the backups of the copies that were in use beside the home's own. Raises SwarmError if it has none."""
    if len(copies := catalog.parallel(found)) == 1:
        return found
    if not (own := [one for one in copies if one.in_swarm and one.node == home.node]):
        cause = "\n".join([f"the repository has several copies of {home.key}", *map(str, copies)])
        raise request.error(cause, "Choose one with --from NODE or --at ID.")
    others = {one.series for one in copies} - {own[-1].series}
    return [one for one in found if one.series not in others and one.time <= own[-1].time]


def _is_id(text: str) -> bool:
    return bool(re.fullmatch("[0-9a-f]{8,64}", text))


def _listing(request: Restore) -> str:
    return f"`{hints.command(request.stack, 'volumes', 'backup', '--list')}` lists the backups."
