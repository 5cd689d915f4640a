"""Enforce the findings of checks in the Pulumi program."""

from __future__ import annotations

from collections.abc import Iterable

import pulumi

from proxmox_swarm.common.effects import record
from proxmox_swarm.common.finding import Finding, refusals_in, warnings_in


def enforce(findings: Iterable[Finding], *, refuse: bool = True) -> None:
    """Log the warnings, and raise pulumi.RunError with one line for each finding that blocks the run.

    ``refuse`` is False in a run that deploys nothing, such as a refresh. All problems are then logged as warnings.
    """
    found = [finding.blocking_if(refuse) for finding in findings]
    for effect in (finding.effect for finding in found if finding.effect):
        record(effect)
    for warning in warnings_in(found):
        pulumi.log.warn(warning)
    if refusals := refusals_in(found):
        raise pulumi.RunError("\n".join(f"{refusal}. Nothing was changed" for refusal in refusals))
