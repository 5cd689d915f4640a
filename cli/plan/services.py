"""What becomes of services, and of what they use."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any

from proxmox_swarm.cli.plan.fields import changed
from proxmox_swarm.cli.plan.model import Change, Field, Impact
from proxmox_swarm.cli.plan.nodes import Step
from proxmox_swarm.cli.pulumi.state import OURS, Json, name_of, resources_of
from proxmox_swarm.swarm.services.labels import has_external_replicas

SERVICE, NETWORK = f"{OURS}Service", f"{OURS}Network"
USED = {f"{OURS}Secret": "secret", f"{OURS}Config": "config", NETWORK: "network"}
#: How a service is reached and looked after: no part of what it is.
WAYS = {"cluster_id", "managers", "nodes", "network_ids", "timeout"}
#: Inputs whose change leaves running tasks alone.
QUIET = {"replicas", "labels", "update_config", "rollback_config", "volumes"}
HOSTNAME = "node.hostname=="


def of_services(steps: Sequence[Step], state: Json) -> Iterator[Change]:
    """What happens to services, secrets, configs and networks, in the order of the preview."""
    touched = {step.name for step in steps if step.kind == SERVICE}
    for step in steps:
        if step.kind == SERVICE:
            if change := _service(step):
                yield change
        elif step.kind in USED:
            kind = USED[step.kind]
            fields = tuple(f for f in changed(step.old, step.new) if f.path not in {*WAYS, "value", "data", "version"})
            if step.operation == "create":
                yield Change(Impact.NEW, kind, (step.name,), "created")
            elif step.operation == "delete":
                yield Change(Impact.CHANGE, kind, (step.name,), "removed")
            elif step.kind == NETWORK and step.operation != "update":
                words = "recreated; the services on it stop before and start after that"
                yield Change(Impact.DOWN, kind, (step.name,), words, fields)
            else:
                yield Change(Impact.CHANGE, kind, (step.name,), "new value", fields)
                for user, declared in _users(step.name, step.kind, state).items():
                    if user not in touched:
                        touched.add(user)
                        yield _restart(user, declared, f", with the new {kind}")


def pinned(state: Json) -> Callable[[str], list[str]]:
    """For a node the services that a constraint keeps on it."""
    found: dict[str, list[str]] = {}
    for resource in resources_of(state):
        if resource["type"] == SERVICE:
            for constraint in _texts(resource["inputs"].get("constraints")):
                wanted = constraint.replace(" ", "")
                if wanted.startswith(HOSTNAME):
                    found.setdefault(wanted.removeprefix(HOSTNAME), []).append(name_of(resource))
    return lambda node: sorted(found.get(node, []))


def _service(step: Step) -> Change | None:
    fields = tuple(f for f in changed(step.old, step.new) if f.path.partition(".")[0] not in WAYS)
    told = ("service", (step.name,))
    if step.operation == "create":
        return Change(Impact.NEW, *told, f"created: {step.new.get('image')}")
    if step.operation == "delete":
        return Change(Impact.DOWN, *told, "removed")
    if step.operation != "update":
        return Change(Impact.DOWN, *told, "recreated: all tasks stop, then start", fields)
    if not fields and step.old == step.new:  # as far as Pulumi shows it
        return _restart(step.name, step.new, ", with another secret value")
    if not fields:
        return None
    if {field.path.partition(".")[0] for field in fields} <= QUIET:
        return Change(Impact.CHANGE, *told, "changes; no task restarts", fields)
    return _restart(step.name, step.new, "", fields)


def _restart(name: str, service: Mapping[str, Any], why: str, fields: tuple[Field, ...] = ()) -> Change:
    """How an update goes over the tasks, by the service's own settings."""
    update = service.get("update_config") or {}
    at_once = int(update.get("parallelism", 1))
    counted = service.get("mode") == "replicated" and not has_external_replicas(service)
    replicas = service.get("replicas", 1) if counted else None
    all_at_once = at_once == 0 or (isinstance(replicas, int | float) and 0 < replicas <= at_once)
    how = " all tasks at once" if all_at_once else " task by task" if at_once == 1 else f" {at_once} tasks at a time"
    words = f"restarted{'' if replicas == 1 else how}{why}"
    if update.get("order") == "start-first":
        words += "; the new task starts before the old one stops"
    elif all_at_once:
        words += "; down for as long as it takes to stop and start"
    return Change(Impact.RESTART, "service", (name,), words, fields)


def _users(name: str, kind: str, state: Json) -> dict[str, Json]:
    """The services that depend on a resource, as they are declared."""
    urns = {r["urn"] for r in resources_of(state) if r["type"] == kind and name_of(r) == name}
    services = (r for r in resources_of(state) if r["type"] == SERVICE)
    return {name_of(r): r["inputs"] for r in services if urns & {*(r.get("dependencies") or [])}}


def _texts(value: Any) -> list[str]:
    return [str(entry) for entry in value] if isinstance(value, list) else []
