"""The diff rules that all resources share."""

from __future__ import annotations

import copy
from collections.abc import Callable
from functools import partial
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st
from pulumi.output import Unknown
from pulumi.runtime.rpc import UNKNOWN

from proxmox_swarm.providers.base.provider import Provider
from proxmox_swarm.providers.nodes.claim import ClaimProvider
from proxmox_swarm.providers.nodes.first_boot import FirstBootProvider
from proxmox_swarm.providers.nodes.host_state import HostStateProvider
from proxmox_swarm.providers.swarm.autolock import AutolockProvider
from proxmox_swarm.providers.swarm.ca_rotation import CaRotationProvider
from proxmox_swarm.providers.swarm.cluster import ClusterProvider
from proxmox_swarm.providers.swarm.cluster_settings import ClusterSettingsProvider
from proxmox_swarm.providers.swarm.member import MemberProvider
from proxmox_swarm.providers.swarm.token_rotation import TokenRotationProvider
from proxmox_swarm.providers.workarounds.wire_values import is_unknown, plain
from tests.unit.providers import props

KINDS: list[tuple[Provider, Callable[..., dict[str, Any]]]] = [
    (ClaimProvider(), props.claim),
    (ClusterProvider(), props.cluster),
    (ClusterSettingsProvider(), props.settings),
    (FirstBootProvider(), props.boot),
    (HostStateProvider(), props.host),
    (MemberProvider(), props.member),
    (TokenRotationProvider(), props.token),
    (CaRotationProvider(), props.ca),
    (AutolockProvider(), partial(props.lock, enabled=True)),
]
every_kind = pytest.mark.parametrize(("provider", "make"), KINDS, ids=lambda v: type(v).__name__)

json_values = st.recursive(
    st.none() | st.booleans() | st.integers(-(2**53), 2**53) | st.text(max_size=5),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.text(max_size=3), inner, max_size=3),
    max_leaves=8,
)


def over_the_wire(value: Any) -> Any:
    """Convert a value as protobuf's Struct does."""
    if isinstance(value, bool) or not isinstance(value, int | dict | list):
        return value
    if isinstance(value, int):
        return float(value)
    if isinstance(value, dict):
        return {key: over_the_wire(v) for key, v in value.items() if v is not None}
    return [over_the_wire(v) for v in value]


def diff_of(provider: Provider, olds: dict[str, Any], news: dict[str, Any]) -> tuple[bool, list[str]]:
    result = provider.diff("id", olds, news)
    assert result.changes is not None
    assert result.delete_before_replace is True
    return result.changes, list(result.replaces or [])


@every_kind
def test_identical_inputs_are_no_change(provider: Provider, make: Callable[..., dict[str, Any]]) -> None:
    assert diff_of(provider, make(), make()) == (False, [])


@every_kind
def test_integers_sent_as_floats_are_no_change(provider: Provider, make: Callable[..., dict[str, Any]]) -> None:
    assert diff_of(provider, plain(make()), make()) == (False, [])
    assert diff_of(provider, make(), plain(make())) == (False, [])


@every_kind
def test_outputs_and_the_pickle_are_no_change(provider: Provider, make: Callable[..., dict[str, Any]]) -> None:
    olds = make(__provider="another pickle", node_id="n1", detail="", cluster_id="c1", marker="m", digest="d")
    assert diff_of(provider, olds, make()) == (False, [])


@every_kind
def test_an_omitted_input_that_becomes_none_is_no_change(
    provider: Provider, make: Callable[..., dict[str, Any]]
) -> None:
    news = {**make(), **{key: None for key in provider.watched if key not in make()}}
    assert diff_of(provider, make(), news) == (False, [])


@every_kind
def test_every_watched_input_is_a_change(provider: Provider, make: Callable[..., dict[str, Any]]) -> None:
    assert provider.watched
    for key in provider.watched:
        changed, replaces = diff_of(provider, make(), make(**{key: "something else"}))
        assert changed, key
        assert replaces == ([key] if key in provider.replacing else []), key


@every_kind
def test_an_unknown_input_is_a_change_if_it_is_watched(provider: Provider, make: Callable[..., dict[str, Any]]) -> None:
    for key in make():
        for unknown in (Unknown(), UNKNOWN):
            expected = (key in provider.watched, [key] if key in provider.replacing else [])
            assert diff_of(provider, make(), make(**{key: unknown})) == expected, key


def with_unknown_leaf(value: Any) -> list[Any]:
    """Copies of a value, each with one leaf unknown."""
    if isinstance(value, dict):
        return [{**value, key: variant} for key, part in value.items() for variant in with_unknown_leaf(part)]
    if isinstance(value, list):
        return [
            [*value[:i], variant, *value[i + 1 :]]
            for i, part in enumerate(value)
            for variant in with_unknown_leaf(part)
        ]
    return [Unknown()]


