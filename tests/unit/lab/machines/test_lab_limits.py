"""Raised kernel limits, on a copy of the files."""

from pathlib import Path

import pytest

from proxmox_swarm.lab.machines.limits import MINIMUMS, Limits, restore

LOW = dict.fromkeys(MINIMUMS, 100)


@pytest.fixture
def sysctl(tmp_path: Path) -> Path:
    for name, value in LOW.items():
        (tmp_path / "sys" / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / "sys" / name).write_text(f"{value}\n")
    return tmp_path / "sys"


def values(sysctl: Path) -> dict[str, int]:
    return {name: int((sysctl / name).read_text()) for name in MINIMUMS}


def test_limits_are_raised_and_restored(tmp_path: Path, sysctl: Path) -> None:
    limits = Limits(tmp_path / "state", sysctl)
    limits.raise_()
    limits.raise_()
    assert values(sysctl) == MINIMUMS
    limits.restore()
    assert values(sysctl) == LOW
    assert not (tmp_path / "state").exists()


def test_higher_limits_are_not_lowered(tmp_path: Path, sysctl: Path) -> None:
    high = {name: wanted * 2 for name, wanted in MINIMUMS.items()}
    for name, value in high.items():
        (sysctl / name).write_text(str(value))
    limits = Limits(tmp_path / "state", sysctl)
    limits.raise_()
    assert values(sysctl) == high
    limits.restore()
    assert values(sysctl) == high


def test_the_last_of_two_labs_restores_the_limits(tmp_path: Path, sysctl: Path) -> None:
    first, second = Limits(tmp_path / "state", sysctl), Limits(tmp_path / "state", sysctl)
    first.raise_()
    second.raise_()
    first.restore()
    assert values(sysctl) == MINIMUMS
    second.restore()
    assert values(sysctl) == LOW


def test_the_next_lab_restores_the_limits_that_a_killed_lab_raised(tmp_path: Path, sysctl: Path) -> None:
    killed = Limits(tmp_path / "state", sysctl)
    killed.raise_()
    assert killed._lock
    killed._lock.close()  # as the kernel does when the process dies
    after = Limits(tmp_path / "state", sysctl)
    after.raise_()
    assert values(sysctl) == MINIMUMS
    after.restore()
    assert values(sysctl) == LOW


def test_restore_resets_the_limits_only_after_the_lab_has_died(tmp_path: Path, sysctl: Path) -> None:
    killed = Limits(tmp_path / "state", sysctl)
    killed.raise_()
    restore(tmp_path / "state", sysctl)
    assert values(sysctl) == MINIMUMS, "it still runs"
    assert killed._lock
    killed._lock.close()
    restore(tmp_path / "state", sysctl)
    assert values(sysctl) == LOW
    restore(tmp_path / "state", sysctl)


def test_an_empty_state_file_from_a_killed_lab_is_tolerated(tmp_path: Path, sysctl: Path) -> None:
    (tmp_path / "state").touch()
    limits = Limits(tmp_path / "state", sysctl)
    limits.raise_()
    assert values(sysctl) == MINIMUMS
    limits.restore()
    assert values(sysctl) == LOW
