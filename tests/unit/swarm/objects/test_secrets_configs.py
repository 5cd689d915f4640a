"""Secrets and configs are created once, kept while a service uses them, and then garbage-collected."""

from __future__ import annotations

import base64
from typing import Any

import pytest

from proxmox_swarm.swarm.engine.errors import EngineError, NoManager, SwarmError
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.objects import secrets_configs
from proxmox_swarm.swarm.objects.secrets_configs import Kind, SecretOrConfig
from proxmox_swarm.swarm.objects.versioned_names import NAME_LABEL, engine_name
from tests import golden
from tests.unit.swarm.fake.world import NO_LEADER, FakeSwarm, World

SECRET_DATA = base64.b64encode(b"hunter2").decode()


def version(number: int, kind: Kind = "secrets", **change: Any) -> SecretOrConfig:
    name = engine_name("password", f"{number:012x}")
    return SecretOrConfig(kind, "password", name, SECRET_DATA, {"com.docker.stack.namespace": "lemp"}, **change)


class Site:
    """The functions under test, for one swarm."""

    def __init__(self, world: World) -> None:
        self.world = world
        self.swarm: FakeSwarm = world.build(["a", "b", "c"])
        self.handle = Swarm(world.targets("a", "b", "c"), self.swarm.id, world)

    def put(self, *numbers: int, kind: Kind = "secrets") -> None:
        for number in numbers:
            secrets_configs.put(self.handle, version(number, kind))

    def collect(self, kind: Kind = "secrets", besides: tuple[int, ...] = (), keep: int = 0) -> dict[str, str]:
        names = [version(number).engine_name for number in besides]
        return secrets_configs.collect(self.handle, kind, "password", besides=names, keep=keep)

    def versions(self, kind: Kind = "secrets") -> list[int]:
        names = [one["Spec"]["Name"] for one in self.swarm.objects[kind].values()]
        return [int(name.rpartition("-")[2], 16) for name in names]

    def use(self, number: int, *services: str) -> None:
        found = next(k for k, v in self.swarm.objects["secrets"].items() if v["Spec"] == self.spec(number))
        for name in services:
            service = self.world.add_service(self.swarm, name, {"a": 1})
            service["Spec"]["TaskTemplate"]["ContainerSpec"]["Secrets"] = [{"SecretID": found}]

    def spec(self, number: int) -> dict[str, Any]:
        return {key: value for key, value in version(number).body.items() if key != "Data"}


@pytest.fixture
def site(world: World) -> Site:
    return Site(world)


def test_a_secret_is_created_once_with_its_labels(site: Site) -> None:
    site.put(1)
    (secret,) = site.swarm.objects["secrets"].values()
    assert secret["Spec"]["Labels"] == {"com.docker.stack.namespace": "lemp", NAME_LABEL: "password"}
    site.put(1)
    assert site.world.told == [SECRET_DATA], "sent once"
    name = version(1).engine_name
    assert secrets_configs.exists(site.handle, "secrets", name) is True
    assert secrets_configs.exists(site.handle, "secrets", version(2).engine_name) is False
    for manager in "abc":
        site.world[manager].on = False
    assert secrets_configs.exists(site.handle, "secrets", name) is None
    with pytest.raises(NoManager):
        site.put(1)


def test_an_existing_config_with_the_same_name_and_different_content_is_refused(site: Site) -> None:
    site.put(1, kind="configs")
    site.put(1, kind="configs")
    with golden.raises(SwarmError, "docker config rm password-000000000001"):
        secrets_configs.put(site.handle, version(1, "configs", templating="golang"))


def test_an_unmanaged_secret_is_kept_and_one_with_a_versioned_name_is_refused(site: Site) -> None:
    engine = site.world.engine(site.world.target("a"))
    engine.make("secrets", {"Name": "password", "Data": "YQ==", "Labels": {}})
    site.put(1)
    assert len(site.swarm.objects["secrets"]) == 2
    engine.make("secrets", {"Name": version(2).engine_name, "Data": "YQ==", "Labels": None})
    with golden.raises(SwarmError, "docker secret rm password-000000000002"):
        site.put(2)


def test_a_write_is_not_repeated_after_a_lost_response(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    engine = type(site.world.engine(site.world.target("a")))
    make = engine.make

    def lossy(self: Any, kind: str, body: dict[str, Any], *, auth: str = "") -> str:
        monkeypatch.setattr(engine, "make", make)
        make(self, kind, body)
        raise EngineError(500, NO_LEADER)

    monkeypatch.setattr(engine, "make", lossy)
    site.put(1)
    assert site.versions() == [1]


def test_old_versions_are_removed_unless_retained_or_in_use(site: Site) -> None:
    site.put(1, 2, 3, 4, 5)
    site.world.engine(site.world.target("a")).make("secrets", {"Name": "by-hand", "Data": SECRET_DATA, "Labels": {}})
    site.use(2, "web", "api")
    left = site.collect(besides=(5,), keep=1)
    assert left == {
        "password-000000000002": "secret 'password-000000000002' is in use by the following services: web, api"
    }
    names = {one["Spec"]["Name"] for one in site.swarm.objects["secrets"].values()}
    assert names == {version(n).engine_name for n in (2, 4, 5)} | {"by-hand"}
    site.swarm.services.clear()
    assert site.collect(besides=(5,)) == {}
    assert site.collect() == {}
    assert {one["Spec"]["Name"] for one in site.swarm.objects["secrets"].values()} == {"by-hand"}


def test_secret_data_is_hidden_in_repr(site: Site) -> None:
    assert SECRET_DATA not in repr(version(1))
