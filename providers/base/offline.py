"""The providers' handling of workers that may be offline. The program's part is in ``components/nodes/offline.py``.

Pulumi compares a dynamic resource's outputs with its new inputs, so a change stays pending for as long as the outputs
are kept. Resources without the input ``may_be_offline`` pass through unchanged.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, TypeVar

from proxmox_swarm.common.errors import OperationError
from proxmox_swarm.providers.base import provider_run
from proxmox_swarm.providers.base.inputs import say, target

Props = Mapping[str, Any]
R = TypeVar("R")
#: The input that marks every resource of a ``mayBeOffline`` worker.
MAY_BE_OFFLINE = "may_be_offline"
#: The input that the program sets if the worker is offline in this run.
OFFLINE = "offline"
#: The output that marks a resource as not yet created, because its worker went offline first.
DEFERRED = "deferred"


def is_offline(props: Props, *, confirm: bool = False) -> bool:
    """Return whether a resource is on a worker that may be offline, and that does not respond."""
    if not props.get(MAY_BE_OFFLINE):
        return False
    from proxmox_swarm.host import presence

    return presence.offline_error(target(props), confirm=confirm) is not None


def unless_lost(props: Props, step: Callable[[], R], fallback: R) -> R:
    """Run ``step`` and return its result, or return ``fallback`` if the worker goes offline before or during the step."""
    if not props.get(MAY_BE_OFFLINE):
        return step()
    node = props["node"]
    if node in provider_run.current.lost_workers:
        return fallback
    if not is_offline(props, confirm=True):
        try:
            return step()
        except OperationError:
            if not is_offline(props, confirm=True):
                raise
    provider_run.current.lost_workers.add(node)
    say(node, "warning: went offline during this run. The first `up` after it is online again applies its changes")
    return fallback
