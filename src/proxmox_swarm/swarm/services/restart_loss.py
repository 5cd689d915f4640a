"""Find the data that a service's tasks would lose if a drain, a restart or a rebalance replaced them."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.data import locations, mounts
from proxmox_swarm.swarm.data.data_survey import Survey
from proxmox_swarm.swarm.data.home_choice import is_anywhere
from proxmox_swarm.swarm.data.mounts import Mount
from proxmox_swarm.swarm.engine import nodes
from proxmox_swarm.swarm.engine.access import Access
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.engine.retry import retry_until
from proxmox_swarm.swarm.engine.service_view import ServiceSpec
from proxmox_swarm.swarm.objects.placement import is_schedulable
from proxmox_swarm.swarm.services import homing
from proxmox_swarm.swarm.services.rollout.data_health import ASK_TIMEOUT
from proxmox_swarm.swarm.services.rollout.watch import MANAGER_TIMEOUT


class LocalData:
    """The answers of some nodes about the mounts of some services. The constructor asks the nodes."""

    def __init__(self, specs: Sequence[ServiceSpec], hosts: Sequence[Target], access: Access) -> None:
        def ask(host: Target) -> dict[str, list[Mount]]:
            located = locations.locate(host, {mount for spec in specs for mount in _declared(spec)}, access=access)
            found = {spec.name: [m for m in _declared(spec) if located[m].place.may_be_local] for spec in specs}
            for service, volumes in locations.image_volumes(host, specs, access=access).items():
                # Many images declare a volume that the service never writes to.
                found[service] += [mount for mount, location in volumes.items() if not location.empty]
            return found

        self._answers = locations.ask_each(hosts if specs else (), ask, ASK_TIMEOUT)

    def local(self, spec: ServiceSpec, on: Collection[str]) -> list[Mount]:
        """Return a service's mounts that may be local on any of these nodes. Without an answer, the declaration counts."""
        found = (self._answers[node][spec.name] if node in self._answers else _declared(spec) for node in on)
        return sorted({mount for listed in found for mount in listed}, key=str)

    def silent(self, on: Collection[str]) -> list[str]:
        """Return those of these nodes that did not answer, so the volumes that images declare there are unknown."""
        return sorted(set(on) - self._answers.keys())


def prepare_restart(swarm: Swarm, names: Collection[str], hosts: Sequence[Target]) -> dict[str, list[Mount]]:
    """Give their homes to services that are about to restart. Raises SwarmError.

    Return the data that each service's new tasks may lack nevertheless.
    """
    deadline = swarm.deadline(MANAGER_TIMEOUT)
    engine = swarm.manager(deadline).engine
    survey = Survey.read(engine, hosts, swarm.access, deadline)
    running = {name: survey.nodes_running(name) for name in names}
    used = [host for host in survey.hosts if any(host.node in on for on in running.values())]
    for host in used:
        homing.hold(swarm, engine, survey.nodes[host.node], host, swarm.deadline(MANAGER_TIMEOUT))
    services, all_nodes = retry_until(lambda: (engine.services(), engine.nodes()), swarm.deadline(MANAGER_TIMEOUT))
    specs = [service.spec for service in services if service.name in names and not is_anywhere(service.spec)]
    data, found = LocalData(specs, used, swarm.access), {}
    for spec in specs:
        on = running[spec.name]
        eligible = {nodes.name_of(node, hosts) for node in all_nodes if is_schedulable(spec, node)}
        one_per_node = spec.template.max_per_node == 1
        stays = spec.mode == "global" or (eligible <= on and (len(on) == 1 or one_per_node))
        found[spec.name] = [mount for mount in data.local(spec, on) if mount.per_task or not stays]
    return found


def _declared(spec: ServiceSpec) -> list[Mount]:
    """Return the mounts that may have node-local data. A read-only volume would be empty on another node, too."""
    return [m for m in mounts.of_service(spec) if m.place().may_be_local and not (m.read_only and m.path)]
