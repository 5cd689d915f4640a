"""A lost quorum: which manager survives, when forcing is refused, and that each step can be repeated."""

from __future__ import annotations

import copy

import pytest

from proxmox_swarm.common.errors import Unreachable
from proxmox_swarm.swarm.engine.errors import NoManager, RecoveryRefused, SwarmError, SwarmLocked
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.recovery import force_new_cluster, locked_key
from proxmox_swarm.swarm.recovery.state_files import Packed
from proxmox_swarm.swarm.recovery.survey import Survey, survey
from tests import golden
from tests.unit.swarm.fake.quorum_loss import LOCKED, Disks
from tests.unit.swarm.fake.world import FakeSwarm, World

OFF = {"a": "stopped", "b": "absent"}


@pytest.fixture
def disks(world: World) -> Disks:
    return Disks(world)


def run_survey(world: World, disks: Disks, names: str = "abc") -> Survey:
    return survey(Swarm(world.targets(*names), next(iter(world.swarms)), world), files=disks)


def power_off(world: World, *names: str) -> None:
    for name in names:
        world[name].online = False


def recover(world: World, disks: Disks, kept: list[Packed] | None = None) -> force_new_cluster.Outcome:
    found = run_survey(world, disks)
    found.require_quorum_lost()
    survivor = found.unfinished or found.survivor()
    force_new_cluster.force(
        survivor, found.cluster_id, (kept if kept is not None else []).append, access=world, files=disks
    )
    return force_new_cluster.finish(survivor, found.cluster_id, access=world, files=disks)


def raft(swarm: FakeSwarm) -> list[str]:
    return sorted(node.hostname for node in swarm.nodes.values() if node.in_raft)


def test_the_manager_with_the_highest_commit_index_is_the_survivor(world: World, disks: Disks) -> None:
    """Forcing a new cluster drops uncommitted entries, regardless of the log's length."""
    world.build(["a", "b", "c", "d", "e"])
    power_off(world, "a", "b", "c")
    disks.positions = {"d": (70, 2, 90), "e": (71, 2, 71)}
    assert run_survey(world, disks, "abcde").survivor().target.node == "e"


@pytest.mark.parametrize(
    ("d", "e"), [((70, 3, 80), (70, 4, 75)), ((70, 3, 80), (70, 3, 81))], ids=["the later term", "the longer log"]
)
def test_with_the_same_commit_index_the_log_decides_as_in_an_election(
    world: World, disks: Disks, d: tuple[int, int, int], e: tuple[int, int, int]
) -> None:
    world.build(["a", "b", "c", "d", "e"])
    power_off(world, "a", "b", "c")
    disks.positions = {"d": d, "e": e}
    assert run_survey(world, disks, "abcde").survivor().target.node == "e"


def test_the_first_declared_manager_is_the_survivor_in_a_tie(world: World, disks: Disks) -> None:
    world.build(["a", "b", "c", "d", "e"])
    power_off(world, "a", "b", "c")
    assert run_survey(world, disks, "edabc").survivor().target.node == "e"


def test_state_of_another_swarm_and_workers_do_not_count(world: World, disks: Disks) -> None:
    world.build(["a", "b"], ["d"])
    world.build(["x"])
    power_off(world, "a")
    disks.positions = {"x": (900, 9, 900)}
    found = run_survey(world, disks, "xdba")
    assert [s.target.node for s in found.with_raft_state] == ["b"]
    assert found.survivor().target.node == "b"


def test_without_any_raft_state_the_hint_is_to_restore_a_backup(world: World, disks: Disks) -> None:
    world.build(["a", "b", "c"])
    for name in "abc":
        world.rebuild(name)
    with pytest.raises(NoManager, match="proxmox-swarm restore"):
        run_survey(world, disks).survivor()


def test_a_swarm_that_has_a_leader_is_not_recovered(world: World, disks: Disks) -> None:
    world.build(["a", "b", "c"])
    power_off(world, "a")
    with golden.raises(RecoveryRefused, "b", "10.0.0.2"):
        run_survey(world, disks).require_quorum_lost()


def test_a_majority_without_a_leader_is_a_network_problem(world: World, disks: Disks) -> None:
    world.build(["a", "b", "c"])
    world.quorate = lambda _: False
    with golden.raises(RecoveryRefused, "2377/tcp"):
        run_survey(world, disks).require_quorum_lost()


