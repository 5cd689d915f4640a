"""Volumes are each node's own, and never change."""

from __future__ import annotations

import pytest

from proxmox_swarm.swarm.engine.errors import SwarmError
from proxmox_swarm.swarm.engine.service_view import ServiceSpec
from proxmox_swarm.swarm.objects import volumes
from proxmox_swarm.swarm.objects.volumes import Driver
from tests import golden
from tests.unit.swarm.fake.world import World

NFS = {"type": "nfs", "o": "addr=10.0.0.9", "device": ":/data"}


def test_volumes_are_found_in_mounts() -> None:
    labels = {"com.docker.stack.namespace": "lemp"}
    mounts = [
        {"Type": "volume", "Source": "db", "Target": "/db", "VolumeOptions": {"Labels": labels}},
        {"Type": "volume", "Source": "nfs", "VolumeOptions": {"DriverConfig": {"Name": "local", "Options": NFS}}},
        {"Type": "volume", "Source": "external", "Target": "/x"},
        {"Type": "volume", "Target": "/anonymous"},
        {"Type": "bind", "Source": "/srv", "Target": "/srv"},
    ]
    spec = ServiceSpec({"TaskTemplate": {"ContainerSpec": {"Mounts": mounts}}})
    assert volumes.declared_in(spec) == {"db": Driver(), "nfs": Driver("local", NFS)}


def test_another_option_is_refused_by_node_and_volume_and_nodes_that_are_away_are_told(world: World) -> None:
    nodes = world.targets("a", "b", "c", "d")
    world["a"].volumes["db"] = {"Driver": "local", "Options": None}
    world["b"].volumes["db"] = {"Driver": "local", "Options": NFS}
    world["d"].on = False
    assert volumes.check({"db": Driver()}, world.targets("a", "c", "d"), access=world) == world.targets("d")
    assert volumes.check({}, nodes, access=world) == []
    with pytest.raises(SwarmError) as raised:
        volumes.check({"db": Driver(), "new": Driver()}, nodes, access=world)
    text = str(raised.value)
    golden.check(text, "db", "b", "10.0.0.2", "local, device=:/data, o=addr=10.0.0.9, type=nfs", "local")
    assert "(10.0.0.1)" not in text


def test_volumes_go_from_the_nodes_that_have_them_once_their_containers_have_ended(world: World) -> None:
    nodes = world.targets("a", "b", "c", "d")
    world["a"].volumes |= {"db": {"held_until": world.now + 20}, "other": {}}
    world["b"].volumes["cache"] = {}
    world["d"].on = False
    began = world.now
    assert volumes.remove(["db", "cache"], nodes, access=world) == world.targets("d")
    assert 20 <= world.now - began < 25
    assert [set(world[name].volumes) for name in "ab"] == [{"other"}, set()]


def test_a_volume_that_stays_in_use_is_an_error_that_says_where(world: World) -> None:
    world["a"].volumes["db"] = {"held_until": world.now + 1e6}
    with golden.raises(SwarmError, "db", "a", "10.0.0.1", "volume is in use - [c0ffee]"):
        volumes.remove(["db"], world.targets("a", "b"), access=world)
