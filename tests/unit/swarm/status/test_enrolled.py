"""Enrolled hosts in the status, and under ``cluster.undeclared: remove``."""

from __future__ import annotations

from dataclasses import replace

import pytest

from proxmox_swarm.cli.output.next_step import next_step
from proxmox_swarm.cli.output.nodes_table import nodes_table
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.membership import enrolled, undeclared
from proxmox_swarm.swarm.status import collect
from tests.unit.swarm.status.test_status import declared, problems


@pytest.fixture
def swarm(world):
    """Only a is declared; b and c are enrolled managers, d is an enrolled worker."""
    built = world.build(["a", "b", "c"], ["d"])
    for name in "bcd":
        world.node_of(world[name]).engine_labels = {enrolled.LABEL_WAY: "https"}
    return built


def read_status(world, swarm):
    return collect.look(declared(world, ("a",)), swarm.id, access=world)


def test_enrolled_hosts_are_listed_counted_and_healthy(world, swarm):
    status = read_status(world, swarm)
    assert [(node.name, node.verdict) for node in status.nodes[1:]] == [(name, "enrolled") for name in "bcd"]
    assert (status.verdict, status.quorum.managers) == ("whole", 3)
    assert "enroll adopt" in next_step(status, "prod")


@pytest.mark.parametrize(("name", "expected"), [("d", []), ("c", [("enrolled", "c")])])
def test_an_offline_enrolled_host_is_a_problem_only_if_it_is_a_manager(world, swarm, name, expected):
    world[name].online = False
    world.pass_time(60)
    status = read_status(world, swarm)
    assert problems(status) == expected
    assert (world[name].certificate[1] in next_step(status, "prod")) == bool(expected)


def test_a_host_name_cannot_control_the_terminal(world, swarm):
    world.node_of(world["d"]).hostname = "d\x1b[2J\nHEALTHY"
    status = read_status(world, swarm)
    assert all(text.isprintable() for text in (*status.notes, *(node.name for node in status.nodes)))


def test_enrolled_hosts_are_found_but_not_removed(world, swarm):
    handle, addresses = Swarm(world.targets("a"), swarm.id, world), [world.target("a").address]
    found = undeclared.find(handle, addresses)
    assert [(node["hostname"], node["enrolled"]) for node in found] == [(name, "true") for name in "bcd"]
    assert undeclared.remove(handle, [node["id"] for node in found], addresses, drain_timeout=60, role_timeout=60) == []
    assert len(swarm.nodes) == 4


def test_a_lost_quorum_names_the_offline_enrolled_managers(world, swarm):
    world["b"].online = world["c"].online = False
    world.pass_time(60)
    status = read_status(world, swarm)
    assert status.verdict == "no-quorum"
    step = next_step(status, "prod")
    assert all(world.target(name).address in text for name in "bc" for text in (step, status.summary))
    assert "recover" in step and "restart" not in step


def test_the_description_of_a_declared_host_cannot_control_the_terminal(world, swarm):
    text = "x\x1b[2J\nHEALTHY"
    entry = world.engine(world.target("a")).nodes()[0]
    entry.raw["Description"] |= {
        "Hostname": text,
        "Platform": {"Architecture": text},
        "Engine": {"EngineVersion": text},
    }
    node = read_status(world, swarm).nodes[0]
    table = nodes_table([replace(node, entry=entry, declared=replace(node.declared, host=""))])
    assert all(cell.isprintable() for row in table.rows for cell in row)
    assert entry.engine_version.isprintable()


def test_the_advice_names_the_undeclared_node_if_an_enrolled_host_has_the_same_name(world):
    swarm = world.build(["a"], ["b", "c"])
    world.node_of(world["b"]).engine_labels = {enrolled.LABEL_WAY: "stick"}
    for name in "bc":
        world.node_of(world[name]).hostname = "raspberrypi"
    status = read_status(world, swarm)
    for nodes in (status.nodes, status.nodes[::-1]):
        assert world["c"].certificate[1] in next_step(replace(status, nodes=nodes), "prod")
