"""The views of nodes and of the swarm. Field names are from moby api/types/swarm."""

import copy

import pytest

from proxmox_swarm.swarm.engine.node_view import Node
from proxmox_swarm.swarm.engine.object_views import StoredFile
from proxmox_swarm.swarm.engine.swarm_view import SwarmInfo


@pytest.mark.parametrize("raw", [{}, {"Spec": {"Labels": None}, "Description": {"Engine": {}}, "ManagerStatus": None}])
def test_missing_and_null_fields_have_the_same_defaults(raw):
    node = Node(raw)
    assert (node.role, node.availability, node.state) == ("worker", "active", "unknown")
    assert (node.hostname, node.address, node.labels, node.engine_labels) == ("", "", {}, {})
    assert not (node.is_ready or node.is_down or node.may_manage or node.is_unreachable_manager)


def test_a_managers_address_is_its_raft_address():
    node = Node({"Status": {"Addr": "127.0.0.1"}, "ManagerStatus": {"Addr": "[fd00::1]:2377"}})
    assert (node.address, node.heartbeat_address) == ("fd00::1", "127.0.0.1")


def test_a_changed_node_keeps_unknown_fields_and_leaves_the_original_alone():
    raw = {"Spec": {"Role": "worker", "Availability": "pause", "Labels": {"a": "1"}, "Future": 1}}
    node = Node(copy.deepcopy(raw))
    assert node.changed(role="manager", labels={}).raw_spec == {**raw["Spec"], "Role": "manager", "Labels": {}}
    assert node.changed(availability="pause") == node
    assert node.raw == raw


def test_a_changed_swarm_keeps_unknown_fields_and_leaves_the_original_alone():
    raw = {"Spec": {"CAConfig": {"ForceRotate": 2, "Future": 1}}}
    swarm = SwarmInfo(copy.deepcopy(raw))
    changed = swarm.with_ca_rotation().with_setting("certificate_expiry", 3600)
    assert changed.raw_spec == {"CAConfig": {"ForceRotate": 3, "Future": 1, "NodeCertExpiry": 3600 * 10**9}}
    assert changed.setting("certificate_expiry") == 3600
    assert swarm.raw == raw


def test_a_printed_view_shows_no_secrets():
    views = [
        SwarmInfo({"ID": "s", "JoinTokens": {"Worker": "token"}}),
        StoredFile({"ID": "c", "Spec": {"Data": "eA=="}}),
    ]
    assert str(views) == "[SwarmInfo('s'), StoredFile('c')]"
