from collections import Counter
from dataclasses import replace
from itertools import pairwise
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from proxmox_swarm.components.machines.kinds import machine_for
from proxmox_swarm.components.nodes import order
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
    # A lane is a chain: no node is the predecessor of two, and predecessors are on the same host.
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
    """An unhealthy manager is not in ``last`` and is updated first."""
    dependencies = rolling(NODES, first=["docker-app-1"], last=last, unavailable=unavailable, parallel=unavailable)
    assert sorted(dependencies) == sorted(node.name for node in NODES)
    assert list(dependencies)[-len(last) :] == last
    assert all(dependencies[after] == (before,) for before, after in pairwise(last))
    awaited: set[str] = set()
    todo = [last[0]]
    while todo:
        new = set(dependencies[todo.pop()]) - awaited
        awaited |= new
        todo += new
    assert awaited == {node.name for node in NODES} - set(last), "the first manager waits for all workers"


@pytest.mark.parametrize(
    ("preferred", "expected"),
    [
        ([], ["docker-app-1", "docker-app-2", "docker-app-3"]),
        (["docker-app-3"], ["docker-app-3", "docker-app-1", "docker-app-2"]),
        (["docker-infra-1", "docker-app-2"], ["docker-app-2", "docker-app-1", "docker-app-3"]),
    ],
)
def test_a_rolling_update_starts_with_managers_and_preferred_nodes(preferred: list[str], expected: list[str]) -> None:
    dependencies = rolling(NODES, first=preferred)
    ordered = list(dependencies)
    assert ordered[:3] == expected
    assert sorted(ordered) == sorted(node.name for node in NODES)
    if "docker-infra-1" in preferred:
        assert ordered[3] == "docker-infra-1"
    assert all(before in dependencies[name] for before, name in pairwise(ordered)), "sequential by default"


def fleet(hosts: list[str], managers: int) -> list[Node]:
    """Return this number of managers, then one worker for each entry in ``hosts``."""
    first = [NODES[0].model_copy(update={"name": f"m{i}", "host": "a"}) for i in range(managers)]
    return [*first, *clones(hosts)]


fleets = st.builds(fleet, st.lists(st.sampled_from(["a", "b", "c"]), max_size=14), st.integers(1, 3))


@given(fleets, st.integers(1, 5), st.integers(1, 3), st.data())
def test_a_rolling_update_respects_max_unavailable_in_any_completion_order(
    nodes: list[Node], unavailable: int, parallel: int, data: st.DataObject
) -> None:
    """Updates start as early as allowed and finish in any order. New nodes do not count as unavailable."""
    by_name = {node.name: node for node in nodes}
    new = data.draw(st.sets(st.sampled_from(sorted(by_name))))
    dependencies = rolling(nodes, unavailable=unavailable, parallel=parallel, existing=set(by_name) - new)
    finished: set[str] = set()
    while len(finished) < len(nodes):
        in_progress = [
            name for name, before in dependencies.items() if name not in finished and finished.issuperset(before)
        ]
        roles = Counter(by_name[name].role for name in in_progress)
        assert roles["manager"] <= 1
        assert roles["worker"] == 0 or not roles["manager"]
        assert sum(by_name[name].role == "worker" and name not in new for name in in_progress) <= unavailable
        assert all(count <= parallel for count in Counter(by_name[name].host for name in in_progress).values())
        finished.add(data.draw(st.sampled_from(in_progress)))


@given(fleets, st.integers(1, 4), st.integers(1, 3), st.sampled_from(["a", "b", "c"]), st.integers(0, 14))
def test_adding_a_node_changes_the_dependencies_of_few_others(
    nodes: list[Node], unavailable: int, parallel: int, host: str, position: int
) -> None:
    before = rolling(nodes, unavailable=unavailable, parallel=parallel)
    added = NODES[3].model_copy(update={"name": "added", "host": host})
    managers = sum(node.role == "manager" for node in nodes)
    position = min(managers + position, len(nodes))
    after = rolling([*nodes[:position], added, *nodes[position:]], unavailable=unavailable, parallel=parallel)
    moved = [name for name in before if before[name] != after[name]]
    assert len(moved) <= unavailable + parallel


def test_a_node_is_listed_after_its_dependencies() -> None:
    seen: set[str] = set()
    for name, waits_for in rolling(NODES, unavailable=2, parallel=2, first=["swarmpit-mgmt"]).items():
        assert seen.issuperset(waits_for)
        seen.add(name)


@given(fleets, st.integers(1, 5), st.data())
def test_only_one_file_server_is_updated_at_a_time(nodes: list[Node], unavailable: int, data: st.DataObject) -> None:
    file_servers = data.draw(st.sets(st.sampled_from([node.name for node in nodes]), max_size=3))
    new = data.draw(st.sets(st.sampled_from([node.name for node in nodes])))
    existing = {node.name for node in nodes} - new
    dependencies = rolling(nodes, unavailable=unavailable, parallel=3, existing=existing, file_servers=file_servers)
    finished: set[str] = set()
    while len(finished) < len(nodes):
        in_progress = [
            name for name, before in dependencies.items() if name not in finished and finished.issuperset(before)
        ]
        assert len(file_servers.intersection(in_progress)) <= 1
        finished.add(data.draw(st.sampled_from(in_progress)))


def test_new_workers_wait_only_for_managers_and_their_own_host() -> None:
    nodes = fleet(["a", "b", "c", "a"], managers=1)
    dependencies = rolling(nodes, unavailable=1, parallel=1, existing={"m0", "w0"})
    assert dependencies == {"m0": (), "w0": ("m0",), "w1": ("m0",), "w2": ("m0",), "w3": ("w0",)}


def test_workers_can_be_ordered_without_a_manager() -> None:
    assert rolling(clones(["a", "a"]), unavailable=2, parallel=2) == {"w0": (), "w1": ()}
