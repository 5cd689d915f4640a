"""Constraints and volume names go by a node's host name, which for an existing host is not its key."""

from proxmox_swarm.components.machines.kinds import declared_nodes
from proxmox_swarm.compose.capacity.constraints import matching_nodes, why_none
from proxmox_swarm.compose.volume_changes import Declaration
from proxmox_swarm.plan.services import SERVICE, pinned
from proxmox_swarm.runner.state import MEMBER
from tests.unit.settings.test_existing_hosts import host, only_hosts

SETTINGS = only_hosts(nodes={"berta": host("192.168.1.11"), "ida": host("192.168.1.12")})
JOINED = {"anton": "anton", "berta": "raspberrypi", "ida": "raspberrypi"}


def matching(constraint, hostnames):
    spec = {"TaskTemplate": {"Placement": {"Constraints": [constraint]}}}
    return [node.name for node in matching_nodes(spec, declared_nodes(SETTINGS, hostnames))]


def test_a_constraint_matches_the_host_name_and_not_the_key():
    assert matching("node.hostname == raspberrypi", JOINED) == ["berta", "ida"]
    assert matching("node.hostname != raspberrypi", JOINED) == ["anton"]
    assert matching("node.hostname == ida", JOINED) == []
    why = why_none(["node.hostname == ida"], declared_nodes(SETTINGS, JOINED))
    assert "raspberrypi" in why and "node.labels" in why


def test_a_host_that_has_not_joined_may_have_any_name_that_no_other_node_has():
    assert matching("node.hostname == raspberrypi", {"anton": "anton"}) == ["berta", "ida"]
    assert matching("node.hostname == anton", {"anton": "anton"}) == ["anton"]
    assert matching("node.hostname == ida", {}) == ["ida"]


def test_a_volume_template_is_filled_with_the_host_name():
    assert Declaration({}, declared_nodes(SETTINGS, JOINED)).hostname("ida") == "raspberrypi"


def test_the_plan_finds_the_services_that_are_pinned_to_a_host():
    resources = [
        {"type": MEMBER, "urn": "::ida", "outputs": {"imported_as": "RaspberryPi"}},
        {"type": SERVICE, "urn": "::camera", "inputs": {"constraints": ["node.hostname == raspberrypi"]}},
    ]
    assert pinned({"resources": resources})("ida") == ["camera"]
