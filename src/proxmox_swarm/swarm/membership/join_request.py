"""The join request: ports tried first, a fresh token, then the engine watched until it is a member, or has given up.

A member has to advertise the declared address, where the others look for it. One whose machine does not have the address
that its engine was told to advertise takes one that it finds, and says nothing.
"""

from __future__ import annotations

import errno
import os
from collections.abc import Sequence
from contextlib import suppress

from proxmox_swarm.common.deadline import Clock, Deadline
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.cluster.tokens import join_token
from proxmox_swarm.swarm.engine import nodes
from proxmox_swarm.swarm.engine.access import Access, get_local_swarm_info
from proxmox_swarm.swarm.engine.api import EngineApi
from proxmox_swarm.swarm.engine.errors import (
    EngineError,
    HostError,
    JoinFailed,
    OperationError,
    PortsClosed,
    SwarmError,
)
from proxmox_swarm.swarm.engine.local import LocalSwarm, local_swarm, with_port
from proxmox_swarm.swarm.engine.managers import Manager, Swarm
from proxmox_swarm.swarm.engine.ports import MANAGEMENT, PortSpec
from proxmox_swarm.swarm.engine.retry import Retry, classify, persist
from proxmox_swarm.swarm.membership.member import MemberSpec
from proxmox_swarm.swarm.membership.removal import drop_node
from proxmox_swarm.swarm.objects import network_spec

LEAVE_TIMEOUT = 30.0
#: A busy dockerd that has just left a swarm has its ports for so long.
LETTING_GO = 10.0
ANY_ADDRESS = "0.0.0.0"  # noqa: S104 - the default of `docker swarm join`
HELD = os.strerror(errno.EADDRINUSE)


def join(swarm: Swarm, spec: MemberSpec, manager: Manager, limit: Deadline) -> tuple[Manager, LocalSwarm]:
    """Join through this manager, or through another one if it dies meanwhile: the engine itself asks only one.

    Returns the manager and the engine's place. Raises PortsClosed, JoinFailed, NoManager, EngineError, HostError.
    """
    engine = swarm.access.engine(spec.target)
    while True:
        try:
            return manager, _join_through(swarm.access, engine, spec, manager, limit)
        except OperationError:
            if limit.over or _answers(swarm.access, manager):
                raise
        manager = swarm.manager(limit)


def _answers(access: Access, manager: Manager) -> bool:
    """Whether the manager that a node joins through still is one."""
    local = get_local_swarm_info(access, manager.target)
    return local is not None and local.control


def _require_ports(access: Access, spec: MemberSpec, manager: Manager, peers: Sequence[str], limit: Deadline) -> None:
    """Make sure that the swarm's ports get through. Raises PortsClosed naming each that does not, HostError.

    A dockerd that left a swarm may keep its ports: for some seconds, or until it is restarted. In no swarm, it then is;
    but not on a machine that was there before, whose containers may be somebody's.
    """
    encrypted = _has_encrypted_networks(manager, limit)
    ports = PortSpec(spec.role == "manager", spec.data_path_port, spec.data_path, encrypted)
    grace = Deadline.after(min(LETTING_GO, limit.left), access.clock)
    may_restart = not spec.adopted
    while closed := access.closed_ports(spec.target, manager.target, peers, ports):
        held = all(port.endswith(HELD) for port in closed)
        if held and not grace.over:
            access.clock.sleep(1)
        elif held and may_restart:
            access.stop_engine(spec.target)
            access.start_engine(spec.target)
            may_restart, grace = False, Deadline.after(min(LETTING_GO, limit.left), access.clock)
        else:
            firewalls = "Open them in the firewalls between these nodes"
            itself = "Another program on the node uses them: find it with `ss -tulpn` there and stop it"
            raise PortsClosed(
                "joining the swarm",
                target=str(spec.target),
                cause=f"ports are {'in use' if held else 'closed'}: {'; '.join(closed)}",
                hint=f"{itself if held else firewalls}, then run `up` again. Nothing was changed.",
            )


def _has_encrypted_networks(manager: Manager, limit: Deadline) -> bool:
    networks = persist(lambda: manager.engine.listing("networks"), limit)
    return any(network_spec.read(network)["encrypted"] for network in networks if network.get("Scope") == "swarm")


def _join_through(access: Access, engine: EngineApi, spec: MemberSpec, manager: Manager, limit: Deadline) -> LocalSwarm:
    peers = [manager.address]
    if spec.role == "manager":
        listed = nodes.list_nodes(manager.engine, limit)
        peers = [nodes.address_of(node) for node in listed if nodes.reachable(node)] or peers
    _require_ports(access, spec, manager, peers, limit)
    refused = _request(engine, spec, manager, limit)

    def joined() -> LocalSwarm | None:
        try:
            local = local_swarm(engine.info())
        except HostError:
            return None
        if local.state == "inactive" and refused is not None:
            raise _failed(spec, manager, str(refused.cause))
        # An engine keeps asking the manager it was given, also when that one is gone.
        ended = local.state in ("active", "inactive") or not _answers(access, manager)
        return local if ended else None

    local = limit.poll(joined, 0.2)
    if local is None or local.state != "active":
        # Left alone, the engine would go on trying with a token that may be rotated meanwhile.
        leave(engine, spec.target, limit.clock)
        raise _failed(spec, manager, _why(local, manager, limit))
    return local


