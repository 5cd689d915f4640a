"""Stacks that share a Compose file, or use each other's networks, secrets and configs as external objects."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pulumi
import pytest

from tests import golden
from tests.unit.components.graph import Graph, run_main, stack_config

SHOP = """
services:
  web:
    image: nginx:1.29
    networks: [default, front]
    volumes: ["data:/data"]
    secrets: [key]
    configs: [{source: motd, target: /etc/motd}]
networks: {front: {name: front, attachable: true}}
volumes: {data: {}}
secrets: {key: {file: key, name: key}}
configs: {motd: {file: "${MOTD:-key}", name: motd}}
"""
ADMIN = """
services:
  tool:
    image: nginx:1.29
    networks: [shop_default]
    secrets: [key]
    configs: [{source: motd, target: /etc/motd}]
networks: {shop_default: {external: true}}
secrets: {key: {external: true}}
configs: {motd: {external: true}}
"""


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    path = tmp_path_factory.mktemp("stacks")
    texts = {"shop.yaml": SHOP, "admin.yaml": ADMIN, "key": "a", "other": "b"}
    for name, text in {**texts, "closed.yaml": SHOP.replace("attachable", "internal")}.items():
        (path / name).write_text(text)
    return path


def graph_of(folder: Path, **stacks: dict[str, Any]) -> Graph:
    declared = {name: {**stack, "file": str(folder / stack["file"])} for name, stack in stacks.items()}
    config = stack_config() | {"swarm:stacks": json.dumps(declared), "swarm:overlays": "{}", "swarm:secrets": "{}"}
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("proxmox_swarm.proxmox.endpoint.first_answering", lambda endpoints: endpoints[0])
        return run_main(config)


@pytest.fixture(scope="module")
def graph(folder: Path) -> Graph:
    """Stack shop waits for stack admin, which in turn waits for the network of shop."""
    return graph_of(
        folder,
        admin={"file": "admin.yaml"},
        shop={"file": "shop.yaml", "after": ["admin"]},
        preview={"file": "shop.yaml", "after": ["shop"], "env": {"MOTD": "other"}},
    )


def test_a_service_uses_and_waits_for_the_network_secret_and_config_of_another_stack(graph: Graph) -> None:
    tool = graph["Service admin_tool"]
    assert tool.inputs["network_ids"] == ["network id of shop_default"]
    assert {"Network shop_default", "Secret key", "Config motd"} <= graph.direct("Service admin_tool")
    assert tool.inputs["secrets"] == graph["Service shop_web"].inputs["secrets"]
    assert tool.inputs["configs"] == graph["Service shop_web"].inputs["configs"]
    assert "Service admin_tool" in graph.direct("Service shop_web")
    assert not graph.of("External"), "all of it is declared"


def test_one_compose_file_can_be_deployed_as_two_stacks(graph: Graph) -> None:
    one, two = (graph[f"Service {name}_web"].inputs for name in ("shop", "preview"))
    assert (one["mounts"]["/data"]["source"], two["mounts"]["/data"]["source"]) == ("shop_data", "preview_data")
    assert set(one["networks"]) - set(two["networks"]) == {"shop_default"}
    assert [r.name for r in graph.of("Network")].count("front") == 1
    assert set(one["network_ids"]) & set(two["network_ids"]) == {"network id of front"}
    # Each stack has its own content. The first keeps the resource names that existing states have.
    assert {r.name for r in graph.of("Config")} == {"motd", "preview.motd"}
    assert {r.name for r in graph.of("Secret")} == {"key", "preview.key"}
    assert one["configs"]["/etc/motd"]["config_name"] != two["configs"]["/etc/motd"]["config_name"]


def test_a_network_that_two_stacks_declare_differently_is_refused(folder: Path) -> None:
    with golden.raises(pulumi.RunError, "two", "front", "one", "attachable"):
        graph_of(folder, one={"file": "shop.yaml"}, two={"file": "closed.yaml"})


def test_the_network_of_a_stack_that_is_down_is_looked_up_as_external(
    folder: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PROXMOX_SWARM_STACKS", "admin")
    graph = graph_of(folder, admin={"file": "admin.yaml"}, shop={"file": "shop.yaml"})
    assert graph["External admin"].inputs["used"]["networks"] == {"shop_default": ["admin_tool"]}
