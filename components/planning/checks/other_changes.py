"""Find the changes that ``deploy`` leaves pending, by comparing the settings with the state. No machine is contacted."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from pathlib import Path

from proxmox_swarm.common import hints
from proxmox_swarm.common.finding import Finding
from proxmox_swarm.components.docker_stacks.planned import Planned
from proxmox_swarm.components.machines.kinds import machine_for
from proxmox_swarm.components.machines.proxmox import rebuild
from proxmox_swarm.components.planning.checks.workload_checks import differs
from proxmox_swarm.compose.capacity.constraints import DeclaredNode, accept_host_names
from proxmox_swarm.compose.compose import Faults, read_declared, services_of
from proxmox_swarm.providers.workarounds.wire_values import plain
from proxmox_swarm.providers.workloads.service_data import recorded_spec
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.state import Kind, State
from proxmox_swarm.state.resource import Json
from proxmox_swarm.swarm.data import shared_data
from proxmox_swarm.swarm.objects.labels import has_external_replicas
from proxmox_swarm.toolchain import docker_cli


def of_nodes(settings: Settings, state: State) -> Iterator[str]:
    """Yield the nodes that are added, removed or rebuilt, or whose membership or hardware changes."""
    members = state.members
    yield from members.keys() ^ settings.nodes.keys()
    for name in members.keys() & settings.nodes.keys():
        node, (role, availability, labels) = settings.nodes[name], members[name].declared
        own_labels = {key: value for key, value in labels.items() if key not in node.rules_in_force}
        recorded = (role, availability, own_labels, plain(members[name].hardware or {}))
        if recorded != (node.role, node.availability, node.labels, plain(machine_for(settings, node).hardware)) or (
            name in settings.vms and rebuild.built_generation(name, state) not in (None, settings.vms[name].generation)
        ):
            yield name


def of_stacks(
    settings: Settings, state: State, nodes: Sequence[DeclaredNode], besides: Collection[str]
) -> Iterator[str]:
    """Yield the other Docker stacks that have a new, changed or removed service, or an invalid file."""
    deployed: dict[str, dict[str, Json]] = {}
    for name, service in state.named(Kind.SERVICE, Kind.WORKLOADS).items():
        deployed.setdefault(recorded_spec(service.outputs).stack, {})[name] = service.outputs
    yield from deployed.keys() - settings.stacks.keys() - {""}
    for name in settings.stacks.keys() - set(besides):
        if _has_changed(name, deployed.get(name, {}), settings, state, nodes):
            yield name


def moved_data(settings: Settings, state: State, planned: Planned) -> Iterator[Finding]:
    """Refuse a service that starts to write to the data of another stack with pending changes. It may be its successor."""
    deployed = {name: recorded_spec(one.outputs) for name, one in state.named(Kind.SERVICE, Kind.WORKLOADS).items()}
    for name, spec in services_of(planned.specs.values()).items():
        for other, old in deployed.items():
            is_new = name not in deployed or not shared_data.is_shared(old, deployed[name])
            if old.stack in planned.specs or not (is_new and shared_data.is_shared(old, spec)):
                continue
            if old.stack in of_stacks(settings, state, planned.nodes, settings.stacks.keys() - {old.stack}):
                yield Finding.refusal(
                    f"{name} would write to the data of {other}, whose stack has pending changes. "
                    f"Run `{hints.up(settings.stack)}`, which stops a replaced service first"
                )


def _has_changed(
    name: str, deployed: Mapping[str, Json], settings: Settings, state: State, nodes: Sequence[DeclaredNode]
) -> bool:
    try:
        stack = read_declared({name: settings.stacks[name]}, Path.cwd(), docker_cli.program())[name]
    except Faults:
        return True
    for body in stack.services.values():
        accept_host_names(body, nodes)
    return stack.services.keys() != deployed.keys() or any(
        differs(stack.services[service], old, stack, settings, state, ["replicas"] * has_external_replicas(old))
        for service, old in deployed.items()
    )
