"""Which resources are excluded and which changes are refused while a Proxmox VE host is offline."""

from __future__ import annotations

import copy
from collections.abc import Callable
from dataclasses import replace
from fnmatch import fnmatchcase
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.proxmox.api.client import Guest
from proxmox_swarm.runner import machines
from proxmox_swarm.runner.scope import exclusions
from proxmox_swarm.runner.scope.exclusions import (
    Exclusions,
    drop_ordering,
    on_hosts,
    require_clearable,
    require_excludable,
    with_requested,
)
from proxmox_swarm.settings import Settings, load, read_stack_file, schema
from proxmox_swarm.state import Resource, State
from proxmox_swarm.state.urn import DYNAMIC
from tests import golden
from tests.unit.runner.states import IMAGE, PREFIX, VM, Json, dangling, find, image, node_resources, references, urn

ROOT = Path(__file__).parents[4]
OFFLINE = {"pve02": "is offline"}


@pytest.fixture(scope="module")
def declared() -> Callable[..., Settings]:
    """Production settings with some nodes changed. None removes a node."""
    raw = read_stack_file(ROOT / "Pulumi.prod.yaml", "swarm")

    def change(**nodes: Json | None) -> Settings:
        changed = copy.deepcopy(dict(raw))
        for name, node in nodes.items():
            key = name.replace("_", "-")
            if node is None:
                del changed["nodes"][key]
            else:
                changed["nodes"][key] = {**changed["nodes"].get(key, {}), **node}
        return load(changed, project="swarm", stack="prod", base=ROOT)

    return change


@pytest.fixture
def state(declared: Callable[..., Settings]) -> Json:
    """Production as recorded after a rolling run: each node after the one before."""
    resources = [image(host) for host in ("pve01", "pve02", "pve03")]
    before = None
    for node in declared().nodes.values():
        resources += node_resources(node.name, node.host, after=before, data=node.data is not None)
        before = node.name
    return {"resources": resources}


def excluded(scope: Exclusions, state: Json) -> set[tuple[str, str]]:
    """The type and name of each resource that the options match. As in the CLI, ``**`` matches anything."""
    patterns = [word.replace("**", "*") for word in scope.options if word != "--exclude"]
    found = [r for r in state["resources"] if any(fnmatchcase(r["urn"], pattern) for pattern in patterns)]
    return {(r["type"].rpartition(":")[2], r["urn"].rpartition("::")[2]) for r in found}


def test_only_the_nodes_and_the_image_of_an_offline_host_are_excluded(state: Json) -> None:
    scope = on_hosts(State(state), OFFLINE)
    assert scope.nodes == {"docker-app-2": "pve02", "docker-infra-2": "pve02"}
    node_kinds = ("FirstBoot", "VirtualMachine", "Claim", "FileLegacy", "VmLegacy", "HostState", "Member")
    nodes = {(kind, name) for kind in node_kinds for name in ("docker-app-2", "docker-infra-2")}
    assert excluded(scope, state) == nodes | {("VmLegacy", "docker-infra-2-data"), ("File", "image-pve02")}
    golden.check(str(scope), "pve02", "docker-app-2, docker-infra-2")


def test_a_node_is_excluded_on_request_with_all_its_resources(declared: Callable[..., Settings], state: Json) -> None:
    scope = with_requested(declared(), State(state), on_hosts(State(state), {}), ["docker-infra-2"])
    node_kinds = ("FirstBoot", "VirtualMachine", "Claim", "FileLegacy", "VmLegacy", "HostState", "Member")
    assert excluded(scope, state) == {
        *((kind, "docker-infra-2") for kind in node_kinds),
        ("VmLegacy", "docker-infra-2-data"),
    }
    assert scope
    golden.check(str(scope), "docker-infra-2")
    assert drop_ordering(State(state), scope)
    assert "docker-infra-1" not in str(find(state, VM, "docker-infra-2")["dependencies"])
    both = with_requested(declared(), State(state), on_hosts(State(state), OFFLINE), ["docker-infra-2", "docker-app-1"])
    golden.check(str(both), "pve02", "docker-app-2, docker-infra-2", "docker-app-1")


