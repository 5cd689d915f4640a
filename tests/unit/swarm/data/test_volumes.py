"""Volumes are local to each node, and immutable."""

from __future__ import annotations

import pytest

from proxmox_swarm.swarm.data import volumes
from proxmox_swarm.swarm.data.volumes import Driver
from proxmox_swarm.swarm.engine.errors import SwarmError
from proxmox_swarm.swarm.engine.service_view import ServiceSpec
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


def test_check_refuses_changed_volume_options_and_returns_offline_nodes(world: World) -> None:
    nodes = world.targets("a", "b", "c", "d")
    world["a"].volumes["db"] = {"Driver": "local", "Options": None}
    world["b"].volumes["db"] = {"Driver": "local", "Options": NFS}
    world["d"].online = False
    assert volumes.check({"db": Driver()}, world.targets("a", "c", "d"), access=world) == world.targets("d")
    assert volumes.check({}, nodes, access=world) == []
    with pytest.raises(SwarmError) as raised:
        volumes.check({"db": Driver(), "new": Driver()}, nodes, access=world)
    text = str(raised.value)
    golden.check(text, "db", "b", "10.0.0.2", "local, device=:/data, o=addr=10.0.0.9, type=nfs", "local")
    assert "(10.0.0.1)" not in text


def test_volumes_are_removed_after_their_containers_stop(world: World) -> None:
    nodes = world.targets("a", "b", "c", "d")
    world["a"].volumes |= {"db": {"held_until": world.now + 20}, "other": {}}
    world["b"].volumes["cache"] = {}
    world["d"].online = False
    start_time = world.now
    assert volumes.remove(["db", "cache"], nodes, access=world) == world.targets("d")
    assert 20 <= world.now - start_time < 25
    assert [set(world[name].volumes) for name in "ab"] == [{"other"}, set()]


def test_removing_a_volume_in_use_fails_and_names_the_node(world: World) -> None:
    world["a"].volumes["db"] = {"held_until": world.now + 1e6}
    with golden.raises(SwarmError, "db", "a", "10.0.0.1", "volume is in use - [c0ffee]"):
        volumes.remove(["db"], world.targets("a", "b"), access=world)
