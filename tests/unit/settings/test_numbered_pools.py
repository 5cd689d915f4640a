"""Numbered nodes generated from a pool's count, and sizes with a unit."""

from __future__ import annotations

from typing import Any

import pytest

from proxmox_swarm.settings import Settings, SettingsError, resolve
from tests import golden
from tests.unit.settings.test_resolve import MINIMAL

HOSTS = {name: {"datastore": "tank"} for name in ("pve01", "pve02", "pve03")}
HOST_NAMES = list(HOSTS)
MANAGERS = {"role": "manager", "count": 3, "id": 4100, "ip": 30, "hosts": HOST_NAMES}
WORKERS = {"count": 4, "memory": "8G", "id": 4200, "ip": 40, "hosts": HOST_NAMES}


def resolved(pools: dict[str, Any], nodes: dict[str, Any] | None = None) -> Settings:
    config = {**MINIMAL, "proxmox": {**MINIMAL["proxmox"], "hosts": HOSTS}, "pools": pools, "nodes": nodes}
    return resolve({key: value for key, value in config.items() if value is not None}, project="swarm", stack="home")


def placements(settings: Settings) -> dict[str, tuple[str, int, str]]:
    return {node.name: (node.host, node.vm_id, node.address) for node in settings.nodes.values()}


def test_pools_generate_numbered_nodes_across_hosts() -> None:
    settings = resolved({"manager": MANAGERS, "worker": WORKERS})
    assert placements(settings) == {
        "manager-1": ("pve01", 4100, "192.168.1.30"),
        "manager-2": ("pve02", 4101, "192.168.1.31"),
        "manager-3": ("pve03", 4102, "192.168.1.32"),
        "worker-1": ("pve01", 4200, "192.168.1.40"),
        "worker-2": ("pve02", 4201, "192.168.1.41"),
        "worker-3": ("pve03", 4202, "192.168.1.42"),
        "worker-4": ("pve01", 4203, "192.168.1.43"),
    }
    assert [node.name for node in settings.managers] == ["manager-1", "manager-2", "manager-3"]
    assert settings.nodes["worker-4"].memory == 8


def test_removing_a_numbered_node_does_not_move_the_others() -> None:
    before = placements(resolved({"manager": MANAGERS, "worker": WORKERS}))
    assert placements(resolved({"manager": MANAGERS, "worker": {**WORKERS, "without": [2]}})) == {
        name: place for name, place in before.items() if name != "worker-2"
    }
    assert placements(resolved({"manager": MANAGERS, "worker": {**WORKERS, "count": 3}})) == {
        name: place for name, place in before.items() if name != "worker-4"
    }


def test_node_settings_override_generated_values() -> None:
    overrides = {"worker-2": {"memory": 16, "host": "pve03"}, "old": {"host": "pve01", "id": 900, "ip": 9}}
    settings = resolved({"manager": MANAGERS, "worker": WORKERS}, overrides)
    assert (settings.nodes["worker-2"].memory, settings.nodes["worker-2"].host) == (16, "pve03")
    assert (settings.nodes["worker-2"].vm_id, settings.nodes["worker-2"].pool) == (4201, "worker")
    assert settings.nodes["old"].vm_id == 900


def test_a_pool_may_omit_hosts_if_there_is_only_one() -> None:
    pool = {"role": "manager", "count": 1, "id": 100, "ip": 10}
    settings = resolve({**MINIMAL, "pools": {"app": pool}, "nodes": {}}, project="swarm", stack="home")
    assert placements(settings) == {"app-1": ("pve", 100, "192.168.1.10")}


@pytest.mark.parametrize(
    ("pools", "names"),
    [
        ({"worker": {"count": 2}}, ["pools.worker.id", "pools.worker.ip", "pools.worker.hosts", "pve01, pve02"]),
        ({"default": {"count": 2}}, ["pools.default.count"]),
        ({"worker": {**WORKERS, "hosts": ["pve09"]}}, ["nodes.worker-1.host"]),
        ({"worker": {**WORKERS, "ip": 254}}, ["nodes.worker-3.ip"]),
        ({"worker": WORKERS, "other": {**WORKERS, "ip": 60}}, []),
        ({"worker": {**WORKERS, "memory": "8T"}}, ["pools.worker.memory", "512M, 8G"]),
    ],
)
def test_an_invalid_pool_is_refused_with_its_key(pools: dict[str, Any], names: list[str]) -> None:
    with pytest.raises(SettingsError) as caught:
        resolved({"manager": MANAGERS, **pools})
    golden.check(caught.value, *names)


@pytest.mark.parametrize(
    ("written", "gib"), [("512M", 0.5), ("8G", 8), ("8GiB", 8), ("1.5 GB", 1.5), ("2048MB", 2), (4, 4)]
)
def test_sizes_with_a_unit_are_converted_to_gib(written: Any, gib: float) -> None:
    node = {**MINIMAL["nodes"]["one"], "memory": written, "boot": "50G"}
    settings = resolve({**MINIMAL, "nodes": {"one": node}}, project="swarm", stack="home")
    assert (settings.nodes["one"].memory, settings.nodes["one"].boot) == (gib, 50)
