"""The resource that checks for the external networks and secrets of a stack."""

from __future__ import annotations

import re
from typing import Any

import pytest
from pulumi.runtime.rpc import UNKNOWN

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.plan.read import read as read_plan
from proxmox_swarm.providers.base import provider_run
from proxmox_swarm.providers.workloads.external import ExternalProvider
from proxmox_swarm.providers.workloads.network import NetworkProvider
from proxmox_swarm.state import State
from proxmox_swarm.swarm.engine.errors import EngineError, SwarmError
from proxmox_swarm.swarm.objects import external, networks
from proxmox_swarm.swarm.objects.network_spec import network_fields
from proxmox_swarm.swarm.services import deploy
from proxmox_swarm.swarm.services.rollout import watch
from tests import golden
from tests.unit.providers.props import manager
from tests.unit.providers.workloads.test_service import SERVICE, service
from tests.unit.swarm.fake.world import FakeSwarm, World, in_world

EXTERNAL, NETWORK = ExternalProvider(), NetworkProvider()
USED = {"networks": {"shared": ["shop_api", "shop_web"]}, "secrets": {"api_key": ["shop_api"]}}


@pytest.fixture
def world(monkeypatch: pytest.MonkeyPatch) -> World:
    world = World(["app-1", "app-2", "app-3"])
    functions = {
        external: ("require", "missing"),
        networks: ("make", "observe", "remove"),
        deploy: ("write", "observe", "remove"),
    }
    for module, names in functions.items():
        for name in names:
            monkeypatch.setattr(module, name, in_world(getattr(module, name), world))
    monkeypatch.setattr(watch, "_watches", {})
    clocked = type("Clocked", (), {"after": staticmethod(lambda seconds: Deadline.after(seconds, world.clock))})
    monkeypatch.setattr("proxmox_swarm.providers.workloads.service.Deadline", clocked)
    return world


@pytest.fixture
def swarm(world: World) -> FakeSwarm:
    return world.build(["app-1", "app-2", "app-3"])


def props(swarm: FakeSwarm, **used: Any) -> dict[str, Any]:
    managers = [{**manager(n), "address": f"10.0.0.{n}"} for n in (1, 2, 3)]
    return {"managers": managers, "cluster_id": swarm.id, "stack": "shop", "used": used or USED, "missing": []}


def create_manually(world: World) -> Any:
    """Create the external objects directly on a manager, and return its engine."""
    engine = world.engine(world.target("app-1"))
    engine.make("networks", {"Name": "shared", "Driver": "overlay", "Ingress": False})
    engine.make("secrets", {"Name": "api_key", "Data": "YQ==", "Labels": {}})
    return engine


def test_the_error_for_missing_objects_names_their_services_and_both_ways_to_create_them(
    swarm: FakeSwarm, world: World
) -> None:
    with pytest.raises(SwarmError) as raised:
        EXTERNAL.create(props(swarm))
    message = str(raised.value)
    golden.check(message, "shared", "shop_api, shop_web", "api_key")
    commands = {*re.findall("`([^`]+)`", message)}
    assert {
        "docker network create --driver overlay --attachable shared",
        "docker secret create api_key FILE",
    } < commands
    assert {"shared: {}", "proxmox-swarm secret set api_key"} < commands
    create_manually(world)
    assert EXTERNAL.create(props(swarm)).id == "shop"


def test_only_the_first_preview_lists_the_required_external_objects(
    swarm: FakeSwarm, capsys: pytest.CaptureFixture[str]
) -> None:
    declared = {**props(swarm), "cluster_id": UNKNOWN}
    assert EXTERNAL.check({}, declared).failures == []
    message = capsys.readouterr().err
    golden.check(message, "shop", "shared", "api_key")
    assert not EXTERNAL.diff("shop", props(swarm), props(swarm)).changes
    EXTERNAL.check(declared, declared)
    assert capsys.readouterr().err == ""


