"""Choose the parts of a restore with --into, which puts the backups of some data in the place of other data."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import replace

from proxmox_swarm.common import hints
from proxmox_swarm.swarm.data import mounts, volume_names
from proxmox_swarm.swarm.data.home_choice import lasting_data
from proxmox_swarm.swarm.data.homes import Home
from proxmox_swarm.swarm.engine.service_view import ServiceSpec
from proxmox_swarm.swarm.objects.labels import ONE_OFF
from proxmox_swarm.swarm.transfer.backups import selection
from proxmox_swarm.swarm.transfer.backups.catalog import Backup
from proxmox_swarm.swarm.transfer.backups.selection import Part, Restore
from proxmox_swarm.swarm.transfer.move import users
from proxmox_swarm.swarm.transfer.move.request import Cluster


def select(cluster: Cluster, request: Restore, backups: Sequence[Backup]) -> tuple[list[Part], set[str]]:
    """Return the parts, and the Docker stacks of the source, which must not be touched. Raises SwarmError."""
    live = {one.name: one.spec for one in cluster.before.services if ONE_OFF not in one.spec.labels}
    specs = list({**request.declared, **live}.values())
    sources = {
        key: selection.backup_of(cluster, request, key, backups) for key in selection.saved(cluster, request, backups)
    }
    # Another cluster's Docker stack may have the same name, and then has the same keys.
    is_namesake = request.into == request.name and not any(backup.in_swarm for backup in sources.values())
    origins = {key: key for key in sources} if is_namesake else _origins(cluster, request, specs, sources)
    owners = volume_names.owned_by(specs)
    copies = [replace(sources[origin], key=key, stack=owners.get(key, "")) for key, origin in origins.items()]
    others = [backup for backup in backups if backup.key not in origins]
    parts = selection.select(cluster, replace(request, name=request.into, at=""), [*others, *copies], list(origins))
    parts = [replace(part, origin=origins.get(part.home.key, "")) for part in parts]
    if is_namesake:
        return parts, set()
    stacks = {spec.stack for spec in specs for key in sources if _writes(spec, key)} - {""}
    for part in parts:
        _require_separate(request, specs, part.home.key, sources, stacks)
    return parts, stacks


def _origins(
    cluster: Cluster, request: Restore, specs: Sequence[ServiceSpec], sources: dict[str, Backup]
) -> dict[str, str]:
    """Return the key of the source for each key that is replaced."""
    keys = selection.keys_of(cluster, request.into, request.declared)
    own = [spec for spec in specs if spec.stack == request.into and any(_writes(spec, key) for key in keys)]
    alone = "Name one volume or path, and the one that it replaces with --into."
    if not any(_writes(spec, key) for spec in specs for key in keys):
        hint = f"Deploy it first. `{hints.command(request.stack, 'volumes')}` lists the volumes and paths."
        raise request.error(f"{request.into} is neither a Docker stack with data, nor data that a service writes", hint)
    origins: dict[str, str] = {}
    for source, backup in sources.items():
        found = (_by_role(specs, own, source) or _by_name(own, backup)) if own else set(keys)
        if len(found) > 1:
            raise request.error(f"{source} has several counterparts: {', '.join(sorted(found))}", alone)
        if not found:
            cluster.say(f"{source}: is left out, because {request.into} has no counterpart")
        elif (other := origins.setdefault(key := found.pop(), source)) != source:
            raise request.error(f"both {other} and {source} would replace {key}", alone)
    if not origins:
        raise request.error(
            f"no service of {request.into} mounts its data under the same name or at the same path", alone
        )
    for key in (key for key in keys if key not in origins):
        cluster.say(f"{key}: is the counterpart of no backup")
    return origins


def _by_role(specs: Sequence[ServiceSpec], own: Sequence[ServiceSpec], source: str) -> set[str]:
    """Return the data that the service with the same name in the Compose file mounts at the same path."""

    def roles(spec: ServiceSpec) -> dict[tuple[str, str], str]:
        return {(spec.name.removeprefix(f"{spec.stack}_"), mount.target): mount.key for mount in lasting_data(spec)}

    wanted = {role for spec in specs for role, key in roles(spec).items() if volume_names.may_expand_to(key, source)}
    return {key for spec in own for role, key in roles(spec).items() if role in wanted}


def _by_name(own: Sequence[ServiceSpec], backup: Backup) -> set[str]:
    """Return the volume with the same name in the Compose file. The source's services may not exist in this cluster."""
    name, owners = backup.key.removeprefix(f"{backup.stack}_"), volume_names.owned_by(own)
    return {m.key for spec in own for m in lasting_data(spec) if m.source == f"{owners.get(m.source)}_{name}"}


def _require_separate(
    request: Restore, specs: Sequence[ServiceSpec], key: str, sources: Collection[str], stacks: Collection[str]
) -> None:
    """Raise SwarmError if replacing or moving this data would change the source, or restart one of its services."""
    hint = "Give the copy its own volumes and paths, or restore only the data that is not shared."
    for source in sources:
        if mounts.overlap(key, source):
            raise request.error(f"{mounts.describe(key)} is, contains or is inside the source, {source}", hint)
    using = [spec for spec in specs if any(users.uses(mount, [Home(key, "")]) for mount in mounts.of_service(spec))]
    # One Docker stack can have a second database for copies, which --into must name.
    names_stack = any(spec.stack == request.into for spec in using)
    is_spare = not names_stack and all(spec.stack in stacks for spec in using)
    for spec in using:
        if any(_writes(spec, source) for source in sources) or (spec.stack in stacks and not is_spare):
            raise request.error(f"{spec.name}, which belongs to the source, also uses {mounts.describe(key)}", hint)


def _writes(spec: ServiceSpec, key: str) -> bool:
    return any(volume_names.may_expand_to(mount.key, key) for mount in lasting_data(spec))
