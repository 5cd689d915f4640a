"""Check that the external networks, secrets and configs of a Docker stack exist. This module never changes them."""

from __future__ import annotations

from proxmox_swarm.swarm.engine.api import EngineApi
from proxmox_swarm.swarm.engine.errors import OperationError, SwarmError
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.engine.retry import retry_until
from proxmox_swarm.swarm.objects.external_use import KINDS, Used, creation_hint, object_label

TIMEOUT = 90.0


def require(swarm: Swarm, stack: str, used: Used) -> None:
    """Check that the swarm has all the external objects that a stack uses.

    Raises SwarmError with each missing object, its users and how to create it; NoManager, EngineError.
    """
    deadline = swarm.deadline(TIMEOUT)
    engine = swarm.manager(deadline).engine
    if absent := retry_until(lambda: _find_missing(engine, used), deadline):
        raise SwarmError(
            f"checking the external objects of stack {stack}",
            target=engine.where,
            cause="; ".join(f"{label} {reason}" for label, reason in absent.items()),
            hint=f"{creation_hint(used, absent)}. Then run `up` again.",
        )


def missing(swarm: Swarm, used: Used) -> list[str] | None:
    """Return the external objects that the swarm lacks (``network shared``), or None if no manager responds."""
    deadline = swarm.deadline(20)
    try:
        engine = swarm.manager(deadline).engine
        return [*retry_until(lambda: _find_missing(engine, used), deadline)]
    except OperationError:
        return None


def _find_missing(engine: EngineApi, used: Used) -> dict[str, str]:
    """Return each missing object with the reason.

    Objects are listed and compared by full name, because a lookup by name also matches the prefix of an id.
    """
    found = {}
    for kind in KINDS:
        if not (users := used.get(kind)):
            continue
        if kind == "networks":
            listed = {(network.name, network.is_swarm_scoped) for network in engine.networks()}
        else:
            listed = {(file.name, True) for file in engine.stored_files(kind)}
        in_swarm = {name for name, is_swarm_scoped in listed if is_swarm_scoped}
        for name, services in sorted(users.items()):
            if name not in in_swarm:
                reason = "is local to that node, not an overlay network" if name in dict(listed) else "does not exist"
                found[object_label(kind, name)] = f"{reason}, used by {', '.join(services)}"
    return found
