"""``Autolock``: whether managers lock themselves, the key that unlocks them, and unlocking those that wait for it."""

from __future__ import annotations

from typing import Any, Generic, Unpack

import pulumi
from pulumi.dynamic import CreateResult, ReadResult, Resource, UpdateResult

from proxmox_swarm.providers.support.base import InSwarm, Props, S, inputs_of, say, swarm_of
from proxmox_swarm.providers.support.rotating import Numbered, Rotating, rises

#: Always text, "" where there is none: what was never there could not have been marked a secret in state.
SECRET = ("key", "previous_key")
LOCKED = "locked"


class Inputs(InSwarm[S], Generic[S]):
    """``timeout`` is in seconds."""

    enabled: bool
    timeout: int


class State(Inputs[str], Numbered):
    """The inputs and outputs."""

    verdict: str
    key: str
    previous_key: str


class AutolockProvider(Rotating[State]):
    """Turns locking on and off, rotates the key, unlocks. Comes before everything that takes a quorum."""

    watched = ("enabled", "generation", "verdict", "managers", "cluster_id")

    def setting(self, news: State) -> str:
        """The key in settings that the number comes from."""
        return "cluster.rotate.unlockKey"

    def words(self, olds: State, news: State) -> str:
        """What a change means, for a person who reads a preview."""
        steps = ["unlock the managers that are locked"] if olds.get("verdict") == LOCKED else []
        if olds.get("enabled") != news.get("enabled"):
            on = "autolock on: after a restart each manager waits for the unlock key"
            steps.append(on if news.get("enabled") else "autolock off")
        elif news.get("enabled") and rises(olds, news):
            steps.append("new unlock key")
        return "; ".join(steps)

    def create(self, props: State) -> CreateResult:
        """Lock the managers. Where that is not declared, a swarm whose managers are locked is refused."""
        from proxmox_swarm.swarm.cluster import autolock

        if not props["enabled"]:
            autolock.require_off(swarm_of(props))
            return CreateResult("autolock", _outputs(props))
        lock = autolock.apply(swarm_of(props), enabled=True, timeout=props["timeout"])
        say("swarm", "autolock is on")
        return CreateResult("autolock", _outputs(props, key=lock.key))

    def read(self, id_: str, props: State) -> ReadResult:
        """Read the lock, or keep the record if no manager answers. The verdict is ``locked`` while one waits for its key.

        Managers that are off will be locked when they have started, so that counts as ``locked`` too.
        """
        from proxmox_swarm.swarm.cluster import autolock

        seen = autolock.observe(swarm_of(props))
        if seen.locked:
            say("swarm", f"locked: {', '.join(seen.locked)}")
        locked = seen.locked or (seen.lock is None and props["enabled"])
        found = {**props, "verdict": LOCKED if locked else "ok"}
        if seen.lock is None:
            outputs = _outputs(found, key=props["key"], previous=props["previous_key"])
        else:
            outputs = _outputs(
                {**found, "enabled": seen.lock.enabled},
                key=seen.lock.key,
                previous=_previous(props, seen.lock.key),
            )
        return ReadResult(id_, outputs, inputs=inputs_of(outputs, Inputs, "generation", "verdict"))

    def update(self, _id: str, olds: State, news: State) -> UpdateResult:
        """Unlock the managers that are locked, with the keys that state holds; then bring locking to what is declared."""
        from proxmox_swarm.swarm.cluster import autolock

        swarm, timeout = swarm_of(news), news["timeout"]
        unlocked = autolock.unlock_to_a_quorum(swarm, [olds["key"], olds["previous_key"]], timeout=timeout)
        if unlocked:
            say("swarm", f"unlocked: {', '.join(unlocked)}")
        lock = autolock.apply(swarm, enabled=news["enabled"], rotate=rises(olds, news), timeout=timeout)
        if lock.key != olds["key"]:
            before = "unlock key rotated" if olds["key"] else "autolock is on"
            say("swarm", before if lock.enabled else "autolock is off")
        return UpdateResult(_outputs(news, key=lock.key, previous=_previous(olds, lock.key)))

    def _differs(self, key: str, olds: State, news: State) -> bool:
        # Who the managers are matters to a refresh, which asks them; only while there is a lock to ask about.
        return super()._differs(key, olds, news) and (key != "managers" or bool(news.get("enabled")))


def _outputs(props: Props, *, key: str = "", previous: str = "") -> dict[str, Any]:
    return {**props, "key": key, "previous_key": previous}


def _previous(props: State, key: str) -> str:
    """The key before this one: a manager that was off when it changed still needs it."""
    return str(props["key"] if props["key"] not in ("", key) else props["previous_key"])


class Autolock(Resource, module="swarm", name="Autolock"):
    """The lock of the managers. Outputs: ``key`` and ``previous_key`` (secrets, "" for none), ``verdict``."""

    key: pulumi.Output[str]
    previous_key: pulumi.Output[str]
    verdict: pulumi.Output[str]

    def __init__(
        self,
        name: str,
        *,
        number: int,
        opts: pulumi.ResourceOptions | None = None,
        **inputs: Unpack[Inputs[pulumi.Input[str]]],
    ) -> None:
        opts = pulumi.ResourceOptions.merge(opts, pulumi.ResourceOptions(additional_secret_outputs=list(SECRET)))
        outputs = {"verdict": "ok", "key": None, "previous_key": None}
        super().__init__(AutolockProvider(), name, {**inputs, "generation": number, **outputs}, opts)