def test_a_locked_majority_has_to_be_unlocked(world: World, disks: Disks) -> None:
    world.build(["a", "b", "c"])
    power_off(world, "a")
    world["b"].state = world["c"].state = "locked"
    with golden.raises(RecoveryRefused, "b, c"):
        run_survey(world, disks).require_quorum_lost()


def test_the_majority_is_based_on_raft_members_and_not_on_declared_managers(world: World, disks: Disks) -> None:
    world.build(["a", "b", "c"])
    world.quorate = lambda _: False
    power_off(world, "a")
    with golden.raises(RecoveryRefused, "10.0.0.2", "10.0.0.3", "2377/tcp"):
        run_survey(world, disks, "abcdex").require_quorum_lost()


def test_managers_that_may_still_run_need_a_confirmation(world: World, disks: Disks) -> None:
    world.build(["a", "b", "c"])
    power_off(world, "a", "b")
    found = run_survey(world, disks)
    assert found.possibly_running(found.survivor(), OFF) == []
    unseen = found.possibly_running(found.survivor(), {"a": "running", "b": "pve02 does not tell"})
    assert ["running" in unseen[0], "pve02 does not tell" in unseen[1]] == [True, True]
    with golden.raises(RecoveryRefused, "a", "10.0.0.1", "--confirm-others-offline"):
        force_new_cluster.require_off(unseen, given_up=False)
    force_new_cluster.require_off(unseen, given_up=True)


def test_a_manager_that_is_not_declared_may_still_run(world: World, disks: Disks) -> None:
    world.build(["a", "b", "x"])
    power_off(world, "a", "x")
    found = run_survey(world, disks, "ab")
    golden.check(found.possibly_running(found.survivor(), OFF), "10.0.0.6")


def test_recovery_backs_up_the_survivor_forces_a_new_cluster_and_counts_its_objects(world: World, disks: Disks) -> None:
    swarm = world.build(["a", "b", "c"], ["d"])
    swarm.spec["EncryptionConfig"] = {"AutoLockManagers": True}
    before = copy.deepcopy(swarm.spec)
    power_off(world, "a", "b")
    kept: list[Packed] = []
    outcome = recover(world, disks, kept)
    assert disks.log == [("save", "c"), ("force", "c"), ("finish", "c")]
    assert kept[0].data == b"state of c"
    assert raft(swarm) == ["c"]
    assert outcome.contents == {"services": 1, "networks": 1, "secrets": 1, "configs": 1, "nodes": 4}
    assert (outcome.ready, outcome.missing) == (("c", "d"), ("a", "b"))
    (body,) = [detail for _, name, detail in world.calls if name == "swarm_init"]
    assert body["ForceNewCluster"] and body["ListenAddr"] == body["AdvertiseAddr"] == "10.0.0.3:2377"
    assert "DefaultAddrPool" not in body, "the swarm's own stays"
    assert swarm.spec == before
    assert body["DataPathAddr"] == ""


def test_the_survivor_keeps_its_address_for_overlay_traffic(world: World, disks: Disks) -> None:
    swarm = world.build(["a", "b", "c"])
    power_off(world, "a", "b")
    found = run_survey(world, disks)
    force_new_cluster.force(found.survivor(), swarm.id, [].append, data_path="10.0.9.3", access=world, files=disks)
    (body,) = [detail for _, name, detail in world.calls if name == "swarm_init"]
    assert (body["DataPathAddr"], body["AdvertiseAddr"]) == ("10.0.9.3", "10.0.0.3:2377")


def test_no_new_cluster_is_forced_if_the_backup_cannot_be_saved(world: World, disks: Disks) -> None:
    swarm = world.build(["a", "b", "c"])
    power_off(world, "a", "b")
    found = run_survey(world, disks)

    def full(_: Packed) -> None:
        raise OSError("no space left")

    with pytest.raises(OSError, match="no space"):
        force_new_cluster.force(found.survivor(), swarm.id, full, access=world, files=disks)
    assert ("force", "c") not in disks.log
    assert run_survey(world, disks).unfinished is not None
    recover(world, disks)
    assert raft(swarm) == ["c"]


