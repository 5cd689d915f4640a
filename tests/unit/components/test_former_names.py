"""Public names that were renamed keep working under their former names."""

from __future__ import annotations

from dataclasses import replace
from importlib import import_module
from types import SimpleNamespace
from unittest.mock import Mock

import pulumi
import pytest

from proxmox_swarm.components.base import former_modules
from proxmox_swarm.components.features import firewall, glusterfs
from proxmox_swarm.components.machines.proxmox import rebuild
from proxmox_swarm.components.nodes.node import SwarmNode
from proxmox_swarm.components.swarm_ref import Named, SwarmRef, VersionedObject
from proxmox_swarm.components.virtual_machine import VirtualMachineArgs

CLUSTER, OTHER, PARENT = (Mock(spec=pulumi.Resource) for _ in range(3))


@pytest.mark.parametrize("keyword", ["deleted_with", "gone_with"])
def test_a_swarm_ref_takes_both_names_of_deleted_with(keyword):
    swarm = SwarmRef(managers=[], cluster_id="c", nodes=[], **{keyword: CLUSTER})
    assert swarm.deleted_with is swarm.gone_with is CLUSTER
    assert replace(swarm, cluster_id="d").deleted_with is CLUSTER
    assert replace(swarm, **{keyword: OTHER}).deleted_with is OTHER
    assert replace(swarm, **{keyword: None}).deleted_with is None


@pytest.mark.parametrize("method", ["child_options", "inside"])
def test_a_swarm_ref_returns_child_options_under_both_names(method):
    swarm = SwarmRef(managers=[], cluster_id="c", nodes=[], deleted_with=CLUSTER)
    options = getattr(swarm, method)(PARENT, OTHER)
    assert (options.parent, options.depends_on, options.deleted_with) == (PARENT, [OTHER], CLUSTER)


def test_named_is_an_alias_of_versioned_object():
    assert Named is VersionedObject


@pytest.mark.parametrize("keyword", ["prerequisites", "first"])
def test_virtual_machine_args_take_both_names_of_prerequisites(keyword):
    args = VirtualMachineArgs(Mock(), Mock(), None, Mock(), None, [], **{keyword: [OTHER]})
    assert args.prerequisites == args.first == [OTHER]


def test_a_node_has_its_feature_inputs_under_both_names():
    node = SwarmNode(Mock(id="4101", address={"node": "app-1"}), PARENT, [], established=True)
    node.host = SimpleNamespace(recreated="never")
    assert node.feature_inputs == node.at == {"node": "app-1", "machine": "4101", "recreated": "never"}


def test_functions_that_took_dictionaries_still_take_them():
    spec = {
        "EndpointSpec": {"Ports": [{"Protocol": "tcp", "TargetPort": 80, "PublishedPort": 8080}]},
        "TaskTemplate": {"ContainerSpec": {"Mounts": [{"Type": "bind", "Source": "/mnt/files/a", "Target": "/a"}]}},
    }
    [warning] = firewall.closed_ports(Mock(open=[]), {"web": spec})
    assert "8080" in warning
    assert glusterfs.folders(Mock(glusterfs={"files": Mock(path="/mnt/files")}), [spec]) == {"files": ["a"]}

    settings, node = Mock(proxmox=Mock(hosts={"pve01": Mock(snippets="local")})), Mock(generation=2, host="pve01")
    snippet = {"nodeName": "pve01", "datastoreId": "local"}
    assert [rebuild.needs_other_file(settings, node, {"generation": n}, snippet) for n in (1, 2)] == [True, False]


@pytest.mark.parametrize(("former", "present"), former_modules.MOVED.items())
def test_a_moved_module_is_the_same_module_under_its_released_path(former, present):
    assert import_module(f"{former_modules.PACKAGE}.{former}") is import_module(f"{former_modules.PACKAGE}.{present}")
