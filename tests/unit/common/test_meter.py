"""A long transfer prints its node, its bytes and its rate, in few lines."""

from proxmox_swarm.common.meter import Meter
from tests import golden


def lines(seconds, expected):
    said, now = [], 0.0
    meter = Meter(said.append, "db: copying to b", expected, lambda: now)
    for tick in range(1, 10 * seconds + 1):
        now = tick / 10
        meter.add(1 << 20)
    return said


def test_a_short_transfer_prints_nothing_and_an_hour_prints_two_lines_a_minute():
    assert not lines(2, 0)
    assert 120 <= len(lines(3600, 0)) <= 135


def test_a_line_has_the_size_until_the_transfer_exceeds_that_estimate():
    first, second = lines(7, 50 << 20)
    golden.check(first, "b", "31.0 MiB", "50.0 MiB", "10.0 MiB/s")
    golden.check(second, "62.0 MiB", "10.0 MiB/s", without=["50.0 MiB"])


def test_a_step_that_starts_again_has_no_negative_rate():
    said, times = [], iter([0, 4, 10, 14])
    meter = Meter(said.append, "db: verifying on b", 0, lambda: next(times))
    for total in (400, 100, 300):
        meter.reach(total)
    assert golden.mentions(said[-1], "300 bytes", "50 bytes/s") and len(said) == 2
