"""The volumes of a removed ``Stack``. No code of that stack runs in the preview, so nothing announces them."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from proxmox_swarm.plan.model import Change, Impact
from proxmox_swarm.state import Kind, State
from proxmox_swarm.state.steps import PreviewStep
from proxmox_swarm.state.swarm import RecordedVolumes


def of_removed_stacks(steps: Iterable[PreviewStep], state: State) -> Iterator[Change]:
    """Yield a change for each volume of a removed Docker stack that the user's own Pulumi program had declared."""
    deleted = {step.resource.urn for step in steps if step.operation == "delete"}
    for resource in state.all(RecordedVolumes):
        if resource.urn in deleted and resource.urn.child_of(Kind.STACK):
            impact, outcome = (Impact.DATA, "deleted") if resource.remove else (Impact.CHANGE, "left behind")
            for volume in resource.owned:
                yield Change(impact, "volume", (volume,), f"{outcome}: stack {resource.name} is removed")
