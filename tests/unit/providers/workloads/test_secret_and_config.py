"""Secret and config resources: the new version is created first, and the old one is deleted after services switch."""

from __future__ import annotations

import base64
import copy
from typing import Any

import pytest
from pulumi.runtime.rpc import UNKNOWN

from proxmox_swarm.providers.base import provider_run
from proxmox_swarm.providers.workloads.config import ConfigProvider
from proxmox_swarm.providers.workloads.generated import GeneratedProvider
from proxmox_swarm.providers.workloads.secret import SecretProvider
from proxmox_swarm.providers.workloads.secret_or_config import SecretOrConfigProvider
from proxmox_swarm.swarm.objects import secret_text, secrets_configs
from proxmox_swarm.swarm.objects.versioned_names import config_version, engine_name, secret_version
from tests import golden
from tests.unit.providers.props import manager
from tests.unit.swarm.fake.world import FakeSwarm, World, in_world

SECRET, CONFIG, GENERATED = SecretProvider(), ConfigProvider(), GeneratedProvider()


@pytest.fixture
def world(monkeypatch: pytest.MonkeyPatch) -> World:
    world = World(["app-1", "app-2", "app-3"])
    for name in ("put", "exists", "collect"):
        monkeypatch.setattr(secrets_configs, name, in_world(getattr(secrets_configs, name), world))
    return world


@pytest.fixture
def swarm(world: World) -> FakeSwarm:
    return world.build(["app-1", "app-2", "app-3"])


def secret(world: World, text: str, **change: Any) -> dict[str, Any]:
    """A secret's inputs."""
    return {
        "managers": [{**manager(n), "address": f"10.0.0.{n}"} for n in (1, 2, 3)],
        "cluster_id": next(iter(world.swarms)),
        "secret_name": "password",
        "version": secret_version("key", text),
        "value": text,
        "labels": {},
        "keep": 0.0,
        **change,
    }


def names(swarm: FakeSwarm) -> set[str]:
    return {stored["Spec"]["Name"] for stored in swarm.objects["secrets"].values()}


def new_run(*declared: dict[str, Any]) -> None:
    """Start a new provider run. Pulumi checks every declared resource before it deletes any."""
    provider_run.current = provider_run.ProviderRun()
    for props in declared:
        assert not SECRET.check({}, props).failures


def test_a_change_creates_the_new_version_first_and_no_output_contains_the_value(
    world: World, swarm: FakeSwarm
) -> None:
    old, new = secret(world, "one"), secret(world, "two")
    new_run(old)
    created = SECRET.create(old)
    assert created.id == engine_name("password", secret_version("key", "one"))
    assert created.outs is not None
    assert "one" not in str(created.outs)
    assert not SECRET.diff(created.id, created.outs, old).changes
    diff = SECRET.diff(created.id, created.outs, new)
    assert (diff.changes, diff.replaces, diff.delete_before_replace) == (True, ["version"], False)
    assert not SECRET.diff(created.id, created.outs, {**old, "managers": [], "labels": {"a": "b"}}).changes

    new_run(new)
    second = SECRET.create(new)
    assert names(swarm) == {created.id, second.id}
    SECRET.delete(created.id, dict(created.outs))
    assert names(swarm) == {second.id}


def test_an_unknown_version_is_a_replacement(world: World, swarm: FakeSwarm) -> None:
    created = SECRET.create(secret(world, "one"))
    news = secret(world, "one", version=UNKNOWN, value=UNKNOWN)
    assert SECRET.check({}, news).failures == []
    assert SECRET.diff(created.id, created.outs or {}, news).replaces == ["version"]


def test_the_newest_old_versions_are_kept_until_the_secret_is_removed(world: World, swarm: FakeSwarm) -> None:
    ids = []
    outs: dict[str, Any] = {}
    for value in ("one", "two", "three", "four"):
        props = secret(world, value, keep=2.0)
        new_run(props)
        created = SECRET.create(props)
        if ids:
            SECRET.delete(ids[-1], outs)
        ids.append(created.id)
        outs = dict(created.outs or {})
    assert names(swarm) == set(ids[1:])
    new_run()
    SECRET.delete(ids[-1], outs)
    assert names(swarm) == set()


