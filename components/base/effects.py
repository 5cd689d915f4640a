"""Announce an effect from the Pulumi program."""

from __future__ import annotations

import pulumi

from proxmox_swarm.common.effects import Effect, Impact, record


def announce(effect: Effect) -> None:
    """Record an effect for the plan, and log it. A loss of data is a warning."""
    record(effect)
    (pulumi.log.warn if effect.impact is Impact.DATA else pulumi.log.info)(str(effect))
