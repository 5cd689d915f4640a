"""A node's firewall while nodes join and leave."""

from __future__ import annotations

from typing import Any

import pytest

from proxmox_swarm.common.errors import Unreachable
from proxmox_swarm.host import features
from proxmox_swarm.host.ssh import connection
from proxmox_swarm.providers.nodes import firewall
from tests import golden
from tests.unit.providers.props import MANAGERS, manager

PROVIDER = firewall.FirewallProvider()
NODES = {"app-1": ["10.0.4.1"], "app-2": ["10.0.4.2", "10.0.12.2"]}
PROPS: dict[str, Any] = {
    **manager(2), "machine": "4101", "open": {"80/tcp": ["0.0.0.0/0"]}, "nodes": NODES, "data_path_port": 4789.0,
    "shared_address": False, "managers": MANAGERS[:1], "in_force": True,
}  # fmt: skip


class Nodes:
    """Records the firewall calls for each node. The nodes in ``offline`` are unreachable."""

    def __init__(self) -> None:
        self.calls: list[tuple[Any, ...]] = []
        self.offline: set[str] = set()
        self.is_applied = True

    def connect(self, target: Any, _: float) -> Any:
        if target.node in self.offline:
            raise Unreachable("connecting by SSH", target=target.node, cause="no route to host")
        self.connected = target.node
        return self

    def __enter__(self) -> str:
        return self.connected

    def __exit__(self, *_: object) -> None:
        return None

    def apply(self, node: str, _: object, *, guests: list[str]) -> None:
        self.calls.append((node, "put", *guests))

    def admit(self, node: str, guests: list[str]) -> None:
        self.calls.append((node, "admit", *guests))

    def remove(self, node: str) -> None:
        self.calls.append((node, "remove"))

    def check(self, *_: object) -> list[str]:
        return [] if self.is_applied else ["rules"]


@pytest.fixture
def nodes(monkeypatch: pytest.MonkeyPatch) -> Nodes:
    fake = Nodes()
    monkeypatch.setattr(connection, "connect", fake.connect)
    monkeypatch.setattr(features, "firewall", fake, raising=False)
    return fake


def test_managers_admit_a_new_node_before_their_own_rules_are_updated(nodes: Nodes) -> None:
    PROVIDER.create(PROPS)
    assert nodes.calls == [("app-2", "put"), ("app-1", "admit", "10.0.4.2", "10.0.12.2")]


def test_an_offline_manager_does_not_block_a_new_node(nodes: Nodes, capsys: pytest.CaptureFixture[str]) -> None:
    nodes.offline = {"app-1"}
    PROVIDER.create(PROPS)
    golden.check(capsys.readouterr().err, "app-1")


def test_a_leaving_node_is_admitted_as_a_guest(nodes: Nodes) -> None:
    PROVIDER.update("app-2", PROPS, {**PROPS, "nodes": {"app-2": NODES["app-2"]}})
    assert nodes.calls == [("app-2", "put", "10.0.4.1")]


def test_a_manual_change_is_drift_and_an_offline_node_is_not(nodes: Nodes) -> None:
    nodes.is_applied = False
    outs = PROVIDER.read("app-2", PROPS).outs or {}
    assert outs["in_force"] is False and PROVIDER.diff("app-2", outs, PROPS).changes
    nodes.offline = {"app-2"}
    outs = PROVIDER.read("app-2", PROPS).outs or {}
    assert not PROVIDER.diff("app-2", outs, PROPS).changes
    assert not PROVIDER.diff("app-2", PROPS, {**PROPS, "managers": []}).changes


def test_delete_on_an_offline_node_explains_the_manual_removal(
    nodes: Nodes, capsys: pytest.CaptureFixture[str]
) -> None:
    PROVIDER.delete("app-2", PROPS)
    assert nodes.calls == [("app-2", "remove")]
    nodes.offline = {"app-2"}
    PROVIDER.delete("app-2", PROPS)
    golden.check(capsys.readouterr().err, "no route to host", "/etc/proxmox-swarm-firewall")


def test_a_preview_lists_the_open_ports(capsys: pytest.CaptureFixture[str]) -> None:
    def stderr() -> str:
        return capsys.readouterr().err

    PROVIDER.check({}, PROPS)
    golden.check(stderr(), "app-2", "80/tcp")
    PROVIDER.check(PROPS, PROPS)
    PROVIDER.diff("app-2", PROPS, {**PROPS, "nodes": {}})
    assert stderr() == ""
    PROVIDER.diff("app-2", {**PROPS, "in_force": False}, {**PROPS, "open": {"443/tcp": ["10.0.0.0/8", "::/0"]}})
    golden.check(stderr().splitlines(), "app-2", "443/tcp", "10.0.0.0/8, ::/0")
