"""Find the live object that a create step would take over.

A preview calls only ``check`` for a resource that is not in the state, so providers look there. A swarm that cannot be
reached is tried once in a run, and never fails the check.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from typing import TYPE_CHECKING, TypeVar

from proxmox_swarm.common.errors import OperationError
from proxmox_swarm.providers.base import live_swarm, logins, provider_run
from proxmox_swarm.providers.base.inputs import Props, say
from proxmox_swarm.providers.nodes.machine_control import has_vm_credentials
from proxmox_swarm.providers.workarounds.wire_values import is_unknown

if TYPE_CHECKING:
    from proxmox_swarm.swarm.engine.managers import Swarm

T = TypeVar("T")
#: The seconds to wait for a leader.
TIMEOUT = 3.0


def find_swarm(props: Props) -> Swarm | None:
    """Return the swarm that the declared managers are in already. Remember it, because a preview hides its ID."""
    is_vm = any(not manager.get(logins.PORT) for manager in _known_managers(props))
    found = None if is_vm and not has_vm_credentials() else live_swarm.reach(_known_managers(props))
    provider_run.current.swarms[""] = found
    return found


def look_up(props: Props, read: Callable[[Swarm], T]) -> T | None:
    """Return what ``read`` finds in a resource's swarm, or None if that swarm is new or does not respond."""
    swarms = provider_run.current.swarms
    key = "" if is_unknown(props.get("cluster_id")) else props.get("cluster_id") or ""
    if key and key not in swarms:
        swarms[key] = live_swarm.reach(_known_managers(props), key)
        if swarms[key] is None:
            say("warning", "no manager responded, so the plan may lack takeovers, and data that only the nodes know of")
    with suppress(OperationError):
        return read(swarm) if (swarm := swarms.get(key)) else None
    return None


def is_new(kind: str, name: str, olds: Props) -> bool:
    """Return whether a resource is not in the state. A replacement is checked without ``olds`` too, after its diff."""
    return not olds and (kind, name) not in provider_run.current.compared


def _known_managers(props: Props) -> list[Props]:
    return [manager for manager in logins.of_managers(props) if not is_unknown(manager)]
