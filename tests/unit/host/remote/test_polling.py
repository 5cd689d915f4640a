"""The polling loop of the scripts that run on nodes."""

from types import SimpleNamespace

import pytest

from proxmox_swarm.host.remote.shared import polling


@pytest.mark.parametrize(("timeout", "times"), [(-1, [0]), (0, [0]), (3, [0, 2, 4])])
def test_the_first_attempt_is_immediate_and_no_pause_follows_the_last(monkeypatch, timeout, times):
    pauses = []
    monkeypatch.setattr(polling, "time", SimpleNamespace(monotonic=lambda: sum(pauses), sleep=pauses.append))
    assert [sum(pauses) for _ in polling.attempts(timeout, 2)] == times
    assert sum(pauses) == times[-1]