def test_a_secret_that_is_added_later_is_a_warning_of_the_plan(
    swarm: FakeSwarm, capsys: pytest.CaptureFixture[str]
) -> None:
    EXTERNAL.check(props(swarm), props(swarm, **USED | {"secrets": {"api_key": ["shop_api"], "token": ["shop_api"]}}))
    diagnostic = {"severity": "info#err", "message": capsys.readouterr().err}
    plan = read_plan("prod", {"diagnostics": [diagnostic, diagnostic]}, State())
    [warning] = plan.warnings
    assert not plan.changes and "secret set token" in warning and "api_key" not in warning


def test_a_manually_removed_object_shows_in_the_preview_while_a_service_uses_it(
    swarm: FakeSwarm, world: World, capsys: pytest.CaptureFixture[str]
) -> None:
    engine, declared = create_manually(world), props(swarm)
    outs = EXTERNAL.create(declared).outs or {}
    assert EXTERNAL.read("shop", outs).outs == outs
    engine.remove("secrets", "api_key")
    read = EXTERNAL.read("shop", outs)
    assert (read.id, (read.outs or {})["missing"]) == ("shop", ["secret api_key"])
    assert EXTERNAL.diff("shop", read.outs or {}, declared).changes
    golden.check(capsys.readouterr().err, "shop", "api_key")
    with golden.raises(SwarmError, "api_key"):
        EXTERNAL.update("shop", read.outs or {}, declared)
    assert not EXTERNAL.diff("shop", outs, props(swarm, **USED | {"networks": {"shared": ["shop_new"]}})).changes
    # No service uses the secret any more.
    fewer = props(swarm, networks={"shared": ["shop_web"]})
    assert EXTERNAL.diff("shop", read.outs or {}, fewer).changes
    assert capsys.readouterr().err == ""
    assert (EXTERNAL.update("shop", read.outs or {}, fewer).outs or {})["missing"] == []
    for name in ("app-1", "app-2", "app-3"):
        world[name].online = False
    assert EXTERNAL.read("shop", outs).outs == outs, "a missing response changes nothing"


def test_a_service_is_updated_in_place_after_its_network_is_recreated_manually(swarm: FakeSwarm, world: World) -> None:
    """The engine does not remove a network that is in use, so a user must detach the service to recreate it."""
    engine = create_manually(world)
    inputs = service(swarm, networks={"shared": {"aliases": ["web"]}})
    outs = SERVICE.create(inputs).outs or {}
    (live,) = swarm.services.values()
    with pytest.raises(EngineError, match="is in use by service"):
        engine.remove("networks", "shared")
    live["Spec"]["TaskTemplate"]["Networks"] = []
    engine.remove("networks", "shared")
    world.pass_time(2)
    network_id = engine.make("networks", {"Name": "shared", "Driver": "overlay", "Ingress": False})
    found = SERVICE.read("lemp_web", outs).outs or {}
    diff = SERVICE.diff("lemp_web", found, inputs)
    assert (diff.changes, diff.replaces) == (True, [])
    SERVICE.update("lemp_web", found, inputs)
    assert [network["Target"] for network in live["Spec"]["TaskTemplate"]["Networks"]] == [network_id]


def test_delete_removes_no_external_object(swarm: FakeSwarm, world: World) -> None:
    create_manually(world)
    outs = EXTERNAL.create(props(swarm)).outs or {}
    EXTERNAL.delete("shop", outs)
    assert {network["Name"] for network in swarm.objects["networks"].values()} == {"ingress", "shared"}
    assert len(swarm.objects["secrets"]) == 1


def test_an_undeclared_network_is_kept_while_a_stack_uses_it_as_external(
    swarm: FakeSwarm, world: World, capsys: pytest.CaptureFixture[str]
) -> None:
    inputs = {key: value for key, value in props(swarm).items() if key in ("managers", "cluster_id")}
    outs = NETWORK.create({**inputs, "network_name": "shared", **network_fields({})}).outs or {}
    EXTERNAL.check(props(swarm), props(swarm))
    NETWORK.delete("shared", outs)
    golden.check(capsys.readouterr().err, "shared")
    assert outs["network_id"] in swarm.objects["networks"]
    provider_run.current = provider_run.ProviderRun()
    NETWORK.delete("shared", outs)
    world.pass_time(2)
    assert outs["network_id"] not in swarm.objects["networks"]
