"""Changes to services, secrets, configs and networks."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any

from proxmox_swarm.common.effects import Effect, Topic
from proxmox_swarm.common.fields import HIDDEN, KNOWN_AFTER_UP, changed
from proxmox_swarm.plan.model import Change, Field, Impact, Step
from proxmox_swarm.state import Kind, State
from proxmox_swarm.swarm.objects.labels import has_external_replicas

OBJECT_KINDS: Mapping[str, str] = {Kind.SECRET: "secret", Kind.CONFIG: "config", Kind.NETWORK: "network"}
#: Inputs that control how the provider reaches and manages a service. They are not part of the service's spec.
PLUMBING_INPUTS = {
    "cluster_id",
    "managers",
    "nodes",
    "network_ids",
    "timeout",
    "volumes",
    "predecessors",
    "data",
    "homes",
    "once",
}
#: Inputs that can change without restarting tasks.
NO_RESTART_INPUTS = {
    "replicas",
    "labels",
    "update_config",
    "rollback_config",
    "auth",
    "preferences",
    "max_replicas_per_node",
}


def of_services(steps: Sequence[Step], effects: Sequence[Effect] = ()) -> Iterator[Change]:
    """Yield the changes to services, secrets, configs and networks, in the order of the preview."""
    for step in steps:
        if step.kind == Kind.IMAGES and step.operation != "delete":
            yield from _images(step)
        kind = "service" if step.kind == Kind.SERVICE else OBJECT_KINDS.get(step.kind)
        if kind is None:
            continue
        name = step.new.get("name") or step.new.get(f"{kind}_name") or step.name
        about = [effect for effect in effects if (effect.kind, effect.name) == (kind, name)]
        own = {effect.topic: effect for effect in about}
        remarks = [effect.text for effect in about if effect.topic is Topic.REMARK]
        if step.operation == "create" and (taken := own.get(Topic.TAKEOVER)):
            secret = {key for key, value in step.new.items() if HIDDEN in str(value)}
            fields = tuple(f.hidden() if f.path.partition(".")[0] in secret else f for f in taken.fields)
            yield Change(taken.impact, kind, (step.name,), "; ".join([taken.text, *remarks]), fields)
        elif step.kind == Kind.SERVICE:
            if change := _service(step, own):
                yield replace(change, words="; ".join([change.words, *remarks]))
        else:
            listed = changed(_with_subnets_listed(step.old), _with_subnets_listed(step.new))
            fields = tuple(f for f in listed if f.path.partition(".")[0] not in {*PLUMBING_INPUTS, "value", "version"})
            if step.operation == "create":
                yield Change(Impact.NEW, kind, (step.name,), "created")
            elif step.operation == "delete":
                yield Change(Impact.CHANGE, kind, (step.name,), "removed")
            elif step.kind == Kind.NETWORK and step.operation != "update":
                words = "recreated; the services on this network are stopped first, and started again afterwards"
                yield Change(Impact.DOWN, kind, (step.name,), words, fields)
            else:
                yield Change(Impact.CHANGE, kind, (step.name,), "gets a new value", fields)


def unfinished_update_warnings(state: State) -> Iterator[str]:
    """Yield a warning for each service whose last update failed. Without a refresh, the state has its old inputs."""
    for name, service in state.services.items():
        if service.init_errors:
            yield f"{name} failed in the last `up`, so the swarm may already have its new values"


def _with_subnets_listed(inputs: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return a network's inputs with the subnets as one string. They are mapping keys whose values are mostly empty."""
    subnets = inputs.get("subnets")
    if not isinstance(subnets, Mapping):
        return inputs
    listed = (f"{subnet} (gateway {gateway})" if gateway else subnet for subnet, gateway in sorted(subnets.items()))
    return {**inputs, "subnets": ", ".join(listed) or None}


