"""The two shapes of the dependency graph: bring-up and rolling update."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import combinations, pairwise
from typing import Any

import pytest

from proxmox_swarm.settings import Settings
from tests.unit.components.graph import UNKNOWN, Graph, bring_up, build, prod, rolling

MANAGERS = ["docker-app-1", "docker-app-2", "docker-app-3"]
WORKERS = ["docker-infra-1", "docker-infra-2", "docker-infra-3", "swarmpit-mgmt"]


def parallel(count: int, more: int = 0) -> Settings:
    """Return the production settings with ``proxmox.parallel`` set and ``more`` extra workers on the first host."""

    def limited(proxmox: Any) -> Any:
        return {**proxmox, "parallel": count}

    def grown(nodes: Any) -> Any:
        added = {f"extra-{i}": {"pool": "mgmt", "host": "pve01", "id": 4310 + i, "ip": 60 + i} for i in range(more)}
        return {**nodes, **added}

    return prod(proxmox=limited, nodes=grown)


def max_concurrent(graph: Graph, vms: Sequence[str]) -> int:
    """Return how many of these VMs can be created concurrently: the largest subset without dependencies."""
    dependencies = {vm: graph.transitive(vm) for vm in vms}
    widest = 1
    while widest < len(vms) and any(
        all(a not in dependencies[b] and b not in dependencies[a] for a, b in combinations(subset, 2))
        for subset in combinations(vms, widest + 1)
    ):
        widest += 1
    return widest


def vms_by_host(graph: Graph) -> dict[str, list[str]]:
    found: dict[str, list[str]] = {}
    for vm in graph.of("VmLegacy"):
        found.setdefault(vm.inputs["nodeName"], []).append(str(vm))
    return found


@pytest.mark.parametrize("count", [1, 2, 3])
def test_concurrent_vm_creation_respects_the_parallel_limit_per_host(count: int) -> None:
    graph = build(parallel(count, more=3), established=False)
    hosts = vms_by_host(graph)
    assert {host: len(vms) for host, vms in hosts.items()} == {"pve01": 7, "pve02": 3, "pve03": 3}
    assert max_concurrent(graph, hosts["pve01"]) == count
    assert all(max_concurrent(graph, vms) <= count for vms in hosts.values())


def test_hosts_do_not_wait_for_each_other() -> None:
    graph = bring_up()
    for host, vms in vms_by_host(graph).items():
        for vm in vms:
            waited_for = {key for key in graph.transitive(vm) if key.startswith("VmLegacy")}
            assert waited_for <= set(vms), f"{vm} on {host}"


def test_managers_join_one_after_the_other() -> None:
    graph = bring_up()
    for node, before in zip(MANAGERS, [set(), {"docker-app-1"}, {"docker-app-2"}], strict=True):
        assert {key for key in graph.direct(f"Member {node}") if key.startswith("Member")} == {
            f"Member {n}" for n in before
        }


def test_workers_join_in_parallel_after_the_last_manager() -> None:
    graph = bring_up()
    for node in WORKERS:
        assert {key for key in graph.direct(f"Member {node}") if key.startswith("Member")} == {"Member docker-app-3"}


def test_swarm_init_waits_for_all_managers_and_no_worker() -> None:
    graph = bring_up()
    dependencies = graph.transitive("Cluster managers")
    assert {f"HostState {node}" for node in MANAGERS} <= dependencies
    assert {f"VmLegacy {node}" for node in MANAGERS} <= dependencies
    assert not {key for key in dependencies if key.split()[1] in WORKERS}


@pytest.mark.parametrize("graph", [bring_up, rolling])
def test_a_vm_is_claimed_created_configured_and_then_joined(graph: Any) -> None:
    built = graph()
    for node in [*MANAGERS, *WORKERS]:
        assert f"Claim {node}" in built.direct(f"VmLegacy {node}")
        assert f"Claim {node}" in built.direct(f"FileLegacy {node}")
        assert f"VmLegacy {node}" in built.direct(f"HostState {node}")
        assert {f"HostState {node}", f"VmLegacy {node}", "Cluster managers"} <= built.direct(f"Member {node}")
        assert not built.transitive(f"Claim {node}")
        assert not built.transitive(f"FirstBoot {node}")


@pytest.mark.parametrize("graph", [bring_up, rolling])
def test_resources_that_need_a_quorum_wait_until_managers_are_unlocked(graph: Any) -> None:
    """HostState is exempt in bring-up, because the swarm is initialized on configured nodes."""
    built = graph()
    assert "Cluster managers" in built.direct("Autolock managers")
    after = ["ClusterSettings managers", "TokenRotation worker-token", "TokenRotation manager-token", "CaRotation ca"]
    after += [f"Member {node}" for node in [*MANAGERS, *WORKERS]]
    after += [f"HostState {node}" for node in [*MANAGERS, *WORKERS]] if graph is rolling else []
    for key in after:
        assert "Autolock managers" in built.transitive(key), key


@pytest.mark.parametrize("graph", [bring_up, rolling])
def test_the_first_manager_vm_does_not_wait_for_autolock(graph: Any) -> None:
    assert "Autolock managers" not in graph().transitive("VmLegacy docker-app-1")


@pytest.mark.parametrize("graph", [bring_up, rolling])
def test_ca_rotation_waits_for_all_members_and_token_rotation_for_none(graph: Any) -> None:
    built = graph()
    assert {f"Member {node}" for node in [*MANAGERS, *WORKERS]} <= built.direct("CaRotation ca")
    for role in ("worker", "manager"):
        assert not graph_kinds(built.transitive(f"TokenRotation {role}-token")) & {"Member"}


def test_nothing_is_rotated_or_locked_unless_it_is_declared() -> None:
    graph = bring_up()
    assert {r.inputs["generation"] for kind in ("TokenRotation", "CaRotation", "Autolock") for r in graph.of(kind)} == {
        1
    }
    assert graph["Autolock managers"].inputs["enabled"] is False

    def cluster(declared: Any) -> Any:
        return {**declared, "autolock": True, "rotate": {"worker": 2, "manager": 3, "ca": 4, "unlockKey": 5}}

    rotated = build(prod(cluster=cluster), established=True)
    assert rotated["TokenRotation worker-token"].inputs["generation"] == 2
    assert rotated["TokenRotation manager-token"].inputs["generation"] == 3
    assert rotated["CaRotation ca"].inputs["generation"] == 4
    assert (rotated["Autolock managers"].inputs["generation"], rotated["Autolock managers"].inputs["enabled"]) == (
        5,
        True,
    )


@pytest.mark.parametrize("graph", [bring_up, rolling])
def test_every_member_waits_for_the_guard_in_cluster_settings(graph: Any) -> None:
    built = graph()
    for node in [*MANAGERS, *WORKERS]:
        assert "ClusterSettings managers" in built.direct(f"Member {node}")
        assert built is bring_up() or "ClusterSettings managers" in built.direct(f"HostState {node}")
    assert not {key for key in built.transitive("ClusterSettings managers") if key.startswith("Member")}


@pytest.mark.parametrize("graph", [bring_up, rolling])
def test_a_data_disk_holder_is_claimed_and_created_before_the_vm(graph: Any) -> None:
    built = graph()
    for node in WORKERS[:3]:
        assert f"Claim {node}" in built.direct(f"VmLegacy {node}-data")
        assert f"VmLegacy {node}-data" in built.direct(f"VmLegacy {node}")


def test_a_rolling_update_changes_a_vm_only_after_the_previous_node_has_rejoined() -> None:
    graph = rolling()
    for before, node in pairwise([*MANAGERS, *WORKERS]):
        for kind in ("VmLegacy", "HostState", "Member"):
            assert f"Member {before}" in graph.direct(f"{kind} {node}")
    assert max_concurrent(graph, [f"VmLegacy {node}" for node in [*MANAGERS, *WORKERS]]) == 1


@pytest.mark.parametrize(("unavailable", "lanes"), [(1, 1), (2, 2), (3, 3), (4, 4)])
def test_workers_are_updated_in_lanes_after_all_managers(unavailable: int, lanes: int) -> None:
    graph = build(with_max_unavailable(unavailable), established=True)
    assert max_concurrent(graph, [f"VmLegacy {node}" for node in [*MANAGERS, *WORKERS]]) == lanes
    assert max_concurrent(graph, [f"VmLegacy {node}" for node in MANAGERS]) == 1
    for node in WORKERS:
        for kind in ("VmLegacy", "HostState", "Member"):
            assert {f"Member {name}" for name in MANAGERS} <= graph.transitive(f"{kind} {node}")
    for before, node in pairwise(MANAGERS):
        assert f"Member {before}" in graph.direct(f"VmLegacy {node}")


@pytest.mark.parametrize("count", [1, 2])
def test_lanes_respect_the_parallel_limit_per_host(count: int) -> None:
    def limited(proxmox: Any) -> Any:
        return {**proxmox, "parallel": count}

    graph = build(prod(proxmox=limited, rolling=lambda _: {"maxUnavailable": 4}), established=True)
    workers = {host: [vm for vm in vms if vm.split()[1] in WORKERS] for host, vms in vms_by_host(graph).items()}
    assert {host: max_concurrent(graph, vms) for host, vms in workers.items()} == {
        "pve01": count,
        "pve02": 1,
        "pve03": 1,
    }


def test_new_workers_are_created_in_parallel_after_the_managers() -> None:
    settings = parallel(2, more=3)
    graph = build(settings, established=True, there={*MANAGERS, *WORKERS})
    added = ["VmLegacy extra-0", "VmLegacy extra-1", "VmLegacy extra-2"]
    assert max_concurrent(graph, added) == 2
    assert max_concurrent(graph, [vm for vm in vms_by_host(graph)["pve01"] if vm.split()[1] not in MANAGERS]) == 2
    for vm in added:
        assert {f"Member {name}" for name in MANAGERS} <= graph.transitive(vm)
    for node in WORKERS:
        assert not {key for key in graph.transitive(f"Member {node}") if "extra" in key}, (
            "repairs do not wait for new nodes"
        )


def with_max_unavailable(unavailable: int) -> Settings:
    return prod(rolling=lambda _: {"maxUnavailable": unavailable})


def test_a_holder_vm_waits_for_the_previous_node() -> None:
    graph = rolling()
    assert "Member docker-app-3" in graph.direct("VmLegacy docker-infra-1-data")


def test_in_a_rolling_update_the_cluster_depends_on_no_vm() -> None:
    assert graph_kinds(rolling().transitive("Cluster managers")) == {"FirstBoot"}


def graph_kinds(keys: set[str]) -> set[str]:
    return {key.split()[0] for key in keys}


def order(graph: Graph) -> list[str]:
    """Return the nodes, sorted by the number of dependencies of their VMs."""
    return sorted([*MANAGERS, *WORKERS], key=lambda node: len(graph.transitive(f"VmLegacy {node}")))


@pytest.mark.parametrize(
    ("first", "expected"),
    [
        ([], [*MANAGERS, *WORKERS]),
        (["docker-app-3"], ["docker-app-3", "docker-app-1", "docker-app-2", *WORKERS]),
        (["swarmpit-mgmt", "docker-app-2"], ["docker-app-2", "docker-app-1", "docker-app-3", WORKERS[3], *WORKERS[:3]]),
        (["a-node-that-is-gone"], [*MANAGERS, *WORKERS]),
    ],
)
def test_unhealthy_nodes_are_updated_first(first: list[str], expected: list[str]) -> None:
    graph = build(prod(), established=True, first=first)
    assert order(graph) == expected
    for before, node in pairwise(expected):
        assert f"Member {before}" in graph.direct(f"VmLegacy {node}")


def test_the_first_option_has_no_effect_in_bring_up() -> None:
    graph = build(prod(), established=False, first=["docker-app-3"])
    assert {key: graph.direct(key) for key in graph.resources} == {
        key: bring_up().direct(key) for key in graph.resources
    }


def test_switching_from_bring_up_to_rolling_order_changes_no_resource() -> None:
    before, after = bring_up(), rolling()
    assert before.urns() == after.urns()
    assert {key: resource.inputs for key, resource in before.resources.items()} == {
        key: resource.inputs for key, resource in after.resources.items()
    }


def test_ids_are_unknown_in_the_preview_of_a_new_cluster() -> None:
    graph = build(prod(), established=False, preview=True)
    member = graph["Member docker-app-1"].inputs
    assert (member["machine"], member["cluster_id"], member["host_key"]) == (UNKNOWN, UNKNOWN, UNKNOWN)
    assert member["address"] == "192.168.4.30"
    assert graph.urns() == bring_up().urns()
