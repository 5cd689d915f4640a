"""Autolock: turned on and off, its key rotated, and managers unlocked whose engine has restarted."""

from __future__ import annotations

import copy
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.engine.access import Access, get_local_swarm_info
from proxmox_swarm.swarm.engine.api import Json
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
from proxmox_swarm.swarm.engine.parallel import all_answers
from proxmox_swarm.swarm.engine.retry import persist

TIMEOUT = 90.0
#: How long an engine that took a key may keep us in the dark about whether it fits. Without a majority it answers an
#: /info after 20 s only.
JUDGE = 60.0
#: Seconds for an active engine's network agent to start, and how often an engine without one is restarted.
AGENT, RESTARTS = 15.0, 2
#: How long a refresh waits for an election to end.
ELECTION_TIMEOUT = 5.0
#: A manager must not leave by itself: it would stay in raft and count in every majority.
NO_KEY = (
    "Run `up`: it tries the previous key as well. For an older key run `proxmox-swarm unlock --stack NAME --key-from-stdin`. "
    "If the key is lost, raise `generation` of {} in the settings and run `up`: as long as the other managers have a "
    "majority, the node is removed and rebuilt; its data disk is kept. If it is an existing host, run "
    "`docker node demote` for it on another manager; on the host, stop Docker, move /var/lib/docker/swarm aside and start "
    "Docker; then run `up`."
)


@dataclass(frozen=True)
class Lock:
    """Whether managers lock themselves when their engine restarts, and the key that unlocks them ("" when they do not)."""

    enabled: bool
    key: str = field(default="", repr=False)


@dataclass(frozen=True)
class Seen:
    """The declared managers that wait for the key, by name, and the lock as a working manager has it, if there is one."""

    locked: tuple[str, ...]
    lock: Lock | None


def observe(swarm: Swarm) -> Seen:
    """What is there. Raises nothing that a host or an engine can cause."""
    limit = swarm.deadline(ELECTION_TIMEOUT)
    lock: Lock | None = None
    try:
        engine = swarm.manager(limit).engine
        enabled = _enabled(persist(engine.swarm_inspect, limit))
        lock = Lock(enabled, persist(engine.swarm_unlock_key, limit) if enabled else "")
    except OperationError:
        pass
    return Seen(tuple(target.node for target in _locked(swarm.access, swarm.managers)), lock)


def apply(swarm: Swarm, *, enabled: bool, rotate: bool = False, timeout: float = TIMEOUT) -> Lock:
    """Turn locking on or off, or keep it on with another key, and return the key as it is then.

    Whoever holds no copy of the key while all managers restart has lost the swarm: it must be kept before anything else
    is done. Raises NoManager, EngineError, LockBusy, RotationFailed.
    """
    with cluster_lock(swarm.id, "enabling autolock" if enabled else "disabling autolock", swarm.clock):
        limit = swarm.deadline(timeout)
        manager = swarm.manager(limit)
        engine = manager.engine
        before = persist(engine.swarm_unlock_key, limit)

        def once() -> None:
            inspected = engine.swarm_inspect()
            spec = copy.deepcopy(inspected["Spec"])
            spec["EncryptionConfig"] = {**(spec.get("EncryptionConfig") or {}), "AutoLockManagers": enabled}
            # The first key is new by itself; and a request that ended with an error may have been taken all the same.
            again = rotate and enabled and bool(before) and engine.swarm_unlock_key() == before
            if again or _enabled(inspected) != enabled:
                engine.swarm_update(inspected["Version"]["Index"], spec, rotateManagerUnlockKey=again)

        persist(once, limit)
        key = persist(engine.swarm_unlock_key, limit) if enabled else ""
        if enabled and (not key or (rotate and key == before)):
            raise RotationFailed(
                "rotating the unlock key" if before else "enabling autolock",
                target=str(manager.target),
                cause=f"the engine accepted the request and still returns {'the old' if before else 'no'} unlock key",
                hint="Check `journalctl -u docker` there, then run `up` again.",
            )
        return Lock(enabled, key)


def require_off(swarm: Swarm) -> None:
    """Raise SwarmError where autolock is on and not declared: it is not turned off in passing."""
    limit = swarm.deadline(TIMEOUT)
    manager = swarm.manager(limit)
    if _enabled(persist(manager.engine.swarm_inspect, limit)):
        raise SwarmError(
            "taking over the swarm",
            target=str(manager.target),
            cause="autolock is on in the swarm and off in the settings",
            hint="Set `cluster.autolock: true`; or run `docker swarm update --autolock=false` there first.",
        )


def unlock_managers(swarm: Swarm, keys: Iterable[str]) -> list[str]:
    """Unlock every declared manager of this swarm that is locked, all at once; the names of those that were.

    At once, because an engine that got its key has nothing to say until a majority is there. The key that the swarm has
    now, where a manager can be asked, is tried before ``keys``. Raises SwarmLocked naming those that no key fits, after
    the others are unlocked.
    """
    opened, refused = _unlock_all(swarm, keys)
    if refused is not None:
        raise refused
    return opened


