"""Looks for what stacks use and somebody else has put into the swarm. Nothing of it is ever made, changed or removed here."""

from __future__ import annotations

from proxmox_swarm.swarm.engine.api import EngineApi
from proxmox_swarm.swarm.engine.errors import OperationError, SwarmError
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.engine.retry import persist
from proxmox_swarm.swarm.objects.external_use import KINDS, Used, called, ways

TIMEOUT = 90.0


def require(swarm: Swarm, stack: str, used: Used) -> None:
    """Raises SwarmError where the swarm lacks any of it, with who uses it and the ways to have it; NoManager, EngineError."""
    limit = swarm.deadline(TIMEOUT)
    engine = swarm.manager(limit).engine
    if absent := persist(lambda: _absent(engine, used), limit):
        raise SwarmError(
            f"looking for what stack {stack} uses",
            target=engine.where,
            cause="; ".join(f"{what} {why}" for what, why in absent.items()),
            hint=f"{ways(used, absent)}. Then run `up` again.",
        )


def missing(swarm: Swarm, used: Used) -> list[str] | None:
    """What of it the swarm lacks (``network shared``); None when no manager answers."""
    limit = swarm.deadline(20)
    try:
        engine = swarm.manager(limit).engine
        return [*persist(lambda: _absent(engine, used), limit)]
    except OperationError:
        return None


def _absent(engine: EngineApi, used: Used) -> dict[str, str]:
    """What is not there, each with the reason. By its whole name: the engine takes the beginning of an id for one too."""
    found = {}
    for kind in KINDS:
        if not (wanted := used.get(kind)):
            continue
        scopes: dict[str, set[str]] = {}
        for one in engine.listing(kind):
            scopes.setdefault((one.get("Spec") or one)["Name"], set()).add(one.get("Scope") or "swarm")
        for name, services in sorted(wanted.items()):
            if "swarm" not in (scope := scopes.get(name, set())):
                why = "is local to that node and no overlay" if scope else "does not exist"
                found[called(kind, name)] = f"{why}, used by {', '.join(services)}"
    return found
