"""Changes to the swarm as a whole, and to resources that the user's program adds."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from proxmox_swarm.common.effects import Effect, Topic
from proxmox_swarm.common.fields import changed
from proxmox_swarm.plan.model import Change, Impact, Step
from proxmox_swarm.state import Kind

#: The display name of each swarm-wide resource type, and its inputs that users declare.
SWARM: Mapping[str, tuple[str, set[str]]] = {
    Kind.CLUSTER_SETTINGS: ("swarm settings", {"fields", "guards", "init"}),
    Kind.AUTOLOCK: ("autolock", {"enabled", "generation", "verdict"}),
}
#: The impact and description of each operation on a GlusterFS volume.
VOLUMES = {
    "create": (Impact.NEW, "created, or started again with its existing files"),
    "delete": (Impact.DOWN, "stopped; its files stay on the nodes' data disks"),
    "update": (Impact.CHANGE, "changed in place"),
}
#: The impact and description of each operation on any other resource.
OPERATIONS = {
    "create": (Impact.NEW, "created"),
    "import": (Impact.CHANGE, "taken over"),
    "delete": (Impact.DOWN, "removed"),
    "update": (Impact.CHANGE, "changed in place"),
}


def of_others(steps: Sequence[Step], effects: Sequence[Effect] = (), *, imports: bool = False) -> Iterator[Change]:
    """Yield the changes for the steps that affect neither a node nor a service.

    ``imports`` is true if a manager's VM is imported.
    """
    for step in steps:
        if step.kind == Kind.CLUSTER:
            if step.operation == "create" and (taken := _takeovers(effects, "swarm")):
                yield from taken
            elif step.operation == "create" and imports:
                yield Change(Impact.CHANGE, "swarm", (), "taken over if its managers are in one; otherwise created")
            elif step.operation in OPERATIONS and step.operation != "update":
                impact, words = OPERATIONS[step.operation]
                yield Change(impact, "swarm", (), words)
        elif step.kind == Kind.GLUSTER_VOLUME:
            if step.operation in VOLUMES:
                impact, words = VOLUMES[step.operation]
                yield Change(impact, "volume", (step.name,), words)
        elif step.kind in SWARM:
            name, declared = SWARM[step.kind]
            fields = tuple(f for f in changed(step.old, step.new) if f.path.partition(".")[0] in declared)
            if step.operation == "update" and fields:
                yield Change(Impact.CHANGE, name, (), "changed in place", fields)
            elif step.operation == "create":
                yield from _takeovers(effects, name)
        elif step.is_foreign:
            impact, words = OPERATIONS.get(step.operation, (Impact.DOWN, "recreated"))
            fields = tuple(changed(step.old, step.new)) if step.operation == "update" else ()
            yield Change(impact, step.kind, (step.name,), words, fields)


def _takeovers(effects: Sequence[Effect], kind: str) -> list[Change]:
    return [Change.of(effect) for effect in effects if (effect.kind, effect.topic) == (kind, Topic.TAKEOVER)]
