"""Autolock: turn it on or off, rotate the unlock key, and unlock managers after their engines restart."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.common.plural import form
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.engine.access import Access, get_local_swarm_info
from proxmox_swarm.swarm.engine.errors import (
    EngineError,
    HostError,
    NoManager,
    OperationError,
    RotationFailed,
    SwarmError,
    SwarmLocked,
)
from proxmox_swarm.swarm.engine.lock import cluster_lock
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.engine.parallel import map_parallel
from proxmox_swarm.swarm.engine.retry import REPORT_TIMEOUT, retry_until

TIMEOUT = 90.0
#: Seconds to wait until an engine shows whether it accepted a key. Without a quorum, each /info takes 20 s.
UNLOCK_RESULT_TIMEOUT = 60.0
#: Seconds for an active engine's network agent to start, and the number of engine restarts if the agent does not start.
AGENT_TIMEOUT, MAX_RESTARTS = 15.0, 2
#: The hint avoids `docker swarm leave`: a manager that leaves stays in Raft and still counts toward the quorum size.
NO_KEY_HINT = (
    "Run `up`, which also tries the previous key. To use an older key, run "
    "`proxmox-swarm unlock --key-from-stdin`. If the key is lost and the other managers have a quorum, raise "
    "`generation` of {} in the settings and run `up`: each such node is removed and rebuilt, and keeps its data disk. For "
    "an existing host, instead run `docker node demote` for it on another manager; on the host, stop Docker, rename "
    "/var/lib/docker/swarm and start Docker; then run `up`."
)


@dataclass(frozen=True)
class Lock:
    """The autolock setting and the unlock key, which is "" if autolock is off."""

    enabled: bool
    key: str = field(default="", repr=False)


@dataclass(frozen=True)
class AutolockState:
    """The names of the locked managers, and the swarm's autolock setting (None if no manager is working)."""

    locked: tuple[str, ...]
    lock: Lock | None


def observe(swarm: Swarm) -> AutolockState:
    """Return the actual autolock state. Host and engine errors are not raised."""
    deadline = swarm.deadline(REPORT_TIMEOUT)
    lock: Lock | None = None
    try:
        engine = swarm.manager(deadline).engine
        enabled = retry_until(engine.swarm_inspect, deadline).autolock
        lock = Lock(enabled, retry_until(engine.swarm_unlock_key, deadline) if enabled else "")
    except OperationError:
        pass
    return AutolockState(tuple(target.node for target in _locked_managers(swarm.access, swarm.managers)), lock)


def apply(swarm: Swarm, *, enabled: bool, rotate: bool = False, timeout: float = TIMEOUT) -> Lock:
    """Turn autolock on or off, or rotate the unlock key, and return the resulting setting and key.

    The caller must store the key before doing anything else: without it, the swarm is lost when all managers restart.
    Raises NoManager, EngineError, LockBusy, RotationFailed.
    """
    with cluster_lock(swarm.id, "enabling autolock" if enabled else "disabling autolock", swarm.clock):
        deadline = swarm.deadline(timeout)
        manager = swarm.manager(deadline)
        engine = manager.engine
        before = retry_until(engine.swarm_unlock_key, deadline)

        def attempt() -> None:
            inspected = engine.swarm_inspect()
            spec = inspected.with_autolock(enabled=enabled).raw_spec
            # The first key needs no rotation. Compare keys, because a request that failed may still have been applied.
            needs_rotation = rotate and enabled and bool(before) and engine.swarm_unlock_key() == before
            if needs_rotation or inspected.autolock != enabled:
                engine.swarm_update(inspected.version, spec, rotateManagerUnlockKey=needs_rotation)

        retry_until(attempt, deadline)
        key = retry_until(engine.swarm_unlock_key, deadline) if enabled else ""
        if enabled and (not key or (rotate and key == before)):
            raise RotationFailed(
                "rotating the unlock key" if before else "enabling autolock",
                target=str(manager.target),
                cause=f"the engine accepted the request and still returns {'the old' if before else 'no'} unlock key",
                hint="Check `journalctl -u docker` on that node, then run `up` again.",
            )
        return Lock(enabled, key)


def require_off(swarm: Swarm) -> None:
    """Raise SwarmError if autolock is on but not declared, so that it is never turned off as a side effect."""
    deadline = swarm.deadline(TIMEOUT)
    manager = swarm.manager(deadline)
    if retry_until(manager.engine.swarm_inspect, deadline).autolock:
        raise SwarmError(
            "taking over the swarm",
            target=str(manager.target),
            cause="autolock is on in the swarm and off in the settings",
            hint="Set `cluster.autolock: true`, or first run `docker swarm update --autolock=false` on that node.",
        )


def unlock_managers(swarm: Swarm, keys: Iterable[str]) -> list[str]:
    """Unlock all locked, declared managers of this swarm in parallel, and return their names.

    The calls are parallel because an engine responds to a correct key only when there is a quorum. If a manager is
    working, the swarm's current key is tried before ``keys``. Raises SwarmLocked for the managers that accept no key,
    after unlocking the others.
    """
    unlocked, refused = _unlock_all(swarm, keys)
    if refused is not None:
        raise refused
    return unlocked