def switch_to_version(swarm: FakeSwarm, service: dict[str, Any], name: str) -> None:
    """Switch the service to a secret version, as an update does."""
    (id_,) = (id_ for id_, stored in swarm.objects["secrets"].items() if stored["Spec"]["Name"] == name)
    service["PreviousSpec"] = copy.deepcopy(service["Spec"])
    service["Spec"]["TaskTemplate"]["ContainerSpec"]["Secrets"] = [{"SecretID": id_}]


def test_the_most_recently_used_version_is_kept_regardless_of_its_age(world: World, swarm: FakeSwarm) -> None:
    """``keep`` is set in the same run that changes the value. A failed run leaves its deletion to the next run."""
    service = world.add_service(swarm, "web", {"app-1": 1})
    outs: dict[str, Any] = {}
    ids = {}
    steps: list[tuple[str, list[str], int]] = [
        ("one", [], 0),
        ("two", ["one"], 1),
        ("one", ["two"], 1),
        ("three", ["one"], 1),
        ("four", [], 1),
        ("five", ["four", "three"], 1),
    ]
    for value, deleted, keep in steps:
        props = secret(world, value, keep=float(keep))
        new_run(props)
        created = SECRET.create(props)
        ids[value], outs = created.id, dict(created.outs or {})
        switch_to_version(swarm, service, created.id)
        if value == "four":  # fails and is rolled back
            service["Spec"] = service.pop("PreviousSpec")
        for former in deleted:
            SECRET.delete(ids[former], outs)
        if value == "three":
            assert names(swarm) == {ids["one"], ids["three"]}
    assert names(swarm) == {ids["three"], ids["five"]}


def test_lowering_keep_removes_old_versions_immediately(world: World, swarm: FakeSwarm) -> None:
    old, new = secret(world, "one", keep=1.0), secret(world, "two", keep=1.0)
    created = SECRET.create(old)
    new_run(new)
    second = SECRET.create(new)
    SECRET.delete(created.id, dict(created.outs or {}))
    assert names(swarm) == {created.id, second.id}
    fewer = {**new, "keep": 0.0}
    new_run(fewer)
    assert SECRET.diff(second.id, dict(second.outs or {}), fewer).changes
    SECRET.update(second.id, dict(second.outs or {}), fewer)
    assert names(swarm) == {second.id}


def test_a_version_that_is_still_declared_is_not_deleted(world: World, swarm: FakeSwarm) -> None:
    old = secret(world, "one")
    created = SECRET.create(old)
    new_run(old)
    assert SECRET.create(old).id == created.id
    SECRET.delete(created.id, dict(created.outs or {}))
    assert names(swarm) == {created.id}


def test_a_version_in_use_is_kept_with_a_message_and_removed_by_a_later_run(
    world: World, swarm: FakeSwarm, capsys: pytest.CaptureFixture[str]
) -> None:
    created = SECRET.create(secret(world, "one"))
    service = world.add_service(swarm, "web", {"app-1": 1})
    service["Spec"]["TaskTemplate"]["ContainerSpec"]["Secrets"] = [{"SecretID": next(iter(swarm.objects["secrets"]))}]
    two, three = secret(world, "two"), secret(world, "three")
    new_run(two)
    second = SECRET.create(two)
    capsys.readouterr()
    SECRET.delete(created.id, dict(created.outs or {}))
    stderr = capsys.readouterr().err
    golden.check(stderr, "password", created.id, "web")
    assert names(swarm) == {created.id, second.id}
    swarm.services.clear()
    new_run(three)
    third = SECRET.create(three)
    SECRET.delete(second.id, dict(second.outs or {}))
    assert names(swarm) == {third.id}


