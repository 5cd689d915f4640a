"""Decide what a move does with each volume and path, and check before anything stops that no data can be lost."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.data import locations, mounts, volume_names
from proxmox_swarm.swarm.data.homes import Home
from proxmox_swarm.swarm.data.locations import Location
from proxmox_swarm.swarm.engine.errors import none_if_missing
from proxmox_swarm.swarm.transfer.move.request import Cluster, Request
from proxmox_swarm.swarm.transfer.move.users import containers
from proxmox_swarm.swarm.transfer.volume_data import DataPath, VolumeData
from proxmox_swarm.swarm.transfer.volume_move import Copy, EmptyStart, lack_of_space


def plan(
    cluster: Cluster, request: Request, group: Sequence[Home], named: Home, data: VolumeData
) -> list[Copy | EmptyStart]:
    """Return the transfers, with each folder before the folders inside it. Raises SwarmError, HostError."""
    steps: dict[str, Copy | EmptyStart] = {}
    for home in sorted(group, key=lambda home: (not mounts.is_within(named.key, home.key), home.key)):
        for other in cluster.homes:
            is_other_data = (
                other.node == request.to and other.label != home.label and mounts.overlap(other.key, home.key)
            )
            if is_other_data and request.mode != "existing":
                cause = f"{request.to} is the home of other data in {mounts.describe(other.key)}"
                raise request.error(cause, "Choose another node.")
        is_included = any(isinstance(step, Copy) and mounts.is_within(home.key, key) for key, step in steps.items())
        is_named = home.key == named.key
        if is_included and not (is_named and request.mode == "empty"):
            continue
        own = request if is_named else replace(request, name=home.key)  # Advice must name the data that it is about.
        # A copy that the user has put on the target is no reason to take other data back to an outdated copy.
        is_outdated = request.to in home.copies and request.to not in named.copies
        if request.mode == "existing" and is_outdated and cluster.responding(home.node):
            own = replace(own, mode="copy")
        if request.mode == "existing" and containers(cluster, [home], [request.to]):
            cluster.say(f"{mounts.describe(home.key)}: keeping the copy that is in use on {request.to}")
        elif step := _step(cluster, own, home, data, is_named=is_named):
            _require_replaceable(cluster, own, home, step, data, is_named=is_named)
            steps[home.key] = step
    if lack := lack_of_space([step for step in steps.values() if isinstance(step, Copy)]):
        raise request.error(lack, f"Free up space on {request.to}, or declare a larger disk.")
    return list(steps.values())


def locate(cluster: Cluster, key: str, host: Target) -> tuple[DataPath, Location]:
    """Return where a node stores, or would store, the data. The path is "" if it cannot be copied from or to there."""
    mount = cluster.mount(key, host.node)
    location = locations.locate(host, [mount], access=cluster.access)[mount]
    path = location.path if location.place.may_be_local and not volume_names.is_template(mount.source) else ""
    return DataPath(host, path, mount.source if path.endswith(f"/volumes/{mount.source}/_data") else ""), location


def _step(
    cluster: Cluster, request: Request, home: Home, data: VolumeData, *, is_named: bool
) -> Copy | EmptyStart | None:
    """Return the transfer for one home, or None if the target's copy is used as it is."""
    what, host = mounts.describe(home.key), cluster.responding(home.node)
    to, there = locate(cluster, home.key, cluster.host(request.to))
    source, here = locate(cluster, home.key, host) if host else (None, Location())
    if request.mode == "existing":
        if not there.empty or (there.exists and (here.empty or not (is_named or host))) or (source and not source.path):
            cluster.say(f"{what}: using the copy that is on {request.to}")
            return None
        if is_named or not host:
            hint = "Put the data there first, or choose a node that has a copy."
            hint += "" if is_named else f" To start without it, create it empty on {request.to}."
            raise request.error(f"{what} is {'empty' if there.exists else 'missing'} on {request.to}", hint)
    is_unused_volume = not is_named and to.volume and there.empty  # Docker creates a volume only for a container.
    if request.mode != "empty" and not (host and (here.exists or is_unused_volume)):
        is_deployed = any(one.node == home.node for one in cluster.hosts)
        state = (
            "does not have it" if host else "does not respond" if is_deployed else "is no longer a node of this stack"
        )
        existing = "" if there.empty else f" To use the copy on {request.to}, run {request.command('--existing')}."
        raise request.error(
            f"{what} cannot be copied from {home.node}, which {state}",
            f"To keep the current data, restore {home.node} and run this command again.{existing} "
            f"To start without the data, run {request.command('--empty')}.",
        )
    starts_empty = not here.exists or (is_named and request.mode == "empty")
    for side, location in ((None if starts_empty else source, here), (to, there)):
        if side and not side.path:
            cause = f"{what} is not a folder on a disk of {side.node.node} (storage: {location.place})"
            raise request.error(cause, _copy_manually(request))
    present = data.measure(to)
    if source is None or starts_empty:
        return EmptyStart(to, present, data.measure(source).owner if source and source.path else ())
    original, engine = data.measure(source), cluster.access.engine(source.node)
    if inner := [point for point in original.mount_points if point != original.path]:
        raise request.error(f"{what} contains the mount point {inner[0]} on {home.node}", _copy_manually(request))
    volume = none_if_missing(lambda: engine.volume(source.volume)) if source.volume else None
    return Copy(source, original, to, present, volume.labels if volume else {}, request.replace and is_named)


def _require_replaceable(
    cluster: Cluster, request: Request, home: Home, step: Copy | EmptyStart, data: VolumeData, *, is_named: bool
) -> None:
    """Raise SwarmError if what the target has under this name must stay where it is."""
    is_path = isinstance(step, Copy) and not (step.source.volume and step.to.volume)
    if is_path and is_named and (request.replace or request.remove_source):
        raise request.error("--replace and --remove-source do not apply to a path", f"Run {request.command()}.")
    different = f"{request.to} already has {mounts.describe(home.key)} with different data: {step.present}"
    has_moved = any(one.label == home.label and one.node == request.to for one in cluster.homes)
    if has_moved and home.node in home.copies:
        cause = f"its home is already {request.to}, where the data now differs from the old copy on {home.node}"
        hint = f"Both are kept. To use the old copy again, run {request.command('--existing', to=home.node)}."
    elif step.present.mount_points:
        cause, hint = f"{step.present.mount_points[0]} is a mount point on {request.to}", _copy_manually(request)
    elif step.present.entries and not step.to.volume and request.to not in home.copies:
        # No move has put it there, so the node itself may need it.
        cause, hint = different, f"Rename it on that node. To use it instead, run {request.command('--existing')}."
    elif step.present.entries and request.manual and is_named and not request.replace:
        keep = request.command("--existing", to=home.node) if has_moved else request.command()
        cause, hint = different, f"Run {keep}, which keeps that data. --replace would delete it."
    else:
        return
    if not (step.is_done(data) if isinstance(step, Copy) else not step.present.entries):
        raise request.error(cause, hint)


def _copy_manually(request: Request) -> str:
    return (
        f"Stop its services and make all of their current data available on {request.to} yourself. "
        f"Then run {request.command('--existing')}."
    )
