"""Secrets and configs: made once, left while a service uses them, collected afterwards."""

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

HIDDEN = base64.b64encode(b"hunter2").decode()


def version(number: int, kind: Kind = "secrets", **change: Any) -> SecretOrConfig:
    name = engine_name("password", f"{number:012x}")
    return SecretOrConfig(kind, "password", name, HIDDEN, {"com.docker.stack.namespace": "lemp"}, **change)


class Site:
    """The functions under test, for one swarm."""

    def __init__(self, world: World) -> None:
        self.world = world
        self.swarm: FakeSwarm = world.build(["a", "b", "c"])
        self.where = Swarm(world.targets("a", "b", "c"), self.swarm.id, world)

    def put(self, *numbers: int, kind: Kind = "secrets") -> None:
        for number in numbers:
            secrets_configs.put(self.where, version(number, kind))

    def collect(self, kind: Kind = "secrets", besides: tuple[int, ...] = (), keep: int = 0) -> dict[str, str]:
        names = [version(number).engine_name for number in besides]
        return secrets_configs.collect(self.where, kind, "password", besides=names, keep=keep)

    def there(self, kind: Kind = "secrets") -> list[int]:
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


def test_a_secret_is_made_with_its_labels_and_found_when_it_is_there(site: Site) -> None:
    site.put(1)
    (made,) = site.swarm.objects["secrets"].values()
    assert made["Spec"]["Labels"] == {"com.docker.stack.namespace": "lemp", NAME_LABEL: "password"}
    site.put(1)
    assert site.world.told == [HIDDEN], "sent once"
    name = version(1).engine_name
    assert secrets_configs.exists(site.where, "secrets", name) is True
    assert secrets_configs.exists(site.where, "secrets", version(2).engine_name) is False
    for manager in "abc":
        site.world[manager].on = False
    assert secrets_configs.exists(site.where, "secrets", name) is None
    with pytest.raises(NoManager):
        site.put(1)


def test_a_config_of_the_same_name_with_another_content_is_nobodys_version(site: Site) -> None:
    site.put(1, kind="configs")
    site.put(1, kind="configs")
    with golden.raises(SwarmError, "docker config rm password-000000000001"):
        secrets_configs.put(site.where, version(1, "configs", templating="golang"))


def test_what_others_made_is_beside_ours_and_a_copy_under_our_name_is_never_taken_for_it(site: Site) -> None:
    engine = site.world.engine(site.world.target("a"))
    engine.make("secrets", {"Name": "password", "Data": "YQ==", "Labels": {}})
    site.put(1)
    assert len(site.swarm.objects["secrets"]) == 2
    engine.make("secrets", {"Name": version(2).engine_name, "Data": "YQ==", "Labels": None})
    with golden.raises(SwarmError, "docker secret rm password-000000000002"):
        site.put(2)


def test_a_write_whose_answer_is_lost_is_not_done_twice(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    engine = type(site.world.engine(site.world.target("a")))
    make = engine.make

    def lossy(self: Any, kind: str, body: dict[str, Any], *, auth: str = "") -> str:
        monkeypatch.setattr(engine, "make", make)
        make(self, kind, body)
        raise EngineError(500, NO_LEADER)

    monkeypatch.setattr(engine, "make", lossy)
    site.put(1)
    assert site.there() == [1]


def test_old_versions_go_but_for_the_newest_that_are_kept_and_those_in_use(site: Site) -> None:
    site.put(1, 2, 3, 4, 5)
    site.world.engine(site.world.target("a")).make("secrets", {"Name": "by-hand", "Data": HIDDEN, "Labels": {}})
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


def test_no_text_about_a_payload_holds_its_data(site: Site) -> None:
    assert HIDDEN not in repr(version(1))
