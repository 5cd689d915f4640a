"""Detect and repair a stale advertise address after a node's IP address has changed.

From moby 28, daemon/cluster:

- A join resolves ListenAddr and AdvertiseAddr, an interface name too, and saves the result in docker-state.json
  (swarm.go, Join; listen_addr.go). An engine that was given an address keeps it, even if the host loses that address.
- Without one, dockerd takes the source address of its route to the manager at each start (cluster.go, newNodeRunner).
  So a worker that is declared by name joins without an address, and has the right one after a reboot.
- dockerd does not update the address while it runs. Gossip and VXLAN use it (libnetwork/agent.go, agentSetup).
- A worker's heartbeats do not use the address, and the managers list the heartbeats' source (swarmkit dispatcher.go,
  markNodeReady). So a worker with a stale address is Ready and gets tasks, but overlay traffic cannot reach them.
"""

from __future__ import annotations

from contextlib import suppress

from proxmox_swarm.common import manual
from proxmox_swarm.swarm.engine.access import Access
from proxmox_swarm.swarm.engine.errors import JoinFailed, OperationError
from proxmox_swarm.swarm.engine.local import LocalSwarm
from proxmox_swarm.swarm.engine.managers import Manager, Swarm
from proxmox_swarm.swarm.engine.node_view import Node
from proxmox_swarm.swarm.membership import join_request
from proxmox_swarm.swarm.membership.member import MemberSpec


def stale(access: Access, spec: MemberSpec, local: LocalSwarm, node: Node | None) -> str:
    """Return the node's advertise address if the host no longer has that address, otherwise "". Raises HostError.

    If the address differs from the one used for SSH, the host's interfaces are checked, because it may have several.
    """
    if not spec.adopted or local.state == "inactive":
        return ""
    advertised = node.address if node is not None and node.in_raft else local.node_address
    if advertised in ("", spec.target.address) or advertised in access.addresses(spec.target):
        return ""
    return advertised


def drift(access: Access, spec: MemberSpec, own: LocalSwarm | OperationError, node: Node | None) -> str:
    """Describe a stale advertise address for a verdict. Return "" if there is none or the host does not respond."""
    with suppress(OperationError):
        if isinstance(own, LocalSwarm) and (address := stale(access, spec, own, node)):
            fix = _manager_hint(address) if spec.role == "manager" else "Overlay networks cannot reach the node"
            return f"{_cause(address)}. {fix}".rstrip(".")
    return ""


def repair(
    swarm: Swarm, spec: MemberSpec, manager: Manager, node: Node, local: LocalSwarm, timeout: float
) -> LocalSwarm:
    """Make a worker with a stale advertise address use its current address. Return the engine's resulting state.

    The worker leaves and rejoins with the same node id, which restarts its tasks. Restarting dockerd instead would also
    stop the host's unmanaged containers. Raises JoinFailed for a manager, and the errors of a join.
    """
    if not (address := stale(swarm.access, spec, local, node)):
        return local
    if node.may_manage:
        raise JoinFailed(
            "checking a manager's address", target=str(spec.target), cause=_cause(address), hint=_manager_hint(address)
        )
    swarm.access.leave_as_same_node(spec.target, local.root)
    try:
        return join_request.join(swarm, spec, manager, swarm.deadline(timeout))[1]
    except OperationError:
        # The next run removes the node and joins with a new id, which the kept certificate would prevent.
        with suppress(OperationError):
            swarm.access.forget_node(spec.target, local.root)
        raise


def _cause(address: str) -> str:
    return f"the node's engine advertises {address}, which the host no longer has"


def _manager_hint(address: str) -> str:
    page = manual.page("offline-workers#a-managers-address-changed")
    return f"A manager must keep its address: assign {address} to the host again, or see {page}."
