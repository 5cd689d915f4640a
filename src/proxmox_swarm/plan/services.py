"""Changes to services, secrets, configs and networks."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any

from proxmox_swarm.plan.fields import LATER, changed
from proxmox_swarm.plan.model import Change, Field, Impact
from proxmox_swarm.plan.nodes import Step
from proxmox_swarm.runner.state import MEMBER, OURS, Json, name_of, resources_of
from proxmox_swarm.swarm.services.labels import has_external_replicas

SERVICE, NETWORK = f"{OURS}Service", f"{OURS}Network"
USED = {f"{OURS}Secret": "secret", f"{OURS}Config": "config", NETWORK: "network"}
#: How a service is reached and looked after: no part of what it is.
WAYS = {"cluster_id", "managers", "nodes", "network_ids", "timeout", "volumes", "predecessors"}
#: Inputs whose change leaves running tasks alone.
QUIET = {"replicas", "labels", "update_config", "rollback_config", "auth", "preferences", "max_replicas_per_node"}
#: What Pulumi shows in place of a secret value.
HIDDEN = "[secret]"
HOSTNAME = "node.hostname=="


def of_services(steps: Sequence[Step]) -> Iterator[Change]:
    """What happens to services, secrets, configs and networks, in the order of the preview."""
    for step in steps:
        if step.kind == SERVICE:
            if change := _service(step):
                yield change
        elif step.kind in USED:
            kind = USED[step.kind]
            listed = changed(_with_subnets_listed(step.old), _with_subnets_listed(step.new))
            fields = tuple(f for f in listed if f.path.partition(".")[0] not in {*WAYS, "value", "data", "version"})
            if step.operation == "create":
                yield Change(Impact.NEW, kind, (step.name,), "created")
            elif step.operation == "delete":
                yield Change(Impact.CHANGE, kind, (step.name,), "removed")
            elif step.kind == NETWORK and step.operation != "update":
                words = "recreated; the services on it stop before and start after that"
                yield Change(Impact.DOWN, kind, (step.name,), words, fields)
            else:
                yield Change(Impact.CHANGE, kind, (step.name,), "new value", fields)


def pinned(state: Json) -> Callable[[str], list[str]]:
    """The services that a constraint keeps on each node."""
    found: dict[str, list[str]] = {}
    for resource in resources_of(state):
        if resource["type"] == SERVICE:
            for constraint in _texts(resource["inputs"].get("constraints")):
                wanted = constraint.replace(" ", "")
                if wanted.startswith(HOSTNAME):
                    found.setdefault(wanted.removeprefix(HOSTNAME).lower(), []).append(name_of(resource))
    own = {name_of(r): (r.get("outputs") or {}).get("imported_as") for r in resources_of(state) if r["type"] == MEMBER}
    return lambda node: sorted(found.get((own.get(node) or node).lower(), []))


def unfinished(state: Json) -> Iterator[str]:
    """For a plan without a refresh: Pulumi keeps the old inputs of a service whose update has failed."""
    for resource in resources_of(state):
        if resource["type"] == SERVICE and resource.get("initErrors"):
            yield f"{name_of(resource)} failed in the last `up`: the swarm may have its new values already"


def _with_subnets_listed(inputs: Mapping[str, Any]) -> Mapping[str, Any]:
    """A network's subnets as one value: they are the keys of a mapping, whose values are mostly empty."""
    subnets = inputs.get("subnets")
    if not isinstance(subnets, Mapping):
        return inputs
    listed = (f"{subnet} (gateway {gateway})" if gateway else subnet for subnet, gateway in sorted(subnets.items()))
    return {**inputs, "subnets": ", ".join(listed) or None}


def _service(step: Step) -> Change | None:
    fields = tuple(f for f in changed(step.old, step.new) if f.path.partition(".")[0] not in WAYS)
    subject = ("service", (step.name,))
    if step.operation == "create":
        return Change(Impact.NEW, *subject, f"created: {step.new.get('image')}")
    if step.operation == "delete":
        return Change(Impact.DOWN, *subject, "removed")
    if step.operation != "update":
        return Change(Impact.DOWN, *subject, "recreated: all tasks stop, then start", fields)
    shown = {field.path.partition(".")[0] for field in fields}
    # Pulumi shows a secret alike before and after. A key with neither a secret nor a difference tells nothing.
    hidden = {key for key in {*step.keys} - WAYS - shown if HIDDEN in str(step.new.get(key))}
    if str(step.new.get("mode")).endswith("-job"):
        if (shown | hidden) - {"auth"}:
            return Change(Impact.RESTART, *subject, "the job runs again", fields)
        return Change(Impact.CHANGE, *subject, "applied again as declared; the job runs again unless it has completed")
    if not shown | hidden:
        return Change(Impact.CHANGE, *subject, "applied again as declared; tasks that do not run are started")
    if shown | hidden <= QUIET:
        return Change(Impact.CHANGE, *subject, "changes; no task restarts", fields)
    if (shown | hidden) - QUIET == {"constraints"}:  # the engine keeps a task whose node still matches
        return Change(Impact.RESTART, *subject, "moved: only tasks on nodes that no longer match are stopped", fields)
    generated = [field for field in fields if field.path.startswith("secrets.") and field.new == LATER]
    why = ", with the new secret" if generated else ", with another secret value" if hidden - QUIET else ""
    return _restart(step.name, step.new, why, tuple(field for field in fields if field not in generated))


def _restart(name: str, service: Mapping[str, Any], why: str, fields: tuple[Field, ...] = ()) -> Change:
    """Describe how an update restarts the service's tasks."""
    update = service.get("update_config") or {}
    at_once = int(update.get("parallelism", 1))
    counted = service.get("mode") == "replicated" and not has_external_replicas(service)
    replicas = service.get("replicas", 1) if counted else None
    if replicas == 0:
        return Change(Impact.CHANGE, "service", (name,), "changes; it has no replicas, so no task starts", fields)
    all_at_once = at_once == 0 or (isinstance(replicas, int | float) and 0 < replicas <= at_once)
    how = " all tasks at once" if all_at_once else " task by task" if at_once == 1 else f" {at_once} tasks at a time"
    words = f"restarted{'' if replicas == 1 else how}{why}"
    if update.get("order") == "start-first":
        words += "; the new task starts before the old one stops"
    elif all_at_once:
        words += "; down for as long as it takes to stop and start"
    return Change(Impact.RESTART, "service", (name,), words, fields)


def _texts(value: Any) -> list[str]:
    return [str(entry) for entry in value] if isinstance(value, list) else []
