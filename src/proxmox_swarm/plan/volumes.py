"""The volumes of a removed ``Stack``. No code of that stack runs in the preview, so nothing announces them."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from proxmox_swarm.plan.model import Change, Impact
from proxmox_swarm.runner.state import MANAGED_TYPE_PREFIX, Json, name_of, resources_of

VOLUMES = f"{MANAGED_TYPE_PREFIX}Volumes"


def of_removed_stacks(steps: Iterable[Json], state: Json) -> Iterator[Change]:
    """Yield a change for each volume of a removed Docker stack that the user's own Pulumi program had declared."""
    deleted = {step["oldState"]["urn"] for step in steps if step["op"] == "delete"}
    for resource in resources_of(state):
        if resource["urn"] in deleted and f"swarm:index:Stack${VOLUMES}::" in resource["urn"]:
            outputs = resource["outputs"]
            impact, outcome = (Impact.DATA, "deleted") if outputs["remove"] else (Impact.CHANGE, "left behind")
            for volume in outputs.get("owned") or ():
                yield Change(impact, "volume", (volume,), f"{outcome}: stack {name_of(resource)} is removed")
