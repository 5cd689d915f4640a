"""Send the join request: test the ports, fetch a token, then poll the engine until the join succeeds or fails.

A node must advertise its declared address, because other nodes contact it there. If the machine does not have the
requested advertise address, the engine silently chooses another one.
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
from proxmox_swarm.swarm.engine.local import LocalSwarm, with_port
from proxmox_swarm.swarm.engine.managers import Manager, Swarm
from proxmox_swarm.swarm.engine.ports import MANAGEMENT, PortSpec
from proxmox_swarm.swarm.engine.retry import Retry, classify, retry_until
from proxmox_swarm.swarm.membership.member import MemberSpec
from proxmox_swarm.swarm.membership.removal import drop_node

LEAVE_TIMEOUT = 30.0
#: Seconds for which a busy dockerd keeps the swarm ports open after it leaves a swarm.
PORT_RELEASE_TIMEOUT = 10.0
ANY_ADDRESS = "0.0.0.0"  # noqa: S104 - the default of `docker swarm join`
ADDRESS_IN_USE = os.strerror(errno.EADDRINUSE)


def join(swarm: Swarm, spec: MemberSpec, manager: Manager, deadline: Deadline) -> tuple[Manager, LocalSwarm]:
    """Join through this manager. If it fails, retry through another, because the engine itself tries only one manager.

    Returns the manager that was used and the engine's swarm state. Raises PortsClosed, JoinFailed, NoManager,
    EngineError, HostError.
    """
    engine = swarm.access.engine(spec.target)
    while True:
        try:
            return manager, _join_through(swarm.access, engine, spec, manager, deadline)
        except OperationError:
            if deadline.over or _is_still_manager(swarm.access, manager):
                raise
        manager = swarm.manager(deadline)


def _is_still_manager(access: Access, manager: Manager) -> bool:
    """Return whether the manager used for a join still responds as a manager."""
    local = get_local_swarm_info(access, manager.target)
    return local is not None and local.control


def _require_ports(
    access: Access, spec: MemberSpec, manager: Manager, peers: Sequence[str], deadline: Deadline
) -> None:
    """Check that the swarm's ports are open. Raises PortsClosed, which names each failing port, and HostError.

    After leaving a swarm, dockerd may keep the ports for some seconds or until it restarts. In that case dockerd is
    restarted, except on an adopted machine, which may run unmanaged containers.
    """
    encrypted = _has_encrypted_networks(manager, deadline)
    ports = PortSpec(spec.role == "manager", spec.data_path_port, spec.data_path, encrypted)
    grace = Deadline.after(min(PORT_RELEASE_TIMEOUT, deadline.left), access.clock)
    may_restart = not spec.adopted
    while closed := access.closed_ports(spec.target, manager.target, peers, ports):
        in_use = all(port.endswith(ADDRESS_IN_USE) for port in closed)
        if in_use and not grace.over:
            access.clock.sleep(1)
        elif in_use and may_restart:
            access.stop_engine(spec.target)
            access.start_engine(spec.target)
            may_restart, grace = False, Deadline.after(min(PORT_RELEASE_TIMEOUT, deadline.left), access.clock)
        else:
            closed_hint = "Open these ports in the firewalls between the nodes"
            in_use_hint = "Find the program that uses these ports with `ss -tulpn` on the node and stop it"
            raise PortsClosed(
                "joining the swarm",
                target=str(spec.target),
                cause=f"ports are {'in use' if in_use else 'closed'}: {'; '.join(closed)}",
                hint=f"{in_use_hint if in_use else closed_hint}, then run `up` again. Nothing was changed.",
            )


def _has_encrypted_networks(manager: Manager, deadline: Deadline) -> bool:
    networks = retry_until(manager.engine.networks, deadline)
    return any(network.is_encrypted for network in networks if network.is_swarm_scoped)


def _join_through(
    access: Access, engine: EngineApi, spec: MemberSpec, manager: Manager, deadline: Deadline
) -> LocalSwarm:
    peers = [manager.address]
    if spec.role == "manager":
        listed = nodes.list_nodes(manager.engine, deadline)
        peers = [node.address for node in listed if node.is_reachable_manager] or peers
    _require_ports(access, spec, manager, peers, deadline)
    refused = _request(engine, spec, manager, deadline)

    def joined() -> LocalSwarm | None:
        try:
            local = engine.info()
        except HostError:
            return None
        if local.state == "inactive" and refused is not None:
            raise _failed(spec, manager, str(refused.cause))
        # The engine keeps retrying the same manager, even if that manager is offline.
        ended = local.state in ("active", "inactive") or not _is_still_manager(access, manager)
        return local if ended else None

    local = deadline.poll(joined, 0.2)
    if local is None or local.state != "active":
        # Otherwise the engine would keep retrying with a token that may be rotated in the meantime.
        leave(engine, spec.target, deadline.clock)
        raise _failed(spec, manager, _failure_reason(local, manager, deadline))
    return local


def _failure_reason(local: LocalSwarm | None, manager: Manager, deadline: Deadline) -> str:
    """Return the reason why the join did not succeed."""
    if local is not None and local.state == "inactive":
        return "the node's engine stopped trying to join"
    if deadline.over:
        return f"the node is not a member after {deadline.seconds:.0f} s"
    return f"{manager.target} stopped responding during the join"


def _request(engine: EngineApi, spec: MemberSpec, manager: Manager, deadline: Deadline) -> OperationError | None:
    """Send the join request. Errors are returned, not raised, because only the engine's state shows the outcome."""
    address = with_port(ANY_ADDRESS if spec.roams else spec.target.address, MANAGEMENT)
    for last_try in (False, True):
        body = {
            "ListenAddr": address,
            "AdvertiseAddr": "" if spec.roams else address,
            "RemoteAddrs": [with_port(manager.address, MANAGEMENT)],
            "JoinToken": join_token(manager.engine, spec.role, deadline),
            "DataPathAddr": spec.data_path,
            "Availability": "drain",
        }
        try:
            engine.swarm_join(body)
        except EngineError as error:
            if "valid join token" in error.message and not last_try:
                continue  # the token was rotated after it was read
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
    """Make an engine leave a swarm that does not list it. Raises EngineError, HostError, SwarmError."""
    deadline = Deadline.after(LEAVE_TIMEOUT, clock)
    try:
        engine.swarm_leave(force=True)
    except EngineError as error:
        if "not part of a swarm" not in error.message:
            raise
    if deadline.poll(lambda: True if engine.info().state == "inactive" else None) is None:
        raise SwarmError(
            "leaving a swarm that no longer lists the node",
            target=str(target),
            cause=f"the node's engine is still in the swarm after {LEAVE_TIMEOUT:.0f} s",
            hint="Check `journalctl -u docker` on that node, then run `up` again.",
        )


