"""Networks: the engine changes none, and lets go of none that somebody is on."""

from __future__ import annotations

from typing import Any

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from proxmox_swarm.swarm.engine.errors import SwarmError
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.engine.object_views import Network
from proxmox_swarm.swarm.objects import network_spec, networks
from proxmox_swarm.swarm.objects.network_spec import FIELDS, network_fields
from tests import golden
from tests.unit.swarm.fake.objects import VXLAN
from tests.unit.swarm.fake.world import FakeSwarm, World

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


class Site:
    """The functions under test, for one swarm."""

    def __init__(self, world: World) -> None:
        self.world = world
        self.swarm: FakeSwarm = world.build(["a", "b", "c"], ["d"])
        self.where = Swarm(world.targets("a", "b", "c"), self.swarm.id, world)
        self.engine = world.engine(world.target("a"))

    def make(self, name: str = "web", **body: Any) -> str:
        return networks.make(self.where, name, network_fields(body))

    def remove(self, network_id: str) -> None:
        networks.remove(self.where, network_id)

    def names(self) -> set[str]:
        return {network["Name"] for network in self.swarm.objects["networks"].values()}

    def join(self, network_id: str, service: str = "shop") -> dict[str, Any]:
        """A service with one task on the network."""
        made = self.world.add_service(self.swarm, service, {"d": 1}, Networks=[{"Target": network_id}])
        self.world.node_of(self.world["d"]).tasks[-1]["NetworksAttachments"] = [{"Network": {"ID": network_id}}]  # type: ignore[union-attr]
        return made


@pytest.fixture
def site(world: World) -> Site:
    return Site(world)


@settings(deadline=None, suppress_health_check=[HealthCheck.too_slow])  # on a busy machine any time is too long
@given(BODIES)
def test_what_is_written_is_read_again(body: dict[str, Any]) -> None:
    fields = network_fields(body)
    assert [*fields] == [key for key in FIELDS if key != "ipam_driver" or body.get(key, "default") != "default"]
    assert network_fields(fields) == fields
    assert network_spec.read(Network(network_spec.request_body("web", fields))) == fields


def test_what_is_none_of_a_networks_fields_is_refused() -> None:
    with golden.raises(ValueError, "encrypt, sub-net"):
        network_fields({"encrypt": True, "sub-net": "10.0.0.0/24"})
    with golden.raises(ValueError, "10.0.0.1"):
        network_fields({"gateway": "10.0.0.1"})


def test_a_network_has_what_is_declared_and_compares_equal_to_it(site: Site) -> None:
    plain = site.make()
    assert site.make() == plain, "it is there"
    full = site.make("full", **FULL)
    live = site.swarm.objects["networks"][full]
    assert live["Options"]["encrypted"] == ""
    assert live["Options"]["com.docker.network.driver.mtu"] == "1450"
    assert live["IPAM"]["Config"] == [{"Subnet": "10.9.0.0/24", "Gateway": "10.9.0.254"}]
    for name, made, fields in (("web", plain, network_fields({})), ("full", full, FULL)):
        assert networks.observe(site.where, name, fields) == (made, fields)


def test_the_ipam_driver_is_the_one_that_is_declared(site: Site) -> None:
    """The Docker CLI sends one for every network of a Compose file, the engine's own unless the file has another."""
    sent = {"Driver": "overlay", "IPAM": {"Driver": "infoblox", "Config": None}}
    made = site.make(**network_spec.read(Network(sent)))
    assert site.swarm.objects["networks"][made]["IPAM"]["Driver"] == "infoblox"
    assert "ipam_driver" not in network_spec.read(Network({**sent, "IPAM": {"Driver": "default", "Config": None}}))
    with golden.raises(SwarmError, "ipam_driver default", "infoblox"):
        site.engine.make("networks", {"Name": "other", "Driver": "overlay", "Ingress": False})
        site.make("other", ipam_driver="infoblox")


def test_one_that_is_gone_or_changed_by_hand_is_seen(site: Site) -> None:
    made = site.make(mtu=1450, labels={"team": "a"})
    site.engine.remove("networks", made)
    site.world.pass_time(2)
    declared = network_fields({"mtu": 1450, "labels": {"team": "a"}})
    assert networks.observe(site.where, "web", declared) == ("", declared)
    by_hand = site.engine.make("networks", {"Name": "web", "Driver": "overlay", "Ingress": False})
    seen = networks.observe(site.where, "web", declared)
    assert seen == (by_hand, {**declared, "mtu": 0}), "labels, which can only be given at the start, are no drift"
    for manager in "abc":
        site.world[manager].on = False
    assert networks.observe(site.where, "web", declared) is None


