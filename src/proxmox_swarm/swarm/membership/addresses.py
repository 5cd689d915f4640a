"""The address that a member's engine advertises, when its host gets another one.

From moby 28, daemon/cluster:

- A join resolves ListenAddr and AdvertiseAddr, an interface name too, and saves the result in docker-state.json
  (swarm.go, Join; listen_addr.go). An engine that was given an address keeps it, whatever its host has.
- Without one, dockerd takes the source address of its route to the manager at each start (cluster.go, newNodeRunner).
  So a worker that is declared by name joins without an address, and has the right one after a reboot.
- Neither is read again while dockerd runs. Gossip and VXLAN use that address (libnetwork/agent.go, agentSetup).
- A worker's heartbeats do not use it, and the managers list where they come from (swarmkit dispatcher.go,
  markNodeReady). So a worker with a stale address is Ready and gets tasks, which no overlay network reaches.
"""

from __future__ import annotations

from contextlib import suppress

from proxmox_swarm.common import manual
from proxmox_swarm.swarm.engine import nodes
from proxmox_swarm.swarm.engine.access import Access
from proxmox_swarm.swarm.engine.api import Json
from proxmox_swarm.swarm.engine.errors import JoinFailed, OperationError
from proxmox_swarm.swarm.engine.local import LocalSwarm
from proxmox_swarm.swarm.engine.managers import Manager, Swarm
from proxmox_swarm.swarm.membership import join_request
from proxmox_swarm.swarm.membership.member import MemberSpec


def stale(access: Access, spec: MemberSpec, local: LocalSwarm, node: Json | None) -> str:
    """The address that a member advertises, if its host does not have it any more. Raises HostError.

    The host is asked only if that is not the address at which it was found: it may have several.
    """
    if not spec.adopted or local.state == "inactive":
        return ""
    advertised = nodes.address_of(node) if node is not None and nodes.in_raft(node) else local.node_address
    if advertised in ("", spec.target.address) or advertised in access.addresses(spec.target):
        return ""
    return advertised


def drift(access: Access, spec: MemberSpec, own: LocalSwarm | OperationError, node: Json | None) -> str:
    """A stale address in words, for a verdict; "" if there is none, or the host does not answer."""
    with suppress(OperationError):
        if isinstance(own, LocalSwarm) and (address := stale(access, spec, own, node)):
            fix = _manager_hint(address) if spec.role == "manager" else "Overlay networks do not reach it"
            return f"{_cause(address)}. {fix}".rstrip(".")
    return ""


def repair(
    swarm: Swarm, spec: MemberSpec, manager: Manager, node: Json, local: LocalSwarm, timeout: float
) -> LocalSwarm:
    """Give a worker with a stale address its current one. Returns the engine's state afterwards.

    It leaves and joins again as the same node, which restarts its tasks. A restart of dockerd would also stop the host's
    own containers. Raises JoinFailed for a manager, and what a join raises.
    """
    if not (address := stale(swarm.access, spec, local, node)):
        return local
    if nodes.in_raft(node) or nodes.role_of(node) == "manager":
        raise JoinFailed(
            "checking a manager's address", target=str(spec.target), cause=_cause(address), hint=_manager_hint(address)
        )
    swarm.access.leave_as_same_node(spec.target, local.root)
    try:
        return join_request.join(swarm, spec, manager, swarm.deadline(timeout))[1]
    except OperationError:
        # The next run removes the node and joins as a new one, which this certificate would prevent.
        with suppress(OperationError):
            swarm.access.forget_node(spec.target, local.root)
        raise


def _cause(address: str) -> str:
    return f"its engine advertises {address}, which the host no longer has"


def _manager_hint(address: str) -> str:
    page = manual.page("offline-workers#a-managers-address-changed")
    return f"A manager must keep its address: give it {address} again, or see {page}."