def test_network_mounts_are_excluded_with_their_node(declared: Callable[..., Settings], state: Json) -> None:
    for name in ("docker-app-1", "docker-app-2"):
        mount = {
            "urn": urn(f"{DYNAMIC}Mount", f"{name}:/mnt/old"),
            "type": f"{DYNAMIC}Mount",
            "inputs": {"node": name},
        }
        state["resources"].append(mount)
    scope = on_hosts(State(state), OFFLINE)
    assert ("Mount", "docker-app-2:/mnt/old") in excluded(scope, state)
    assert "docker-app-1:/mnt/old" not in scope.names
    settings = declared()
    new = schema.NetworkMount(source="nas:/new", path="/mnt/new")
    settings = replace(settings, os=settings.os.model_copy(update={"mounts": [new]}))
    names = with_requested(settings, State(state), scope, ["docker-app-1"]).names
    assert {"docker-app-1:/mnt/old", "docker-app-1:/mnt/new", "docker-app-2:/mnt/new"} <= set(names)


def test_cluster_hooks_are_excluded_with_their_node(declared: Callable[..., Settings], state: Json) -> None:
    kind, name = f"{DYNAMIC}InSwarm", "docker-app-2:cluster"
    state["resources"].append({"urn": urn(kind, name), "type": kind, "inputs": {"node": "docker-app-2"}})
    scope = on_hosts(State(state), OFFLINE)
    assert ("InSwarm", name) in excluded(scope, state)
    settings = declared()
    settings = replace(settings, cluster=settings.cluster.model_copy(update={"hooks": schema.Hooks(afterJoin="true")}))
    assert "docker-app-1:cluster" in with_requested(settings, State(state), scope, ["docker-app-1"]).names


def test_a_docker_stack_with_the_name_of_a_node_is_not_excluded(state: Json) -> None:
    stack = f"{PREFIX.replace('SwarmCluster', 'Workloads')}$swarm:index:Stack::docker-infra-2"
    state["resources"].append({"urn": stack, "type": "swarm:index:Stack"})
    scope = on_hosts(State(state), OFFLINE)
    assert ("Stack", "docker-infra-2") not in excluded(scope, state)
    assert not scope.covers(Resource(state["resources"][-1]))


def test_a_newly_declared_data_disk_is_excluded_with_its_node(declared: Callable[..., Settings], state: Json) -> None:
    settings = declared(docker_app_1={"data": 20})
    assert "docker-app-1-data" in with_requested(settings, State(state), Exclusions(), ["docker-app-1"]).names


@pytest.mark.parametrize("node", ["gone", "docker-new"])
def test_a_node_that_is_not_deployed_cannot_be_excluded(
    declared: Callable[..., Settings], state: Json, node: str
) -> None:
    settings = declared(docker_new={"pool": "infra", "host": "pve02", "id": 4999, "ip": 99})
    with golden.raises(CommandError, node, "docker-infra-2"):
        with_requested(settings, State(state), Exclusions(), [node])


def test_a_node_with_the_same_name_suffix_is_not_excluded(state: Json) -> None:
    state["resources"] += node_resources("my-docker-app-2", "pve01")
    assert not any(name.startswith("my-") for _, name in excluded(on_hosts(State(state), OFFLINE), state))


def test_offline_hosts_without_stack_resources_are_not_reported(state: Json) -> None:
    scope = on_hosts(State(state), {"pve02": "is offline", "pve09": "is offline"})
    assert "pve09" not in str(scope)
    nothing = on_hosts(State(state), {"pve09": "is offline"})
    assert (nothing.nodes, nothing.options, str(nothing)) == ({}, [], "")