def unlock_to_a_quorum(swarm: Swarm, keys: Sequence[str], *, timeout: float) -> list[str]:
    """As :func:`unlock_managers`, again and again until a manager works: machines may still be on their way.

    One that no key fits stays locked where the others work without it: what becomes of it is its member's own matter, which
    may be to be rebuilt. Raises SwarmLocked or NoManager when none works after ``timeout`` seconds.
    """
    limit = swarm.deadline(timeout)
    names: list[str] = []
    while True:
        opened, refused = _unlock_all(swarm, keys)
        names += opened
        try:
            swarm.manager(swarm.deadline(min(ELECTION_TIMEOUT, limit.left)))
        except NoManager as error:
            if limit.over:
                raise (refused or error) from error
            swarm.clock.sleep(1)
        else:
            return names


def live_key(swarm: Swarm) -> str:
    """The current key, from any working manager; "" without such a manager or without a key."""
    try:
        limit = swarm.deadline(ELECTION_TIMEOUT)
        return persist(swarm.manager(limit).engine.swarm_unlock_key, limit)
    except OperationError:
        return ""


def unlock(access: Access, target: Target, key: str) -> None:
    """Give a locked engine the key of its swarm. It may then still wait for other managers. Raises SwarmLocked."""
    known = _distinct([key])
    if not _unlocks(access, target, known):
        raise _no_key_fits([target], known)


def _unlock_all(swarm: Swarm, keys: Iterable[str]) -> tuple[list[str], SwarmLocked | None]:
    """The names of those that are unlocked now, and an error that names those that no key fits, where there are any."""
    waiting = [target for target in _locked(swarm.access, swarm.managers) if _in_swarm(swarm, target)]
    if not waiting:
        return [], None
    known = _distinct([live_key(swarm), *keys])
    answers = all_answers(lambda target: _unlocks(swarm.access, target, known), waiting)
    shut = [target for target, is_open in zip(waiting, answers, strict=True) if not is_open]
    opened = [target.node for target in waiting if target not in shut]
    return opened, _no_key_fits(shut, known) if shut else None


def _unlocks(access: Access, target: Target, keys: Sequence[str]) -> bool:
    """Try the keys. Restart an engine that the unlock has left without overlay networks, and unlock it again.

    An unlock sends a "leave" event to dockerd's network controller and then registers the swarm with it. If the event is
    handled last, the registration is lost, and every task on an overlay is rejected until dockerd restarts (moby 29,
    cluster/swarm.go UnlockSwarm and libnetwork/agent.go agentClose).
    """
    for restarts_left in reversed(range(RESTARTS + 1)):
        if not any(_fits(access, target, key) for key in keys):
            return False
        if not restarts_left or (current := _key_if_agent_is_missing(access, target)) is None:
            break
        keys = _distinct([current, *keys])  # an active manager takes over a key that was rotated while it was off
        access.stop_engine(target)
        access.start_engine(target)
    return True


def _key_if_agent_is_missing(access: Access, target: Target) -> str | None:
    """The swarm's unlock key if the engine is active and its network agent does not start. Otherwise None."""
    local = get_local_swarm_info(access, target)
    if local is None or local.state != "active":
        return None  # the agent starts only when there is a quorum
    try:
        if Deadline.after(AGENT, access.clock).poll(lambda: access.runs_network_agent(target) or None, 0.5):
            return None
        return access.engine(target).swarm_unlock_key()
    except OperationError:
        return None


def _no_key_fits(shut: Sequence[Target], keys: Sequence[str]) -> SwarmLocked:
    return SwarmLocked(
        "unlocking",
        target=", ".join(map(str, shut)),
        cause="no known unlock key fits: it was rotated while the node was off" if keys else "no unlock key is known",
        hint=NO_KEY.format(" and ".join(target.node for target in shut)),
    )


def _distinct(keys: Iterable[str]) -> list[str]:
    return list(dict.fromkeys(filter(None, keys)))


def _fits(access: Access, target: Target, key: str) -> bool:
    try:
        access.engine(target).swarm_unlock(key)
    except EngineError as error:
        if error.status in (400, 401):
            return False
    except HostError:
        pass  # it has taken the key and waits for a majority; or it has gone: its state tells

    def judged() -> bool | None:
        local = get_local_swarm_info(access, target)
        if local is None or (local.state == "pending" and not local.control):
            return None
        return local.state != "locked"

    return bool(Deadline.after(JUDGE, access.clock).poll(judged, 0.2))


def _locked(access: Access, managers: Sequence[Target]) -> list[Target]:
    found = all_answers(lambda target: get_local_swarm_info(access, target), list(managers))
    return [
        target for target, local in zip(managers, found, strict=True) if local is not None and local.state == "locked"
    ]


def _in_swarm(swarm: Swarm, target: Target) -> bool:
    """A locked engine does not tell which swarm it is in; its certificate, which is not encrypted, does."""
    local = get_local_swarm_info(swarm.access, target)
    try:
        return local is not None and swarm.access.cluster_on_disk(target, local.root) == swarm.id
    except OperationError:
        return False


def _enabled(inspected: Json) -> bool:
    return bool((inspected["Spec"].get("EncryptionConfig") or {}).get("AutoLockManagers"))
