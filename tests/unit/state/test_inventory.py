"""Where the inventory finds an existing host whose login differs between the state and the settings."""

from dataclasses import replace

import pytest

from proxmox_swarm.common.errors import Unreachable
from proxmox_swarm.host.target import Target
from proxmox_swarm.state import inventory
from proxmox_swarm.state.deployed import Deployed
from proxmox_swarm.state.inventory import Inventory
from proxmox_swarm.swarm.status.report import ExpectedNode
from tests.unit.settings.test_existing_hosts import host, only_hosts

SETTINGS = only_hosts(nodes={"ida": host("192.168.1.11")})
ANTON = SETTINGS.nodes["anton"]
DECLARED = Target("anton", ANTON.address, ANTON.user, ANTON.host_key)


def deployed_at(target, **more):
    node = ExpectedNode(target.node, target.address, "", None, "manager", "active", {}, target)
    return Inventory.of("robots", Deployed("c1", (node,), (), **more), SETTINGS)


@pytest.fixture(autouse=True)
def no_login(monkeypatch):
    monkeypatch.setattr(inventory, "connect", lambda *_: pytest.fail("an unchanged login needs no test"))


@pytest.mark.parametrize("works", [True, False])
@pytest.mark.parametrize("former", [{"address": "192.168.1.99"}, {"port": 2222}, {"host_key": "ssh-ed25519 former"}])
def test_the_declared_login_is_used_once_the_deployed_one_has_stopped_working(monkeypatch, former, works):
    """`restore` needs a reinstalled host's new key, which `up` cannot record while no manager has the swarm."""
    deployed = replace(DECLARED, **former)

    def connect(target, _):
        assert target == deployed
        if not works:
            raise Unreachable("logging in")

    monkeypatch.setattr(inventory, "connect", connect)
    found = deployed_at(deployed)
    assert found.target("anton") == found.expected[0].target == (deployed if works else DECLARED)
    node = found.nodes["anton"]
    assert (node.deployed_address, node.declared_address) == (deployed.address, ANTON.address)
    assert sorted(target.address for target in found.possible_managers) == sorted({deployed.address, ANTON.address})


def test_a_host_that_was_offline_at_every_up_has_a_target_but_has_not_joined():
    found = deployed_at(DECLARED, skipped={"ida": "ssh-ed25519 former"})
    assert found.target("ida").host_key == SETTINGS.nodes["ida"].host_key
    assert found.joined == [DECLARED]


def test_a_node_that_was_removed_from_the_settings_is_still_found():
    removed = replace(DECLARED, node="otto")
    found = deployed_at(removed)
    assert found.managers == [found.target("otto")] == [removed]
    assert "otto" not in [node.name for node in found.expected]
