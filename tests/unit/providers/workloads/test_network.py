from __future__ import annotations

from typing import Any

import pytest
from pulumi.runtime.rpc import UNKNOWN

from proxmox_swarm.providers.workloads.network import NetworkProvider
from proxmox_swarm.swarm.objects import networks
from proxmox_swarm.swarm.objects.network_spec import network_fields
from tests import golden
from tests.unit.providers.props import manager
from tests.unit.swarm.fake.world import FakeSwarm, World, in_world

NETWORK = NetworkProvider()


@pytest.fixture
def world(monkeypatch: pytest.MonkeyPatch) -> World:
    world = World(["app-1", "app-2", "app-3"])
    for name in ("make", "observe", "remove"):
        monkeypatch.setattr(networks, name, in_world(getattr(networks, name), world))
    return world


@pytest.fixture
def swarm(world: World) -> FakeSwarm:
    return world.build(["app-1", "app-2", "app-3"])


def network(swarm: FakeSwarm, name: str = "web", **body: Any) -> dict[str, Any]:
    """A network's inputs as they come over the wire."""
    fields = network_fields(body)
    return {
        "managers": [{**manager(n), "address": f"10.0.0.{n}"} for n in (1, 2, 3)],
        "cluster_id": swarm.id,
        "network_name": name,
        **fields,
        "mtu": float(fields["mtu"]),
    }


def test_a_network_is_created_read_and_deleted(swarm: FakeSwarm) -> None:
    declared = network(swarm, mtu=1450, labels={"team": "a"})
    created = NETWORK.create(declared)
    outs = created.outs or {}
    assert created.id == "web"
    assert outs["network_id"] in swarm.objects["networks"]
    assert not NETWORK.diff("web", outs, declared).changes
    read = NETWORK.read("web", outs)
    assert (read.id, read.outs) == ("web", outs)
    assert not NETWORK.diff("web", read.outs or {}, declared).changes
    NETWORK.delete("web", outs)
    assert not NETWORK.read("web", outs).id


@pytest.mark.parametrize(
    ("change", "field"),
    [({"mtu": 1400}, "mtu"), ({"internal": True}, "internal"), ({"subnet": "10.9.0.0/24"}, "subnets")],
)
def test_a_changed_option_replaces_the_network_and_deletes_it_first(
    swarm: FakeSwarm, change: dict[str, Any], field: str
) -> None:
    outs = NETWORK.create(network(swarm, mtu=1450)).outs or {}
    diff = NETWORK.diff("web", outs, network(swarm, **{"mtu": 1450, **change}))
    assert (diff.replaces, diff.delete_before_replace) == ([field], True)


def test_the_ipam_driver_is_compared_only_if_the_state_recorded_it(swarm: FakeSwarm) -> None:
    """An older network uses the default driver regardless of its Compose file, so an upgrade restarts nothing."""
    outs = NETWORK.create(network(swarm)).outs or {}
    other = network(swarm, ipam_driver="infoblox")
    assert NETWORK.diff("web", outs, other).replaces == ["ipam_driver"]
    before = {key: value for key, value in outs.items() if key != "ipam_driver"}
    for olds in (before, NETWORK.read("web", before).outs or {}):
        assert not NETWORK.diff("web", olds, other).changes
    created = NETWORK.create({**other, "network_name": "new"}).outs or {}
    read = NETWORK.read("new", created)
    assert read.outs == created
    assert (read.inputs or {})["ipam_driver"] == "infoblox"
    assert NETWORK.diff("new", created, network(swarm, "new")).replaces == ["ipam_driver"]


def test_a_changed_stack_namespace_label_is_no_change(swarm: FakeSwarm) -> None:
    labels = {"team": "a", "com.docker.stack.namespace": "shop"}
    outs = NETWORK.create(network(swarm, labels=labels)).outs or {}
    other = {**labels, "com.docker.stack.namespace": "preview"}
    assert not NETWORK.diff("web", outs, network(swarm, labels=other)).changes
    assert NETWORK.diff("web", outs, network(swarm, labels={**other, "team": "b"})).replaces == ["labels"]


def test_read_finds_the_new_id_and_the_drift_of_a_manually_recreated_network(swarm: FakeSwarm, world: World) -> None:
    outs = NETWORK.create(network(swarm, mtu=1450)).outs or {}
    engine = world.engine(world.target("app-1"))
    engine.remove("networks", outs["network_id"])
    world.pass_time(2)
    new_id = engine.make("networks", {"Name": "web", "Driver": "overlay", "Ingress": False})
    read = NETWORK.read("web", outs)
    assert (read.outs or {})["network_id"] == new_id
    assert "network_id" not in (read.inputs or {})
    assert NETWORK.diff("web", read.outs or {}, network(swarm, mtu=1450)).replaces == ["mtu"]


def test_an_unknown_cluster_id_is_a_change_and_a_new_swarm_gets_the_network(swarm: FakeSwarm) -> None:
    declared = network(swarm)
    outs = NETWORK.create(declared).outs or {}
    assert NETWORK.diff("web", outs, {**declared, "cluster_id": UNKNOWN}).changes
    swarm.objects.clear()
    diff = NETWORK.diff("web", {**outs, "cluster_id": "former"}, declared)
    assert (diff.changes, diff.replaces) == (True, [])
    assert (NETWORK.update("web", outs, declared).outs or {})["network_id"] in swarm.objects["networks"]


def test_delete_keeps_the_ingress_network(swarm: FakeSwarm, capsys: pytest.CaptureFixture[str]) -> None:
    outs = NETWORK.create(network(swarm, "ingress", ingress=True, mtu=1450)).outs or {}
    NETWORK.delete("ingress", outs)
    assert list(swarm.objects["networks"]) == [outs["network_id"]]
    golden.check(capsys.readouterr().err, "ingress")


def test_only_a_replacement_waits_for_the_services_on_the_network(monkeypatch):
    waits = []
    monkeypatch.setattr(networks, "remove", lambda *_, wait_for_services=False: waits.append(wait_for_services))
    props = {"network_name": "twice", "network_id": "n", "ingress": False, "managers": [], "cluster_id": "c"}
    NetworkProvider().delete("twice", props)
    NetworkProvider().check(props, props)
    NetworkProvider().delete("twice", props)
    assert waits == [False, True]