@every_kind
def test_a_nested_unknown_value_is_a_change(provider: Provider, make: Callable[..., dict[str, Any]]) -> None:
    for key in provider.watched:
        if key not in (*provider.replacing, "managers"):
            for variant in with_unknown_leaf(make().get(key)):
                assert diff_of(provider, make(), make(**{key: variant})) == (True, []), key


@pytest.mark.parametrize(("provider", "make"), [KINDS[1], KINDS[2], KINDS[5]], ids=["Cluster", "Settings", "Member"])
def test_an_added_manager_is_a_change_even_if_its_host_key_is_unknown(
    provider: Provider, make: Callable[..., dict[str, Any]]
) -> None:
    """Otherwise a preview would show fewer changes than `up` applies."""
    new = {**props.manager(4), "host_key": Unknown()}
    assert diff_of(provider, make(), make(managers=[*props.MANAGERS, new])) == (True, [])
    renewed = [{**props.MANAGERS[0], "host_key": Unknown()}, *props.MANAGERS[1:]]
    assert diff_of(provider, make(), make(managers=renewed)) == (False, [])


@pytest.mark.parametrize(("provider", "make"), KINDS[4:6], ids=["HostState", "Member"])
def test_replacing_a_machine_replaces_its_host_state_and_member(
    provider: Provider, make: Callable[..., dict[str, Any]]
) -> None:
    assert diff_of(provider, make(), make(machine=Unknown())) == (True, ["machine"])
    assert diff_of(provider, make(), make(machine="4199")) == (True, ["machine"])


def test_only_the_machine_input_causes_a_replacement() -> None:
    assert {type(provider).__name__: provider.replacing for provider, _ in KINDS if provider.replacing} == {
        "HostStateProvider": ("machine",),
        "MemberProvider": ("machine",),
    }


@pytest.mark.parametrize(
    ("key", "value"),
    [
        ("address", "10.0.4.99"),
        ("user", "other"),
        ("data_path_port", 4790.0),
        ("deadlines", {**props.DEADLINES, "join": 5.0}),
        ("proxmox", {"endpoints": ["https://pve02:8006"], "insecure": True, "vm_id": 4101.0}),
        ("host_key", "ssh-ed25519 BBBB"),
    ],
)
def test_connection_settings_are_no_change_of_the_member(key: str, value: Any) -> None:
    assert diff_of(MemberProvider(), props.member(), props.member(**{key: value})) == (False, [])


@pytest.mark.parametrize(("key", "value"), [("keys", ["another"]), ("user", "other"), ("node", "other")])
def test_a_first_boot_changes_only_with_its_generation(key: str, value: Any) -> None:
    assert diff_of(FirstBootProvider(), props.boot(), props.boot(**{key: value})) == (False, [])
    assert diff_of(FirstBootProvider(), props.boot(), props.boot(generation=2.0)) == (True, [])


def test_the_join_timeout_and_init_options_are_no_change_of_the_cluster() -> None:
    edits = {
        "join_timeout": 5.0,
        "init": {"address_pool": ["10.9.0.0/16"], "subnet_size": 25.0, "data_path_port": 4790.0},
    }
    for key, value in edits.items():
        assert diff_of(ClusterProvider(), props.cluster(), props.cluster(**{key: value})) == (False, [])


@given(json_values)
def test_a_plain_value_is_unchanged_by_the_wire_format(value: Any) -> None:
    before = copy.deepcopy(value)
    assert plain(over_the_wire(value)) == plain(value)
    assert value == before


@given(json_values)
def test_a_value_is_unknown_only_if_it_contains_an_unknown(value: Any) -> None:
    assert not is_unknown(value)
    assert is_unknown({"a": [value, {"b": Unknown()}]})
    assert is_unknown([value, UNKNOWN])


@pytest.mark.parametrize(("value", "expected"), [(1.5, 1.5), (2.0, 2), (True, True), ("2.0", "2.0"), (-0.0, 0)])
def test_only_floats_without_a_fraction_become_integers(value: Any, expected: Any) -> None:
    assert plain(value) == expected
    assert type(plain(value)) is type(expected)


def test_tracebacks_are_hidden_unless_debugging_is_enabled(monkeypatch: pytest.MonkeyPatch) -> None:
    import sys

    monkeypatch.setattr(sys, "tracebacklimit", 1000, raising=False)
    monkeypatch.setenv("PROXMOX_SWARM_DEBUG", "1")
    MemberProvider().configure(None)  # type: ignore[arg-type]
    assert sys.tracebacklimit == 1000
    monkeypatch.delenv("PROXMOX_SWARM_DEBUG")
    MemberProvider().configure(None)  # type: ignore[arg-type]
    assert sys.tracebacklimit == 0
