"""The checks and the order of a run that changes the managers, starting from the state of a release."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from proxmox_swarm.components.nodes.manager_change import ManagerChange
from proxmox_swarm.components.planning.checks import managers as checks
from proxmox_swarm.components.swarm_cluster import SwarmCluster
from proxmox_swarm.state import Kind
from proxmox_swarm.swarm.cluster import quick_look
from tests import golden
from tests.unit.components import graph
from tests.unit.components.test_only_manager import assert_in_order
from tests.unit.components.test_preflight import declared, state

NAMES = dict(zip("abcdef", [f"docker-{pool}-{n}" for pool in ("app", "infra") for n in (1, 2, 3)], strict=True))
LETTERS = {name: letter for letter, name in NAMES.items()}


def recorded(managers):
    """Return a state in which these nodes are the managers."""
    found = state()
    for name, member in found.members.items():
        role = "manager" if LETTERS.get(name, "-") in managers else "worker"
        member.outputs.update(role=role, declared={**member.outputs.get("declared", {}), "role": role})
    (settings,) = found.named(Kind.CLUSTER_SETTINGS).values()
    settings.outputs["managers"] = [found.members[NAMES[letter]].outputs for letter in managers]
    return found


def settings_with(managers, rebuilt="", **more):
    nodes = {
        name: {"role": "manager" if letter in managers else "worker", "generation": 1 + (letter in rebuilt)}
        for letter, name in NAMES.items()
    }
    return declared(nodes, **more)


@pytest.mark.parametrize(
    ("before", "after", "rebuilt", "order", "saved_first"),
    [
        ("d", "a", "d", "afd", False),
        ("a", "aef", "a", "efa", None),
        ("abc", "b", "", "bfac", True),
        ("abc", "b", "b", "bfac", False),
    ],
)
def test_new_managers_come_first_and_former_managers_last(before, after, rebuilt, order, saved_first):
    settings = settings_with(after, rebuilt, guards={"fewerManagers": True})
    change = checks.find_change(settings, recorded(before))
    unhealthy = [NAMES[before]] if len(before) == 1 else []  # which otherwise comes first
    plan = {"endpoint": settings.proxmox.endpoints[0], "established": True, "first": unhealthy}
    found = graph.run(lambda: SwarmCluster("lab", settings, manager_change=change, **plan))

    assert_in_order(found, "Cluster managers", *(f"Member {NAMES[letter]}" for letter in order))
    assert [LETTERS[login["node"]] for login in found["Cluster managers"].inputs["former"]] == list(before)
    for letter in rebuilt if order[0] not in rebuilt else ():
        assert_in_order(found, f"Member {NAMES[order[0]]}", f"VmLegacy {NAMES[letter]}")
    if saved_first is None:
        assert not found.of("SavedState")
    else:
        saved, member = (f"SavedState {NAMES[after]}", f"RestoredState {NAMES[after]}"), f"Member {NAMES[after]}"
        assert_in_order(found, *((*saved, "Cluster managers") if saved_first else (member, *saved)))


def test_a_run_with_the_same_managers_has_no_change():
    assert checks.find_change(settings_with("abc", rebuilt="a"), recorded("abc")) == ManagerChange()


def test_a_change_from_one_manager_lasts_until_its_run_has_ended():
    """All three have joined, but the first one still waits for its rebuild."""
    interrupted = recorded("abc")
    urn = interrupted.cluster.urn.replace(Kind.CLUSTER, Kind.RESTORED_STATE)
    interrupted.deployment["resources"].append({"urn": urn, "type": Kind.RESTORED_STATE, "outputs": {}})
    assert list(checks.find_change(settings_with("abc", rebuilt="a"), interrupted).kept) == [NAMES["b"], NAMES["c"]]


@pytest.mark.parametrize(
    ("before", "after", "refused"),
    [("a", "d", False), ("a", "def", False), ("abc", "def", False), ("abc", "d", True), ("abc", "a", True)],
)
def test_only_fewer_managers_need_the_guard(before, after, refused):
    assert ["fewerManagers" in str(one) for one in checks.unsafe_plan(settings_with(after), recorded(before))] == [
        True
    ] * refused
    assert not list(checks.unsafe_plan(settings_with(after, guards={"fewerManagers": True}), recorded(before)))


WORKER, MANAGER, LOCKED = (
    SimpleNamespace(manages=manages, state=state)
    for manages, state in ((False, "active"), (True, "active"), (False, "locked"))
)


@pytest.mark.parametrize(
    ("former", "others", "refused"),
    [(MANAGER, WORKER, False), (LOCKED, WORKER, False), (None, None, False), (None, WORKER, True)],
    ids=["works", "locked", "no route", "down"],
)
def test_a_swap_needs_a_working_manager(monkeypatch, former, others, refused):
    for name in ("has_credentials", "has_key"):
        monkeypatch.setattr(checks, name, lambda _: True)
    monkeypatch.setattr(quick_look, "local_state", lambda target: former if target.node == NAMES["a"] else others)
    found = list(checks.no_handover(settings_with("d"), recorded("a")))
    assert len(found) == refused
    for finding in found:
        golden.check(str(finding), NAMES["a"], NAMES["d"])
