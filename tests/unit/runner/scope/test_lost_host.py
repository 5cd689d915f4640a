"""Removing the resources of a permanently lost host from the state."""

from __future__ import annotations

import copy

import pytest

from proxmox_swarm.runner.scope.lost_host import forget, resources_on
from proxmox_swarm.state import State
from tests.unit.runner.states import DYNAMIC_PREFIX, IMAGE, PREFIX, VM, Json, dangling, find, image, node_resources, urn


@pytest.fixture
def state() -> Json:
    """Three managers and two workers on three hosts, each after the one before, as a rolling run records them."""
    nodes = [
        ("app-1", "pve01", False),
        ("app-2", "pve02", False),
        ("app-3", "pve03", False),
        ("infra-1", "pve01", True),
        ("infra-2", "pve02", True),
    ]
    resources, before = [image(host) for host in ("pve01", "pve02", "pve03")], None
    for name, host, data in nodes:
        resources += node_resources(name, host, after=before, data=data)
        before = name
    for resource in resources:
        if resource["type"] == f"{DYNAMIC_PREFIX}Claim":
            resource["protect"] = True
    return {"resources": resources}


def kinds(state: Json, name: str) -> set[str]:
    return {
        r["type"].rpartition(":")[2]
        for r in state["resources"]
        if r["urn"].rpartition("::")[2] in (name, f"{name}-data")
    }


def test_the_vms_disks_and_files_of_a_host_are_listed(state: Json) -> None:
    lost = resources_on(State(state), "pve02")
    assert set(lost.nodes) == {"app-2", "infra-2"}
    assert set(lost.disks) == {"infra-2"}
    assert lost.vm_ids == {*lost.nodes.values(), lost.disks["infra-2"]}
    assert lost.files == ("image-pve02", "app-2", "infra-2")
    assert not resources_on(State(state), "pve09")


def test_forget_removes_vm_resources_even_if_they_are_protected(state: Json) -> None:
    before = copy.deepcopy(state)
    assert forget(State(state), "pve02")
    for name in ("app-2", "infra-2"):
        assert kinds(state, name) == {"VirtualMachine", "FirstBoot"}, "its host key is kept for its successor"
    for name in ("app-1", "app-3", "infra-1"):
        assert kinds(state, name) == kinds(before, name)
    assert [r["urn"].rpartition("::")[2] for r in state["resources"] if r["type"] == IMAGE] == [
        "image-pve01",
        "image-pve03",
    ]
    assert not forget(State(state), "pve02"), "once is enough"


def test_forget_leaves_no_dangling_references(state: Json) -> None:
    forget(State(state), "pve02")
    assert dangling(state) == set()
    assert find(state, VM, "app-3")["urn"] in find(state, f"{DYNAMIC_PREFIX}Member", "app-3")["dependencies"]


@pytest.mark.parametrize(
    "kind", ["Firewall", "VmFirewall", "GlusterServer", "Mount", "Ldap", "VirtualIp", "BeforeJoin", "InSwarm"]
)
def test_resources_on_a_vm_are_forgotten_with_it(state: Json, kind: str) -> None:
    """The resource's `deletedWith` refers to the VM, and Pulumi rejects a state in which that VM is missing."""
    for name in ("app-1", "app-2"):
        resource = {
            "urn": urn(f"{DYNAMIC_PREFIX}{kind}", name),
            "type": f"{DYNAMIC_PREFIX}{kind}",
            "inputs": {"node": name},
        }
        state["resources"].append({**resource, "deletedWith": find(state, VM, name)["urn"]})
    forget(State(state), "pve02")
    assert kind in kinds(state, "app-1") and kind not in kinds(state, "app-2")


def test_forgetting_an_old_vm_pending_deletion_keeps_its_node(state: Json) -> None:
    """The node was rebuilt on another host and still runs. Its old VM was not deleted."""
    old = copy.deepcopy(find(state, VM, "app-3"))
    old.update(delete=True)
    old["inputs"] = {**old["inputs"], "nodeName": "pve02"}
    state["resources"].append(old)
    forget(State(state), "pve02")
    assert kinds(state, "app-3") == kinds(state, "app-1")
    assert find(state, VM, "app-3")["inputs"]["nodeName"] == "pve03"
    assert find(state, VM, "app-3")["urn"] in find(state, f"{DYNAMIC_PREFIX}Member", "app-3")["dependencies"]


def test_pending_operations_on_the_host_are_forgotten(state: Json) -> None:
    component = f"{PREFIX}$swarm:index:VirtualMachine::infra-9"
    vm = {
        "urn": urn(VM, "infra-9", parent="swarm:index:VirtualMachine"),
        "type": VM,
        "parent": component,
        "inputs": {"nodeName": "pve02", "vmId": 4209.0},
    }
    claim = next(r for r in node_resources("infra-9", "pve02") if r["type"] == f"{DYNAMIC_PREFIX}Claim")
    other = {"resource": find(state, VM, "app-1"), "type": "updating"}
    state["pending_operations"] = [
        {"resource": vm, "type": "creating"},
        {"resource": find(state, VM, "app-2"), "type": "deleting"},
        other,
    ]
    state["resources"].append(claim)
    assert resources_on(State(state), "pve02").nodes["infra-9"] == 4209
    forget(State(state), "pve02")
    assert state["pending_operations"] == [other]
    assert "Claim" not in kinds(state, "infra-9"), "the holder of its id is queried again"


def test_the_state_has_the_ids_role_and_ssh_target_of_each_member(state: Json) -> None:
    for resource in state["resources"]:
        if resource["type"] == f"{DYNAMIC_PREFIX}Member":
            resource["inputs"] |= {"user": "ansible", "host_key": "ssh-ed25519 A", "cluster_id": "c1", "role": "worker"}
            resource["outputs"] |= resource["inputs"]
    found = State(state).members
    assert set(found) == {"app-1", "app-2", "app-3", "infra-1", "infra-2"}
    assert (found["app-2"].node_id, found["app-2"].swarm_id, found["app-2"].actual.role) == ("id-app-2", "c1", "worker")
    assert str(found["app-2"].target).startswith("app-2 (10.0.4.")
