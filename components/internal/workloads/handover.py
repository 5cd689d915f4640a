"""What the services and networks of this run take over from those in the state, and what would prevent that.

Only what the settings deployed is considered, and only what Pulumi deletes or changes later in the same run anyway.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from typing import Any

import pulumi

from proxmox_swarm.components.internal.recorded import OURS, Outputs, Recorded
from proxmox_swarm.components.internal.workloads.planned import Planned
from proxmox_swarm.components.swarm_ref import SwarmRef
from proxmox_swarm.compose import succession
from proxmox_swarm.providers.support.base import targets
from proxmox_swarm.providers.workarounds.wire_values import plain
from proxmox_swarm.providers.workloads.network import Network, NetworkProvider
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.swarm.engine.api import Json
from proxmox_swarm.swarm.objects import network_spec
from proxmox_swarm.swarm.services import service_spec

_WORKLOADS = "swarm:index:Workloads$"
#: The fields of a service that can hold something.
_HOLDING = ("ports", "mounts", "networks", "reservations", "mode", "replicas", "constraints")
#: Seconds to find a manager. Short, because a preview may run where the swarm cannot be reached.
MANAGER_TIMEOUT = 5.0


@dataclass(frozen=True)
class Handover:
    """``services`` and ``networks`` have the input ``predecessors`` of those that need one."""

    services: Mapping[str, Json] = field(default_factory=dict)
    networks: Mapping[str, Mapping[str, Json]] = field(default_factory=dict)
    #: the networks that are replaced or make way for another, each with its ``id`` and our ``services`` on it
    stopping: Mapping[str, Json] = field(default_factory=dict)
    #: the URNs of networks that move between ``overlays`` and a stack
    moved: Mapping[str, str] = field(default_factory=dict)
    #: the URNs of services that are no longer declared
    undeclared: tuple[str, ...] = ()
    #: filled while the networks are declared
    made: dict[str, Network] = field(default_factory=dict)

    def before(self, service: str) -> list[pulumi.Resource]:
        """The networks whose creation or replacement removes this service: it must not be deployed at the same time.

        Pulumi deletes the services that the state has on a replaced network, even one that has left it in this run.
        """
        stopped_by = {name for name, held in self.stopping.items() if service in held["services"]}
        return [made for name, made in self.made.items() if stopped_by & {name, *self.networks.get(name, ())}]

    def network(self, name: str, body: Mapping[str, Any], swarm: SwarmRef, opts: pulumi.ResourceOptions) -> Network:
        """Declare a network. One that has moved keeps its resource: deleting the old one would remove the network."""
        predecessors = self.networks.get(name)
        more = pulumi.ResourceOptions(
            aliases=[self.moved[name]] if name in self.moved else None,
            # Only after the members is it known whether the run has a --target.
            depends_on=list(swarm.members.values()) if predecessors else None,
        )
        self.made[name] = Network(
            name,
            managers=swarm.managers,
            cluster_id=swarm.cluster_id,
            network_name=name,
            body=dict(body),
            predecessors=predecessors,
            opts=pulumi.ResourceOptions.merge(opts, more),
        )
        return self.made[name]

    @property
    def successors(self) -> dict[str, list[str]]:
        """For each service that is no longer declared, those that take over from it."""
        found: dict[str, list[str]] = {}
        for name, predecessors in self.services.items():
            for old in predecessors["removed"]:
                found.setdefault(old, []).append(name)
        return found


def find(settings: Settings, planned: Planned, recorded: Recorded, only: Collection[str] | None) -> Handover:
    """Compare the state with the stacks of this run, which ``only`` may limit."""
    wanted = [planned.specs[name] for name in settings.stacks_in_order if only is None or name in only]
    # Of a network that several stacks declare, the first one's counts.
    in_stacks = {name: network_spec.read(body) for spec in reversed(wanted) for name, body in spec.networks.items()}
    overlays = {
        name: network_spec.network_fields({**overlay.plain(), "ingress": name == "ingress"})
        for name, overlay in settings.overlays.items()
    }
    declared = succession.Objects(
        {name: body for spec in wanted for name, body in spec.services.items()}, {**overlays, **in_stacks}
    )
    services, networks = _of_settings(recorded, "Service"), _of_settings(recorded, "Network")
    by_name = {_name(urn): outputs for urn, outputs in networks.items()}
    deployed = succession.Objects(
        {
            _name(urn): service_spec.spec_of({key: outputs[key] for key in _HOLDING if key in outputs})
            for urn, outputs in services.items()
        },
        {
            name: network_spec.network_fields({key: outputs.get(key) for key in network_spec.FIELDS})
            for name, outputs in by_name.items()
        },
    )
    # A network that a service still uses as external stays, and so does the ingress network.
    used = {network for spec in declared.services.values() for network in succession.networks_of(spec)}
    ours = {name: outputs for name, outputs in by_name.items() if not outputs.get("ingress")}
    replaced = {
        name for name in ours.keys() & declared.networks.keys() if _differs(ours[name], declared.networks[name])
    }
    overlapping = succession.of_networks(deployed, declared, replaced | (ours.keys() - declared.networks.keys() - used))
    stopping = {
        name: {"id": ours[name]["network_id"], "services": _attached(name, deployed)}
        for name in replaced.union(*overlapping.values())
    }
    counts = Counter(map(_name, networks))
    return Handover(
        services=succession.of_services(deployed, declared, planned.nodes),
        networks={name: {old: stopping[old] for old in olds} for name, olds in overlapping.items()},
        stopping=stopping,
        undeclared=tuple(urn for urn in services if _name(urn) not in declared.services),
        moved={
            name: urn
            for urn in networks
            if counts[name := _name(urn)] == 1
            and (name in overlays) != (name in in_stacks)
            and (name in in_stacks) != ("$swarm:index:Stack$" in urn)
        },
    )


def obstacles(handover: Handover, recorded: Recorded) -> list[str]:
    """Why a network cannot be replaced. Pulumi would find out after it has deleted the services on it.

    The swarm is asked only if a network is to be replaced; without an answer nothing is refused.
    """
    from proxmox_swarm.swarm.engine.managers import Swarm

    if not handover.stopping:
        return []
    # These load Docker's and the SSH libraries.
    from proxmox_swarm.common.deadline import Deadline
    from proxmox_swarm.common.errors import OperationError
    from proxmox_swarm.swarm.engine.access import SSH
    from proxmox_swarm.swarm.objects import network_users

    members = [member for member in recorded.of("Member").values() if member.get("host_key")]
    managers = targets(member for member in members if member.get("role") == "manager")
    cluster_id = next(iter(_of_settings(recorded, "Network").values()))["cluster_id"]
    # Pulumi also replaces a service of a program's own if it was given the network's id.
    every = {_name(urn): entry["outputs"] for urn, entry in recorded.resources.items() if f"{OURS}Service::" in urn}
    found = []
    try:
        engine = Swarm(managers, cluster_id).manager(Deadline.after(MANAGER_TIMEOUT, SSH.clock)).engine
        for name, held in sorted(handover.stopping.items()):
            dependent = [one for one, outputs in every.items() if held["id"] in (outputs.get("network_ids") or ())]
            allowed = {name: {**held, "services": [*held["services"], *dependent]}}
            try:
                network_users.require_only(engine, allowed, targets(members), SSH)
            except network_users.NetworkInUse as error:
                found.append(f"network {name} has to be replaced, but {error.cause}. {error.hint.rstrip('.')}")
    except OperationError as error:
        pulumi.log.warn(f"could not check what else uses network {', '.join(sorted(handover.stopping))}: {error}")
    return found


def _of_settings(recorded: Recorded, kind: str) -> dict[str, Outputs]:
    """The outputs of the settings' services or networks, by URN."""
    return {
        urn: plain(entry["outputs"])
        for urn, entry in recorded.resources.items()
        if _WORKLOADS in urn and f"${OURS}{kind}::" in urn
    }


def _name(urn: str) -> str:
    return urn.rpartition("::")[2]


def _differs(outputs: Outputs, fields: network_spec.Fields) -> bool:
    news = {"network_name": outputs["network_name"], **fields}
    return bool(NetworkProvider().diff("", NetworkProvider.load(outputs), NetworkProvider.load(news)).replaces)


def _attached(network: str, deployed: succession.Objects) -> list[str]:
    return sorted(name for name, spec in deployed.services.items() if network in succession.networks_of(spec))
