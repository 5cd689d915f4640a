from collections import Counter
from dataclasses import replace
from itertools import pairwise
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from proxmox_swarm.components import order
from proxmox_swarm.components.machines.kinds import machine_for
from proxmox_swarm.settings import load, read_stack_file
from proxmox_swarm.settings.model import Node

ROOT = Path(__file__).parents[3]
SETTINGS = load(read_stack_file(ROOT / "Pulumi.prod.yaml", "swarm"), project="swarm", stack="prod", base=ROOT)
NODES = list(SETTINGS.nodes.values())


def machines(nodes, parallel):
    settings = replace(SETTINGS, proxmox=SETTINGS.proxmox.model_copy(update={"parallel": parallel}))
    return [machine_for(settings, node) for node in nodes]


def lanes(nodes, parallel):
    return order.lanes(machines(nodes, parallel))


def rolling(nodes, parallel=1, **options):
    return order.rolling(machines(nodes, parallel), **options)


def clones(hosts: list[str]) -> list[Node]:
    return [NODES[3].model_copy(update={"name": f"w{i}", "host": host}) for i, host in enumerate(hosts)]


@given(st.lists(st.sampled_from(["a", "b", "c"]), max_size=30), st.integers(1, 4))
def test_no_host_ever_has_more_lanes_than_parallel(hosts: list[str], parallel: int) -> None:
    nodes = clones(hosts)
    before = lanes(nodes, parallel)
    host_of = {node.name: node.host for node in nodes}
    heads = Counter(host_of[name] for name, previous in before.items() if previous is None)
    assert all(count <= parallel for count in heads.values())
    # A lane is a chain: nobody is the predecessor of two, and predecessors are on the same host.
    predecessors = [p for p in before.values() if p is not None]
    assert len(predecessors) == len(set(predecessors))
    assert all(host_of[name] == host_of[p] for name, p in before.items() if p is not None)


@given(st.lists(st.sampled_from(["a", "b"]), max_size=20), st.randoms())
def test_lanes_depend_on_names_not_on_declared_order(hosts: list[str], random: object) -> None:
    nodes = clones(hosts)
    shuffled = list(nodes)
    random.shuffle(shuffled)  # type: ignore[attr-defined]
    assert lanes(nodes, 2) == lanes(shuffled, 2)


def test_a_predecessor_comes_first_in_the_mapping() -> None:
    seen: set[str] = set()
    for name, previous in lanes(NODES, 1).items():
        assert previous is None or previous in seen
        seen.add(name)


def test_managers_are_first_in_their_lanes() -> None:
    assert lanes(NODES, 2)["docker-app-1"] is None


@pytest.mark.parametrize("unavailable", [1, 2])
@pytest.mark.parametrize("last", [["docker-app-3", "docker-app-1", "docker-app-2"], ["docker-app-3", "docker-app-1"]])
def test_engines_are_upgraded_on_workers_first_and_on_the_leader_last(last: list[str], unavailable: int) -> None:
    """A manager that is in trouble is not among the last, and comes before all."""
    turns = rolling(NODES, first=["docker-app-1"], last=last, unavailable=unavailable, parallel=unavailable)
    assert sorted(turns) == sorted(node.name for node in NODES)
    assert list(turns)[-len(last) :] == last
    assert all(turns[after] == (before,) for before, after in pairwise(last))
    behind: set[str] = set()
    todo = [last[0]]
    while todo:
        new = set(turns[todo.pop()]) - behind
        behind |= new
        todo += new
    assert behind == {node.name for node in NODES} - set(last), "the first manager waits for all workers"


@pytest.mark.parametrize(
    ("preferred", "expected"),
    [
        ([], ["docker-app-1", "docker-app-2", "docker-app-3"]),
        (["docker-app-3"], ["docker-app-3", "docker-app-1", "docker-app-2"]),
        (["docker-infra-1", "docker-app-2"], ["docker-app-2", "docker-app-1", "docker-app-3"]),
    ],
)
def test_rolling_takes_managers_first_and_the_preferred_before_the_healthy(
    preferred: list[str], expected: list[str]
) -> None:
    turns = rolling(NODES, first=preferred)
    ordered = list(turns)
    assert ordered[:3] == expected
    assert sorted(ordered) == sorted(node.name for node in NODES)
    if "docker-infra-1" in preferred:
        assert ordered[3] == "docker-infra-1"
    assert all(before in turns[name] for before, name in pairwise(ordered)), (
        "one after the other, unless said otherwise"
    )


