"""Plan the data of a ``Stack`` that a user's program declares, whose swarm is known only through outputs."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Collection, Mapping
from typing import Any
from weakref import WeakKeyDictionary

import pulumi
import pulumi.runtime

from proxmox_swarm.common.fields import UNKNOWN
from proxmox_swarm.common.run_options import RunOptions
from proxmox_swarm.components.base import recorded
from proxmox_swarm.components.base.findings import enforce
from proxmox_swarm.components.docker_stacks import compose_files
from proxmox_swarm.components.docker_stacks.data_plan import DataPlan, Proposals
from proxmox_swarm.components.swarm_ref import SwarmRef
from proxmox_swarm.compose.capacity.constraints import allowed_nodes
from proxmox_swarm.compose.capacity.risks import of_data
from proxmox_swarm.compose.compose import StackSpec
from proxmox_swarm.compose.full_names import Derived, with_other_projects
from proxmox_swarm.compose.volume_changes import Declaration, StackVolumes
from proxmox_swarm.host.ssh.own_keys import has_key
from proxmox_swarm.providers.base import live_swarm
from proxmox_swarm.providers.workarounds import current_run
from proxmox_swarm.providers.workloads.service_data import recorded_spec
from proxmox_swarm.swarm.engine.constraint import Constraint
from proxmox_swarm.swarm.engine.service_view import ServiceSpec
from proxmox_swarm.swarm.objects.placement import may_run
from proxmox_swarm.swarm.services import service_spec

#: The names of each program's stacks, by swarm.
_programs: WeakKeyDictionary[pulumi.Resource, dict[object, list[Derived]]] = WeakKeyDictionary()


def claim_names(
    stack: StackSpec, services: Mapping[str, Mapping[str, Any]], networks: Collection[str], swarm: SwarmRef
) -> Derived:
    """Return the full names of a stack. Raises pulumi.RunError if an earlier stack of the program derives one too."""
    in_python = [known_spec(fields) for name, fields in services.items() if name not in stack.services]
    derived = Derived.of(stack, in_python, network=networks)
    if root := pulumi.runtime.get_root_resource():
        earlier = _programs.setdefault(root, {}).setdefault(swarm.cluster_id, [])
        refusals = [refusal.masked(stack.without_hidden) for refusal in derived.collisions(earlier)]
        enforce(refusals, refuse=RunOptions.of(os.environ).rules_refuse)
        earlier.append(derived)
    return derived


def plan(
    stack: StackSpec,
    services: Mapping[str, Mapping[str, Any]],
    swarm: SwarmRef,
    secrets: Collection[str],
    names: Derived,
) -> pulumi.Output[Proposals]:
    """Announce the effects on the stack's data, and return the proposed homes. The output fails if the run is refused."""
    specs = [known_spec(fields) for fields in services.values()]
    for spec in specs:
        for warning in of_data(spec):
            pulumi.log.warn(stack.without_hidden(f"{spec.name}: {warning}"))

    async def make(access: list[Any]) -> Proposals:
        if not has_key(os.environ) or current_run.is_unit_test():
            return {}
        deployed = (await recorded.read()).services
        old = [spec for service in deployed.values() if (spec := recorded_spec(service.outputs)).stack == stack.name]
        before, after = (Declaration({stack.name: StackVolumes(stack.name, False, {}, side)}) for side in (old, specs))
        found = DataPlan(before, after, deployed, [stack], {*secrets, *swarm.secrets})
        if found.is_routine or (live := await asyncio.to_thread(live_swarm.survey, *access)) is None:
            return {}
        refuse = RunOptions.of(os.environ).rules_refuse
        own = [recorded_spec(service.outputs) for service in deployed.values()]
        taken = with_other_projects(names, own, live.services.values(), {spec.stack for spec in own})
        enforce((refusal.masked(stack.without_hidden) for refusal in taken), refuse=refuse)
        nodes = {node.name: node.as_listed() for node in swarm.declared} or live.nodes
        allowed = {
            spec.name: allowed_nodes(spec, swarm.declared, live.nodes)
            if swarm.declared
            else [name for name, node in nodes.items() if may_run(spec, node)]
            for spec in specs
        }
        await asyncio.to_thread(found.make, live, nodes, allowed)
        found.report(stack.without_hidden, refuse=refuse)
        return found.proposals

    access = pulumi.Output.all(swarm.managers, swarm.nodes, swarm.cluster_id)
    if stack.exposures or stack.folders:  # This check also runs while the swarm is still unknown.
        access = pulumi.Output.all(access, _check_files(stack)).apply(lambda both: both[0])
    return pulumi.Output.unsecret(access.apply(make))


async def _check_files(stack: StackSpec) -> None:
    run = RunOptions.of(os.environ)
    enforce(compose_files.examine([stack], await recorded.read(), run), refuse=run.rules_refuse)


def known_spec(fields: Mapping[str, Any]) -> ServiceSpec:
    """Return a service's spec without waiting for outputs. The provider checks the mounts and constraints that have any."""

    def known(value: Any) -> Any:
        if isinstance(value, Mapping):
            return {key: known(entry) for key, entry in value.items()}
        if isinstance(value, list | tuple):
            return [known(entry) for entry in value]
        return value if isinstance(value, str | int | float | None) else UNKNOWN

    found = known(fields)
    if "mounts" in found:
        found["mounts"] = {target: mount for target, mount in found["mounts"].items() if UNKNOWN not in str(mount)}
    if isinstance(constraints := found.pop("constraints", None), list):
        found["constraints"] = [constraint for constraint in constraints if Constraint.parse(constraint).is_valid]
    return ServiceSpec(
        service_spec.spec_of({key: value for key, value in found.items() if value != UNKNOWN or key == "image"})
    )
