"""A member's host name, which placement constraints go by: compared with its declaration, and put back."""

from __future__ import annotations

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.swarm.engine import nodes
from proxmox_swarm.swarm.engine.access import Access
from proxmox_swarm.swarm.engine.api import EngineApi
from proxmox_swarm.swarm.engine.errors import JoinFailed
from proxmox_swarm.swarm.engine.local import LocalSwarm
from proxmox_swarm.swarm.membership.member import MemberSpec

#: Seconds to wait for the managers. An engine describes itself to them every 20 s (swarmkit agent/agent.go).
LISTED = 60.0


def differs(spec: MemberSpec, found: str) -> bool:
    """Whether a host name is known to be wrong. Constraints ignore case."""
    return bool(spec.hostname and found) and found.lower() != spec.hostname.lower()


def put_back(access: Access, spec: MemberSpec, local: LocalSwarm) -> None:
    """Give the host its name again; dockerd needs no restart for it. Raises HostError."""
    if differs(spec, local.hostname):
        access.set_hostname(spec.target, spec.hostname)


def await_listed(access: Access, spec: MemberSpec, manager: EngineApi, node_id: str) -> None:
    """Wait until the swarm lists the node by its name. Raises JoinFailed, EngineError, NoManager."""
    limit = Deadline.after(LISTED, access.clock)

    def listed() -> str:
        node = nodes.get(manager, node_id, limit)
        return "" if node is None else nodes.hostname_of(node)

    if limit.poll(lambda: None if differs(spec, listed()) else True, 0.5) is None:
        raise JoinFailed(
            f"setting the host name {spec.hostname}",
            target=str(spec.target),
            cause=f"the swarm still lists the node as {listed()} after {LISTED:.0f} s",
            hint="Check `hostnamectl` there for what else sets the name, then run `up` again.",
        )
