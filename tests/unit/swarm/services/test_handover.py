"""A successor gets the ports, data and subnets of its predecessor, and nothing else changes."""

from __future__ import annotations

import pytest

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.compose import succession
from proxmox_swarm.compose.capacity import DeclaredNode
from proxmox_swarm.swarm.engine.errors import SwarmError
from proxmox_swarm.swarm.engine.service_view import ServiceSpec
from proxmox_swarm.swarm.objects import networks
from proxmox_swarm.swarm.objects.network_spec import network_fields
from proxmox_swarm.swarm.objects.network_users import NetworkInUse
from proxmox_swarm.swarm.services import deploy, handover
from proxmox_swarm.swarm.services.service_spec import spec_of
from tests.unit.swarm.fake.cluster import FakeCluster

DATA = {"/data": {"type": "volume", "source": "data"}}


def port(*numbers, mode="ingress", protocol="tcp"):
    return {"ports": {f"{number}/{protocol}": {"published": number, "publish_mode": mode} for number in numbers}}


def fields(name, more):
    return {"name": name, "image": "web", "mode": "replicated", "replicas": 1, **more}


def objects(services):
    return succession.Objects({name: ServiceSpec(spec_of(fields(name, more))) for name, more in services.items()})


class HandoverCluster(FakeCluster):
    def __init__(self, world):
        super().__init__(world, ["a"], ["b"])
        self.messages = []

    def write(self, name, more):
        deploy.write(self.handle, fields(name, more), deadline=Deadline.after(60, self.world.clock))

    def change(self, before, after):
        """Apply a change in Pulumi's order: write the declared services first, without any deletion."""
        for name, more in before.items():
            self.write(name, more)
        found = succession.of_services(objects(before), objects(after))
        for name, more in after.items():
            handover.prepare_service(self.handle, name, found.get(name, {}), self.messages.append)
            self.write(name, more)

    def ports(self):
        return {
            s["Spec"]["Name"]: [*map(str, ServiceSpec(s["Spec"]).fixed_ports)] for s in self.swarm.services.values()
        }

    def network(self):
        return networks.make(self.handle, "back", network_fields({"subnet": "10.7.0.0/24"}))

    def free(self, network_id, *services):
        held = {"back": {"id": network_id, "services": services}}
        handover.prepare_network(self.handle, "rear", held, self.messages.append)


@pytest.fixture
def cluster(world):
    return HandoverCluster(world)


def test_without_a_handover_the_engine_refuses_the_port(cluster):
    cluster.write("web", port(80))
    with pytest.raises(SwarmError, match="web"):
        cluster.write("front", port(80))


@pytest.mark.parametrize("old", ["ingress", "host"])
@pytest.mark.parametrize("new", ["ingress", "host"])
def test_a_renamed_service_gets_its_port_and_other_removals_wait(cluster, old, new):
    cluster.change({"web": port(80, mode=old), "other": port(80, protocol="udp")}, {"front": port(80, mode=new)})
    assert cluster.ports().keys() == {"front", "other"}
    (line,) = cluster.messages
    assert "web" in line and "front" in line


def test_ports_rotate_and_the_others_stay_published(cluster):
    cluster.change({"x": port(1, 9), "y": port(2), "z": port(3)}, {"x": port(2, 9), "y": port(3), "z": port(1)})
    assert cluster.ports() == {"x": ["2/tcp", "9/tcp"], "y": ["3/tcp"], "z": ["1/tcp"]}


def test_a_handover_waits_until_the_engine_releases_the_port(cluster):
    cluster.write("x", port(1))
    (live,) = cluster.swarm.services.values()
    live["Endpoint"] = {"Ports": live["Spec"]["EndpointSpec"]["Ports"]}
    cluster.world.events.append((cluster.world.now + 3, live["Endpoint"].clear))
    handover.prepare_service(cluster.handle, "y", {"ports": {"x": ["1/tcp"]}}, cluster.messages.append)
    cluster.write("y", port(1))
    assert cluster.ports() == {"x": [], "y": ["1/tcp"]}


def test_a_service_keeps_a_host_port_that_it_still_declares(cluster):
    cluster.change({"x": port(80)}, {"x": port(80, mode="host"), "y": port(80, mode="host")})
    assert cluster.ports() == {"x": ["80/tcp (host)"], "y": ["80/tcp (host)"]}


def test_a_service_that_is_not_in_the_state_keeps_its_port(cluster):
    cluster.write("by_hand", port(80))
    with pytest.raises(SwarmError, match="by_hand"):
        cluster.change({}, {"front": port(80)})
    assert cluster.ports() == {"by_hand": ["80/tcp"]}


def test_only_a_new_writer_of_a_volume_takes_over():
    before = objects({"db": {"mounts": DATA}, "dump": {"mounts": DATA}})
    after = objects({"sql": {"mounts": DATA}, "dump": {"mounts": DATA}})
    assert succession.of_services(before, after) == {"sql": {"removed": {"db": "data"}, "ports": {}}}


@pytest.mark.parametrize(("gib", "expected"), [(3, {"sql": {"removed": {"db": "reservation"}, "ports": {}}}), (1, {})])
def test_a_service_is_removed_first_only_if_its_reservation_is_needed(gib, expected):
    node = DeclaredNode(name="a", role="manager", availability="active", labels={}, cpu=2, memory=4, adopted=False)
    big, small = ({"reservations": {"memory": size}} for size in (gib * 2**30, 2**20))
    before, after = objects({"db": big, "idle": {}, "api": small}), objects({"sql": big, "api": small})
    assert succession.of_services(before, after, [node]) == expected


def test_a_network_handover_removes_the_old_network_and_its_services(cluster):
    network_id = cluster.network()
    cluster.write("db", {"networks": {"back": {}}})
    cluster.write("moved_already", {})
    cluster.free(network_id, "db", "moved_already")
    assert cluster.ports().keys() == {"moved_already"}
    assert network_id not in cluster.swarm.objects["networks"]


def test_nothing_is_removed_from_a_network_that_others_use(cluster):
    network_id = cluster.network()
    for name in ("db", "by_hand"):
        cluster.write(name, {"networks": {"back": {}}})
    cluster.world.node_of(cluster.world["b"]).tasks.append(
        {
            "ID": "t1",
            "DesiredState": "running",
            "Status": {"State": "running"},
            "Spec": {"Runtime": "attachment", "NetworkAttachmentSpec": {"ContainerID": "c0ffee" * 10}},
            "NetworksAttachments": [{"Network": {"ID": network_id}}],
        }
    )
    with pytest.raises(NetworkInUse) as refused:
        cluster.free(network_id, "db")
    assert refused.value.users == ("service by_hand", "container c0ffeec0ffee on b")
    assert cluster.ports().keys() == {"db", "by_hand"}


def test_a_service_is_down_if_it_is_missing_or_runs_none_of_its_replicas(cluster):
    cluster.write("runs", {})
    cluster.write("idle", {"replicas": 0})
    cluster.world.add_service(cluster.swarm, "stopped", {})["Spec"]["Mode"] = {"Replicated": {"Replicas": 1}}
    cluster.world.pass_time(30)
    names = ["runs", "idle", "stopped", "gone"]
    assert handover.down_services(cluster.handle, names) == ["gone", "stopped"]
    assert handover.down_services(cluster.handle, [], missing=names) == ["gone"]