def unlock_until_quorum(swarm: Swarm, keys: Sequence[str], *, timeout: float) -> list[str]:
    """Repeat :func:`unlock_managers` until the swarm has a quorum, because machines may still be booting.

    If the other managers form a quorum, a manager that accepts no key stays locked; its member resource handles it,
    possibly by a rebuild. Raises SwarmLocked or NoManager if no manager works after ``timeout`` seconds.
    """
    deadline = swarm.deadline(timeout)
    names: list[str] = []
    while True:
        unlocked, refused = _unlock_all(swarm, keys)
        names += unlocked
        try:
            swarm.manager(swarm.deadline(min(REPORT_TIMEOUT, deadline.left)))
        except NoManager as error:
            if deadline.over:
                raise (refused or error) from error
            swarm.clock.sleep(1)
        else:
            return names


def live_key(swarm: Swarm) -> str:
    """Return the current unlock key from any working manager, or "" if none is working or autolock is off."""
    try:
        deadline = swarm.deadline(REPORT_TIMEOUT)
        return retry_until(swarm.manager(deadline).engine.swarm_unlock_key, deadline)
    except OperationError:
        return ""


def unlock(access: Access, target: Target, key: str) -> None:
    """Unlock one engine, which may then still wait for other managers. Raises SwarmLocked."""
    candidates = _distinct([key])
    if not _try_keys(access, target, candidates):
        raise _no_key_fits([target], candidates)


def _unlock_all(swarm: Swarm, keys: Iterable[str]) -> tuple[list[str], SwarmLocked | None]:
    """Unlock the locked managers. Return their names, and an error for those that accept no key (None if all do)."""
    waiting = [target for target in _locked_managers(swarm.access, swarm.managers) if _is_in_swarm(swarm, target)]
    if not waiting:
        return [], None
    candidates = _distinct([live_key(swarm), *keys])
    results = map_parallel(lambda target: _try_keys(swarm.access, target, candidates), waiting)
    still_locked = [target for target, is_unlocked in zip(waiting, results, strict=True) if not is_unlocked]
    unlocked = [target.node for target in waiting if target not in still_locked]
    return unlocked, _no_key_fits(still_locked, candidates) if still_locked else None


def _try_keys(access: Access, target: Target, keys: Sequence[str]) -> bool:
    """Return whether a key unlocks the engine. If its overlay networks are then broken, restart and unlock it again.

    An unlock sends a "leave" event to dockerd's network controller and then registers the swarm with it. If the event is
    handled last, the registration is lost, and every task on an overlay is rejected until dockerd restarts (moby 29,
    cluster/swarm.go UnlockSwarm and libnetwork/agent.go agentClose).
    """
    for restarts_left in reversed(range(MAX_RESTARTS + 1)):
        if not any(_try_key(access, target, key) for key in keys):
            return False
        if not restarts_left or (current := _key_if_agent_is_missing(access, target)) is None:
            break
        keys = _distinct([current, *keys])  # once active, a manager adopts a key that was rotated while it was offline
        access.stop_engine(target)
        access.start_engine(target)
    return True


def _key_if_agent_is_missing(access: Access, target: Target) -> str | None:
    """Return the swarm's unlock key if the engine is active and its network agent does not start, otherwise None."""
    local = get_local_swarm_info(access, target)
    if local is None or local.state != "active":
        return None  # the agent starts only when there is a quorum
    try:
        if Deadline.after(AGENT_TIMEOUT, access.clock).poll(lambda: access.runs_network_agent(target) or None, 0.5):
            return None
        return access.engine(target).swarm_unlock_key()
    except OperationError:
        return None


def _no_key_fits(still_locked: Sequence[Target], keys: Sequence[str]) -> SwarmLocked:
    return SwarmLocked(
        "unlocking the swarm",
        target=", ".join(map(str, still_locked)),
        cause="no known unlock key works, because the key was rotated while "
        f"{form(still_locked, 'this node was', 'these nodes were')} offline"
        if keys
        else "no unlock key is known",
        hint=NO_KEY_HINT.format(", ".join(target.node for target in still_locked)),
    )


def _distinct(keys: Iterable[str]) -> list[str]:
    return list(dict.fromkeys(filter(None, keys)))


def _try_key(access: Access, target: Target, key: str) -> bool:
    try:
        access.engine(target).swarm_unlock(key)
    except EngineError as error:
        if error.status in (400, 401):
            return False
    except HostError:
        pass  # the engine accepted the key and waits for a quorum, or is unreachable; its state shows which

    def key_accepted() -> bool | None:
        local = get_local_swarm_info(access, target)
        if local is None or (local.state == "pending" and not local.control):
            return None
        return local.state != "locked"

    return bool(Deadline.after(UNLOCK_RESULT_TIMEOUT, access.clock).poll(key_accepted, 0.2))


def _locked_managers(access: Access, managers: Sequence[Target]) -> list[Target]:
    found = map_parallel(lambda target: get_local_swarm_info(access, target), list(managers))
    return [
        target for target, local in zip(managers, found, strict=True) if local is not None and local.state == "locked"
    ]


def _is_in_swarm(swarm: Swarm, target: Target) -> bool:
    """Return whether a locked node belongs to this swarm, according to its certificate, which is not encrypted."""
    local = get_local_swarm_info(swarm.access, target)
    try:
        return local is not None and swarm.access.cluster_on_disk(target, local.root) == swarm.id
    except OperationError:
        return False
