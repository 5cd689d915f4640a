"""Pulumi's SDK does not export the error that the outputs of a failed resource have (pulumi/runtime/stack.py, 3.259)."""

from __future__ import annotations

from pulumi.runtime.stack import ResourceRegistrationFailed


def is_cause_of(error: Exception) -> bool:
    """Return whether an output has this error because its resource failed under ``--continue-on-error``."""
    return isinstance(error, ResourceRegistrationFailed)
