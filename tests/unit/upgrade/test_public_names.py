"""Every released command, flag, setting, output, variable, make target and Python name still exists."""

import os

import pytest

from tests.upgrade import interface
from tests.upgrade.released import RECORD, ROOT

SNAPSHOT = RECORD / "public.txt"
RELEASED = set(SNAPSHOT.read_text().splitlines())


@pytest.fixture(scope="module")
def current():
    return interface.names(ROOT)


def missing(released, current):
    return sorted(line for line in released - current if not (line.startswith("python") and interface.resolves(line)))


def test_no_released_name_is_missing(current):
    assert missing(RELEASED, current) == [], "keep the old name as an alias"


def test_the_snapshot_has_every_new_name(current):
    if os.environ.get("UPDATE_GOLDEN"):
        SNAPSHOT.write_text("".join(f"{line}\n" for line in sorted(RELEASED | current)))
    assert sorted(current - {*SNAPSHOT.read_text().splitlines()}) == [], "make them private, or run `make golden`"


def test_a_removed_name_is_detected(current):
    removed = {"flag proxmox-swarm up --old", "setting cluster.old", "output old", "python components.old:Stack"}
    removed |= {"python lab:Old", "python lab:Paths.old", "python components.stack:StackArgs(old)"}
    assert missing(removed, current) == sorted(removed)
