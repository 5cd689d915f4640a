"""Warn about the values of Docker stacks that would have no effect: useless backup entries, and database passwords."""

from __future__ import annotations

from collections.abc import Collection, Iterator

from proxmox_swarm.common.finding import Finding
from proxmox_swarm.components.docker_stacks import values
from proxmox_swarm.components.docker_stacks.planned import Planned
from proxmox_swarm.components.planning.checks.workload_checks import engine_names
from proxmox_swarm.compose import checks, first_start
from proxmox_swarm.compose.compose import StackSpec
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.state import State
from proxmox_swarm.swarm.engine.service_view import ServiceSpec
from proxmox_swarm.swarm.objects.versioned_names import engine_name
from proxmox_swarm.swarm.services.next_spec import rename_references


def examine(settings: Settings, planned: Planned, recorded: State, only: Collection[str] | None) -> Iterator[Finding]:
    """Yield the warnings. ``only`` has the stacks to deploy, and ``recorded`` the services of all stacks."""
    deployed = values.deployed_services(recorded)
    yield from checks.unmatched_entries(planned.specs.values(), [s for s in deployed if s.stack not in planned.specs])
    for stack in (spec for name, spec in planned.specs.items() if only is None or name in only):
        for spec in filter(first_start.is_database, stack.service_specs.values()):
            versioned = _with_versions(spec, deployed, stack, settings, recorded)
            yield from first_start.examine(versioned, deployed, stack.configs, settings.stack)


def _with_versions(
    spec: ServiceSpec, deployed: Collection[ServiceSpec], stack: StackSpec, settings: Settings, recorded: State
) -> ServiceSpec:
    """Return the spec with the deployed name of each secret and config that stays, and another version for the rest."""
    own = [old for old in deployed if old.name == spec.name] or deployed
    in_use = [one.name for old in own for one in old.template.references]
    names: dict[tuple[str, str], str] = {}
    for kind, name, *_ in spec.template.references:
        if versions := [used for used in in_use if used.rpartition("-")[0] + "-" == engine_name(name, "")]:
            same = (
                used for used in versions if used in engine_names(f"{kind}s", name, used, stack, settings, recorded)
            )
            names[kind, name] = next(same, engine_name(name, "new"))
    return rename_references(spec, names)
