"""Find the services that wait for the home of their data, or that run without their data.

Homes and tasks show why a service waits. Nodes are asked only about a service that may have left its data.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from proxmox_swarm.swarm.data import homes, locations, mounts
from proxmox_swarm.swarm.data.data_survey import Survey
from proxmox_swarm.swarm.data.home_choice import needing_home
from proxmox_swarm.swarm.data.homes import Home
from proxmox_swarm.swarm.data.locations import Location
from proxmox_swarm.swarm.data.mounts import Mount
from proxmox_swarm.swarm.engine.node_view import Node
from proxmox_swarm.swarm.engine.service_view import ServiceSpec
from proxmox_swarm.swarm.objects.labels import BACKUP_AGENT
from proxmox_swarm.swarm.objects.placement import is_schedulable, may_run, room
from proxmox_swarm.swarm.services.rollout.data_problem import Cause, DataProblem
from proxmox_swarm.swarm.services.rollout.health import ServiceStatus

#: Seconds for the nodes to say where their data is.
ASK_TIMEOUT = 10.0
#: The node label with the reason for a manual drain.
MANUAL_DRAIN = "proxmox-swarm.drained"


@dataclass(frozen=True)
class _Suspicion:
    """A mount of a service that runs on ``here``, whose data may be on ``there``."""

    service: str
    mount: Mount
    here: str
    there: str
    cause: Cause
    #: Whether a home or an earlier task shows that the data was there.
    recorded: bool

    def holds(self, answers: Mapping[str, Mapping[Mount, Location]]) -> bool:
        """Return whether the nodes' answers confirm the suspicion, or leave a recorded one open."""
        here, there = (answers.get(node, {}).get(self.mount) for node in (self.here, self.there))
        if there is None:
            return self.recorded and (here or Location()).place.may_be_local
        return there.place.may_be_local and (self.cause == "away" or not there.empty)


def with_data(statuses: Sequence[ServiceStatus], survey: Survey) -> tuple[ServiceStatus, ...]:
    """Return the statuses of live services with their data problems added. Such a problem makes a service unhealthy."""
    separated = _separated(survey)
    return tuple(_with_data(status, separated.get(status.name), survey) for status in statuses)


def waiting(spec: ServiceSpec, known: Sequence[Home], by_name: Mapping[str, Node]) -> DataProblem | None:
    """Return why a live service's homes prevent a new task, or None if they do not."""
    held, own = homes.holding(spec, known), homes.with_constraints(spec)
    for home in sorted(held, key=lambda home: not home.moving_to):
        node = by_name.get(home.node)
        if cause := _obstacle(home, node, own):
            keys = tuple(one.key for one in held if (one.node, one.moving_to) == (home.node, home.moving_to))
            others = [name for name in sorted(by_name) if name != home.node and is_schedulable(own, by_name[name])]
            other = min(others, key=lambda name: by_name[name].is_manager, default="")
            manual = node is not None and MANUAL_DRAIN in node.labels
            return DataProblem(cause, keys, home.node, home.moving_to or other, manual, _ambiguous(keys, known))
    return None


def _obstacle(home: Home, node: Node | None, own: ServiceSpec) -> Cause | None:
    if home.moving_to:
        return "moving"
    if node is None:
        return "missing"
    obstacles: dict[Cause, bool] = {
        "down": not node.is_ready,
        "drained": node.availability == "drain",
        "paused": node.availability == "pause",
        "unlabeled": home.label not in node.labels,
        "ineligible": not may_run(own, node),
    }
    return next((cause for cause, applies in obstacles.items() if applies), None)


def _ambiguous(keys: Sequence[str], known: Sequence[Home]) -> bool:
    return len({home.node for home in known if home.key in keys}) > 1


def _with_data(status: ServiceStatus, separated: DataProblem | None, survey: Survey) -> ServiceStatus:
    spec = survey.services[status.name]
    if separated:
        reason = "; ".join(filter(None, (str(separated), status.reason)))
        return replace(status, healthy=False, reason=reason, data=separated)
    if status.running or (status.healthy and not status.awaits):
        return status
    problem = waiting(spec, survey.homes, survey.nodes)
    if problem is None:
        return replace(status, starting=status.starting | _returning_to(status, spec, survey))
    problem = replace(problem, has_backups=any(BACKUP_AGENT in one.labels for one in survey.services.values()))
    if status.awaits and not problem.other:  # The user has confined the service to workers that may be offline.
        return replace(status, data=problem)
    return replace(status, healthy=False, reason=str(problem), data=problem, awaits=(), starting=frozenset())


def _returning_to(status: ServiceStatus, spec: ServiceSpec, survey: Survey) -> set[str]:
    """Return the id of a service's available home, if only the scheduler or the restart delay holds up its task."""
    held = homes.holding(spec, survey.homes)
    if not held or not status.queued:
        return set()
    others = [t.task for t in survey.tasks if t.current and t.node == held[0].node and t.service != status.name]
    node = survey.nodes[held[0].node]
    return {node.id} if is_schedulable(spec, node) and room(spec, node, others) else set()


def _separated(survey: Survey) -> dict[str, DataProblem]:
    """Return the problem of each service that runs without its data, by the service's name."""
    suspicions = [one for spec in survey.services.values() for one in _suspicions(spec, survey)]
    asked = [host for host in survey.hosts if any(host.node in (one.here, one.there) for one in suspicions)]
    wanted = {one.mount for one in suspicions}
    answers = locations.ask_each(asked, lambda host: locations.locate(host, wanted, access=survey.access), ASK_TIMEOUT)
    confirmed = [one for one in suspicions if one.holds(answers)]
    found: dict[str, DataProblem] = {}
    for one in confirmed:
        keys = tuple(other.mount.key for other in confirmed if (other.service, other.there) == (one.service, one.there))
        problem = DataProblem(one.cause, keys, one.there, one.here, ambiguous=_ambiguous(keys, survey.homes))
        found.setdefault(one.service, problem)
    return found


def _suspicions(spec: ServiceSpec, survey: Survey) -> Iterator[_Suspicion]:
    name, held = spec.name, {home.key for home in homes.holding(spec, survey.homes)}
    for mount in () if spec.is_job else needing_home(spec):
        running = [] if mount.read_only or mount.key in held else survey.nodes_using(mount.key, name)
        if not running:
            continue
        earlier = [task.node for task in survey.tasks if task.service == name and mount.key in task.keys]
        allowed = [node for node in sorted(survey.nodes) if may_run(spec, survey.nodes[node])]
        if home := homes.find(mount.key, name, survey.homes):
            # A service that is pinned to another node than the home's services has always had its own copy.
            is_taken = any(homes.holding(other, [home]) for other in survey.services.values())
            if home.node not in running and (home.node in (*earlier, *allowed) or not is_taken):
                yield _Suspicion(name, mount, running[0], home.node, "away", recorded=True)
            continue
        in_use = survey.nodes_using(mount.key)
        # The same folder often exists on every node, but only a task fills a volume.
        for node in dict.fromkeys([*earlier, *(allowed if mounts.kind_of(mount.key) == "volume" else ())]):
            # The user has moved a service on purpose if its constraints exclude the node with the old copy.
            if node in allowed and node not in running and (node in earlier or node not in in_use):
                yield _Suspicion(name, mount, running[0], node, "left-behind", recorded=node in earlier)
