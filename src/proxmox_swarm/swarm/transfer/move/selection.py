"""Find the data that a move names, and the other data that must stay together with it."""

from __future__ import annotations

import difflib
from dataclasses import replace

from proxmox_swarm.common import hints
from proxmox_swarm.swarm.data import homes, locations, mounts, volume_names
from proxmox_swarm.swarm.data.home_choice import needing_home
from proxmox_swarm.swarm.data.homes import Home
from proxmox_swarm.swarm.data.mounts import Mount
from proxmox_swarm.swarm.services import homing
from proxmox_swarm.swarm.transfer.move.request import Cluster, Request
from proxmox_swarm.swarm.transfer.move.users import loose, nodes_of


def select(cluster: Cluster, request: Request) -> list[Home]:
    """Return the homes that move, the named one first. Data without a home gets an unrecorded one. Raises SwarmError."""
    key = key_of(cluster, request)
    if not request.manual:
        _give_homes(cluster, key)
    return together(cluster, request, _named_home(cluster, request, key))


def neighbors(cluster: Cluster, request: Request, key: str) -> list[Home]:
    """Return the homes of the other data of the services that need this data."""
    specs = [*(service.spec for service in cluster.before.services), *request.declared.values()]
    used = [(spec.name, [mount.key for mount in needing_home(spec)]) for spec in specs]
    return [
        home for name, keys in used if key in keys for one in keys if (home := homes.find(one, name, cluster.homes))
    ]


def together(cluster: Cluster, request: Request, first: Home) -> list[Home]:
    """Return a home, followed by the homes that must be on the same node."""
    # A job, or a service whose stack is down, also needs all of its data on one node when it is deployed next.
    specs = {**request.declared, **{service.name: service.spec for service in cluster.before.services}}
    by_service = [
        homes.holding(spec, cluster.homes)
        or [home for mount in needing_home(spec) if (home := homes.find(mount.key, name, cluster.homes))]
        for name, spec in specs.items()
    ]
    group = [first]
    for home in group:  # The list grows while it is read.
        nested = [other for other in cluster.homes if other.node == home.node and mounts.overlap(other.key, home.key)]
        linked = [other for used in by_service if home in used for other in used]
        for other in (*nested, *(other for other in linked if other.node in (home.node, request.to))):
            if all(other.label != known.label for known in group):
                group.append(other)
    return group


def _give_homes(cluster: Cluster, key: str) -> None:
    """Tie the data's running services to their nodes, as the next `up` would. This restarts nothing.

    A service has no home if an earlier release deployed it, or if it was created manually.
    """
    keys = [key]
    for current in keys:  # The list grows while it is read.
        for service in loose(cluster.before, cluster.homes, [current]):
            spec, on = service.spec, nodes_of(cluster, service)
            known = [homes.find(mount.key, spec.name, cluster.homes) for mount in needing_home(spec)]
            if on and all(home is None or (home.node in on and not home.moving_to) for home in known):
                held = homing.settle(cluster.swarm, cluster.engine, spec, cluster.hosts, (), cluster.limit)
                keys += [home.key for home in held if home.key not in keys]
                cluster.read()


def _named_home(cluster: Cluster, request: Request, key: str) -> Home:
    known = [home for home in cluster.homes if home.key == key]
    if not known:
        return Home(key, request.source or _find_source(cluster, request, key))
    if chosen := [home for home in known if home.node == request.source]:
        return chosen[0]
    arrived = [home for home in known if home.node == request.to]
    if request.manual and len(known) == 1 and (request.source or arrived):
        # `stacks move` can also take a copy that is not in use, such as the one that a service has left behind.
        return replace(known[0], node=request.source or _find_source(cluster, request, key, known[0]))
    if arrived and request.source in arrived[0].copies:
        return arrived[0]
    places = sorted({home.node for home in known})
    if len(places) > 1:
        cause = f"services use separate copies of it on {', '.join(places)}"
        raise request.error(cause, "Choose one of these nodes with --from.")
    if request.source:
        raise request.error(
            f"its home is {places[0]}, not {request.source}",
            f"Omit --from. To use the copy on {request.source} instead, first run "
            f"{request.command('--existing', to=request.source)}.",
        )
    return known[0]


def key_of(cluster: Cluster, request: Request) -> str:
    """Return the key of the named data. For a volume that binds a folder, this is the folder's path."""
    is_path = mounts.kind_of(request.name) == "path"
    name = Mount("bind", request.name).key if is_path else request.name
    keys = [home.key for home in cluster.homes]
    found = [key for key in keys if volume_names.may_expand_to(key, name)]
    if not found and not is_path:
        specs = [*(service.spec for service in cluster.before.services), *request.declared.values()]
        found = [mount.key for spec in specs for mount in mounts.of_service(spec) if mount.source == name]
        found = found or [mount.key for mount in _volumes(cluster) if mount.source == name]
    return found[0] if found and name not in keys else name


def _volumes(cluster: Cluster) -> list[Mount]:
    listed = locations.ask_each(cluster.hosts, lambda host: cluster.access.engine(host).volumes())
    return [mounts.of_volume(volume) for volumes in listed.values() for volume in volumes]


def _find_source(cluster: Cluster, request: Request, key: str, arrived: Home | None = None) -> str:
    """Return the only node other than the target that has the data. Raises SwarmError if that node is not certain.

    ``arrived`` is the data's home if that is already the target. The result is "" if no source is needed.
    """
    if arrived and arrived.copies and not request.remove_source:
        return request.to
    mount = cluster.mount(key, request.to)
    found = locations.ask_each(
        cluster.hosts, lambda host: locations.locate(host, [mount], access=cluster.access)[mount]
    )
    existing = [node for node, location in found.items() if location.exists]
    if request.to in existing and all(found[node].place is mounts.Place.SHARED for node in existing):
        raise request.error(f"it is on shared storage, which {request.to} can also use", "There is nothing to move.")
    holders = [node for node in existing if node != request.to and not (mount.path and found[node].empty)]
    unreachable = [host.node for host in cluster.hosts if host.node not in (*found, request.to)]
    if len(holders) == 1 and not unreachable:
        return holders[0]
    if request.mode != "copy" and existing:
        return ""
    if len(holders) > 1:
        raise request.error(f"it exists on several nodes: {', '.join(holders)}", "Choose the source node with --from.")
    if unreachable:
        prefix = f"it exists on {holders[0]}, but " if holders else ""
        cause = f"{prefix}{', '.join(unreachable)} did not respond and may have data with this name"
        raise request.error(cause, "Specify the source node with --from.")
    if arrived:
        return request.to
    if existing:
        raise request.error(f"no node other than {request.to} has data with this name", "There is nothing to move.")
    names = sorted({*(volume.source for volume in _volumes(cluster)), *(home.key for home in cluster.homes)})
    close = difflib.get_close_matches(key, names, n=1) or [name for name in names if name.endswith(f"_{key}")]
    suggestion = f"Did you mean {close[0]}? " if close else ""
    listing = hints.command(request.stack, "volumes")
    raise request.error("no node has data with this name", f"{suggestion}`{listing}` lists the volumes and paths.")
