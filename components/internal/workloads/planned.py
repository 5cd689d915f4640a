"""What is to run in the swarm, read and looked at before any resource is declared.

Pulumi goes on with every resource that a program has declared, also where the program then ends with an error.
"""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pulumi

from proxmox_swarm.components.features import firewall
from proxmox_swarm.components.internal.recorded import Recorded
from proxmox_swarm.components.machines.kinds import declared_nodes
from proxmox_swarm.components.stack_config import encrypted_env
from proxmox_swarm.compose import capacity, policy
from proxmox_swarm.compose.compose import Faults, StackSpec, read_declared
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.settings.run_options import RunOptions
from proxmox_swarm.swarm.engine.api import Json
from proxmox_swarm.swarm.objects import network_spec
from proxmox_swarm.toolchain import docker_cli


@dataclass(frozen=True)
class Planned:
    """Stacks to which there is no objection, and what to tell of them."""

    nodes: list[capacity.DeclaredNode]
    specs: Mapping[str, StackSpec]
    warnings: Sequence[str]
    #: what the nodes have and what the services ask for
    resources: dict[str, Any]

    @property
    def nodes_as_read(self) -> list[capacity.DeclaredNode]:
        """The nodes with the latest values of their rules' labels, for warnings."""
        return [node.as_read() for node in self.nodes]

    @property
    def services(self) -> list[Json]:
        """The specs of all services."""
        return [body for spec in self.specs.values() for body in spec.services.values()]


def plan(
    settings: Settings, recorded: Recorded | None = None, fact_labels: Mapping[str, Mapping[str, str]] | None = None
) -> Planned:
    """Read the stacks. Raises pulumi.RunError with whatever can be known to fail, or is against a rule.

    See :mod:`proxmox_swarm.compose.capacity` and :mod:`proxmox_swarm.compose.policy`.
    """
    recorded, labels = recorded or Recorded(), fact_labels or {}
    descriptions = recorded.descriptions
    nodes = [
        node.with_findings(labels.get(node.name, {}), descriptions.get(node.name))
        for node in declared_nodes(settings, recorded.hostnames)
    ]
    specs = _read(settings, nodes)
    services = {name: body for spec in specs.values() for name, body in spec.services.items()}
    refused, advised = policy.judge(settings, specs)
    if not RunOptions.of(os.environ).rules_refuse:
        refused, advised = [], [*refused, *advised]
    if objections := [*capacity.objections(services, nodes), *refused]:
        raise pulumi.RunError("\n".join(objections))
    _require_encryption(settings, specs)
    warnings = [*capacity.risks(specs.values(), [node.as_read() for node in nodes], settings.docker.version), *advised]
    if settings.os.firewall is not None:
        warnings += firewall.closed_ports(settings.os.firewall, services)
    return Planned(nodes, specs, warnings, capacity.totals(services, nodes))


def _read(settings: Settings, nodes: Sequence[capacity.DeclaredNode]) -> dict[str, StackSpec]:
    """What the Compose files say."""
    if not settings.stacks:
        return {}
    try:
        return read_declared(settings.stacks, Path.cwd(), docker_cli.program(), encrypted_env(settings.stacks))
    except Faults as error:
        # What else is wrong would take another run to find.
        specs = error.readable.values()
        found = capacity.objections({name: body for spec in specs for name, body in spec.services.items()}, nodes)
        text = "\n".join([str(error), *found])
        for spec in specs:
            text = spec.without_hidden(text)
        raise pulumi.RunError(text) from None


def _require_encryption(settings: Settings, specs: Mapping[str, StackSpec]) -> None:
    """Refuse encrypted networks where the declared engine is too old; what nodes have already is looked at by ``up``."""
    bodies = {name: body for spec in specs.values() for name, body in spec.networks.items()}
    encrypted = [name for name, overlay in settings.overlays.items() if overlay.encrypted]
    encrypted += [name for name, body in bodies.items() if network_spec.read(body)["encrypted"]]
    version = settings.docker.version
    if encrypted and version and network_spec.too_old_to_encrypt([version]):
        raise pulumi.RunError(
            f"network {', '.join(encrypted)} is encrypted, which needs Docker Engine {network_spec.FLOOR} or newer "
            f"(CVE-2026-92542). Set docker.version to {network_spec.FLOOR}"
        )
