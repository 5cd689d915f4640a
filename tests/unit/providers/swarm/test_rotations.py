"""Rotation resources: generations only increase, and the unlock key is stored only in the state."""

from __future__ import annotations

import json
from typing import Any

import pytest
from pulumi.output import Unknown
from pulumi.runtime.rpc import UNKNOWN

from proxmox_swarm.host.target import Target
from proxmox_swarm.providers.base.provider import Provider
from proxmox_swarm.providers.swarm.autolock import SECRET, AutolockProvider
from proxmox_swarm.providers.swarm.ca_rotation import CaRotationProvider
from proxmox_swarm.providers.swarm.token_rotation import TokenRotationProvider
from proxmox_swarm.swarm.cluster import autolock, rotation
from proxmox_swarm.swarm.cluster.autolock import AutolockState, Lock
from proxmox_swarm.swarm.engine.errors import NoManager, SwarmError, SwarmLocked
from tests import golden
from tests.unit.providers.props import KEY, MANAGERS, ca, lock, token

TARGETS = [Target(m["node"], m["address"], "ops", KEY) for m in MANAGERS]
KINDS: list[tuple[Provider, Any, str]] = [
    (TokenRotationProvider(), token, "cluster.rotate.worker"),
    (CaRotationProvider(), ca, "cluster.rotate.ca"),
    (AutolockProvider(), lock, "cluster.rotate.unlockKey"),
]
each_kind = pytest.mark.parametrize(("provider", "make", "setting"), KINDS, ids=lambda v: type(v).__name__)


@each_kind
def test_a_lower_generation_is_refused_in_preview_with_a_hint(provider: Provider, make: Any, setting: str) -> None:
    (failure,) = provider.check(make(generation=3.0), make(generation=2.0)).failures
    assert failure.property == "generation"
    golden.check(failure.reason, setting, "3", "2", "4")


@each_kind
@pytest.mark.parametrize(
    ("olds", "new"), [({}, 1.0), ({"generation": 2.0}, 2.0), ({"generation": 2.0}, 9.0), ({"generation": 2.0}, UNKNOWN)]
)
def test_a_new_equal_higher_or_unknown_generation_is_accepted(
    provider: Provider, make: Any, setting: str, olds: dict[str, Any], new: Any
) -> None:
    result = provider.check(olds, make(generation=new))
    assert not result.failures
    assert result.inputs == make(generation=new)


@each_kind
def test_a_new_generation_or_cluster_id_is_an_update_and_a_new_timeout_is_not(
    provider: Provider, make: Any, setting: str
) -> None:
    def changes(news: dict[str, Any]) -> bool:
        result = provider.diff("id", {**make(), "key": "k", "ca_digest": "d"}, news)
        assert not result.replaces
        return bool(result.changes)

    assert changes(make(generation=2.0))
    assert changes(make(cluster_id="another swarm"))
    assert not changes(make())
    assert changes(make(cluster_id=Unknown()))
    assert not changes(make(timeout=5.0))


PREVIEW_CASES: list[tuple[Provider, Any, dict[str, Any], dict[str, Any], list[str] | None]] = [
    (TokenRotationProvider(), token, {}, {"generation": 2.0}, ["workers"]),
    (TokenRotationProvider(), token, {}, {"cluster_id": "other"}, None),
    (CaRotationProvider(), ca, {}, {"generation": 2.0}, ["CA"]),
    (AutolockProvider(), lock, {}, {"enabled": True}, ["autolock", "on"]),
    (AutolockProvider(), lock, {"enabled": True}, {}, ["autolock", "off"]),
    (AutolockProvider(), lock, {"enabled": True}, {"enabled": True, "generation": 2.0}, []),
    (AutolockProvider(), lock, {}, {"generation": 2.0}, None),
    (AutolockProvider(), lock, {"enabled": True, "verdict": "locked"}, {"enabled": True}, []),
    (AutolockProvider(), lock, {}, {}, None),
]  # fmt: skip


@pytest.mark.parametrize(("provider", "make", "olds", "news", "names"), PREVIEW_CASES)
def test_a_preview_describes_the_effect_of_a_change(
    provider: Provider, make: Any, olds: Any, news: Any, names: list[str] | None, capsys: pytest.CaptureFixture[str]
) -> None:
    provider.diff("id", make(**olds), make(**news))
    stderr = capsys.readouterr().err
    if names is None:
        assert stderr == ""
    else:
        golden.check(stderr, "swarm:", *names)


# -- tokens and the CA -------------------------------------------------------------------------------------------------


