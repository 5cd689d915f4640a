"""Find the services that can run on only one node, because of their constraints or the home of their data."""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence

from proxmox_swarm.common.errors import OperationError
from proxmox_swarm.host.target import Target
from proxmox_swarm.plan.services import SERVICE
from proxmox_swarm.runner.state import MEMBER, Json, name_of, resources_of
from proxmox_swarm.swarm.engine import nodes
from proxmox_swarm.swarm.services import placement

#: The names of the services that can run only on each node.
Pinned = Mapping[str, Sequence[str]]
#: The seconds to wait for a leader.
TIMEOUT = 3.0


def in_swarm(state: Json) -> Pinned:
    """Ask the swarm, which also knows manual labels, platforms and other projects' services. Fall back to the state."""
    from proxmox_swarm.host.locate import locate_all
    from proxmox_swarm.host.ssh.own_keys import has_key
    from proxmox_swarm.swarm.cluster import quick_look

    members = _recorded(state, MEMBER)
    managers = [member for member in members.values() if member.get("role") == "manager"]
    if not managers or not has_key(os.environ):
        return in_state(state)
    swarm = quick_look.find(locate_all([*map(Target.of, managers)], None), managers[0]["cluster_id"])
    if swarm is None:
        return in_state(state)
    try:
        engine = swarm.manager(swarm.deadline(TIMEOUT)).engine
        listed, specs = engine.nodes(), [service["Spec"] for service in engine.services()]
    except OperationError:
        return in_state(state)
    names = {member.get("node_id"): name for name, member in members.items()}
    running = [spec for spec in specs if "Global" in spec["Mode"] or spec["Mode"].get("Replicated", {}).get("Replicas")]
    return _pinned(running, {names.get(node["ID"]) or node["ID"]: node for node in listed})


def in_state(state: Json) -> Pinned:
    """Evaluate the recorded constraints and homes against the recorded nodes."""
    listed = {name: _as_listed(name, member) for name, member in _recorded(state, MEMBER).items()}
    specs = []
    for name, service in _recorded(state, SERVICE).items():
        if service.get("replicas") == 0 or str(service.get("mode")).endswith("-job"):
            continue
        declared = service.get("constraints")  # a secret value is a mapping
        constraints = [one for one in declared if isinstance(one, str)] if isinstance(declared, list) else []
        homes = [home for home in (service.get("homes") or {}).values() if isinstance(home, str) and home in listed]
        if homes:
            constraints = [f"node.labels.{nodes.NAME_LABEL}=={homes[0]}"]
        # The state may lack what a constraint is about, such as an engine label. The other constraints then decide.
        known = [one for one in constraints if any(placement.may_run(_spec(name, [one]), n) for n in listed.values())]
        specs.append(_spec(name, known))
    return _pinned(specs, listed)


def _pinned(specs: Sequence[Json], listed: Mapping[str, Json]) -> Pinned:
    found: dict[str, list[str]] = {}
    for spec in sorted(specs, key=lambda spec: spec["Name"]):
        allowed = [name for name, node in listed.items() if placement.may_run(spec, node)]
        allowed = [name for name in allowed if nodes.availability_of(listed[name]) == "active"] or allowed
        if len(allowed) == 1:
            found.setdefault(allowed[0], []).append(spec["Name"])
    return found


def _recorded(state: Json, kind: str) -> dict[str, Json]:
    found = (resource for resource in resources_of(state) if resource["type"] == kind)
    return {name_of(r): {**(r.get("inputs") or {}), **(r.get("outputs") or {})} for r in found}


def _spec(name: str, constraints: Sequence[str]) -> Json:
    return {"Name": name, "TaskTemplate": {"Placement": {"Constraints": constraints}}}


def _as_listed(name: str, member: Json) -> Json:
    """Return a recorded member in the format of ``GET /nodes``."""
    labels = {**(member.get("labels") or {}), nodes.NAME_LABEL: name}
    return {
        "ID": member.get("node_id", ""),
        "Spec": {"Role": member.get("role"), "Availability": member.get("availability"), "Labels": labels},
        "Description": {"Hostname": member.get("imported_as") or name},
        "Status": {"Addr": member.get("address")},
    }
