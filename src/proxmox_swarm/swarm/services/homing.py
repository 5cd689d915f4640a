"""Give a service's data its home, and keep the service there. :mod:`home_choice` decides which node that is."""

from __future__ import annotations

from collections.abc import Sequence

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.data import homes, mounts
from proxmox_swarm.swarm.data.data_survey import Survey
from proxmox_swarm.swarm.data.home_choice import Choice, needing_home
from proxmox_swarm.swarm.data.homes import Home
from proxmox_swarm.swarm.data.mounts import Mount
from proxmox_swarm.swarm.engine import nodes
from proxmox_swarm.swarm.engine.api import EngineApi
from proxmox_swarm.swarm.engine.errors import SwarmError, none_if_missing
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.engine.node_view import Node
from proxmox_swarm.swarm.engine.retry import retry_until
from proxmox_swarm.swarm.engine.service_view import Service, ServiceSpec
from proxmox_swarm.swarm.engine.snapshot import EVERYTHING, Scope
from proxmox_swarm.swarm.objects.labels import STACK
from proxmox_swarm.swarm.objects.placement import may_run
from proxmox_swarm.swarm.services.one_writer import Writer
from proxmox_swarm.swarm.services.rollout.watch import MANAGER_TIMEOUT


def settle(
    swarm: Swarm,
    engine: EngineApi,
    spec: ServiceSpec,
    hosts: Sequence[Target],
    proposed: Sequence[Home],
    deadline: Deadline,
    *,
    has_home: bool = False,
) -> list[Home]:
    """Record the homes of a declared service's data, and return them. No task that runs with its data restarts.

    The live service gets its constraints here, before any other change, so that a rollback of that change keeps them.
    ``has_home`` says that it has such a constraint already, so that the other services may not have to be read.
    Raises SwarmError if the service cannot run where its data is; NoManager, EngineError.
    """
    if not needing_home(spec):
        return []
    with homes.locked(deadline):
        scope = Scope.named(spec.name) if has_home and not proposed else EVERYTHING
        survey = Survey.read(engine, hosts, swarm.access, deadline, scope)
        if scope != EVERYTHING and not _stays_home(spec, survey):
            survey = Survey.read(engine, hosts, swarm.access, deadline)
        choice = in_live_swarm([spec], survey, proposed)
        if choice.conflicts:
            cause = "\n".join(conflict.describe() for conflict in choice.conflicts)
            raise SwarmError(f"deploying service {spec.name}", target=engine.where, cause=cause)
        held = choice.held[spec.name]
        if any(home not in survey.homes for home in held) and _lacks_folder(spec, held[0].node, survey):
            # The tasks will fail. The user may create the folder on any node, which the next run then finds.
            held = [home for home in held if home in survey.homes]
        homes.write(engine, held, hosts, deadline)
    _constrain(engine, spec.name, held, survey, deadline)
    return held


def hold(swarm: Swarm, engine: EngineApi, node: Node, target: Target, deadline: Deadline) -> None:
    """Give their homes to the Docker stacks' services on a node that is about to be drained. Raises SwarmError.

    Services that an earlier release deployed have none until their next deployment.
    """
    specs = [service.spec for service in retry_until(engine.services, deadline)]
    specs = [s for s in specs if STACK in s.labels and needing_home(s) and not s.is_job]
    if not (specs := [spec for spec in specs if not homes.is_constrained(spec)]):
        return
    with homes.locked(deadline):
        survey = Survey.read(engine, [target], swarm.access, deadline)
        here = {placed.service for placed in survey.tasks if placed.current and placed.task.node_id == node.id}
        for name, held in in_live_swarm([spec for spec in specs if spec.name in here], survey).held.items():
            homes.write(engine, held, [target], deadline)
            _constrain(engine, name, held, survey, deadline)


def in_live_swarm(specs: Sequence[ServiceSpec], survey: Survey, proposed: Sequence[Home] = ()) -> Choice:
    """Decide the homes of these services among the nodes that the swarm has now."""
    allowed = {spec.name: [name for name, node in survey.nodes.items() if may_run(spec, node)] for spec in specs}
    survey.expected = [mount for spec in specs for mount in mounts.of_service(spec)]
    return Choice(specs, allowed, survey.nodes, survey, proposed).decide()


def in_force(engine: EngineApi, spec: ServiceSpec, deadline: Deadline) -> list[Home]:
    """Return the homes that hold a live service, except those whose node has lost its label. Raises SwarmError."""
    if not homes.is_constrained(spec):
        return []
    by_name = nodes.by_name(nodes.list_nodes(engine, deadline))
    return [
        home
        for home in homes.holding(spec, homes.read(engine, deadline))
        if home.moving_to or (home.node in by_name and home.label in by_name[home.node].labels)
    ]


def other_copies(swarm: Swarm, hosts: Sequence[Target]) -> dict[Home, list[str]]:
    """Return the nodes that have a copy of a home's data, and are not its home. Raises SwarmError.

    After the swarm was restored from a backup, such a copy may come from a later move, and then is the current one.
    """
    deadline = swarm.deadline(MANAGER_TIMEOUT)
    survey = Survey.read(swarm.manager(deadline).engine, hosts, swarm.access, deadline)
    survey.hosts = hosts  # A restored swarm lists nodes as down until they have reconnected.
    wanted = {home: Mount.of_key(home.key) for home in survey.homes}
    survey.expected = [*wanted.values()]
    in_use = {(home.key, home.node) for home in survey.homes}
    found = {home: [n for n in survey.copies(mount) if (home.key, n) not in in_use] for home, mount in wanted.items()}
    return {home: copies for home, copies in found.items() if copies}


def _stays_home(spec: ServiceSpec, survey: Survey) -> bool:
    """Return whether all data of a service has a home that holds it, on one node that it may still run on.

    :class:`Choice` then keeps these homes, whichever other services use the data.
    """
    held = homes.holding(survey.spec_of(spec.name), survey.homes)
    if len({home.node for home in held}) != 1 or (node := survey.nodes.get(held[0].node)) is None:
        return False
    return may_run(spec, node) and all(homes.find(m.key, spec.name, survey.homes) in held for m in needing_home(spec))


def _lacks_folder(spec: ServiceSpec, node: str, survey: Survey) -> bool:
    folders = [mount for mount in mounts.of_service(spec) if mount.path]
    return any(not found.exists for mount in folders for found in survey.locate(mount, [node]).values())


def _constrain(engine: EngineApi, name: str, held: Sequence[Home], survey: Survey, deadline: Deadline) -> None:
    """Add the homes of the data that a live service already mounts to its constraints, and change nothing else.

    The engine keeps a task whose node meets the new constraints (swarmkit manager/orchestrator/task.go, IsTaskDirty).
    """

    def with_homes(live: Service) -> ServiceSpec | None:
        spec = live.spec
        keys = {mount.key for mount in needing_home(spec)}
        added = [h for h in held if h.key in keys and h.node in survey.nodes and may_run(spec, survey.nodes[h.node])]
        wanted = homes.with_constraints(spec, [*homes.holding(spec, survey.homes), *added])
        return wanted if added and wanted != spec and not spec.is_job else None

    def attempt() -> None:
        # A held service stays stopped: the write that releases it brings the constraints.
        if not (live := retry_until(lambda: engine.service(name), deadline)).spec.is_held:
            Writer(engine, deadline).update(live.id, with_homes)

    if held and name in survey.services:
        none_if_missing(attempt)
