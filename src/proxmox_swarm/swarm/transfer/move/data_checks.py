"""Decide what a move does with each volume and path, and check before anything stops that no data can be lost."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace

from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.data import locations, mounts, volume_names
from proxmox_swarm.swarm.data.homes import Home
from proxmox_swarm.swarm.data.locations import Location
from proxmox_swarm.swarm.engine.errors import SwarmError, none_if_missing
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
        elif step := _Step.of(cluster, own, home, data, is_named=is_named).decide():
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


@dataclass(frozen=True)
class _Step:
    """The decision about one home of a move. ``is_named`` is false for the data that only follows the named data."""

    cluster: Cluster
    request: Request
    home: Home
    data: VolumeData
    is_named: bool
    #: The data on its home, which has no ``source`` if it does not respond, and the data on the target.
    source: DataPath | None
    here: Location
    to: DataPath
    there: Location

    @staticmethod
    def of(cluster: Cluster, request: Request, home: Home, data: VolumeData, *, is_named: bool) -> _Step:
        host = cluster.responding(home.node)
        to, there = locate(cluster, home.key, cluster.host(request.to))
        source, here = locate(cluster, home.key, host) if host else (None, Location())
        return _Step(cluster, request, home, data, is_named, source, here, to, there)

    def decide(self) -> Copy | EmptyStart | None:
        """Return the transfer, or None if the target's copy is used as it is. Raises SwarmError, HostError."""
        mode = self.request.mode
        if mode == "existing":
            if self._can_use_existing():
                self.cluster.say(f"{self._what}: using the copy that is on {self.request.to}")
                return None
            is_copied_along = not self.is_named and self.source is not None
            if not is_copied_along:
                raise self._nothing_on_target()
        if mode != "empty" and not self._has_source():
            raise self._nothing_to_copy()
        is_given_up = self.is_named and mode == "empty"
        if self.source is None or not self.here.exists or is_given_up:
            return self._empty_start()
        return self._copy(self.source)

    @property
    def _what(self) -> str:
        return mounts.describe(self.home.key)

    def _can_use_existing(self) -> bool:
        if not self.there.empty:
            return True
        if self.source is not None and not self.source.path:  # It cannot be copied, so the user has seen to it.
            return True
        # An empty copy is right if the original is empty too, or if it only follows and its home is gone.
        follows_without_source = not self.is_named and self.source is None
        return self.there.exists and (self.here.empty or follows_without_source)

    def _has_source(self) -> bool:
        # Docker creates a volume only for a container, so one that was never used is missing on both nodes.
        is_unused_volume = not self.is_named and bool(self.to.volume) and self.there.empty
        return self.source is not None and (self.here.exists or is_unused_volume)

    def _empty_start(self) -> EmptyStart:
        self._require_folder(self.to, self.there)
        present, source = self.data.measure(self.to), self.source
        return EmptyStart(self.to, present, self.data.measure(source).owner if source and source.path else ())

    def _copy(self, source: DataPath) -> Copy:
        request = self.request
        self._require_folder(source, self.here)
        self._require_folder(self.to, self.there)
        present, original = self.data.measure(self.to), self.data.measure(source)
        if inner := [point for point in original.mount_points if point != original.path]:
            cause = f"{self._what} contains the mount point {inner[0]} on {self.home.node}"
            raise request.error(cause, _copy_manually(request))
        engine = self.cluster.access.engine(source.node)
        volume = none_if_missing(lambda: engine.volume(source.volume)) if source.volume else None
        labels = volume.labels if volume else {}
        return Copy(source, original, self.to, present, labels, request.replace and self.is_named)

    def _require_folder(self, side: DataPath, location: Location) -> None:
        if not side.path:
            cause = f"{self._what} is not a folder on a disk of {side.node.node} (storage: {location.place})"
            raise self.request.error(cause, _copy_manually(self.request))

    def _nothing_on_target(self) -> SwarmError:
        to, hint = self.request.to, "Put the data there first, or choose a node that has a copy."
        hint += "" if self.is_named else f" To start without it, create it empty on {to}."
        return self.request.error(f"{self._what} is {'empty' if self.there.exists else 'missing'} on {to}", hint)

    def _nothing_to_copy(self) -> SwarmError:
        request, node = self.request, self.home.node
        if self.source is not None:
            state = "does not have it"
        elif any(host.node == node for host in self.cluster.hosts):
            state = "does not respond"
        else:
            state = "is no longer a node of this stack"
        hint = f"To keep the current data, restore {node} and run this command again."
        if not self.there.empty:
            hint += f" To use the copy on {request.to}, run {request.command('--existing')}."
        hint += f" To start without the data, run {request.command('--empty')}."
        return request.error(f"{self._what} cannot be copied from {node}, which {state}", hint)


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
