"""Each test of a provider is a run of its own."""

import pytest

from proxmox_swarm.providers.support import node_data
from proxmox_swarm.providers.workarounds import declared_now, unknown_outputs


@pytest.fixture(autouse=True)
def new_run(monkeypatch):
    monkeypatch.setattr(unknown_outputs, "_changing", set())
    monkeypatch.setattr(declared_now, "run", declared_now.Declarations())
    monkeypatch.setattr(node_data, "has_key", lambda _: False)  # so that a diff contacts no node