def test_somebody_elses_network_is_taken_over_or_refused_by_what_differs(site: Site) -> None:
    by_hand = site.engine.make("networks", {"Name": "web", "Driver": "overlay", "Ingress": False, "Attachable": True})
    assert site.make(attachable=True) == by_hand
    with golden.raises(SwarmError, "attachable", "mtu 0", "1450"):
        site.make(mtu=1450)
    assert site.names() == {"ingress", "web"}


def test_what_a_killed_run_left_behind_is_made_anew(site: Site) -> None:
    made = site.make()
    assert site.make(subnet="10.9.0.0/24") != made
    assert site.names() == {"ingress", "web"}


def test_the_ingress_network_is_replaced_while_no_service_publishes_on_it(site: Site) -> None:
    assert site.make("ingress", ingress=True) == "i0"
    made = site.make("ingress", ingress=True, mtu=1450)
    assert set(site.swarm.objects["networks"]) == {made}
    service = site.world.add_service(site.swarm, "edge", {"d": 1})
    service["Spec"]["EndpointSpec"] = {"Ports": [{"PublishedPort": 80}]}
    with golden.raises(SwarmError, "ingress", "a", "edge"):
        site.make("ingress", ingress=True, mtu=1400)
    service["Spec"]["EndpointSpec"]["Ports"][0]["PublishMode"] = "host"
    assert site.make("ingress", ingress=True, mtu=1400) != made


def test_removal_does_not_wait_for_a_task_that_was_never_assigned(site: Site) -> None:
    made = site.make()
    del site.swarm.services[site.join(made)["ID"]]
    (task,) = site.world.node_of(site.world["d"]).tasks
    task.update(DesiredState="shutdown", Status={"State": "pending"})
    began = site.world.now
    site.remove(made)
    assert site.world.now - began < 5


def test_removal_waits_for_tasks_that_end_and_names_the_services_that_do_not(site: Site) -> None:
    made = site.make()
    service = site.join(made)
    began = site.world.now
    with golden.raises(SwarmError, "web", "a", "10.0.0.1", "shop"):
        site.remove(made)
    assert site.world.now - began < 5, "a service does not go by itself"

    del site.swarm.services[service["ID"]]
    (task,) = site.world.node_of(site.world["d"]).tasks  # type: ignore[union-attr]
    task["DesiredState"] = "remove"
    site.world.events.append((site.world.now + 20, lambda: task.update(Status={"State": "shutdown"})))
    began = site.world.now
    site.remove(made)
    assert 20 <= site.world.now - began < 25
    assert site.names() == {"ingress"}
    site.remove(made)


def test_a_container_that_stays_is_named_by_its_node(site: Site) -> None:
    made = site.make(attachable=True)
    service = site.join(made)
    del site.swarm.services[service["ID"]]
    with golden.raises(SwarmError, "d"):
        site.remove(made)
    assert site.names() == {"ingress", "web"}


def test_nodes_that_are_down_do_not_keep_a_network(site: Site) -> None:
    made = site.make()
    service = site.join(made)
    del site.swarm.services[service["ID"]]
    (task,) = site.world.node_of(site.world["d"]).tasks  # type: ignore[union-attr]
    task["DesiredState"] = "remove"
    site.world["d"].on = False
    site.world.pass_time(20)
    began = site.world.now
    site.remove(made)
    assert site.world.now - began < 5


@pytest.mark.parametrize("version", ["26.1.5+dfsg1", "29.8.1", "20.10.24+dfsg1"])
def test_encryption_needs_engines_that_are_safe_with_it(site: Site, version: str) -> None:
    site.make("safe", encrypted=True)
    site.world.engine_version = version
    with pytest.raises(SwarmError) as raised:
        site.make(encrypted=True)
    golden.check(raised.value, "29.8.2")
    assert f"a ({version}), b ({version})" in str(raised.value)
    assert site.names() == {"ingress", "safe"}
    site.make()


def test_a_replacement_waits_for_a_service_that_goes_with_another_network(site: Site) -> None:
    made = site.make()
    service = site.join(made)
    with pytest.raises(SwarmError, match="shop"):
        networks.remove(site.where, made, wait_for_services=True)

    def delete() -> None:
        del site.swarm.services[service["ID"]]
        site.world.node_of(site.world["d"]).tasks.clear()  # type: ignore[union-attr]

    site.world.events.append((site.world.now + 100, delete))
    networks.remove(site.where, made, wait_for_services=True)
    assert site.names() == {"ingress"}
