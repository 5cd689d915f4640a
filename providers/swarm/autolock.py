"""``Autolock``: the swarm's autolock setting, its unlock key, and the unlocking of locked managers."""

from __future__ import annotations

from typing import Any, Generic, Unpack

import pulumi
from pulumi.dynamic import CreateResult, ReadResult, Resource, UpdateResult

from proxmox_swarm.providers.base.inputs import InSwarm, Props, S, inputs_of, say, swarm_of
from proxmox_swarm.providers.base.rotating import Numbered, Rotating, has_increased
from proxmox_swarm.providers.state_paths import state_name

#: The secret outputs. They are "" if there is no key, because Pulumi cannot mark a missing output as secret in the state.
SECRET = ("key", "previous_key")
LOCKED = "locked"


class Inputs(InSwarm[S], Generic[S]):
    """The inputs of ``Autolock``. ``timeout`` is in seconds."""

    enabled: bool
    timeout: int


class State(Inputs[str], Numbered):
    """The inputs and outputs."""

    verdict: str
    key: str
    previous_key: str


class AutolockProvider(Rotating[State]):
    """The provider that sets autolock, rotates the key and unlocks managers. Everything that needs a quorum follows it."""

    __module__ = state_name(__name__)
    watched = ("enabled", "generation", "verdict", "managers", "cluster_id")

    def setting(self, news: State) -> str:
        """Return the settings key of the rotation number."""
        return "cluster.rotate.unlockKey"

    def describe_change(self, olds: State, news: State) -> str:
        """Return the effect of a change for the preview."""
        steps = ["unlock the managers that are locked"] if olds.get("verdict") == LOCKED else []
        if olds.get("enabled") != news.get("enabled"):
            on = "autolock on: after a restart each manager waits for the unlock key"
            steps.append(on if news.get("enabled") else "autolock off")
        elif news.get("enabled") and has_increased(olds, news):
            steps.append("new unlock key")
        return "; ".join(steps)

    def on_create(self, props: State) -> CreateResult:
        """Enable autolock if it is declared. Otherwise refuse a swarm that has autolock enabled."""
        from proxmox_swarm.swarm.cluster import autolock

        if not props["enabled"]:
            autolock.require_off(swarm_of(props))
            return CreateResult("autolock", _outputs(props))
        lock = autolock.apply(swarm_of(props), enabled=True, timeout=props["timeout"])
        say("swarm", "autolock is on")
        return CreateResult("autolock", _outputs(props, key=lock.key))

    def on_read(self, id_: str, props: State) -> ReadResult:
        """Read the autolock setting and key, or keep the recorded values if no manager responds.

        The verdict is ``locked`` if a manager waits for the key. It is also ``locked`` if autolock is on and no manager
        responds, because stopped managers will be locked when they start.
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
                previous=_previous_key(props, seen.lock.key),
            )
        return ReadResult(id_, outputs, inputs=inputs_of(outputs, Inputs, "generation", "verdict"))

    def on_update(self, _id: str, olds: State, news: State) -> UpdateResult:
        """Unlock the locked managers with the keys from the Pulumi state, then apply the declared setting."""
        from proxmox_swarm.swarm.cluster import autolock

        swarm, timeout = swarm_of(news), news["timeout"]
        unlocked = autolock.unlock_until_quorum(swarm, [olds["key"], olds["previous_key"]], timeout=timeout)
        if unlocked:
            say("swarm", f"unlocked: {', '.join(unlocked)}")
        lock = autolock.apply(swarm, enabled=news["enabled"], rotate=has_increased(olds, news), timeout=timeout)
        if lock.key != olds["key"]:
            message = "unlock key rotated" if olds["key"] else "autolock is on"
            say("swarm", message if lock.enabled else "autolock is off")
        return UpdateResult(_outputs(news, key=lock.key, previous=_previous_key(olds, lock.key)))

    def _differs(self, key: str, olds: State, news: State) -> bool:
        # A refresh needs the current managers to query the lock, so they matter only while autolock is enabled.
        return super()._differs(key, olds, news) and (key != "managers" or bool(news.get("enabled")))


def _outputs(props: Props, *, key: str = "", previous: str = "") -> dict[str, Any]:
    return {**props, "key": key, "previous_key": previous}


def _previous_key(props: State, key: str) -> str:
    """Return the unlock key before ``key``. A manager that was off during the rotation still needs that key."""
    return str(props["key"] if props["key"] not in ("", key) else props["previous_key"])


class Autolock(Resource, module="swarm", name="Autolock"):
    """The managers' autolock. Outputs: ``key`` and ``previous_key`` (secrets, "" if there is none), and ``verdict``."""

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
