"""The records of homes, and their labels on the nodes."""

import itertools

import pytest

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.swarm.data import homes
from proxmox_swarm.swarm.data.homes import Home


@pytest.mark.parametrize(("old", "new"), list(itertools.permutations("abc", 2)))
def test_two_nodes_are_never_a_home_at_the_same_time(world, monkeypatch, old, new):
    """A service could otherwise start on both, also if the command is killed between the two labels."""
    world.build(["a"], ["b", "c"])
    engine, hosts, deadline = world.engine(world.target("a")), world.targets(*"abc"), Deadline.after(60, world.clock)
    home, update, labeled = Home("data", old), engine.node_update, []
    homes.write(engine, [home], hosts, deadline)

    def recording(*args):
        update(*args)
        labeled.append([node.hostname for node in engine.nodes() if home.label in node.labels])

    monkeypatch.setattr(engine, "node_update", recording)
    homes.write(engine, [home.arrived(new)], hosts, deadline)
    assert labeled == [[], [new]]
    assert homes.read(engine, deadline) == [Home("data", new, copies=(old,))]
