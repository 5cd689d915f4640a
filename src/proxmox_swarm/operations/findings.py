"""Findings as `doctor` and `setup` print them."""

from __future__ import annotations

from proxmox_swarm.common.finding import Finding


def lines(finding: Finding) -> str:
    """One line for a finding, and below a problem another with its fix."""
    if not finding.problem:
        return f"{'ok':<6} {finding.what}"
    fix = f"\n{'':<6} → {finding.fix}" if finding.fix else ""
    return f"{'WRONG' if finding.blocks else 'note':<6} {finding.what}: {finding.problem}{fix}"