@pytest.fixture
def rotated(monkeypatch: pytest.MonkeyPatch) -> list[tuple[Any, ...]]:
    """Record the rotation calls. The CA digest contains the number of rotations."""
    calls: list[tuple[Any, ...]] = []

    def rotate_token(handle: Any, role: str) -> None:
        calls.append((handle.managers, handle.id, role))

    def rotate_ca(handle: Any, *, timeout: float, report: Any) -> str:
        report("app-1", "certificate of the new CA")
        calls.append((handle.managers, handle.id, timeout))
        return ca_digest(handle)

    def ca_digest(handle: Any, *, timeout: float = 0) -> str:
        return f"digest {len(calls)}"

    monkeypatch.setattr(rotation, "rotate_token", rotate_token)
    monkeypatch.setattr(rotation, "rotate_ca", rotate_ca)
    monkeypatch.setattr(rotation, "ca_digest", ca_digest)
    return calls


def test_a_token_is_rotated_once_for_any_increase_of_the_generation(rotated: list[Any]) -> None:
    provider = TokenRotationProvider()
    created = provider.create(token(generation=7.0))
    assert (created.id, rotated) == ("worker", [])
    updated = provider.update("worker", created.outs or {}, token(generation=12.0))
    assert rotated == [(TARGETS, "c1", "worker")]
    assert updated.outs == token(generation=12.0), "no token is kept"


def test_the_ca_is_rotated_once_with_progress_for_each_node(
    rotated: list[Any], capsys: pytest.CaptureFixture[str]
) -> None:
    provider = CaRotationProvider()
    created = provider.create(ca(generation=3.0)).outs or {}
    assert (created["ca_digest"], rotated) == ("digest 0", [])
    updated = provider.update("ca", created, ca(generation=4.0)).outs or {}
    assert rotated == [(TARGETS, "c1", 300.0)]
    assert updated["ca_digest"] == "digest 1"
    assert "app-1: certificate of the new CA" in capsys.readouterr().err
    assert provider.read("ca", updated).outs == updated


def test_read_keeps_the_recorded_ca_digest_if_no_manager_responds(monkeypatch: pytest.MonkeyPatch) -> None:
    def unreachable(*_: Any, **__: Any) -> str:
        raise NoManager("looking", cause="nobody answers")

    monkeypatch.setattr(rotation, "ca_digest", unreachable)
    outputs = {**ca(), "ca_digest": "digest"}
    assert CaRotationProvider().read("ca", outputs).outs == outputs


# -- autolock ----------------------------------------------------------------------------------------------------------

LOCK = AutolockProvider()
ON = lock(enabled=True)


class Swarm:
    """A fake of the domain layer's autolock functions."""

    def __init__(self) -> None:
        self.lock = Lock(False)
        self.keys = iter(["SWMKEY-1-first", "SWMKEY-1-second", "SWMKEY-1-third"])
        self.locked: tuple[str, ...] = ()
        self.responds = True
        self.tried: list[list[str]] = []
        self.unlock_error: SwarmError | None = None

    def apply(self, handle: Any, *, enabled: bool, rotate: bool = False, timeout: float) -> Lock:
        assert (handle.managers, handle.id, timeout, self.locked) == (TARGETS, "c1", 120.0, ())
        if not enabled:
            self.lock = Lock(False)
        elif rotate or not self.lock.enabled:
            self.lock = Lock(True, next(self.keys))
        return self.lock

    def observe(self, handle: Any) -> AutolockState:
        return AutolockState(self.locked, self.lock if self.responds else None)

    def require_off(self, handle: Any) -> None:
        if self.lock.enabled:
            raise SwarmError("taking over the swarm")

    def unlock_until_quorum(self, handle: Any, keys: list[str], *, timeout: float) -> list[str]:
        self.tried.append(keys)
        if self.unlock_error:
            raise self.unlock_error
        names, self.locked = self.locked, ()
        return list(names)


@pytest.fixture
def swarm(monkeypatch: pytest.MonkeyPatch) -> Swarm:
    fake = Swarm()
    for name in ("apply", "observe", "require_off", "unlock_until_quorum"):
        monkeypatch.setattr(autolock, name, getattr(fake, name))
    return fake


def needs_update(olds: Any, news: dict[str, Any]) -> bool:
    return bool(LOCK.diff("autolock", olds, news).changes)


def created(news: dict[str, Any]) -> dict[str, Any]:
    return dict(LOCK.create(news).outs or {})


def after_update(olds: dict[str, Any], news: dict[str, Any]) -> dict[str, Any]:
    assert needs_update(olds, news)
    return dict(LOCK.update("autolock", olds, news).outs or {})


