"""Each provider test gets a new ``ProviderRun``."""

import pytest

from proxmox_swarm.providers.base import live_swarm, provider_run
from proxmox_swarm.providers.nodes import node_data


@pytest.fixture(autouse=True)
def new_run(monkeypatch):
    monkeypatch.setattr(provider_run, "current", provider_run.ProviderRun())
    for module in (live_swarm, node_data):
        monkeypatch.setattr(module, "has_key", lambda _: False)  # so that a diff contacts no node
