"""Find the services that are down while a node is drained: those that can run only there, and those that move late."""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from proxmox_swarm.common.errors import OperationError
from proxmox_swarm.state import State
from proxmox_swarm.swarm.engine import nodes
from proxmox_swarm.swarm.engine.node_view import Node
from proxmox_swarm.swarm.engine.service_view import ServiceSpec
from proxmox_swarm.swarm.engine.snapshot import Snapshot
from proxmox_swarm.swarm.objects import placement
from proxmox_swarm.swarm.services import interruption

#: The names of the services that can run only on each node.
Pinned = Mapping[str, Sequence[str]]
#: The seconds to wait for a leader.
TIMEOUT = 3.0


@dataclass(frozen=True)
class Outages:
    """The services that each node's drain stops. An ``interrupted`` service is followed by the reason in parentheses."""

    pinned: Pinned
    interrupted: Mapping[str, Sequence[str]] = field(default_factory=dict)

    def notes(self, node: str) -> list[str]:
        """Return the sentences for the node's entry in a plan."""
        headings = {
            "Services that are down meanwhile, because they can run only here": self.pinned,
            "Services that are interrupted": self.interrupted,
        }
        return [f"{text}: {', '.join(by_node[node])}" for text, by_node in headings.items() if by_node.get(node)]


def live_snapshot(state: State) -> Snapshot | None:
    """Read the swarm within seconds, or return None."""
    from proxmox_swarm.host.locate import locate_all
    from proxmox_swarm.host.ssh.own_keys import has_key
    from proxmox_swarm.swarm.cluster import quick_look

    members, managers = state.members, state.manager_targets
    if not managers or not has_key(os.environ):
        return None
    swarm = quick_look.find(locate_all(managers), members[managers[0].node].swarm_id)
    try:
        return Snapshot.read(swarm.manager(swarm.deadline(TIMEOUT)).engine) if swarm else None
    except OperationError:
        return None


def in_swarm(state: State) -> Outages:
    """Ask the swarm, which also knows manual labels, platforms and other projects' services. Fall back to the state."""
    if (snapshot := live_snapshot(state)) is None:
        return in_state(state)
    names = {member.node_id: name for name, member in state.members.items()}
    specs, listed = (one.spec for one in snapshot.services), {names.get(n.id) or n.id: n for n in snapshot.nodes}
    pinned = _pinned([spec for spec in specs if not spec.is_job and (spec.is_global or spec.replicas)], listed)
    interrupted = {
        name: [
            f"{one} ({why})" for one, why in interruption.on(snapshot, node).items() if one not in pinned.get(name, ())
        ]
        for name, node in listed.items()
    }
    return Outages(pinned, interrupted)


def in_state(state: State) -> Outages:
    """Evaluate the recorded constraints and homes against the recorded nodes."""
    listed = {name: member.as_listed() for name, member in state.members.items()}
    specs = []
    for name, service in state.services.items():
        if not service.runs_tasks:
            continue
        homes = [home for home in service.homes.values() if home in listed]
        constraints = [f"node.labels.{nodes.NAME_LABEL}=={homes[0]}"] if homes else service.constraints
        # The state may lack what a constraint is about, such as an engine label. The other constraints then decide.
        known = [one for one in constraints if any(placement.may_run(_spec(name, [one]), n) for n in listed.values())]
        specs.append(_spec(name, known))
    return Outages(_pinned(specs, listed))


def _pinned(specs: Sequence[ServiceSpec], listed: Mapping[str, Node]) -> Pinned:
    found: dict[str, list[str]] = {}
    for spec in sorted(specs, key=lambda spec: spec.name):
        allowed = [name for name, node in listed.items() if placement.may_run(spec, node)]
        allowed = [name for name in allowed if listed[name].availability == "active"] or allowed
        if len(allowed) == 1:
            found.setdefault(allowed[0], []).append(spec.name)
    return found


def _spec(name: str, constraints: Sequence[str]) -> ServiceSpec:
    return ServiceSpec({"Name": name}).with_constraints(constraints)