def _why(local: LocalSwarm | None, manager: Manager, limit: Deadline) -> str:
    """What ended the wait for a join."""
    if local is not None and local.state == "inactive":
        return "its engine gave up"
    if limit.over:
        return f"the node is not a member after {limit.seconds:.0f} s"
    return f"{manager.target} stopped answering during the join"


def _request(engine: EngineApi, spec: MemberSpec, manager: Manager, limit: Deadline) -> OperationError | None:
    """Ask the engine to join. An error that leaves open whether it will is returned, to be judged by state."""
    address = with_port(ANY_ADDRESS if spec.roams else spec.target.address, MANAGEMENT)
    for last_try in (False, True):
        body = {
            "ListenAddr": address,
            "AdvertiseAddr": "" if spec.roams else address,
            "RemoteAddrs": [with_port(manager.address, MANAGEMENT)],
            "JoinToken": join_token(manager.engine, spec.role, limit),
            "DataPathAddr": spec.data_path,
            "Availability": "drain",
        }
        try:
            engine.swarm_join(body)
        except EngineError as error:
            if "valid join token" in error.message and not last_try:
                continue  # rotated between reading and using it
            return None if classify(error) is Retry.JOINING or "already part of a swarm" in error.message else error
        except HostError as error:
            return error
        return None
    return None


def _failed(spec: MemberSpec, manager: Manager, reason: str) -> JoinFailed:
    return JoinFailed(
        f"joining the swarm through {manager.target}",
        target=str(spec.target),
        cause=reason,
        hint="Check `journalctl -u docker` on both nodes, then run `up` again.",
    )


def leave(engine: EngineApi, target: Target, clock: Clock) -> None:
    """Leave a swarm that does not list the node (any more). Raises EngineError, HostError, SwarmError."""
    limit = Deadline.after(LEAVE_TIMEOUT, clock)
    try:
        engine.swarm_leave(force=True)
    except EngineError as error:
        if "not part of a swarm" not in error.message:
            raise
    if limit.poll(lambda: True if local_swarm(engine.info()).state == "inactive" else None) is None:
        raise SwarmError(
            "leaving a swarm that no longer lists the node",
            target=str(target),
            cause=f"its engine is still in it after {LEAVE_TIMEOUT:.0f} s",
            hint="Check `journalctl -u docker` there, then run `up` again.",
        )


def has_declared_address(spec: MemberSpec, local: LocalSwarm) -> bool:
    """Whether the engine advertises the declared address. For a host that is declared by name, any of its own will do."""
    return spec.target.by_name or local.node_address == spec.target.address


def require_declared_address(spec: MemberSpec, local: LocalSwarm) -> None:
    """Raise JoinFailed for a member that advertises another address. It is left as it is: services may run on it."""
    if has_declared_address(spec, local):
        return
    if spec.adopted:
        hint = "Put the network that the swarm uses first in this node's networks. Nothing was changed."
    else:
        demoted = f"`docker node demote {local.node_id}` and " if local.control else ""
        hint = (
            f"Check that the machine has the declared address. Then run {demoted}`docker node rm --force {local.node_id}` on "
            "another manager, and `up` again: the node joins anew. Nothing was changed."
        )
    raise _wrong_address("adopting a member of the swarm", spec, local, hint)


def undo(swarm: Swarm, spec: MemberSpec, manager: Manager, local: LocalSwarm, timeout: float) -> JoinFailed:
    """Undo the join of a node that advertises another address; the error for it, which says whether that worked.

    ``timeout`` is for its demotion, in seconds. What stays a member is refused by the next run, too.
    """
    undone = False
    with suppress(OperationError):
        node = nodes.get(manager.engine, local.node_id, swarm.deadline(timeout))
        if node is not None:
            drop_node(swarm, node, timeout, surely_dead=False)
        leave(swarm.access.engine(spec.target), spec.target, swarm.clock)
        undone = True
    left = "The join was undone" if undone else f"The node is still a member ({local.node_id}), and drained"
    hint = f"Check that the machine has that address, then run `up` again. {left}."
    return _wrong_address("joining the swarm", spec, local, hint)


def _wrong_address(action: str, spec: MemberSpec, local: LocalSwarm, hint: str) -> JoinFailed:
    cause = f"its engine advertises {local.node_address or 'no address'} instead of {spec.target.address}"
    return JoinFailed(action, target=str(spec.target), cause=cause, hint=hint)
