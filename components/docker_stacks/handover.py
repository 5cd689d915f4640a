"""Work out which services and networks of this run take over from those in the state, and what would prevent that.

Only objects that the settings deployed are considered, and only if Pulumi deletes or changes them later in the same run.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from typing import Any

import pulumi

from proxmox_swarm.common.finding import Finding
from proxmox_swarm.common.plural import form
from proxmox_swarm.components.base.logins import Logins
from proxmox_swarm.components.docker_stacks.planned import Planned
from proxmox_swarm.components.swarm_ref import SwarmRef
from proxmox_swarm.compose import succession
from proxmox_swarm.compose.compose import services_of
from proxmox_swarm.providers.base.inputs import targets
from proxmox_swarm.providers.workarounds.wire_values import plain
from proxmox_swarm.providers.workloads.network import Network, NetworkProvider
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.state import Kind, State
from proxmox_swarm.state.swarm import RecordedNetwork, RecordedService
from proxmox_swarm.swarm.engine.api import Json
from proxmox_swarm.swarm.engine.service_view import ServiceSpec
from proxmox_swarm.swarm.objects import network_spec
from proxmox_swarm.swarm.services import service_spec

#: The service fields that can occupy something that a successor needs, such as a port, a volume or a network.
_HANDOVER_FIELDS = ("ports", "mounts", "networks", "reservations", "mode", "replicas", "constraints")
#: The seconds to find a manager. The timeout is short, because a preview may run where the swarm is unreachable.
MANAGER_TIMEOUT = 5.0


@dataclass(frozen=True)
class Handover:
    """The takeovers of one run. ``services`` and ``networks`` map each successor to its ``predecessors`` input."""

    services: Mapping[str, Json] = field(default_factory=dict)
    networks: Mapping[str, Mapping[str, Json]] = field(default_factory=dict)
    #: The networks that are replaced or give up their subnet, each with its ``id`` and the managed ``services`` on it.
    stopping: Mapping[str, Json] = field(default_factory=dict)
    #: The URNs of the networks that move between ``overlays`` and a Docker stack.
    moved: Mapping[str, str] = field(default_factory=dict)
    #: The URNs of the services that are no longer declared.
    undeclared: tuple[str, ...] = ()
    #: The network resources that :meth:`network` has declared so far.
    made: dict[str, Network] = field(default_factory=dict)

    def before(self, service: str) -> list[pulumi.Resource]:
        """Return the networks whose creation or replacement removes this service. The service must wait for them.

        Pulumi deletes every service that the state has on a replaced network, even if this run detaches the service.
        """
        stopped_by = {name for name, network in self.stopping.items() if service in network["services"]}
        return [resource for name, resource in self.made.items() if stopped_by & {name, *self.networks.get(name, ())}]

    def network(self, name: str, body: Mapping[str, Any], swarm: SwarmRef, opts: pulumi.ResourceOptions) -> Network:
        """Declare a network. A moved network gets an alias, because deleting its old resource would remove the network."""
        predecessors = self.networks.get(name)
        handover_opts = pulumi.ResourceOptions(
            aliases=[self.moved[name]] if name in self.moved else None,
            # Whether the run has a --target is known only after the members are checked.
            depends_on=swarm.after_nodes(swarm.members) if predecessors else None,
        )
        self.made[name] = Network(
            name,
            managers=swarm.managers,
            cluster_id=swarm.cluster_id,
            nodes=swarm.nodes,
            network_name=name,
            body=dict(body),
            predecessors=predecessors,
            opts=pulumi.ResourceOptions.merge(opts, handover_opts),
        )
        return self.made[name]

    @property
    def successors(self) -> dict[str, list[str]]:
        """The successors of each service that is no longer declared."""
        found: dict[str, list[str]] = {}
        for name, predecessors in self.services.items():
            for old in predecessors["removed"]:
                found.setdefault(old, []).append(name)
        return found


def find(settings: Settings, planned: Planned, state: State, only: Collection[str] | None) -> Handover:
    """Return the takeovers, by comparing the state with the Docker stacks in ``only``. None selects all stacks."""
    selected = [planned.specs[name] for name in settings.stacks_in_order if only is None or name in only]
    # If several stacks declare a network, the first declaration applies.
    in_stacks = {name: fields for spec in reversed(selected) for name, fields in spec.network_fields.items()}
    overlays = {
        name: network_spec.network_fields({**overlay.plain(), "ingress": name == "ingress"})
        for name, overlay in settings.overlays.items()
    }
    declared = succession.Objects(services_of(selected), {**overlays, **in_stacks})
    services = [service for service in state.all(RecordedService) if service.urn.within(Kind.WORKLOADS)]
    networks = [network for network in state.all(RecordedNetwork) if network.urn.within(Kind.WORKLOADS)]
    by_name = {network.name: network for network in networks}
    deployed = succession.Objects(
        {service.name: _occupying_spec(service) for service in services},
        {
            name: network_spec.network_fields({key: plain(network.outputs.get(key)) for key in network_spec.FIELDS})
            for name, network in by_name.items()
        },
    )
    # A network that a service still uses as external stays, and so does the ingress network.
    used = {network for spec in declared.services.values() for network in spec.networks}
    managed = {name: network for name, network in by_name.items() if not network.is_ingress}
    replaced = {
        name for name in managed.keys() & declared.networks.keys() if _differs(managed[name], declared.networks[name])
    }
    overlapping = succession.of_networks(
        deployed, declared, replaced | (managed.keys() - declared.networks.keys() - used)
    )
    stopping = {
        name: {"id": managed[name].network_id, "services": _attached_services(name, deployed)}
        for name in replaced.union(*overlapping.values())
    }
    counts = Counter(network.name for network in networks)
    return Handover(
        services=succession.of_services(deployed, declared, planned.nodes),
        networks={name: {old: stopping[old] for old in olds} for name, olds in overlapping.items()},
        stopping=stopping,
        undeclared=tuple(str(service.urn) for service in services if service.name not in declared.services),
        moved={
            name: str(network.urn)
            for network in networks
            if counts[name := network.name] == 1
            and (name in overlays) != (name in in_stacks)
            and (name in in_stacks) != network.urn.within(Kind.STACK)
        },
    )


def obstacles(handover: Handover, state: State) -> list[Finding]:
    """Return the reasons why a network cannot be replaced. Pulumi would find them only after deleting its services.

    The swarm is queried only if the run replaces a network. If no manager responds, nothing is refused.
    """
    from proxmox_swarm.swarm.engine.managers import Swarm

    if not handover.stopping:
        return []
    # These imports load the Docker and SSH libraries.
    from proxmox_swarm.common.deadline import Deadline
    from proxmox_swarm.common.errors import OperationError
    from proxmox_swarm.swarm.engine.access import SSH
    from proxmox_swarm.swarm.objects import network_users

    logins, services = Logins.recorded(state), state.services.values()
    managers = targets(logins.managers)
    found = []
    try:
        engine = Swarm(managers, state.swarm_id).manager(Deadline.after(MANAGER_TIMEOUT, SSH.clock)).engine
        for name, network in sorted(handover.stopping.items()):
            # Pulumi also replaces a service from the user's own program if that service depends on the network's ID.
            dependent = [service.name for service in services if network["id"] in service.network_ids]
            allowed = {name: {**network, "services": [*network["services"], *dependent]}}
            try:
                network_users.require_only(engine, allowed, targets(logins.nodes.values()), SSH)
            except network_users.NetworkInUse as error:
                found.append(
                    Finding.refusal(f"network {name} must be replaced, but {error.cause}. {error.hint.rstrip('.')}")
                )
    except OperationError as error:
        names = ", ".join(sorted(handover.stopping))
        found.append(
            Finding.note(f"could not check what else uses {form(handover.stopping, 'network')} {names}: {error}")
        )
    return found


def _occupying_spec(service: RecordedService) -> ServiceSpec:
    return ServiceSpec(service_spec.spec_of(plain({key: service.outputs.get(key) for key in _HANDOVER_FIELDS})))


def _differs(network: RecordedNetwork, fields: network_spec.Fields) -> bool:
    outputs = plain(network.outputs)
    news = {"network_name": outputs["network_name"], **fields}
    return bool(NetworkProvider().diff("", outputs, news).replaces)


def _attached_services(network: str, deployed: succession.Objects) -> list[str]:
    return sorted(name for name, spec in deployed.services.items() if network in spec.networks)
