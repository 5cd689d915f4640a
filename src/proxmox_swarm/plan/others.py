"""Changes to the swarm as a whole, and to resources that the user's program adds."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from proxmox_swarm.plan.fields import changed
from proxmox_swarm.plan.model import Change, Impact
from proxmox_swarm.plan.nodes import Step
from proxmox_swarm.runner.state import CLUSTER, OURS, PROXMOX

#: What each of these is called, and the inputs that people declare.
SWARM = {
    f"{OURS}ClusterSettings": ("swarm settings", {"fields", "guards", "init"}),
    f"{OURS}Autolock": ("autolock", {"enabled", "generation", "verdict"}),
}
#: A volume of GlusterFS, and what a step does to it.
VOLUME = f"{OURS}GlusterVolume"
VOLUMES = {
    "create": (Impact.NEW, "made, or started again with its files"),
    "delete": (Impact.DOWN, "stopped; its files stay on the nodes' data disks"),
    "update": (Impact.CHANGE, "changed in place"),
}
#: What a step does to a resource of somebody else's.
DONE = {
    "create": (Impact.NEW, "created"),
    "delete": (Impact.DOWN, "removed"),
    "update": (Impact.CHANGE, "changed in place"),
}


def of_others(steps: Sequence[Step]) -> Iterator[Change]:
    """Every step that concerns neither a node nor a service."""
    for step in steps:
        if step.kind == CLUSTER:
            if step.operation in DONE and step.operation != "update":
                impact, words = DONE[step.operation]
                yield Change(impact, "swarm", (), words)
        elif step.kind == VOLUME:
            if step.operation in VOLUMES:
                impact, words = VOLUMES[step.operation]
                yield Change(impact, "volume", (step.name,), words)
        elif step.kind in SWARM:
            name, declared = SWARM[step.kind]
            fields = tuple(f for f in changed(step.old, step.new) if f.path.partition(".")[0] in declared)
            if step.operation == "update" and fields:
                yield Change(Impact.CHANGE, name, (), "changed in place", fields)
        elif not step.kind.startswith((OURS, PROXMOX, "pulumi:")):
            impact, words = DONE.get(step.operation, (Impact.DOWN, "recreated"))
            fields = tuple(changed(step.old, step.new)) if step.operation == "update" else ()
            yield Change(impact, step.kind, (step.name,), words, fields)
