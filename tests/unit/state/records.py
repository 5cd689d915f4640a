"""Build states whose resources have the URNs and parents that the program gives them."""

from __future__ import annotations

from typing import Any

from proxmox_swarm.state import Kind, State, Urn

_MACHINE = (Kind.SWARM_CLUSTER, Kind.VIRTUAL_MACHINE)
_ANCESTORS: dict[str, tuple[str, ...]] = {
    **dict.fromkeys((Kind.ROOT, Kind.SWARM_CLUSTER, Kind.WORKLOADS), ()),
    **dict.fromkeys((Kind.VM, Kind.SNIPPET, Kind.CLAIM, Kind.FIRST_BOOT), _MACHINE),
    **dict.fromkeys((Kind.CLUSTER, Kind.MEMBER), (Kind.SWARM_CLUSTER, Kind.MANAGER_QUORUM)),
    **dict.fromkeys((Kind.SERVICE, Kind.NETWORK, Kind.SECRET, Kind.CONFIG, Kind.VOLUMES), (Kind.WORKLOADS, Kind.STACK)),
    **dict.fromkeys((Kind.STACK, Kind.GENERATED), (Kind.WORKLOADS,)),
}


def record(kind: str, name: str, values: dict[str, Any] | None = None, *, of: str = "", **more: Any) -> dict[str, Any]:
    """Return a resource with ``values`` as inputs and outputs. ``of`` is its parent's name, if that differs."""
    ancestors = _ANCESTORS.get(kind, (Kind.SWARM_CLUSTER,))
    return {
        "urn": str(Urn.of("prod", "swarm", *ancestors, kind, name=name)),
        "type": str(kind),
        **({"parent": str(Urn.of("prod", "swarm", *ancestors, name=of or name))} if ancestors else {}),
        "inputs": dict(values or {}),
        "outputs": dict(values or {}),
        **more,
    }


def state_of(*records: dict[str, Any]) -> State:
    return State({"resources": list(records)})