def test_an_old_vm_pending_deletion_does_not_exclude_its_node(state: Json) -> None:
    """The VM was replaced on another host and the old VM is not deleted yet. The node is on the new host."""
    old = copy.deepcopy(find(state, VM, "docker-app-3"))
    old.update(delete=True, inputs={"nodeName": "pve02"})
    state["resources"].append(old)
    assert "docker-app-3" not in on_hosts(State(state), OFFLINE).nodes


# -- refusals ----------------------------------------------------------------------------------------------------------


def refusal(settings: Settings, state: Json) -> str:
    with pytest.raises(CommandError) as refused:
        require_excludable(settings, State(state), on_hosts(State(state), OFFLINE))
    return str(refused.value)


def test_changes_on_online_hosts_are_allowed(declared: Callable[..., Settings], state: Json) -> None:
    scope = on_hosts(State(state), OFFLINE)
    new = {"pool": "infra", "host": "pve03", "id": 4205, "ip": 45}
    for change in (
        {},
        {"swarmpit_mgmt": {"labels": {"a": "b"}}},
        {"docker_infra_1": None},
        {"docker_infra_9": new},
        {"docker_infra_1": {"generation": 2}, "docker_infra_2": {"generation": 2}},
    ):
        require_excludable(declared(**change), State(state), scope)


@pytest.mark.parametrize("kind", ["Member", "FirstBoot"])
def test_a_node_that_has_not_joined_cannot_be_excluded(
    declared: Callable[..., Settings], state: Json, kind: str
) -> None:
    """The engine would record dependencies of services on a missing resource, and then always reject that state."""
    state["resources"] = [r for r in state["resources"] if not r["urn"].endswith(f"{kind}::docker-infra-2")]
    message = refusal(declared(), state)
    golden.check(message, "docker-infra-2", "pve02")
    with golden.raises(CommandError, "docker-infra-2"):
        require_excludable(
            declared(), State(state), with_requested(declared(), State(state), Exclusions(), ["docker-infra-2"])
        )


def test_an_excluded_node_cannot_change_its_role(declared: Callable[..., Settings], state: Json) -> None:
    """Another manager would be demoted in exchange for it."""
    changed = declared(docker_infra_2={"role": "manager"}, docker_app_2={"role": "worker"})
    for scope in (
        on_hosts(State(state), OFFLINE),
        with_requested(changed, State(state), Exclusions(), ["docker-infra-2"]),
    ):
        with golden.raises(CommandError, "docker-infra-2", "worker", "manager"):
            require_excludable(changed, State(state), scope)


def test_a_pending_create_on_an_offline_host_is_not_cleared(state: Json) -> None:
    vm = {"urn": urn(VM, "docker-infra-9"), "type": VM, "inputs": {"nodeName": "pve02"}}
    state["pending_operations"] = [{"type": "creating", "resource": vm}]
    require_clearable("prod", State(state), on_hosts(State(state), {"pve03": "is offline"}))
    with golden.raises(CommandError, "docker-infra-9", "pve02"):
        require_clearable("prod", State(state), on_hosts(State(state), OFFLINE))
    state["pending_operations"] = [{"type": "updating", "resource": vm}]
    require_clearable("prod", State(state), on_hosts(State(state), OFFLINE))


# -- order between nodes -----------------------------------------------------------------------------------------------


def test_drop_ordering_removes_dependencies_of_excluded_nodes_on_other_nodes(state: Json) -> None:
    """Otherwise the engine would keep a node that is no longer declared, because an excluded node depends on it."""
    before = copy.deepcopy(state)
    assert "docker-infra-1" in str(find(state, VM, "docker-infra-2")["dependencies"])
    scope = on_hosts(State(state), OFFLINE)

    assert drop_ordering(State(state), scope)

    for resource in state["resources"]:
        original = next(r for r in before["resources"] if r["urn"] == resource["urn"])
        if not scope.covers(Resource(resource)):
            assert resource == original
            continue
        names = {each.rpartition("::")[2] for each in references(resource)}
        assert names <= {"docker-app-2", "docker-infra-2", "docker-infra-2-data", "image-pve02"}
        assert (resource.get("inputs"), resource.get("outputs")) == (original.get("inputs"), original.get("outputs"))
    assert find(state, VM, "docker-infra-2")["propertyDependencies"]["disks"] == [
        find(state, IMAGE, "image-pve02")["urn"],
        find(state, VM, "docker-infra-2-data")["urn"],
    ]
    assert dangling(state) == set()
    assert not drop_ordering(State(state), scope), "once is enough"


