"""Networks. The engine cannot update a network, or remove one that is in use."""

from __future__ import annotations

from typing import Any

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from proxmox_swarm.swarm.engine.errors import SwarmError
from proxmox_swarm.swarm.engine.object_views import Network
from proxmox_swarm.swarm.objects import network_spec, networks
from proxmox_swarm.swarm.objects.network_spec import FIELDS, network_fields
from tests import golden
from tests.unit.swarm.fake.cluster import FakeCluster
from tests.unit.swarm.fake.objects import VXLAN
from tests.unit.swarm.fake.world import World

FULL = network_fields(
    {
        "attachable": True,
        "internal": True,
        "encrypted": True,
        "subnet": "10.9.0.0/24",
        "gateway": "10.9.0.254",
        "mtu": 1450,
        "options": {VXLAN: "4242"},
        "labels": {"team": "a"},
    }
)
TEXT = st.text("abc.", min_size=1, max_size=5)
BODIES = st.fixed_dictionaries(
    {},
    optional={
        **{key: st.booleans() for key in ("attachable", "internal", "ingress", "encrypted")},
        "driver": TEXT,
        "ipam_driver": st.one_of(st.just("default"), TEXT),
        "mtu": st.integers(0, 9000),
        "subnets": st.dictionaries(TEXT, st.one_of(st.just(""), TEXT), max_size=2),
        "options": st.dictionaries(TEXT, TEXT, max_size=2),
        "labels": st.dictionaries(TEXT, TEXT, max_size=2),
    },
)


class NetworkCluster(FakeCluster):
    """The functions under test, for one swarm."""

    def make(self, name: str = "web", **body: Any) -> str:
        return networks.make(self.handle, name, network_fields(body))

    def remove(self, network_id: str) -> None:
        networks.remove(self.handle, network_id)

    def names(self) -> set[str]:
        return {network["Name"] for network in self.swarm.objects["networks"].values()}

    def join(self, network_id: str, service: str = "shop") -> dict[str, Any]:
        """A service with one task on the network."""
        created = self.world.add_service(self.swarm, service, {"d": 1}, Networks=[{"Target": network_id}])
        self.world.node_of(self.world["d"]).tasks[-1]["NetworksAttachments"] = [{"Network": {"ID": network_id}}]  # type: ignore[union-attr]
        return created


@pytest.fixture
def cluster(world: World) -> NetworkCluster:
    return NetworkCluster(world, ["a", "b", "c"], ["d"])


@settings(deadline=None, suppress_health_check=[HealthCheck.too_slow])  # timing is unreliable on a busy machine
@given(BODIES)
def test_network_fields_round_trip_through_the_request_body(body: dict[str, Any]) -> None:
    fields = network_fields(body)
    assert [*fields] == [key for key in FIELDS if key != "ipam_driver" or body.get(key, "default") != "default"]
    assert network_fields(fields) == fields
    assert network_spec.read(Network(network_spec.request_body("web", fields))) == fields


def test_invalid_network_fields_are_refused() -> None:
    with golden.raises(ValueError, "encrypt, sub-net"):
        network_fields({"encrypt": True, "sub-net": "10.0.0.0/24"})
    with golden.raises(ValueError, "10.0.0.1"):
        network_fields({"gateway": "10.0.0.1"})


def test_a_created_network_matches_its_declaration(cluster: NetworkCluster) -> None:
    plain = cluster.make()
    assert cluster.make() == plain, "it exists"
    full = cluster.make("full", **FULL)
    live = cluster.swarm.objects["networks"][full]
    assert live["Options"]["encrypted"] == ""
    assert live["Options"]["com.docker.network.driver.mtu"] == "1450"
    assert live["IPAM"]["Config"] == [{"Subnet": "10.9.0.0/24", "Gateway": "10.9.0.254"}]
    for name, network_id, fields in (("web", plain, network_fields({})), ("full", full, FULL)):
        assert networks.observe(cluster.handle, name, fields) == (network_id, fields)


def test_a_network_uses_the_declared_ipam_driver(cluster: NetworkCluster) -> None:
    """The Docker CLI sends an IPAM driver for every Compose network: the default, unless the file sets another."""
    sent = {"Driver": "overlay", "IPAM": {"Driver": "infoblox", "Config": None}}
    network_id = cluster.make(**network_spec.read(Network(sent)))
    assert cluster.swarm.objects["networks"][network_id]["IPAM"]["Driver"] == "infoblox"
    assert "ipam_driver" not in network_spec.read(Network({**sent, "IPAM": {"Driver": "default", "Config": None}}))
    with golden.raises(SwarmError, "ipam_driver default", "infoblox"):
        cluster.engine.make("networks", {"Name": "other", "Driver": "overlay", "Ingress": False})
        cluster.make("other", ipam_driver="infoblox")


def test_observe_detects_a_removed_or_manually_changed_network(cluster: NetworkCluster) -> None:
    network_id = cluster.make(mtu=1450, labels={"team": "a"})
    cluster.engine.remove("networks", network_id)
    cluster.world.pass_time(2)
    declared = network_fields({"mtu": 1450, "labels": {"team": "a"}})
    assert networks.observe(cluster.handle, "web", declared) == ("", declared)
    manual_id = cluster.engine.make("networks", {"Name": "web", "Driver": "overlay", "Ingress": False})
    observed = networks.observe(cluster.handle, "web", declared)
    assert observed == (manual_id, {**declared, "mtu": 0}), "labels can only be set at creation, so they are not drift"
    for manager in "abc":
        cluster.world[manager].online = False
    assert networks.observe(cluster.handle, "web", declared) is None