def fleet(hosts: list[str], managers: int) -> list[Node]:
    """So many managers, then a worker on each of these hosts."""
    first = [NODES[0].model_copy(update={"name": f"m{i}", "host": "a"}) for i in range(managers)]
    return [*first, *clones(hosts)]


fleets = st.builds(fleet, st.lists(st.sampled_from(["a", "b", "c"]), max_size=14), st.integers(1, 3))


@given(fleets, st.integers(1, 5), st.integers(1, 3), st.data())
def test_whatever_is_back_first_never_more_are_out_than_may_be(
    nodes: list[Node], unavailable: int, parallel: int, data: st.DataObject
) -> None:
    """Nodes are touched as early as they may be, and come back in any order. Those that are new were never in."""
    named = {node.name: node for node in nodes}
    new = data.draw(st.sets(st.sampled_from(sorted(named))))
    turns = rolling(nodes, unavailable=unavailable, parallel=parallel, existing=set(named) - new)
    back: set[str] = set()
    while len(back) < len(nodes):
        out = [name for name, before in turns.items() if name not in back and back.issuperset(before)]
        roles = Counter(named[name].role for name in out)
        assert roles["manager"] <= 1
        assert roles["worker"] == 0 or not roles["manager"]
        assert sum(named[name].role == "worker" and name not in new for name in out) <= unavailable
        assert all(count <= parallel for count in Counter(named[name].host for name in out).values())
        back.add(data.draw(st.sampled_from(out)))


@given(fleets, st.integers(1, 4), st.integers(1, 3), st.sampled_from(["a", "b", "c"]), st.integers(0, 14))
def test_a_node_that_is_added_moves_few_others(
    nodes: list[Node], unavailable: int, parallel: int, host: str, place: int
) -> None:
    before = rolling(nodes, unavailable=unavailable, parallel=parallel)
    added = NODES[3].model_copy(update={"name": "added", "host": host})
    managers = sum(node.role == "manager" for node in nodes)
    place = min(managers + place, len(nodes))
    after = rolling([*nodes[:place], added, *nodes[place:]], unavailable=unavailable, parallel=parallel)
    moved = [name for name in before if before[name] != after[name]]
    assert len(moved) <= unavailable + parallel


def test_a_node_always_comes_after_those_it_waits_for() -> None:
    seen: set[str] = set()
    for name, waits_for in rolling(NODES, unavailable=2, parallel=2, first=["swarmpit-mgmt"]).items():
        assert seen.issuperset(waits_for)
        seen.add(name)


@given(fleets, st.integers(1, 5), st.data())
def test_of_nodes_with_copies_of_the_same_files_one_is_out(
    nodes: list[Node], unavailable: int, data: st.DataObject
) -> None:
    copies = data.draw(st.sets(st.sampled_from([node.name for node in nodes]), max_size=3))
    new = data.draw(st.sets(st.sampled_from([node.name for node in nodes])))
    there = {node.name for node in nodes} - new
    turns = rolling(nodes, unavailable=unavailable, parallel=3, existing=there, file_servers=copies)
    back: set[str] = set()
    while len(back) < len(nodes):
        out = [name for name, before in turns.items() if name not in back and back.issuperset(before)]
        assert len(copies.intersection(out)) <= 1
        back.add(data.draw(st.sampled_from(out)))


def test_new_workers_wait_for_managers_and_their_host_alone() -> None:
    nodes = fleet(["a", "b", "c", "a"], managers=1)
    turns = rolling(nodes, unavailable=1, parallel=1, existing={"m0", "w0"})
    assert turns == {"m0": (), "w0": ("m0",), "w1": ("m0",), "w2": ("m0",), "w3": ("w0",)}


def test_workers_without_a_manager_before_them_are_no_error() -> None:
    assert rolling(clones(["a", "a"]), unavailable=2, parallel=2) == {"w0": (), "w1": ()}