@pytest.mark.parametrize("step", ["save", "force", "finish"])
def test_an_interrupted_recovery_is_completed_by_the_next(world: World, disks: Disks, step: str) -> None:
    swarm = world.build(["a", "b", "c"], ["d"])
    power_off(world, "a", "b")
    disks.positions = {"c": (80, 3, 80)}
    disks.fail_at = step
    with pytest.raises((Unreachable, SwarmError)):
        recover(world, disks)
    disks.fail_at = ""
    found = run_survey(world, disks)
    assert (found.unfinished is not None and found.unfinished.target.node == "c") or step == "save"
    if found.unfinished is not None and force_new_cluster.was_forced(found.unfinished, swarm.id, access=world):
        assert step == "finish"
        force_new_cluster.finish(found.unfinished, swarm.id, access=world, files=disks)
    else:
        recover(world, disks)
    assert raft(swarm) == ["c"]
    assert not disks.recovering
    assert run_survey(world, disks).working is not None


def test_a_force_without_a_leader_does_not_count_as_done(world: World, disks: Disks) -> None:
    """dockerd records its swarm membership before it forces Raft. Killing it in between leaves this state."""
    swarm = world.build(["a", "b", "c"])
    power_off(world, "a", "b")
    disks.recovering = {"c"}
    found = run_survey(world, disks)
    assert found.unfinished is not None and not force_new_cluster.was_forced(found.unfinished, swarm.id, access=world)
    recover(world, disks)
    assert raft(swarm) == ["c"]


def test_a_detached_node_rejoins_when_its_swarm_has_a_leader_again(world: World, disks: Disks) -> None:
    swarm = world.build(["a", "b", "c"])
    power_off(world, "a", "b")
    disks.save(world.target("c"), "/var/lib/docker", detach=True)
    world["a"].online = world["b"].online = True
    found = run_survey(world, disks)
    assert found.unfinished is not None and found.working is not None and found.working is not found.unfinished
    force_new_cluster.abort(found.unfinished, files=disks)
    assert raft(swarm) == ["a", "b", "c"] and world["c"].state == "active"


@pytest.fixture
def decrypting(monkeypatch: pytest.MonkeyPatch) -> None:
    """Accept only the unlock key "right"."""
    monkeypatch.setattr(
        locked_key, "decrypt_key_file", lambda file, keys: b"clear" if file == LOCKED and "right" in keys else None
    )


@pytest.mark.usefixtures("decrypting")
@pytest.mark.parametrize("keys", [(), ("wrong",)])
def test_a_locked_survivor_without_its_key_is_refused_before_any_change(
    world: World, disks: Disks, keys: tuple[str, ...]
) -> None:
    world.build(["a", "b", "c"])
    power_off(world, "a", "b")
    disks.locked = {"c"}
    found = run_survey(world, disks)
    with pytest.raises(SwarmLocked, match="--key-from-stdin"):
        force_new_cluster.force(
            found.survivor(), found.cluster_id, lambda _: None, keys=keys, access=world, files=disks
        )
    assert disks.log == []


@pytest.mark.usefixtures("decrypting")
def test_a_locked_survivor_is_forced_with_its_key_file_decrypted(world: World, disks: Disks) -> None:
    swarm = world.build(["a", "b", "c"])
    power_off(world, "a", "b")
    disks.locked = {"c"}
    found = run_survey(world, disks)
    keys = ["wrong", "right"]
    force_new_cluster.force(found.survivor(), found.cluster_id, lambda _: None, keys=keys, access=world, files=disks)
    assert disks.log == [("save", "c"), ("write_key", "c"), ("force", "c")]
    force_new_cluster.finish(found.survivor(), swarm.id, keys, access=world, files=disks)
    assert raft(swarm) == ["c"]


def test_a_force_that_the_engine_rejects_is_an_error_with_its_message(world: World, disks: Disks) -> None:
    world.build(["a", "b", "c"])
    power_off(world, "a", "b")
    disks.fail_at = "force"
    start_time = world.now
    with golden.raises(SwarmError, "c", "10.0.0.3", "failed to load WAL"):
        recover(world, disks)
    assert world.now - start_time < 60


def test_each_manager_is_described_in_one_line(world: World, disks: Disks) -> None:
    world.build(["a", "b", "c"])
    power_off(world, "a", "b")
    lines = [str(observation) for observation in run_survey(world, disks).observations]
    golden.check(lines[0], "no answer")
    golden.check(lines[2], "active", "50", "2", "5 s")
