"""The steps in the output of ``pulumi preview --json``."""

from __future__ import annotations

from dataclasses import dataclass

from proxmox_swarm.state.model import resource_of
from proxmox_swarm.state.resource import Json, Resource


@dataclass(frozen=True)
class PreviewStep:
    """An operation on a resource. A creation has no ``old`` record, and a deletion no ``new`` one."""

    operation: str
    #: The new record, or else the old one.
    resource: Resource
    old: Resource | None
    new: Resource | None
    #: The inputs that the provider reports as changed, including those whose values Pulumi hides.
    changed_keys: tuple[str, ...]


def steps_of(preview: Json) -> list[PreviewStep]:
    """Return the steps of a preview, in Pulumi's order."""
    steps = []
    for step in preview.get("steps") or ():
        old, new = (resource_of(step[side]) if step.get(side) else None for side in ("oldState", "newState"))
        resource = new or old or Resource(step)  # The step itself has the URN.
        steps.append(PreviewStep(step["op"], resource, old, new, tuple(step.get("diffReasons") or ())))
    return steps