def test_drop_ordering_removes_dependencies_between_excluded_nodes(state: Json) -> None:
    """Their order also changes: nodes that were last recorded as unhealthy come first."""
    state["resources"] += node_resources("docker-infra-9", "pve02", after="docker-infra-2")
    drop_ordering(State(state), on_hosts(State(state), OFFLINE))
    assert "docker-infra-2" not in str(find(state, VM, "docker-infra-9")["dependencies"])


# -- migrated VMs ------------------------------------------------------------------------------------------------------


def guests(settings: Settings, **elsewhere: str) -> Callable[[], list[Guest]]:
    """The stack's VMs as Proxmox VE lists them, some on other hosts than declared."""
    return lambda: [
        Guest(node.vm_id, name, elsewhere.get(name.replace("-", "_"), node.host), "qemu", "running", (settings.marker,))
        for name, node in settings.nodes.items()
    ]


@pytest.mark.parametrize("refreshed", [False, True])
@pytest.mark.parametrize("offline", [None, "pve02", "pve07"])
def test_a_migrated_node_is_excluded_only_while_its_old_or_new_host_is_offline(
    declared, state, monkeypatch, offline, refreshed
):
    client = SimpleNamespace(guests=guests(declared(), docker_infra_2="pve07"))
    monkeypatch.setattr(machines, "open_client", lambda *_, **__: client)
    monkeypatch.setattr(
        machines, "unavailable_hosts", lambda _, hosts: {offline: "is offline"} if offline in hosts else {}
    )
    if refreshed:
        find(state, VM, "docker-infra-2")["inputs"]["nodeName"] = "pve07"
    scope = exclusions.find(declared(), State(state))
    assert scope.nodes.get("docker-infra-2") == offline
    assert ("docker-infra-2-data" in scope.names) == (offline is not None)


def test_a_node_with_a_changed_host_setting_is_not_excluded(
    declared: Callable[..., Settings], state: Json, monkeypatch: pytest.MonkeyPatch
) -> None:
    client = SimpleNamespace(guests=guests(declared()))
    monkeypatch.setattr(machines, "open_client", lambda *_, **__: client)
    monkeypatch.setattr(machines, "unavailable_hosts", lambda *_: {})
    assert not exclusions.find(declared(docker_infra_2={"host": "pve03"}), State(state))


# -- queried hosts -----------------------------------------------------------------------------------------------------


def test_declared_and_recorded_hosts_are_queried(
    declared: Callable[..., Settings], state: Json, monkeypatch: pytest.MonkeyPatch
) -> None:
    asked: list[set[str]] = []

    def answer(_: object, hosts: set[str]) -> dict[str, str]:
        asked.append(set(hosts))
        return OFFLINE

    monkeypatch.setattr(machines, "open_client", lambda *_, **__: SimpleNamespace(guests=tuple))
    monkeypatch.setattr(machines, "unavailable_hosts", answer)
    state["resources"] += node_resources("gone", "pve07")
    assert exclusions.find(declared(), State(state)).hosts == OFFLINE
    exclusions.find(declared(), State({"resources": []}), declared=False)
    assert asked == [{"pve01", "pve02", "pve03", "pve07"}]


def test_proxmox_is_not_queried_for_an_empty_state(
    declared: Callable[..., Settings], monkeypatch: pytest.MonkeyPatch
) -> None:
    def client(*_: Any, **__: Any) -> None:
        raise AssertionError("not needed")

    monkeypatch.setattr(machines, "open_client", client)
    assert exclusions.find(declared(), State(), declared=False) == Exclusions()
