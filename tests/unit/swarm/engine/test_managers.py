"""Manager discovery tries the last manager that responded, then the others, then those that the swarm lists."""

from __future__ import annotations

import os
from pathlib import Path

import asyncssh
import pytest

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.engine.errors import NoManager
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.status.node_list import read_node_list, unreachable_managers
from tests import golden
from tests.unit.swarm.fake.world import World


def find_manager(world: World, names: str, cluster: str, seconds: float = 30, **options: str) -> str:
    limit = Deadline.after(seconds, world.clock)
    return Swarm(world.targets(*names), cluster, world).manager(limit, **options).target.node


def test_only_the_last_responding_manager_is_contacted(world: World) -> None:
    swarm = world.build(["a", "b", "c"])
    world["a"].online = False
    found = find_manager(world, "abc", swarm.id)
    world.calls.clear()
    assert find_manager(world, "abc", swarm.id) == found
    assert {node for node, _, _ in world.calls} == {found}


def test_manager_discovery_waits_for_an_election(world: World) -> None:
    swarm = world.build(["a", "b", "c"])
    world["a"].online = world["b"].online = False
    world.events.append((world.now + 40, lambda: setattr(world["b"], "online", True)))
    assert find_manager(world, "c", swarm.id, seconds=90) == "c"


def test_the_error_includes_the_response_of_every_manager(world: World) -> None:
    swarm = world.build(["a"], ["d"])
    other = world.build(["x"])
    world["a"].online = False
    with pytest.raises(NoManager) as caught:
        find_manager(world, "abdx", swarm.id)
    first = str(caught.value).splitlines()[0]
    golden.check(first, "a (10.0.0.1)", "no answer", "b (10.0.0.2)", "d (10.0.0.4)", other.id)
    assert "10.0.0.1" in caught.value.hint


def test_an_undeclared_manager_is_used_if_its_host_key_is_known(world: World) -> None:
    swarm = world.build(["x", "b"], ["d"])
    with golden.raises(NoManager, "10.0.0.2, 10.0.0.6"):
        find_manager(world, "d", swarm.id)
    key = asyncssh.generate_private_key("ssh-ed25519").export_public_key().decode().strip()
    folder = Path(os.environ["HOME"]) / ".ssh"
    folder.mkdir()
    (folder / "known_hosts").write_text(f"10.0.0.6 {key}\n")
    found = Swarm(world.targets("d"), swarm.id, world).manager(Deadline.after(5, world.clock))
    assert found.target == Target("10.0.0.6", "10.0.0.6", "ansible", key)


def test_manager_discovery_skips_the_avoided_node(world: World) -> None:
    swarm = world.build(["a", "b"])
    assert find_manager(world, "ab", swarm.id, avoid=world["a"].certificate[1]) == "b"
    with golden.raises(NoManager, "10.0.0.1", "10.0.0.2"):
        find_manager(world, "a", swarm.id, avoid=world["a"].certificate[1])


def test_unreachable_managers_are_listed_only_with_a_quorum(world: World) -> None:
    swarm = world.build(["a", "b", "c"], ["d"])
    known = world.targets(*"abc")
    assert unreachable_managers(Swarm(known, swarm.id, world)) == []
    world["b"].online = False
    world.pass_time(20)
    assert unreachable_managers(Swarm(world.targets(*"abcd"), swarm.id, world)) == ["b", "d"]
    world["c"].online = False
    assert unreachable_managers(Swarm(known, swarm.id, world)) == []


def test_the_node_list_includes_all_nodes_and_the_quorum(world: World) -> None:
    swarm = world.build(["a", "b", "c"], ["d", "e"])
    world.rebuild("e")
    world.build(["x"])
    world.pass_time(20)
    world.engine(world.target("e")).swarm_join(
        {"RemoteAddrs": ["10.0.0.1:2377"], "JoinToken": swarm.token("worker"), "Availability": "active"}
    )
    found = read_node_list(Swarm(world.targets("a"), swarm.id, world))
    assert [n.hostname for n in found.nodes] == ["a", "b", "c", "d", "e", "e"]
    assert (found.quorum.managers, found.quorum.margin) == (3, 1)
