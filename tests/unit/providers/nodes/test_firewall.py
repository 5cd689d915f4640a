"""A node's firewall while nodes come and go."""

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
    """Who was told what; those in ``off`` do not answer."""

    def __init__(self) -> None:
        self.did: list[tuple[Any, ...]] = []
        self.off: set[str] = set()
        self.found = True

    def connect(self, target: Any, _: float) -> Any:
        if target.node in self.off:
            raise Unreachable("connecting by SSH", target=target.node, cause="no route to host")
        self.asked = target.node
        return self

    def __enter__(self) -> str:
        return self.asked

    def __exit__(self, *_: object) -> None:
        return None

    def apply(self, node: str, _: object, *, guests: list[str]) -> None:
        self.did.append((node, "put", *guests))

    def admit(self, node: str, guests: list[str]) -> None:
        self.did.append((node, "admit", *guests))

    def remove(self, node: str) -> None:
        self.did.append((node, "remove"))

    def check(self, *_: object) -> list[str]:
        return [] if self.found else ["rules"]


@pytest.fixture
def nodes(monkeypatch: pytest.MonkeyPatch) -> Nodes:
    there = Nodes()
    monkeypatch.setattr(connection, "connect", there.connect)
    monkeypatch.setattr(features, "firewall", there, raising=False)
    return there


def test_a_new_node_is_let_in_by_managers_whose_turn_is_yet_to_come(nodes: Nodes) -> None:
    PROVIDER.create(PROPS)
    assert nodes.did == [("app-2", "put"), ("app-1", "admit", "10.0.4.2", "10.0.12.2")]


def test_one_manager_that_is_off_keeps_nobody_out(nodes: Nodes, capsys: pytest.CaptureFixture[str]) -> None:
    nodes.off = {"app-1"}
    PROVIDER.create(PROPS)
    golden.check(capsys.readouterr().err, "app-1")


def test_a_node_that_leaves_is_let_in_until_it_has_left(nodes: Nodes) -> None:
    PROVIDER.update("app-2", PROPS, {**PROPS, "nodes": {"app-2": NODES["app-2"]}})
    assert nodes.did == [("app-2", "put", "10.0.4.1")]


def test_a_change_by_hand_is_seen_and_an_absent_node_is_no_change(nodes: Nodes) -> None:
    nodes.found = False
    outs = PROVIDER.read("app-2", PROPS).outs or {}
    assert outs["in_force"] is False and PROVIDER.diff("app-2", outs, PROPS).changes
    nodes.off = {"app-2"}
    outs = PROVIDER.read("app-2", PROPS).outs or {}
    assert not PROVIDER.diff("app-2", outs, PROPS).changes
    assert not PROVIDER.diff("app-2", PROPS, {**PROPS, "managers": []}).changes


def test_one_that_cannot_be_removed_now_says_how_later(nodes: Nodes, capsys: pytest.CaptureFixture[str]) -> None:
    PROVIDER.delete("app-2", PROPS)
    assert nodes.did == [("app-2", "remove")]
    nodes.off = {"app-2"}
    PROVIDER.delete("app-2", PROPS)
    golden.check(capsys.readouterr().err, "no route to host", "/etc/proxmox-swarm-firewall")


def test_a_preview_says_what_will_be_open(capsys: pytest.CaptureFixture[str]) -> None:
    def said() -> str:
        return capsys.readouterr().err

    PROVIDER.check({}, PROPS)
    golden.check(said(), "app-2", "80/tcp")
    PROVIDER.check(PROPS, PROPS)
    PROVIDER.diff("app-2", PROPS, {**PROPS, "nodes": {}})
    assert said() == ""
    PROVIDER.diff("app-2", {**PROPS, "in_force": False}, {**PROPS, "open": {"443/tcp": ["10.0.0.0/8", "::/0"]}})
    golden.check(said().splitlines(), "app-2", "443/tcp", "10.0.0.0/8, ::/0")
