"""The graph of a swarm with one manager."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from proxmox_swarm.settings import Settings
from proxmox_swarm.swarm.membership.engine_upgrade import Upgrade
from tests.unit.components.graph import Graph, build, prod

MANAGER, WORKER = "docker-app-1", "docker-infra-1"


def single_manager(manager: dict[str, Any] | None = None, **changes: Callable[[Any], Any]) -> Settings:
    def nodes(found: Any) -> Any:
        return {MANAGER: {**found[MANAGER], "data": 5, **(manager or {})}, WORKER: found[WORKER]}

    return prod(nodes=nodes, **changes)


def assert_in_order(graph: Graph, *keys: str) -> None:
    for index in range(1, len(keys)):
        assert keys[index - 1] in graph.transitive(keys[index]), keys[index - 1 : index + 1]


@pytest.mark.parametrize("established", [False, True])
def test_the_state_is_saved_before_the_vm_and_restored_before_anything_needs_a_manager(established: bool) -> None:
    graph = build(single_manager(os=lambda os: {**os, "firewall": {}}), established=established)
    own = [
        f"{kind} {MANAGER}"
        for kind in ("SavedState", "FileLegacy", "VmLegacy", "HostState", "Firewall", "RestoredState")
    ]
    assert_in_order(graph, *own, "Cluster managers", "Autolock managers", f"Member {MANAGER}", f"Member {WORKER}")
    assert list(graph[own[0]].request.additionalSecretOutputs) == ["copy"]


def test_an_engine_upgrade_updates_the_only_manager_last() -> None:
    graph = build(single_manager(), established=True, engines=Upgrade({MANAGER: "28.0.0"}, (MANAGER,), ()))
    assert_in_order(graph, f"Member {WORKER}", f"HostState {MANAGER}", f"RestoredState {MANAGER}", f"Member {MANAGER}")
    assert_in_order(graph, f"SavedState {MANAGER}", f"VmLegacy {MANAGER}")


@pytest.mark.parametrize(
    "changed",
    [
        lambda: single_manager({"generation": 2}),
        lambda: single_manager({"ip": 35}),
        lambda: single_manager({"id": 4150}),
        lambda: single_manager({"host": "pve03"}),
        lambda: single_manager({"data": 0}),
        lambda: single_manager(proxmox=lambda found: {**found, "image": {**found["image"], "sha512": "b" * 128}}),
        lambda: single_manager(proxmox=lambda found: {**found, "macSeed": "other"}),
    ],
)
def test_every_vm_replacement_saves_the_swarm_state(changed: Callable[[], Settings]) -> None:
    assert save_trigger(changed()) != save_trigger(single_manager())


def test_an_in_place_change_does_not_save_the_swarm_state() -> None:
    assert save_trigger(single_manager({"memory": 16, "cpu": 8, "data": 9, "labels": {"a": "b"}})) == save_trigger(
        single_manager()
    )


def save_trigger(settings: Settings) -> Any:
    return build(settings, established=True)[f"SavedState {MANAGER}"].inputs["rebuilt_for"]
