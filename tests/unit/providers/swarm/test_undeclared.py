from __future__ import annotations

from typing import Any

import pytest

from proxmox_swarm.providers.swarm.undeclared import Inputs, UndeclaredProvider
from proxmox_swarm.swarm.membership import undeclared
from tests import golden
from tests.unit.providers.props import DEADLINES, MANAGERS

PROVIDER = UndeclaredProvider()
UNDECLARED_NODE = {"id": "n9", "hostname": "stranger", "address": "10.0.4.9", "role": "manager"}


def inputs(**changes: Any) -> dict[str, Any]:
    return {
        "managers": MANAGERS,
        "cluster_id": "c1",
        "addresses": ["10.0.4.1"],
        "members": ["n1"],
        "policy": "report",
        "deadlines": DEADLINES,
        "removing": [],
        **changes,
    }


class Domain:
    def __init__(self) -> None:
        self.nodes: list[dict[str, str]] | None = [UNDECLARED_NODE]
        self.removed: list[str] = []
        self.addresses: list[str] = []

    def find(self, handle: Any, addresses: Any, members: Any) -> list[dict[str, str]] | None:
        assert (handle.id, members) == ("c1", ["n1"])
        self.addresses = addresses
        return self.nodes

    def remove(self, handle: Any, ids: Any, addresses: Any, members: Any, **_: Any) -> list[str]:
        self.removed = list(ids)
        self.nodes = []
        return ["stranger"]


@pytest.fixture
def domain(monkeypatch: pytest.MonkeyPatch) -> Domain:
    fake = Domain()
    monkeypatch.setattr(undeclared, "find", fake.find)
    monkeypatch.setattr(undeclared, "remove", fake.remove)
    return fake


def after_refresh(props: dict[str, Any]) -> dict[str, Any]:
    result = PROVIDER.read("undeclared", props)
    assert result.inputs == {key: (result.outs or {})[key] for key in (*Inputs.__annotations__, "removing")}
    return dict(result.outs or {})


def test_undeclared_nodes_are_recorded_but_not_removed_by_default(domain: Domain) -> None:
    created = PROVIDER.create(inputs()).outs or {}
    assert created["nodes"] == [UNDECLARED_NODE]
    assert not PROVIDER.diff("undeclared", created, inputs()).changes
    assert not PROVIDER.diff("undeclared", after_refresh(created), inputs()).changes
    assert domain.removed == []


def test_the_remove_policy_lists_nodes_in_preview_and_then_removes_them(
    domain: Domain, capsys: pytest.CaptureFixture[str]
) -> None:
    news = inputs(policy="remove")
    created = PROVIDER.create(news).outs or {}
    assert domain.removed == [], "no preview has named them yet"
    refreshed = after_refresh(created)
    assert PROVIDER.diff("undeclared", refreshed, news).changes
    golden.check(capsys.readouterr().err, "stranger", "10.0.4.9", "n9", "drain", "demote", "remove")
    updated = PROVIDER.update("undeclared", refreshed, news).outs or {}
    assert domain.removed == ["n9"]
    assert updated["nodes"] == []
    assert not PROVIDER.diff("undeclared", updated, news).changes


def test_enabling_the_remove_policy_removes_the_recorded_nodes(domain: Domain) -> None:
    created = PROVIDER.create(inputs()).outs or {}
    news = inputs(policy="remove")
    assert PROVIDER.diff("undeclared", created, news).changes
    PROVIDER.update("undeclared", created, news)
    assert domain.removed == ["n9"]


def test_disabling_the_remove_policy_removes_nothing(domain: Domain) -> None:
    refreshed = after_refresh(PROVIDER.create(inputs(policy="remove")).outs or {})
    PROVIDER.update("undeclared", refreshed, inputs())
    assert domain.removed == []


def test_a_node_removed_by_the_same_plan_is_not_reported(domain: Domain) -> None:
    created = PROVIDER.create(inputs(addresses=["10.0.4.1", "10.0.4.5"])).outs or {}
    assert PROVIDER.diff("undeclared", created, inputs()).changes
    updated = PROVIDER.update("undeclared", created, inputs()).outs or {}
    assert domain.addresses == ["10.0.4.1", "10.0.4.5"]
    assert updated["addresses"] == ["10.0.4.1"]


def test_a_refresh_keeps_the_recorded_nodes_if_no_manager_responds(domain: Domain) -> None:
    created = PROVIDER.create(inputs()).outs or {}
    domain.nodes = None
    assert after_refresh(created)["nodes"] == [UNDECLARED_NODE]


def test_the_policy_plans_nothing_for_an_enrolled_host(domain: Domain) -> None:
    domain.nodes = [{**UNDECLARED_NODE, "enrolled": "true"}]
    news = inputs(policy="remove")
    refreshed = after_refresh(PROVIDER.create(news).outs or {})
    assert refreshed["nodes"] == domain.nodes
    assert not PROVIDER.diff("undeclared", refreshed, news).changes
