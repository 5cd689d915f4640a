"""Find the data that a service loses when its tasks are replaced, which no home can prevent.

Each task gets new anonymous volumes (moby#25446), and one of several replicas may start on any node that it is allowed on.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator

from proxmox_swarm.common.effects import Effect, Impact
from proxmox_swarm.swarm.data import locations, mounts
from proxmox_swarm.swarm.data.data_survey import Survey
from proxmox_swarm.swarm.data.home_choice import is_anywhere, is_single, lasting_data
from proxmox_swarm.swarm.data.locations import Location
from proxmox_swarm.swarm.data.mounts import Mount
from proxmox_swarm.swarm.engine.service_view import ServiceSpec
from proxmox_swarm.swarm.objects.labels import ANYWHERE, VOLUMES
from proxmox_swarm.swarm.objects.placement import is_schedulable


def roaming(spec: ServiceSpec, shared: Collection[str] = ()) -> list[Mount]:
    """Return the node-local data of a service with several replicas, which has no home.

    A service with at most one replica on each node is assumed to replicate its own data.
    """
    is_spread = spec.mode != "replicated" or spec.template.max_per_node == 1
    return [] if is_single(spec) or is_spread or is_anywhere(spec) else lasting_data(spec, shared)


def per_task(spec: ServiceSpec, survey: Survey) -> dict[Mount, dict[str, Location]]:
    """Return the volumes that belong to the service's tasks, each with its nodes. Only nodes know the image's volumes."""
    if is_anywhere(spec) or spec.is_job:
        return {}
    running = survey.nodes_running(spec.name) - {""}
    found = {mount: dict.fromkeys(running, Location()) for mount in mounts.data_of(spec) if mount.per_task}
    hosts = [host for host in survey.hosts if host.node in running]
    answers = locations.ask_each(hosts, lambda host: locations.image_volumes(host, [spec], access=survey.access))
    for node, by_service in answers.items():
        for mount, location in by_service[spec.name].items():
            found.setdefault(mount, {})[node] = location
    return found


def warning(mount: Mount) -> str:
    """Return the warning about a volume that belongs to a task."""
    return (
        f"{mount} starts empty whenever a task is replaced, also after a crash or a restart of its node. Mount a named "
        f"volume at {mount.target}. If the data may be lost, set the deploy label {VOLUMES}: {ANYWHERE}"
    )


def losses(spec: ServiceSpec, survey: Survey, *, removed: bool = False) -> Iterator[Effect]:
    """Yield the effects of replacing or removing a live service's tasks. Sources may be secret, so name the targets."""
    name = spec.name
    for mount, located in per_task(spec, survey).items():
        if (on := sorted(node for node, found in located.items() if not found.empty)) or mount.kind != "image":
            where = f" on {', '.join(on)}" if on else ""
            origin = "the image's VOLUME" if mount.kind == "image" else "an anonymous volume"
            text = f"{'deleted' if removed else 'starts empty'}{where}: {origin} lasts only as long as its task"
            yield Effect("volume", f"{name}:{mount.target}", Impact.DATA, text)
    allowed = {node for node, listed in survey.nodes.items() if is_schedulable(spec, listed)}
    for mount in () if removed or len(allowed) < 2 else roaming(spec):
        used_on = sorted({*survey.nodes_using(mount.key, name)})
        answers = survey.locate(mount, used_on)
        is_local = any(answers.get(node, Location()).place.may_be_local for node in used_on)
        if is_local and (others := sorted(allowed if "{{" in mount.key else allowed.difference(used_on))):
            text = f"may start empty on {', '.join(others)}: its replicas have their data on {', '.join(used_on)}"
            yield Effect(mounts.kind_of(mount.key), f"{name}:{mount.target}", Impact.DATA, text)
