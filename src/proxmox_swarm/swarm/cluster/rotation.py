"""Rotating join tokens and the root CA: once each time it is asked for, judged by what the swarm has afterwards."""

from __future__ import annotations

import copy
from collections.abc import Callable
from typing import Any

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.swarm.cluster.tokens import ca_digest36
from proxmox_swarm.swarm.engine import heartbeat, nodes
from proxmox_swarm.swarm.engine.access import Access
from proxmox_swarm.swarm.engine.api import EngineApi, Json
from proxmox_swarm.swarm.engine.errors import OperationError, RotationFailed
from proxmox_swarm.swarm.engine.lock import cluster_lock
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.engine.retry import persist

TIMEOUT = 90.0
#: After a change of leader nodes are unknown to the managers until their next heartbeat; what it may be late.
SETTLE_MARGIN = 12.0
#: Role: the token in ``JoinTokens``, and the engine's flag that rotates it.
TOKENS = {"worker": ("Worker", "rotateWorkerToken"), "manager": ("Manager", "rotateManagerToken")}


def rotate_token(swarm: Swarm, role: str) -> None:
    """Give the swarm another join token for a role; the old one is refused from then on, members notice nothing.

    The token is not returned. Raises NoManager, EngineError, LockBusy, RotationFailed where the engine kept the old one.
    """
    kind, flag = TOKENS[role]
    with cluster_lock(swarm.id, f"rotating the join token of {role}s", swarm.clock):
        limit = swarm.deadline(TIMEOUT)
        manager = swarm.manager(limit)
        engine = manager.engine
        before = _secret(persist(engine.swarm_inspect, limit), kind)

        def once() -> None:
            inspected = engine.swarm_inspect()
            # A request that ended with an error may have been taken all the same.
            if _secret(inspected, kind) == before:
                engine.swarm_update(inspected["Version"]["Index"], inspected["Spec"], **{flag: True})

        persist(once, limit)
        if _secret(persist(engine.swarm_inspect, limit), kind) == before:
            raise RotationFailed(
                f"rotating the join token of {role}s",
                target=str(manager.target),
                cause="the engine accepted the request and still returns the old token",
                hint="Check `journalctl -u docker` there, then run `up` again.",
            )


def ca_digest(swarm: Swarm, *, timeout: float = TIMEOUT) -> str:
    """The digest of the swarm's root CA, as join tokens carry it. Raises NoManager, EngineError."""
    limit = swarm.deadline(timeout)
    return _digest(persist(swarm.manager(limit).engine.swarm_inspect, limit))


def rotate_ca(swarm: Swarm, *, timeout: float, report: Callable[[str, str], None]) -> str:
    """Give the swarm a new root CA and wait until every node has a certificate of it; the new CA's digest.

    A rotation that is under way already, from a run that was killed or by hand, is waited for, not started again. Both join
    tokens change at its end. ``report`` gets the name of what it is about, a node or "swarm", and how far that is. While a
    node is down a rotation would not end: that is refused. Raises RotationFailed, NoManager, EngineError, LockBusy.
    """
    with cluster_lock(swarm.id, "rotating the root CA", swarm.clock):
        limit = swarm.deadline(timeout)
        engine = swarm.manager(limit).engine
        _refuse_unless_all_are_up(engine, swarm.access)
        before = persist(engine.swarm_inspect, limit)
        if before["RootRotationInProgress"]:
            report("swarm", "a rotation of the root CA is already in progress; waiting for its end")
        else:
            _begin(engine, _force_rotate(before), limit)
        return _await_end(swarm, limit, report)


def _begin(engine: EngineApi, count: int, limit: Deadline) -> None:
    def once() -> None:
        inspected = engine.swarm_inspect()
        if inspected["RootRotationInProgress"] or _force_rotate(inspected) != count:
            return
        spec = copy.deepcopy(inspected["Spec"])
        spec["CAConfig"] = {**(spec.get("CAConfig") or {}), "ForceRotate": count + 1}
        engine.swarm_update(inspected["Version"]["Index"], spec)

    persist(once, limit)


def _await_end(swarm: Swarm, limit: Deadline, report: Callable[[str, str], None]) -> str:
    done: set[str] = set()
    missing: list[Json] = []

    def ended() -> str | None:
        try:
            engine = swarm.manager(swarm.deadline(5)).engine
            inspected, everyone = engine.swarm_inspect(), engine.nodes()
        except OperationError:
            return None  # managers get new certificates too, and one of them may be lost meanwhile
        issuer = inspected["TLSInfo"]["CertIssuerPublicKey"]
        missing[:] = [node for node in everyone if _issuer(node) != issuer]
        for node in everyone:
            if node not in missing and node["ID"] not in done:
                done.add(node["ID"])
                report(nodes.hostname_of(node), "has its certificate of the new CA")
        return None if inspected["RootRotationInProgress"] else _digest(inspected)

    digest = limit.poll(ended, 0.5)
    if digest is None:
        names = ", ".join(f"{nodes.hostname_of(node)} ({nodes.state_of(node)})" for node in missing)
        raise RotationFailed(
            "waiting for the new root CA to reach every node",
            cause=f"not finished after {limit.seconds:.0f} s; nodes without a new certificate: {names or 'none'}",
            hint="The rotation continues once they are up, or removed. Run `up` again to wait for its end.",
        )
    return digest


def _refuse_unless_all_are_up(engine: EngineApi, access: Access) -> None:
    limit = Deadline.after(heartbeat.missed_after(engine) + SETTLE_MARGIN, access.clock)

    def not_ready() -> list[Json] | None:
        found = [node for node in persist(engine.nodes, limit) if not nodes.is_ready(node)]
        down = [node for node in found if nodes.state_of(node) == "down"]
        return found if down or not found or limit.over else None

    found = limit.poll(not_ready, 0.5) or []
    if found:
        names = ", ".join(f"{nodes.hostname_of(n)} ({nodes.address_of(n)}, {nodes.state_of(n)})" for n in found)
        raise RotationFailed(
            "rotating the root CA",
            cause=f"nodes are down, and the rotation would never finish without them: {names}",
            hint="Bring them back and run `up` again. If they are gone for good: set cluster.rotate.ca back to its former "
            "number, remove them from the settings, run `up`, then raise the number.",
        )


def _secret(inspected: Json, kind: str) -> str:
    return str(inspected["JoinTokens"][kind]).rpartition("-")[2]


def _digest(inspected: Json) -> str:
    return ca_digest36(inspected["TLSInfo"]["TrustRoot"])


def _force_rotate(inspected: Json) -> int:
    return int((inspected["Spec"].get("CAConfig") or {}).get("ForceRotate") or 0)


def _issuer(node: Json) -> Any:
    return ((node.get("Description") or {}).get("TLSInfo") or {}).get("CertIssuerPublicKey")
