"""Unit tests compare the messages that they record with their folder's golden file."""

import pytest

from proxmox_swarm.common.outage import LINK
from tests.golden import pytest_make_collect_report, pytest_runtest_call

__all__ = ["pytest_make_collect_report", "pytest_runtest_call"]


@pytest.fixture(autouse=True)
def _no_live_swarm(monkeypatch):
    """A plan looks for the live swarm if it has an SSH key. The addresses in unit tests must never be contacted."""
    monkeypatch.setattr("proxmox_swarm.swarm.cluster.quick_look.local_state", lambda _: None)


@pytest.fixture(autouse=True)
def _new_link():
    """After a failed connection, the hosts of earlier tests would be dialed."""
    LINK.__init__()