def refreshed(outputs: dict[str, Any]) -> dict[str, Any]:
    result = LOCK.read("autolock", outputs)
    assert result.inputs is not None and not set(SECRET) & set(result.inputs)
    return dict(result.outs or {})


def keys(outputs: dict[str, Any]) -> tuple[str, str]:
    return outputs["key"], outputs["previous_key"]


def test_keys_are_secrets_in_state() -> None:
    assert set(SECRET) == {"key", "previous_key"}


def test_autolock_off_stores_no_key_and_refuses_a_swarm_that_has_autolock(swarm: Swarm) -> None:
    outputs = created(lock())
    assert keys(outputs) == ("", "") and not needs_update(outputs, lock())
    assert refreshed(outputs) == outputs
    swarm.lock = Lock(True, "SWMKEY-1-theirs")
    with pytest.raises(SwarmError, match="taking over"):
        LOCK.create(lock())


def test_rotating_or_disabling_autolock_keeps_the_previous_key(
    swarm: Swarm, capsys: pytest.CaptureFixture[str]
) -> None:
    outputs = created(ON)
    assert keys(outputs) == ("SWMKEY-1-first", "") and not needs_update(outputs, ON)
    outputs = after_update(outputs, lock(enabled=True, generation=2.0))
    assert keys(outputs) == ("SWMKEY-1-second", "SWMKEY-1-first")
    outputs = after_update(outputs, lock(enabled=False, generation=2.0))
    assert keys(outputs) == ("", "SWMKEY-1-second"), "an offline manager is still locked with this key"
    outputs = after_update(outputs, lock(enabled=True, generation=3.0))
    assert keys(outputs)[1] == "SWMKEY-1-second"
    assert refreshed(outputs) == outputs
    stderr = capsys.readouterr().err.splitlines()
    golden.check(stderr)
    assert not any("SWMKEY" in line for line in stderr)


def test_a_manually_rotated_key_is_recorded_by_a_refresh_and_is_no_change(swarm: Swarm) -> None:
    outputs = created(ON)
    swarm.lock = Lock(True, "SWMKEY-1-by-hand")
    outputs = refreshed(outputs)
    assert keys(outputs) == ("SWMKEY-1-by-hand", "SWMKEY-1-first")
    assert not needs_update(outputs, ON)


def test_manually_disabled_autolock_is_enabled_again(swarm: Swarm) -> None:
    outputs = created(ON)
    swarm.lock = Lock(False)
    outputs = refreshed(outputs)
    assert outputs["enabled"] is False and keys(outputs) == ("", "SWMKEY-1-first")
    assert keys(after_update(outputs, ON)) == ("SWMKEY-1-second", "SWMKEY-1-first")


@pytest.mark.parametrize("responds", [True, False], ids=["one of them", "all of them"])
def test_a_refresh_detects_locked_managers_and_up_unlocks_them(
    swarm: Swarm, responds: bool, capsys: pytest.CaptureFixture[str]
) -> None:
    outputs = after_update(created(ON), lock(enabled=True, generation=2.0))
    swarm.locked, swarm.responds = ("app-1", "app-2"), responds
    found = refreshed(outputs)
    assert found == {**outputs, "verdict": "locked"}
    capsys.readouterr()
    assert after_update(found, lock(enabled=True, generation=2.0)) == outputs
    assert swarm.tried[-1] == ["SWMKEY-1-second", "SWMKEY-1-first"]
    stderr = capsys.readouterr().err
    golden.check(stderr.splitlines()[-1], "app-1, app-2")


def test_the_key_is_not_rotated_if_a_manager_stays_locked(swarm: Swarm) -> None:
    outputs = created(ON)
    swarm.locked, swarm.unlock_error = ("app-1",), SwarmLocked("unlocking", cause="no key fits")
    with pytest.raises(SwarmLocked):
        LOCK.update("autolock", refreshed(outputs), lock(enabled=True, generation=2.0))
    assert swarm.lock.key == "SWMKEY-1-first", "not rotated"


def test_a_changed_manager_list_is_an_update_only_with_autolock(swarm: Swarm) -> None:
    assert needs_update(created(ON), lock(enabled=True, managers=MANAGERS[:1]))
    swarm.lock = Lock(False)
    assert not needs_update(created(lock()), lock(managers=MANAGERS[:1]))


def test_no_input_contains_the_unlock_key(swarm: Swarm) -> None:
    result = LOCK.read("autolock", created(ON))
    assert "SWMKEY" not in json.dumps(result.inputs)
