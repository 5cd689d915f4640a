"""Compare a node's host name with the declared name and restore it. Placement constraints depend on the host name."""

from __future__ import annotations

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.swarm.engine import nodes
from proxmox_swarm.swarm.engine.access import Access
from proxmox_swarm.swarm.engine.api import EngineApi
from proxmox_swarm.swarm.engine.errors import JoinFailed
from proxmox_swarm.swarm.engine.local import LocalSwarm
from proxmox_swarm.swarm.membership.member import MemberSpec

#: Seconds for the managers to list a new name. An engine sends its description every 20 s (swarmkit agent/agent.go).
LISTING_TIMEOUT = 60.0


def differs(spec: MemberSpec, actual: str) -> bool:
    """Return whether a known host name differs from the declared one, ignoring case as constraints do."""
    return bool(spec.hostname and actual) and actual.lower() != spec.hostname.lower()


def restore(access: Access, spec: MemberSpec, local: LocalSwarm) -> None:
    """Restore the declared host name if it differs. dockerd does not need a restart. Raises HostError."""
    if differs(spec, local.hostname):
        access.set_hostname(spec.target, spec.hostname)


def await_listed(access: Access, spec: MemberSpec, manager: EngineApi, node_id: str) -> None:
    """Wait until the swarm lists the node under its declared name. Raises JoinFailed, EngineError, NoManager."""
    deadline = Deadline.after(LISTING_TIMEOUT, access.clock)

    def listed_name() -> str:
        node = nodes.get(manager, node_id, deadline)
        return "" if node is None else node.hostname

    if deadline.poll(lambda: None if differs(spec, listed_name()) else True, 0.5) is None:
        raise JoinFailed(
            f"setting the host name {spec.hostname}",
            target=str(spec.target),
            cause=f"the swarm still lists the node as {listed_name()} after {LISTING_TIMEOUT:.0f} s",
            hint="Check `hostnamectl` on that node and find out what else sets the host name, then run `up` again.",
        )
