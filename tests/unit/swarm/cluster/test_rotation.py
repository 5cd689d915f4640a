"""Join tokens and the root CA are rotated once, and the result is verified."""

from __future__ import annotations

import copy

import pytest

from proxmox_swarm.swarm.cluster import rotation
from proxmox_swarm.swarm.cluster.tokens import ca_digest36
from proxmox_swarm.swarm.engine.errors import EngineError, NoManager, RotationFailed
from proxmox_swarm.swarm.engine.managers import Swarm
from tests import golden
from tests.unit.swarm.fake.world import BAD_TOKEN, World

MANAGERS = ("a", "b", "c")


def updates(world: World) -> int:
    return sum(name == "swarm_update" for _, name, _ in world.calls)


@pytest.mark.parametrize(("role", "other"), [("worker", "manager"), ("manager", "worker")])
def test_token_rotation_changes_only_the_secret_of_one_role(world: World, role: str, other: str) -> None:
    swarm = world.build(MANAGERS, ["d"])
    before, spec, members = dict(swarm.secrets), copy.deepcopy(swarm.spec), copy.deepcopy(swarm.nodes)
    old = swarm.token(role)
    rotation.rotate_token(Swarm(world.targets(*MANAGERS), swarm.id, world), role)
    assert swarm.secrets[role] != before[role] and swarm.secrets[other] == before[other]
    assert swarm.token(role).split("-")[:3] == old.split("-")[:3], "the CA is the same"
    assert (swarm.spec, swarm.nodes) == (spec, members)
    with pytest.raises(EngineError, match=BAD_TOKEN):
        world.engine(world.target("e")).swarm_join({"RemoteAddrs": ["10.0.0.1:2377"], "JoinToken": old})


def test_token_rotation_is_not_repeated_after_a_lost_response(world: World) -> None:
    swarm = world.build(MANAGERS)
    before = swarm.token("worker")
    world.lost_responses = 1
    rotation.rotate_token(Swarm(world.targets(*MANAGERS), swarm.id, world), "worker")
    assert swarm.token("worker") != before and updates(world) == 1


def test_token_rotation_retries_version_conflicts(world: World) -> None:
    swarm = world.build(MANAGERS)
    world.sequence_errors = 3
    rotation.rotate_token(Swarm(world.targets(*MANAGERS), swarm.id, world), "manager")
    assert updates(world) == 4 and swarm.secrets["worker"] == "w" * 25


def test_an_ignored_token_rotation_is_an_error(world: World) -> None:
    swarm = world.build(MANAGERS)
    world.ignores_updates = True
    with golden.raises(RotationFailed, "a", "10.0.0.1") as raised:
        rotation.rotate_token(Swarm(world.targets(*MANAGERS), swarm.id, world), "worker")
    assert "SWMTKN" not in str(raised.value)


def test_token_rotation_fails_without_a_manager(world: World) -> None:
    swarm = world.build(["a"])
    world["a"].online = False
    with pytest.raises(NoManager):
        rotation.rotate_token(Swarm(world.targets("a"), swarm.id, world), "worker")


# -- the root CA -------------------------------------------------------------------------------------------------------


def rotate(world: World, cluster_id: str, timeout: float = 60) -> tuple[str, list[str]]:
    reported: list[str] = []
    digest = rotation.rotate_ca(
        Swarm(world.targets(*MANAGERS), cluster_id, world),
        timeout=timeout,
        report=lambda name, _: reported.append(name),
    )
    return digest, reported


def test_ca_rotation_changes_all_certificates_the_digest_and_the_tokens(world: World) -> None:
    swarm = world.build(MANAGERS, ["d", "e"])
    old, tokens = swarm.pem, dict(swarm.secrets)
    spec = {**swarm.spec, "CAConfig": {**swarm.spec["CAConfig"], "ForceRotate": 1}}
    digest, reported = rotate(world, swarm.id)
    assert sorted(reported) == ["a", "b", "c", "d", "e"]
    assert swarm.pem != old and digest == ca_digest36(swarm.pem)
    assert all(swarm.secrets[role] != tokens[role] for role in tokens)
    assert (swarm.spec, updates(world)) == (spec, 1)
    assert rotation.ca_digest(Swarm(world.targets(*MANAGERS), swarm.id, world)) == digest


def test_ca_rotation_can_be_repeated(world: World) -> None:
    swarm = world.build(MANAGERS)
    digests = {rotate(world, swarm.id)[0] for _ in range(3)}
    assert len(digests) == 3 and swarm.spec["CAConfig"]["ForceRotate"] == 3


def test_ca_rotation_is_refused_before_any_change_if_a_node_is_down(world: World) -> None:
    swarm = world.build(MANAGERS, ["d", "e"])
    world["e"].online = False
    world.pass_time(20)
    with golden.raises(RotationFailed, "e", "10.0.0.5") as raised:
        rotate(world, swarm.id)
    golden.check(raised.value.hint)
    assert updates(world) == 0 and not swarm.next_pem


def test_a_ca_rotation_in_progress_is_finished_and_not_restarted(world: World) -> None:
    swarm = world.build(MANAGERS, ["d"])
    engine = world.engine(world.target("a"))
    found = engine.swarm_inspect()
    engine.swarm_update(found.version, {**found.raw_spec, "CAConfig": {"ForceRotate": 1}})
    wanted = swarm.next_pem
    world.calls.clear()
    digest, reported = rotate(world, swarm.id)
    assert digest == ca_digest36(wanted)
    assert reported[0] == "swarm" and updates(world) == 0


def test_ca_rotation_starts_once_after_a_lost_response(world: World) -> None:
    swarm = world.build(MANAGERS)
    world.lost_responses, world.sequence_errors = 1, 2
    rotate(world, swarm.id)
    assert swarm.forced == 1


def test_a_node_lost_during_ca_rotation_is_reported_and_the_next_run_finishes(world: World) -> None:
    swarm = world.build(MANAGERS, ["d", "e"])

    def power_off() -> None:
        world["e"].online = False

    world.events.append((world.now + 1, power_off))
    with golden.raises(RotationFailed, "30 s", "e", "down") as raised:
        rotate(world, swarm.id, timeout=30)
    golden.check(raised.value.hint, "up")
    wanted = swarm.next_pem
    assert wanted
    world["e"].online = True
    world.events[:] = [(world.now + 3, lambda: world.renew(swarm))]
    digest, _ = rotate(world, swarm.id)
    assert digest == ca_digest36(wanted) and swarm.forced == 1


def test_ca_rotation_tolerates_a_temporary_manager_outage(world: World) -> None:
    swarm = world.build(MANAGERS)
    world.events.append((world.now + 1, lambda: setattr(world["a"], "online", False)))
    world.events.append((world.now + 20, lambda: setattr(world["a"], "online", True)))
    assert rotate(world, swarm.id)[0] == ca_digest36(swarm.pem)