def test_read_detects_a_manually_removed_secret_only_if_a_manager_responds(world: World, swarm: FakeSwarm) -> None:
    created = SECRET.create(secret(world, "one"))
    outs = created.outs or {}
    assert (SECRET.read(created.id, outs).id, SECRET.read(created.id, outs).outs) == (created.id, outs)
    swarm.objects["secrets"].clear()
    assert not SECRET.read(created.id, outs).id
    for name in ("app-1", "app-2", "app-3"):
        world[name].online = False
    assert SECRET.read(created.id, outs).id == created.id


def test_another_swarm_gets_the_same_version(world: World, swarm: FakeSwarm) -> None:
    created = SECRET.create(secret(world, "one"))
    swarm.objects.clear()
    news = secret(world, "one")
    diff = SECRET.diff(created.id, {**(created.outs or {}), "cluster_id": "former"}, news)
    assert (diff.changes, diff.replaces) == (True, [])
    outs = SECRET.update(created.id, created.outs or {}, news).outs
    assert names(swarm) == {created.id}
    assert outs == created.outs


@pytest.mark.parametrize(
    ("provider", "content", "limit"),
    [(SECRET, "value", 512_000), (CONFIG, "data", 1_024_000)],
    ids=["secret", "config"],
)
def test_empty_or_oversized_content_is_refused_in_preview(
    provider: SecretOrConfigProvider, content: str, limit: int, world: World, swarm: FakeSwarm
) -> None:
    def refused(size: int) -> list[str]:
        text = "x" * size if provider is SECRET else "eHh4" * (size // 3)
        props = secret(world, "", config_name="site", **{content: text})
        return [failure.reason for failure in provider.check({}, props).failures]

    (empty,) = refused(0)
    golden.check(empty, "1")
    assert refused(limit - 3) == []
    (large,) = refused(limit + 3)
    golden.check(large, "1", f"{limit - 1}")
    assert "xxx" not in large


def test_a_config_keeps_its_bytes_and_templating(world: World, swarm: FakeSwarm) -> None:
    version = config_version(b"{{ .Node.Hostname }}", "golang")
    props = secret(
        world, "", config_name="site", version=version, data="e3sgLk5vZGUuSG9zdG5hbWUgfX0=", templating="golang"
    )
    created = CONFIG.create(props)
    (found,) = swarm.objects["configs"].values()
    assert found["Spec"]["Data"] == props["data"]
    assert found["Spec"]["Templating"] == {"Name": "golang"}
    assert created.id == found["Spec"]["Name"] == f"site-{version}"


@pytest.mark.parametrize("data", [b"text", bytes(range(256)), b"\0base64,", b"\0", "\u00e9".encode()])
def test_a_secret_keeps_its_bytes_and_templating(world: World, swarm: FakeSwarm, data: bytes) -> None:
    text = secret_text.of_bytes(data)
    props = secret(world, text, templating="golang")
    assert SECRET.check({}, props).failures == []
    SECRET.create(props)
    (found,) = swarm.objects["secrets"].values()
    assert world.secret_data == [base64.b64encode(data).decode()]
    assert found["Spec"]["Templating"] == {"Name": "golang"}


def test_the_encoding_and_version_of_a_text_secret_are_stable() -> None:
    """Another encoding would change the version and restart the services that use the secret."""
    assert secret_text.of_bytes(b"hunter2\n\0") == "hunter2\n\0"
    assert secret_version("key", "hunter2") == secret_version("key", "hunter2", "") == "05d210d8af05"
    assert secret_version("key", "hunter2", "golang") != secret_version("key", "hunter2")


def test_a_generated_value_is_kept_until_its_generation_increases() -> None:
    declared = {"length": 40.0, "generation": 1.0}
    first = GENERATED.create(declared).outs or {}
    assert len(first["value"]) == 40
    assert first["value"].isalnum()
    assert first["value"] != (GENERATED.create(declared).outs or {})["value"]
    assert not GENERATED.diff("generated", first, declared).changes
    news = {**declared, "generation": 2.0}
    assert GENERATED.diff("generated", first, news).changes
    assert (GENERATED.update("generated", first, news).outs or {})["value"] != first["value"]
    (failure,) = GENERATED.check(news, declared).failures
    golden.check(failure.reason, "generate", "2", "1")
