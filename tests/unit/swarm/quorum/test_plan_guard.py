"""The preview's guard on manager changes, for any recorded and any declared set of managers."""

from __future__ import annotations

import re

import pytest
from hypothesis import given
from hypothesis import strategies as st

from proxmox_swarm.swarm.quorum.majority import majority
from proxmox_swarm.swarm.quorum.plan_guard import objections, steps
from tests import golden

managers = st.lists(st.sampled_from("abcdefghi"), max_size=7, unique=True)


def addresses(names: str | list[str], network: int = 1) -> dict[str, str]:
    return {name: f"10.0.{network}.{ord(name)}" for name in names}


@given(managers, managers)
def test_a_plan_is_refused_only_if_a_majority_leaves_and_fewer_remain(recorded: list[str], wanted: list[str]) -> None:
    lost = len(set(recorded) - set(wanted))
    refused = list(objections(addresses(recorded), addresses(wanted)))
    assert bool(refused) is (0 < len(wanted) < len(recorded) and lost >= majority(len(recorded)))
    for reason in refused:
        assert all(name in reason for name in set(recorded) - set(wanted))
    assert list(objections(addresses(recorded), addresses(wanted), fewer=True)) == []


@given(managers.filter(bool), managers.filter(bool))
def test_the_suggested_steps_pass_the_guard_and_reach_the_declared_managers(
    recorded: list[str], wanted: list[str]
) -> None:
    before = recorded
    found = steps(recorded, wanted)
    for after in found:
        assert after
        assert set(after) != set(before), "each step does something"
        assert not list(objections(addresses(before), addresses(after)))
        before = after
    assert set(before) == set(wanted)
    assert len(found) <= len(recorded) + len(wanted)


@given(managers, managers, managers)
def test_changing_several_manager_addresses_is_refused_even_with_fewer_managers_allowed(
    recorded: list[str], wanted: list[str], elsewhere: list[str]
) -> None:
    new = {
        **addresses(wanted),
        **{name: address for name, address in addresses(elsewhere, 2).items() if name in wanted},
    }
    moved = set(recorded) & set(wanted) & set(elsewhere)
    refused = list(objections(addresses(recorded), new, fewer=True))
    assert bool(refused) is (len(moved) > 1)
    for reason in refused:
        assert all(re.search(rf"\b{name} \D*10\.0\.1\.{ord(name)}\D+10\.0\.2\.{ord(name)}\b", reason) for name in moved)


@pytest.mark.parametrize(
    ("recorded", "wanted", "removed", "expected"),
    [
        ("abc", "a", "b, c", ["b", "up", "c"]),
        ("abcde", "afg", "b, c, d, e", ["b", "f", "up", "d", "e"]),
        (
            "abcde",
            "a",
            "b, c, d, e",
            ["b", "c", "up", "d", "e"],
        ),
    ],
)
def test_the_refusal_names_the_removed_managers_and_the_steps(
    recorded: str, wanted: str, removed: str, expected: list[str]
) -> None:
    (reason,) = objections(addresses(recorded), addresses(wanted))
    assert f"({removed})" in reason
    golden.check(reason, *expected, "{fewerManagers: true}")
    assert ("{evenManagers: true}" in reason) is (wanted != "afg")


def test_the_refusal_names_the_changed_addresses() -> None:
    (reason,) = objections({"a": "10.0.0.1", "b": "10.0.0.2"}, {"a": "10.0.0.3", "b": "10.0.0.4"})
    golden.check(reason, "a", "10.0.0.1", "10.0.0.3", "b", "10.0.0.2", "10.0.0.4")
