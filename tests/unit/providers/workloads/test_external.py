"""What others have put into the swarm, as Pulumi drives the look for it."""

from __future__ import annotations

import re
from typing import Any

import pytest
from pulumi.runtime.rpc import UNKNOWN

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.plan.read import read as read_plan
from proxmox_swarm.providers.support import provider_run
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


def by_hand(world: World) -> Any:
    """What a person does on a manager; the engine they did it on."""
    engine = world.engine(world.target("app-1"))
    engine.make("networks", {"Name": "shared", "Driver": "overlay", "Ingress": False})
    engine.make("secrets", {"Name": "api_key", "Data": "YQ==", "Labels": {}})
    return engine


def test_what_is_missing_is_told_with_who_uses_it_and_both_ways_to_have_it(swarm: FakeSwarm, world: World) -> None:
    with pytest.raises(SwarmError) as raised:
        EXTERNAL.create(props(swarm))
    said = str(raised.value)
    golden.check(said, "shared", "shop_api, shop_web", "api_key")
    commands = {*re.findall("`([^`]+)`", said)}
    assert {
        "docker network create --driver overlay --attachable shared",
        "docker secret create api_key FILE",
    } < commands
    assert {"shared: {}", "proxmox-swarm secret set api_key"} < commands
    by_hand(world)
    assert EXTERNAL.create(props(swarm)).id == "shop"


def test_the_first_preview_says_what_it_takes_for_there_and_later_ones_nothing(
    swarm: FakeSwarm, capsys: pytest.CaptureFixture[str]
) -> None:
    declared = {**props(swarm), "cluster_id": UNKNOWN}
    assert EXTERNAL.check({}, declared).failures == []
    said = capsys.readouterr().err
    golden.check(said, "shop", "shared", "api_key")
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


def test_what_is_removed_by_hand_shows_in_the_next_preview_until_it_is_back(
    swarm: FakeSwarm, world: World, capsys: pytest.CaptureFixture[str]
) -> None:
    engine, declared = by_hand(world), props(swarm)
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
    # Nobody asks for it any more.
    fewer = props(swarm, networks={"shared": ["shop_web"]})
    assert EXTERNAL.diff("shop", read.outs or {}, fewer).changes
    assert capsys.readouterr().err == ""
    assert (EXTERNAL.update("shop", read.outs or {}, fewer).outs or {})["missing"] == []
    for name in ("app-1", "app-2", "app-3"):
        world[name].on = False
    assert EXTERNAL.read("shop", outs).outs == outs, "no answer is no news"


def test_a_service_whose_network_was_made_anew_by_hand_is_told_in_place(swarm: FakeSwarm, world: World) -> None:
    """The engine lets go of no network that a service is on: whoever makes it anew has taken the service off it."""
    engine = by_hand(world)
    inputs = service(swarm, networks={"shared": {"aliases": ["web"]}})
    outs = SERVICE.create(inputs).outs or {}
    (live,) = swarm.services.values()
    with pytest.raises(EngineError, match="is in use by service"):
        engine.remove("networks", "shared")
    live["Spec"]["TaskTemplate"]["Networks"] = []
    engine.remove("networks", "shared")
    world.pass_time(2)
    made = engine.make("networks", {"Name": "shared", "Driver": "overlay", "Ingress": False})
    found = SERVICE.read("lemp_web", outs).outs or {}
    diff = SERVICE.diff("lemp_web", found, inputs)
    assert (diff.changes, diff.replaces) == (True, [])
    SERVICE.update("lemp_web", found, inputs)
    assert [one["Target"] for one in live["Spec"]["TaskTemplate"]["Networks"]] == [made]


def test_nothing_of_it_is_ever_removed(swarm: FakeSwarm, world: World) -> None:
    by_hand(world)
    outs = EXTERNAL.create(props(swarm)).outs or {}
    EXTERNAL.delete("shop", outs)
    assert {one["Name"] for one in swarm.objects["networks"].values()} == {"ingress", "shared"}
    assert len(swarm.objects["secrets"]) == 1


def test_a_network_that_is_declared_no_more_stays_while_a_stack_calls_it_external(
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