def test_an_existing_network_is_adopted_or_refused_with_the_differences(cluster: NetworkCluster) -> None:
    manual_id = cluster.engine.make(
        "networks", {"Name": "web", "Driver": "overlay", "Ingress": False, "Attachable": True}
    )
    assert cluster.make(attachable=True) == manual_id
    with golden.raises(SwarmError, "attachable", "mtu 0", "1450"):
        cluster.make(mtu=1450)
    assert cluster.names() == {"ingress", "web"}


def test_a_differing_network_left_by_a_killed_run_is_recreated(cluster: NetworkCluster) -> None:
    network_id = cluster.make()
    assert cluster.make(subnet="10.9.0.0/24") != network_id
    assert cluster.names() == {"ingress", "web"}


def test_the_ingress_network_is_replaced_while_no_service_publishes_on_it(cluster: NetworkCluster) -> None:
    assert cluster.make("ingress", ingress=True) == "i0"
    network_id = cluster.make("ingress", ingress=True, mtu=1450)
    assert set(cluster.swarm.objects["networks"]) == {network_id}
    service = cluster.world.add_service(cluster.swarm, "edge", {"d": 1})
    service["Spec"]["EndpointSpec"] = {"Ports": [{"PublishedPort": 80}]}
    with golden.raises(SwarmError, "ingress", "a", "edge"):
        cluster.make("ingress", ingress=True, mtu=1400)
    service["Spec"]["EndpointSpec"]["Ports"][0]["PublishMode"] = "host"
    assert cluster.make("ingress", ingress=True, mtu=1400) != network_id


def test_removal_does_not_wait_for_a_task_that_was_never_assigned(cluster: NetworkCluster) -> None:
    network_id = cluster.make()
    del cluster.swarm.services[cluster.join(network_id)["ID"]]
    (task,) = cluster.world.node_of(cluster.world["d"]).tasks
    task.update(DesiredState="shutdown", Status={"State": "pending"})
    start_time = cluster.world.now
    cluster.remove(network_id)
    assert cluster.world.now - start_time < 5


def test_removal_waits_for_stopping_tasks_and_names_attached_services(cluster: NetworkCluster) -> None:
    network_id = cluster.make()
    service = cluster.join(network_id)
    start_time = cluster.world.now
    with golden.raises(SwarmError, "web", "a", "10.0.0.1", "shop"):
        cluster.remove(network_id)
    assert cluster.world.now - start_time < 5, "a service is not removed automatically"

    del cluster.swarm.services[service["ID"]]
    (task,) = cluster.world.node_of(cluster.world["d"]).tasks  # type: ignore[union-attr]
    task["DesiredState"] = "remove"
    cluster.world.events.append((cluster.world.now + 20, lambda: task.update(Status={"State": "shutdown"})))
    start_time = cluster.world.now
    cluster.remove(network_id)
    assert 20 <= cluster.world.now - start_time < 25
    assert cluster.names() == {"ingress"}
    cluster.remove(network_id)


def test_a_container_that_blocks_removal_is_reported_with_its_node(cluster: NetworkCluster) -> None:
    network_id = cluster.make(attachable=True)
    service = cluster.join(network_id)
    del cluster.swarm.services[service["ID"]]
    with golden.raises(SwarmError, "d"):
        cluster.remove(network_id)
    assert cluster.names() == {"ingress", "web"}


def test_tasks_on_offline_nodes_do_not_block_network_removal(cluster: NetworkCluster) -> None:
    network_id = cluster.make()
    service = cluster.join(network_id)
    del cluster.swarm.services[service["ID"]]
    (task,) = cluster.world.node_of(cluster.world["d"]).tasks  # type: ignore[union-attr]
    task["DesiredState"] = "remove"
    cluster.world["d"].online = False
    cluster.world.pass_time(20)
    start_time = cluster.world.now
    cluster.remove(network_id)
    assert cluster.world.now - start_time < 5


@pytest.mark.parametrize("version", ["26.1.5+dfsg1", "29.8.1", "20.10.24+dfsg1"])
def test_encryption_is_refused_on_unsafe_engine_versions(cluster: NetworkCluster, version: str) -> None:
    cluster.make("safe", encrypted=True)
    cluster.world.engine_version = version
    with pytest.raises(SwarmError) as raised:
        cluster.make(encrypted=True)
    golden.check(raised.value, "29.8.2")
    assert f"a ({version}), b ({version})" in str(raised.value)
    assert cluster.names() == {"ingress", "safe"}
    cluster.make()


def test_a_network_replacement_waits_until_an_attached_service_is_deleted(cluster: NetworkCluster) -> None:
    network_id = cluster.make()
    service = cluster.join(network_id)
    with pytest.raises(SwarmError, match="shop"):
        networks.remove(cluster.handle, network_id, wait_for_services=True)

    def delete() -> None:
        del cluster.swarm.services[service["ID"]]
        cluster.world.node_of(cluster.world["d"]).tasks.clear()  # type: ignore[union-attr]

    cluster.world.events.append((cluster.world.now + 100, delete))
    networks.remove(cluster.handle, network_id, wait_for_services=True)
    assert cluster.names() == {"ingress"}
