"""When a cluster backup may replace a manager's Raft state."""

from dataclasses import replace

import pytest

from proxmox_swarm.swarm.engine.errors import BackupUnusable, ForeignSwarm, HostError, RecoveryRefused
from proxmox_swarm.swarm.recovery import restore
from tests import golden
from tests.unit.swarm.recovery.test_backup import MANIFEST
from tests.unit.swarm.recovery.test_recovery import disks, power_off, run_survey  # noqa: F401


@pytest.fixture
def refuse(world, disks):  # noqa: F811
    """Five managers, of which d and e are left. The backup ends at entry 50, and so do their logs."""
    world.build(list("abcde"))
    power_off(world, *"abc")

    def run(node="d", *, discard_newer=False, **changes):
        found = run_survey(world, disks, "abcde")
        (observation,) = (one for one in found.observations if one.target.node == node)
        restore.refuse(found, replace(observation, **changes), MANIFEST, discard_newer=discard_newer, make_machine="")

    return run


@pytest.mark.parametrize("node", ["d", "e"], ids=["on the same manager", "on another manager"])
def test_a_newer_raft_log_is_discarded_only_on_request(refuse, disks, node):  # noqa: F811
    refuse()
    disks.positions[node] = (51, 2, 51)
    with golden.raises(RecoveryRefused, node, "--discard-newer"):
        refuse()
    refuse(discard_newer=True)


def test_a_working_swarm_is_never_replaced(refuse, world):
    world["c"].online = True
    with pytest.raises(RecoveryRefused):
        refuse(discard_newer=True)


def test_the_node_must_respond_and_belong_to_no_other_swarm(refuse):
    with pytest.raises(HostError):
        refuse("a", discard_newer=True)
    with pytest.raises(ForeignSwarm):
        refuse(cluster_id="another", discard_newer=True)


@pytest.mark.parametrize(("cluster", "node"), [("another", MANIFEST.node), (MANIFEST.cluster_id, "another")])
def test_a_backup_fits_only_its_own_swarm_and_node(cluster, node):
    restore.check(MANIFEST, MANIFEST.cluster_id, MANIFEST.node)
    with pytest.raises(BackupUnusable):
        restore.check(MANIFEST, cluster, node)
