"""Read and check the workloads before any resource is declared.

Pulumi applies every resource that a program has declared, even if the program then fails.
"""

from __future__ import annotations

import os
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import pulumi
import pulumi.runtime

from proxmox_swarm.common.finding import refusals_in, warnings_in
from proxmox_swarm.common.run_options import RunOptions
from proxmox_swarm.components.features import firewall
from proxmox_swarm.components.machines.kinds import declared_nodes
from proxmox_swarm.compose import capacity, checks
from proxmox_swarm.compose.compose import Faults, StackSpec, read_declared, services_of
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.settings.schema import Stack
from proxmox_swarm.settings.stackfile import encrypted_variables
from proxmox_swarm.state import State
from proxmox_swarm.state.swarm import RecordedMember
from proxmox_swarm.swarm.engine.service_view import ServiceSpec
from proxmox_swarm.toolchain import ToolchainError, docker_cli


@dataclass(frozen=True)
class Planned:
    """The Docker stacks that passed the checks, with their warnings."""

    nodes: list[capacity.DeclaredNode]
    specs: Mapping[str, StackSpec]
    warnings: Sequence[str]
    #: The total capacity of the nodes, and the total that the services request.
    resources: dict[str, Any]

    @property
    def nodes_as_read(self) -> list[capacity.DeclaredNode]:
        """The nodes with the latest values of their rules' labels, for warnings."""
        return [node.with_last_labels() for node in self.nodes]

    @property
    def services(self) -> list[ServiceSpec]:
        """The specs of all services."""
        return [service for stack in self.specs.values() for service in stack.service_specs.values()]


def plan(
    settings: Settings,
    state: State | None = None,
    fact_labels: Mapping[str, Mapping[str, str]] | None = None,
    *,
    nodes_as_recorded: bool = False,
) -> Planned:
    """Read and check the Docker stacks. Raises pulumi.RunError with every certain failure and policy violation.

    See :mod:`proxmox_swarm.compose.capacity` and :mod:`proxmox_swarm.compose.policy`. With ``nodes_as_recorded``, the
    pending changes of nodes do not count.
    """
    state, labels = state or State(), fact_labels or {}
    descriptions = {name: member.description for name, member in state.members.items() if member.description}
    nodes = [
        node.with_findings(labels.get(node.name, {}), descriptions.get(node.name))
        for node in declared_nodes(settings, state.hostnames)
    ]
    if nodes_as_recorded:
        members = state.members
        nodes = [_as_recorded(node, members[node.name]) for node in nodes if node.name in members]
    specs = _read(settings, nodes)
    found = checks.examine(settings, specs, nodes, enforce_policy=RunOptions.of(os.environ).rules_refuse)
    if refused := refusals_in(found):
        raise pulumi.RunError("\n".join(refused))
    services, warnings = services_of(specs.values()), warnings_in(found)
    if settings.os.firewall is not None:
        warnings += firewall.closed_ports(settings.os.firewall, services)
    return Planned(nodes, specs, warnings, capacity.totals(services, nodes))


def _as_recorded(node: capacity.DeclaredNode, member: RecordedMember) -> capacity.DeclaredNode:
    size = member.hardware or {}
    node = replace(node, **member.declared._asdict())
    return replace(node, cpu=int(size["cpu"]), memory=size["memory"]) if {"cpu", "memory"} <= {*size} else node


def encrypted_env(stacks: Mapping[str, Stack]) -> Mapping[str, Collection[str]]:
    """Return the names of the encrypted ``env`` variables of each Docker stack.

    If Pulumi reports secrets but the stack file does not show which variables they are, all variables count as encrypted.
    """
    project = pulumi.get_project()
    if not pulumi.runtime.is_config_secret(f"{project}:stacks"):
        return {}
    found = encrypted_variables(Path(f"Pulumi.{pulumi.get_stack()}.yaml"), project)
    return found or {name: stack.env.keys() for name, stack in stacks.items()}


def _read(settings: Settings, nodes: Sequence[capacity.DeclaredNode]) -> dict[str, StackSpec]:
    """Return the parsed Compose files, by stack name."""
    if not settings.stacks:
        return {}
    encrypted = {**encrypted_env(settings.stacks), **settings.secret_variables}
    try:
        return read_declared(settings.stacks, Path.cwd(), docker_cli.program(), encrypted)
    except ToolchainError as error:
        raise pulumi.RunError(str(error)) from None
    except Faults as error:
        # Report the problems of the readable stacks too, so that the user needs no second run to find them.
        specs = error.readable.values()
        found = capacity.objections(services_of(specs), nodes)
        text = "\n".join(map(str, [error, *found]))
        for spec in specs:
            text = spec.without_hidden(text)
        raise pulumi.RunError(text) from None
