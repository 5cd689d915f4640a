"""Which backup a restore chooses. The snapshots have the fields of `restic snapshots --json` (doc/075_scripting.rst)."""

import time
from datetime import UTC, datetime
from types import SimpleNamespace

import pytest

from proxmox_swarm.swarm.data.homes import Home
from proxmox_swarm.swarm.engine.errors import SwarmError
from proxmox_swarm.swarm.transfer.backups import catalog, selection

NOW = time.time()


def snapshot(days, series="a", node="n1", created=100, size=1000):
    """Return a snapshot taken ``days`` ago, of a folder that is ``created`` days old."""
    return {
        "id": f"{round(days * 100):08d}",
        "time": datetime.fromtimestamp(NOW - days * 86400, UTC).isoformat(),
        "hostname": series,
        "paths": ["/volumes/v/_data"],
        "tags": ["v", "key=v", "node=pi", f"node-id=id-{node}", f"copy={NOW - created * 86400:.0f}-12"],
        "summary": {"total_bytes_processed": size},
    }


def released(days, host):
    return snapshot(days) | {"hostname": host, "tags": ["v"]}


def chosen(snapshots, home="n1", **options):
    backups = catalog.read(snapshots, {"id-n1": "n1", "id-n2": "n2"})
    found = selection._choose(
        SimpleNamespace(say=print), selection.Restore("prod", "v", "", **options), Home("v", home), backups
    )
    return int(found.id) / 100


CASES = {
    "the last": ([snapshot(2), snapshot(1, size=600)], 1),
    "an empty start": ([snapshot(3), snapshot(2), snapshot(1, "b", created=1.5, size=999)], 2),
    "two empty starts": (
        [snapshot(2), snapshot(1.2, "b", created=1.5, size=501), snapshot(1, "c", created=1.1, size=500)],
        2,
    ),
    "new data that has grown": ([snapshot(2), snapshot(1, "b", created=1.5, size=2000)], 1),
    "an old empty start": (
        [snapshot(30), snapshot(20, "b", created=21, size=5), snapshot(1, "b", created=21, size=5)],
        1,
    ),
    "emptied in place": ([snapshot(2), snapshot(1, size=5)], 2),
    "restored after an empty start": (
        [snapshot(60), snapshot(59, "b", created=59.5, size=5), snapshot(1, "a", "n2", 58)],
        1,
    ),
    "a node that was only cut off": ([snapshot(3, node="n2"), snapshot(2, created=2.5), snapshot(1, node="n2")], 2),
    "a copy on each node": ([snapshot(1.01), snapshot(1, "b", "n2")], 1.01),
    "an earlier release": ([released(2, "pi"), released(1, "pi@gone")], 1),
    "an upgrade": ([released(2, "pi@id-n1"), snapshot(1, size=900)], 1),
    "another program's snapshot": ([snapshot(2), snapshot(1) | {"tags": None}], 2),
    "an unfinished snapshot": ([snapshot(2), snapshot(1) | {"tags": ["unfinished=a"]}], 2),
}


@pytest.mark.parametrize("case", CASES)
def test_restore_selects_the_expected_backup_by_default(case):
    assert chosen(CASES[case][0]) == CASES[case][1]


@pytest.mark.parametrize(
    "snapshots",
    [
        [snapshot(2, node="gone"), snapshot(1, "b", "lost")],
        [snapshot(2.01, node="gone"), snapshot(2, "b", "n2"), snapshot(1, "c", created=1.5, size=5)],
        [snapshot(6), snapshot(5, "b", created=5.5, size=999), snapshot(1, "b", created=5.5, size=999)],
    ],
    ids=["two lost nodes", "one of two nodes started empty", "days of smaller data"],
)
def test_an_unclear_choice_is_left_to_the_user(snapshots):
    with pytest.raises(SwarmError, match="--at") as error:
        chosen(snapshots)
    assert snapshots[0]["id"] in str(error.value)
    assert chosen(snapshots, at=snapshots[0]["id"]) == int(snapshots[0]["id"]) / 100


def test_a_time_selects_the_last_backup_at_or_before_it():
    snapshots = [snapshot(3), snapshot(2), snapshot(1)]
    moment = snapshots[1]["time"]
    assert {chosen(snapshots, at=at) for at in ("36h", moment[:10], moment[:16], f"{moment[:19]}Z")} == {2}


@pytest.mark.parametrize("at", ["yesterday", "2026-13-01", "9d", "ffffffff"])
def test_a_time_without_a_backup_is_refused(at):
    with pytest.raises(SwarmError, match=at):
        chosen([snapshot(1)], at=at)
