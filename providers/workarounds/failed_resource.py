"""Pulumi's SDK has no stable way to continue after a resource has failed under ``--continue-on-error``.

Up to 3.270, the resource's outputs have an error that is not exported (pulumi/runtime/stack.py). From 3.271 on, they are
unknown, except for the URN (pulumi/runtime/resource.py).
"""

from __future__ import annotations

import pulumi

from proxmox_swarm.providers.workarounds import private_names


def is_cause_of(error: object) -> bool:
    """Return whether an output has this error because its resource failed under ``--continue-on-error``."""
    failure = private_names.find("pulumi.runtime.stack:ResourceRegistrationFailed")
    return failure is not None and isinstance(error, failure)


def once_finished(resource: pulumi.CustomResource, value: str) -> pulumi.Output[str]:
    """Return ``value`` once the resource is deployed or has failed. It is unknown in the preview of a creation."""

    def ignore_failure(error: Exception) -> str:
        if is_cause_of(error):
            return ""
        raise error

    finished = resource.id if pulumi.runtime.is_dry_run() else resource.urn
    return finished.recover(ignore_failure).apply(lambda _: value)
