"""Problems found by measuring the network between nodes."""

from __future__ import annotations

from proxmox_swarm.host.remote.round_trips import checksum
from proxmox_swarm.swarm.status.network import Network, PathMeasurement, problems
from tests import golden


def measurement(**change):
    return PathMeasurement(
        **{"source": "a", "target": "b", "milliseconds": 0.4, "lost": 0, "size": 1500, "sent_size": 1500} | change
    )


def problems_with(managers=("a", "b"), silent=None, **change):
    return problems(Network([measurement(), measurement(**change)], silent or {}), managers)


def test_a_local_network_has_no_problems():
    assert problems_with() == []


def test_managers_have_a_lower_latency_limit_than_workers():
    [line] = problems_with(milliseconds=80)
    golden.check(line, "a → b", "80 ms")
    assert problems_with(managers=("a",), milliseconds=80) == []
    [line] = problems_with(managers=("a",), milliseconds=300)
    golden.check(line, "300 ms", "500 ms")


def test_packet_loss_low_mtu_and_unreachable_nodes_are_reported_worst_first():
    golden.check(problems_with(lost=0.1)[0], "10%")
    golden.check(problems_with(size=1400)[0], "1500", "1400")
    lines = problems_with(silent={"c": "no route to host"}, milliseconds=None, lost=1, size=None, sent_size=None)
    golden.check(lines, "c", "no route to host", "a → b")


def test_the_icmp_echo_checksum_is_correct():
    assert checksum(bytes.fromhex("0800 0000 0001 0001 61")) == 0x96FD