def _images(step: Step) -> Iterator[Change]:
    """Yield the builds and the repairs. A node that this run changes gets its images without an entry of their own."""
    old, new = (
        {name: fields["image"] for name, fields in found.items()} if isinstance(found, dict) else {}
        for found in (step.old.get("services"), step.new.get("services"))
    )
    if built := tuple(name for name, image in new.items() if image not in old.values()):
        yield Change(Impact.NEW, "image", built, "built on a node, unless one has it already")
    elif missing := step.old.get("missing"):
        yield Change(Impact.CHANGE, "image", tuple(new), f"restored on {', '.join(missing)}")


def _service(step: Step, topics: Mapping[Topic, Effect]) -> Change | None:
    fields = tuple(f for f in changed(step.old, step.new) if f.path.partition(".")[0] not in PLUMBING_INPUTS)
    subject = ("service", (step.name,))
    if step.operation == "create":
        return Change(Impact.NEW, *subject, f"created from {step.new.get('image')}")
    if step.operation == "delete":
        return Change(Impact.DOWN, *subject, "removed")
    if step.operation != "update":
        return Change(Impact.DOWN, *subject, "recreated: all tasks stop, then start", fields)
    shown = {field.path.partition(".")[0] for field in fields}
    # Pulumi shows the same placeholder for the old and the new secret. Other keys without a visible change are ignored.
    hidden = {key for key in {*step.keys} - PLUMBING_INPUTS - shown if HIDDEN in str(step.new.get(key))}
    if Topic.UPDATE in topics and not shown | hidden:
        return None
    if str(step.new.get("mode")).endswith("-job"):
        if (shown | hidden) - {"auth"}:
            return Change(Impact.RESTART, *subject, "the job runs again", fields)
        return Change(Impact.CHANGE, *subject, "applied again as declared; the job runs again unless it has completed")
    if not shown | hidden:
        return Change(Impact.CHANGE, *subject, "applied again as declared; missing tasks are started")
    if shown | hidden <= NO_RESTART_INPUTS | ({"constraints"} if Topic.NO_RESTART in topics else set()):
        return Change(Impact.CHANGE, *subject, "changes; no task restarts", fields)
    if (shown | hidden) - NO_RESTART_INPUTS == {"constraints"}:  # the engine keeps a task whose node still matches
        how = (
            topics[Topic.HELD].text if Topic.HELD in topics else "only tasks on nodes that no longer match are stopped"
        )
        return Change(Impact.RESTART, *subject, f"moved: {how}", fields)
    generated = [field for field in fields if field.path.startswith("secrets.") and field.new == KNOWN_AFTER_UP]
    reason = (
        ", with the new secret" if generated else ", with a changed secret value" if hidden - NO_RESTART_INPUTS else ""
    )
    fields = tuple(field for field in fields if field not in generated)
    if held := topics.get(Topic.HELD):
        words = f"restarted{reason}; down for as long as it takes to stop and start: {held.text}"
        return Change(Impact.RESTART, *subject, words, fields)
    return _restart(step.name, step.new, reason, fields)


def _restart(name: str, service: Mapping[str, Any], reason: str, fields: tuple[Field, ...] = ()) -> Change:
    """Describe how an update restarts the service's tasks."""
    update = service.get("update_config") or {}
    at_once = int(update.get("parallelism", 1))
    has_replica_count = service.get("mode") == "replicated" and not has_external_replicas(service)
    replicas = service.get("replicas", 1) if has_replica_count else None
    if replicas == 0:
        return Change(Impact.CHANGE, "service", (name,), "changes; it has no replicas, so no task starts", fields)
    all_at_once = at_once == 0 or (isinstance(replicas, int | float) and 0 < replicas <= at_once)
    how = " all tasks at once" if all_at_once else " task by task" if at_once == 1 else f" {at_once} tasks at a time"
    words = f"restarted{'' if replicas == 1 else how}{reason}"
    if update.get("order") == "start-first":
        words += "; the new task starts before the old one stops"
    elif all_at_once:
        words += "; down for as long as it takes to stop and start, because its update order is stop-first"
    return Change(Impact.RESTART, "service", (name,), words, fields)