def has_declared_address(spec: MemberSpec, local: LocalSwarm) -> bool:
    """Return whether the engine advertises the declared address. Always True for a host declared by DNS name."""
    return spec.target.by_name or local.node_address == spec.target.address


def require_declared_address(spec: MemberSpec, local: LocalSwarm) -> None:
    """Raise JoinFailed if a member advertises another address. The node is not changed, as it may be running tasks."""
    if has_declared_address(spec, local):
        return
    if spec.adopted:
        hint = "In this node's networks setting, list the swarm's network first. Nothing was changed."
    else:
        demote_first = f"`docker node demote {local.node_id}` and " if local.control else ""
        hint = (
            f"Check that the machine has the declared address. Then run {demote_first}`docker node rm --force "
            f"{local.node_id}` on another manager, and run `up` to rejoin the node. Nothing was changed."
        )
    raise _wrong_address("adopting a member of the swarm", spec, local, hint)


def undo(swarm: Swarm, spec: MemberSpec, manager: Manager, local: LocalSwarm, timeout: float) -> JoinFailed:
    """Undo the join of a node that advertises the wrong address. Return an error that says whether the undo worked.

    ``timeout`` is the seconds allowed for the demotion. If the node stays a member, the next run refuses it too.
    """
    undone = False
    with suppress(OperationError):
        node = nodes.get(manager.engine, local.node_id, swarm.deadline(timeout))
        if node is not None:
            drop_node(swarm, node, timeout, surely_dead=False)
        leave(swarm.access.engine(spec.target), spec.target, swarm.clock)
        undone = True
    outcome = "The join was undone" if undone else f"The node is still a member ({local.node_id}), and drained"
    hint = f"Check that the machine has the declared address, then run `up` again. {outcome}."
    return _wrong_address("joining the swarm", spec, local, hint)


def _wrong_address(action: str, spec: MemberSpec, local: LocalSwarm, hint: str) -> JoinFailed:
    cause = f"the node's engine advertises {local.node_address or 'no address'} instead of {spec.target.address}"
    return JoinFailed(action, target=str(spec.target), cause=cause, hint=hint)
