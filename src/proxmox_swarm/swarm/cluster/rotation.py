"""Rotate join tokens and the root CA exactly once per request, and verify the result in the swarm."""

from __future__ import annotations

from collections.abc import Callable

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.swarm.cluster.tokens import ca_digest36
from proxmox_swarm.swarm.engine import heartbeat
from proxmox_swarm.swarm.engine.access import Access
from proxmox_swarm.swarm.engine.api import EngineApi
from proxmox_swarm.swarm.engine.errors import OperationError, RotationFailed
from proxmox_swarm.swarm.engine.lock import cluster_lock
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.engine.node_view import Node
from proxmox_swarm.swarm.engine.retry import retry_until
from proxmox_swarm.swarm.engine.swarm_view import SwarmInfo

TIMEOUT = 90.0
#: After a leader change, a node's state is unknown until its next heartbeat. Extra seconds to wait for that heartbeat.
SETTLE_MARGIN = 12.0
#: The API flag that rotates each role's token.
ROTATE_FLAGS = {"worker": "rotateWorkerToken", "manager": "rotateManagerToken"}


def rotate_token(swarm: Swarm, role: str) -> None:
    """Rotate a role's join token. The swarm rejects the old token afterwards; existing nodes are not affected.

    Raises NoManager, EngineError, LockBusy, and RotationFailed if the engine kept the old token.
    """
    flag = ROTATE_FLAGS[role]
    with cluster_lock(swarm.id, f"rotating the join token of {role}s", swarm.clock):
        deadline = swarm.deadline(TIMEOUT)
        manager = swarm.manager(deadline)
        engine = manager.engine
        before = _secret(retry_until(engine.swarm_inspect, deadline), role)

        def attempt() -> None:
            inspected = engine.swarm_inspect()
            # A request that failed may still have been applied.
            if _secret(inspected, role) == before:
                engine.swarm_update(inspected.version, inspected.raw_spec, **{flag: True})

        retry_until(attempt, deadline)
        if _secret(retry_until(engine.swarm_inspect, deadline), role) == before:
            raise RotationFailed(
                f"rotating the join token of {role}s",
                target=str(manager.target),
                cause="the engine accepted the request and still returns the old token",
                hint="Check `journalctl -u docker` on that node, then run `up` again.",
            )


def ca_digest(swarm: Swarm, *, timeout: float = TIMEOUT) -> str:
    """Return the digest of the swarm's root CA, in the format of join tokens. Raises NoManager, EngineError."""
    deadline = swarm.deadline(timeout)
    return ca_digest36(retry_until(swarm.manager(deadline).engine.swarm_inspect, deadline).root_ca)


def rotate_ca(swarm: Swarm, *, timeout: float, report: Callable[[str, str], None]) -> str:
    """Rotate the root CA, wait until every node has a new certificate, and return the new CA's digest.

    If a rotation is already in progress (started manually or by an interrupted run), only wait for it. Both join tokens
    change when the rotation finishes. ``report`` receives a node name or "swarm", and a progress message. The rotation
    is refused while a node is down, because it would never finish.
    Raises RotationFailed, NoManager, EngineError, LockBusy.
    """
    with cluster_lock(swarm.id, "rotating the root CA", swarm.clock):
        deadline = swarm.deadline(timeout)
        engine = swarm.manager(deadline).engine
        _refuse_unless_all_are_up(engine, swarm.access)
        before = retry_until(engine.swarm_inspect, deadline)
        if before.is_rotating_ca:
            report("swarm", "a rotation of the root CA is already in progress; waiting for it to finish")
        else:
            _start_rotation(engine, before.ca_rotations, deadline)
        return _await_end(swarm, deadline, report)


def _start_rotation(engine: EngineApi, count: int, deadline: Deadline) -> None:
    def attempt() -> None:
        inspected = engine.swarm_inspect()
        if inspected.is_rotating_ca or inspected.ca_rotations != count:
            return
        engine.swarm_update(inspected.version, inspected.with_ca_rotation().raw_spec)

    retry_until(attempt, deadline)


def _await_end(swarm: Swarm, deadline: Deadline, report: Callable[[str, str], None]) -> str:
    done: set[str] = set()
    missing: list[Node] = []

    def new_digest() -> str | None:
        try:
            engine = swarm.manager(swarm.deadline(5)).engine
            inspected, all_nodes = engine.swarm_inspect(), engine.nodes()
        except OperationError:
            return None  # managers also get new certificates, and one of them may fail during the rotation
        missing[:] = [node for node in all_nodes if node.issuer_key != inspected.issuer_key]
        for node in all_nodes:
            if node not in missing and node.id not in done:
                done.add(node.id)
                report(node.hostname, "has a certificate from the new CA")
        return None if inspected.is_rotating_ca else ca_digest36(inspected.root_ca)

    digest = deadline.poll(new_digest, 0.5)
    if digest is None:
        names = ", ".join(f"{node.hostname} ({node.state})" for node in missing)
        raise RotationFailed(
            "waiting for the new root CA to reach every node",
            cause=f"not finished after {deadline.seconds:.0f} s; nodes without a new certificate: {names or 'none'}",
            hint="The rotation continues once those nodes are online or removed. Run `up` again to wait for it to finish.",
        )
    return digest


def _refuse_unless_all_are_up(engine: EngineApi, access: Access) -> None:
    deadline = Deadline.after(heartbeat.missed_after(engine) + SETTLE_MARGIN, access.clock)

    def not_ready() -> list[Node] | None:
        found = [node for node in retry_until(engine.nodes, deadline) if not node.is_ready]
        down = [node for node in found if node.is_down]
        return found if down or not found or deadline.over else None

    found = deadline.poll(not_ready, 0.5) or []
    if found:
        names = ", ".join(f"{n.hostname} ({n.address}, {n.state})" for n in found)
        raise RotationFailed(
            "rotating the root CA",
            cause=f"the rotation cannot finish while any node is down: {names}",
            hint="Bring each listed node back online and run `up` again. If a node is permanently lost, set "
            "cluster.rotate.ca back to its previous number, remove the node from the settings, run `up`, then raise the "
            "number again.",
        )


def _secret(inspected: SwarmInfo, role: str) -> str:
    return inspected.join_token(role).rpartition("-")[2]
