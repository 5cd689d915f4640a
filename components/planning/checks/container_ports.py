"""Warn in a preview about new published ports that a container outside the swarm already has. Swarm does not see those."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

import pulumi.runtime

from proxmox_swarm.common.finding import Finding
from proxmox_swarm.components.docker_stacks.planned import Planned
from proxmox_swarm.components.machines.kinds import has_credentials
from proxmox_swarm.components.planning.checks.bind_sources import TIMEOUT
from proxmox_swarm.components.planning.checks.host_admission import login_of
from proxmox_swarm.compose.capacity.constraints import matching_nodes
from proxmox_swarm.providers.workloads.service_data import recorded_spec
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.state import State
from proxmox_swarm.swarm.data.locations import ask_each
from proxmox_swarm.swarm.engine.access import SSH
from proxmox_swarm.swarm.engine.service_view import ServiceSpec


def examine(
    settings: Settings, planned: Planned, recorded: State, specs: Mapping[str, ServiceSpec]
) -> Iterator[Finding]:
    """Yield a warning for each conflict. Only existing hosts are asked, and only for new ports or failing services."""
    if not (settings.hosts and pulumi.runtime.is_dry_run() and has_credentials(settings)):
        return
    working = (one.outputs for one in recorded.services.values() if not one.outputs.get("trouble"))
    published = {port for outputs in working for port in recorded_spec(outputs, "ports").fixed_ports}
    new = [(spec, port) for spec in specs.values() for port in spec.fixed_ports if port not in published]
    hosts = [login_of(host) for host in settings.hosts.values() if new]
    for node, containers in ask_each(hosts, lambda host: SSH.engine(host).running_containers(), TIMEOUT).items():
        taken = {number: one.name for one in containers if not one.service for number in one.published}
        for spec, port in ((spec, port) for spec, port in new if port.number in taken):
            if not port.on_host or any(one.name == node for one in matching_nodes(spec, planned.nodes_as_read)):
                yield Finding.note(
                    f"{spec.name}: the container {taken[port.number]} already publishes port {port.number} on {node}. "
                    "Stop that container, or publish another port"
                )
