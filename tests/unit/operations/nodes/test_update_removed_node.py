"""Updating a node needs its settings: they say whether its reboot must wait for GlusterFS."""

from types import SimpleNamespace

import pytest

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.host.target import Target
from proxmox_swarm.operations.nodes import update
from proxmox_swarm.state.deployed import Deployed
from proxmox_swarm.state.inventory import Inventory


def test_a_node_that_was_removed_from_the_settings_is_not_updated(monkeypatch):
    removed = SimpleNamespace(name="old", role="manager", target=Target("old", "127.0.0.1", "ops", "key"))
    inventory = Inventory.of("prod", Deployed("swarm", (removed,), ()), SimpleNamespace(nodes={}))
    monkeypatch.setattr(update.leadership, "address_of_leader", lambda _: "")

    with pytest.raises(CommandError, match="declares no node old"):
        update._update_order(inventory, ["old"])
