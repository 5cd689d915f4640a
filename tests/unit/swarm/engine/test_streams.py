"""Equal reads that wait for a stream are sent once, and none gets a response from before it was asked."""

import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from unittest.mock import Mock

import pytest

from proxmox_swarm.swarm.engine import streams
from proxmox_swarm.swarm.engine.parallel import together


@pytest.mark.parametrize("fails", [False, True])
def test_waiting_reads_share_a_response_but_not_that_of_a_request_in_flight(fails):
    one, started, release, arrived = streams.Streams(1, Mock()), threading.Event(), threading.Event(), []

    class Key(str):
        def __hash__(self):  # Called under the lock, so the read has joined before any other is sent.
            arrived.append(threading.get_ident())
            return super().__hash__()

    def slow():
        started.set()
        release.wait(30)
        return "old"

    send = Mock(side_effect=OSError() if fails else None, return_value="new")
    with ThreadPoolExecutor(12) as threads:
        first = threads.submit(one.read, "swarm", slow)
        started.wait(30)
        later = [threads.submit(one.read, Key("swarm"), send) for _ in range(10)]
        other = threads.submit(one.read, "nodes", lambda: "nodes")
        while len({*arrived}) < 10:
            time.sleep(0.001)
        release.set()
    assert (first.result(), other.result(), send.call_count) == ("old", "nodes", 1)
    assert {read.exception() or read.result() for read in later} == {send.side_effect or "new"}
    assert one.read("swarm", lambda: "newer") == "newer"


def test_a_request_takes_the_first_free_stream_and_does_not_wait_for_a_new_one():
    opening, opened = threading.Event(), threading.Event()
    two = streams.Streams(2, lambda: opening.set() or opened.wait())
    with ThreadPoolExecutor(1) as threads:
        second = two.write(lambda: (threads.submit(two.read, "nodes", lambda: "nodes"), opening.wait(30)))[0]
        assert (second.result(30), opening.is_set()) == ("nodes", True)
    opened.set()
    assert two.write(lambda: two.read("tasks", lambda: "both are open")) == "both are open"


def test_a_stream_that_fails_to_open_does_not_block_requests():
    two = streams.Streams(2, Mock(side_effect=OSError()))
    assert two.write(lambda: two.read("tasks", lambda: "sent")) == "sent"


def test_a_failed_write_frees_its_stream():
    one = streams.Streams(1, Mock())
    with suppress(OSError):
        one.write(Mock(side_effect=OSError()))
    assert one.write(lambda: "sent") == "sent"


def test_two_requests_are_in_flight_together_and_either_can_fail():
    both = threading.Barrier(2, timeout=30)
    assert sorted(together(both.wait, both.wait)) == [0, 1]
    with pytest.raises(KeyError):
        together(int, Mock(side_effect=KeyError()))
    with pytest.raises(OSError, match="first"):
        together(Mock(side_effect=OSError("first")), Mock(side_effect=KeyError()))
