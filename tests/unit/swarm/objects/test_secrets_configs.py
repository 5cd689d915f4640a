"""Secrets and configs are created once, kept while a service uses them, and then garbage-collected."""

from __future__ import annotations

import base64
from typing import Any

import pytest

from proxmox_swarm.swarm.engine.errors import EngineError, NoManager, SwarmError
from proxmox_swarm.swarm.objects import secrets_configs
from proxmox_swarm.swarm.objects.secrets_configs import Kind, SecretOrConfig
from proxmox_swarm.swarm.objects.versioned_names import NAME_LABEL, engine_name
from tests import golden
from tests.unit.swarm.fake.cluster import FakeCluster
from tests.unit.swarm.fake.world import NO_LEADER, World

SECRET_DATA = base64.b64encode(b"hunter2").decode()


def version(number: int, kind: Kind = "secrets", **change: Any) -> SecretOrConfig:
    name = engine_name("password", f"{number:012x}")
    return SecretOrConfig(kind, "password", name, SECRET_DATA, {"com.docker.stack.namespace": "lemp"}, **change)


class SecretCluster(FakeCluster):
    """The functions under test, for one swarm."""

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
def cluster(world: World) -> SecretCluster:
    return SecretCluster(world, ["a", "b", "c"])


def test_a_secret_is_created_once_with_its_labels(cluster: SecretCluster) -> None:
    cluster.put(1)
    (secret,) = cluster.swarm.objects["secrets"].values()
    assert secret["Spec"]["Labels"] == {"com.docker.stack.namespace": "lemp", NAME_LABEL: "password"}
    cluster.put(1)
    assert cluster.world.secret_data == [SECRET_DATA], "sent once"
    name = version(1).engine_name
    assert secrets_configs.exists(cluster.handle, "secrets", name) is True
    assert secrets_configs.exists(cluster.handle, "secrets", version(2).engine_name) is False
    for manager in "abc":
        cluster.world[manager].online = False
    assert secrets_configs.exists(cluster.handle, "secrets", name) is None
    with pytest.raises(NoManager):
        cluster.put(1)


def test_an_existing_config_with_the_same_name_and_different_content_is_refused(cluster: SecretCluster) -> None:
    cluster.put(1, kind="configs")
    cluster.put(1, kind="configs")
    with golden.raises(SwarmError, "docker config rm password-000000000001"):
        secrets_configs.put(cluster.handle, version(1, "configs", templating="golang"))


def test_an_unmanaged_secret_is_kept_and_one_with_a_versioned_name_is_refused(cluster: SecretCluster) -> None:
    engine = cluster.world.engine(cluster.world.target("a"))
    engine.make("secrets", {"Name": "password", "Data": "YQ==", "Labels": {}})
    cluster.put(1)
    assert len(cluster.swarm.objects["secrets"]) == 2
    engine.make("secrets", {"Name": version(2).engine_name, "Data": "YQ==", "Labels": None})
    with golden.raises(SwarmError, "docker secret rm password-000000000002"):
        cluster.put(2)


def test_a_write_is_not_repeated_after_a_lost_response(cluster: SecretCluster, monkeypatch: pytest.MonkeyPatch) -> None:
    engine = type(cluster.world.engine(cluster.world.target("a")))
    make = engine.make

    def lossy(self: Any, kind: str, body: dict[str, Any], *, auth: str = "") -> str:
        monkeypatch.setattr(engine, "make", make)
        make(self, kind, body)
        raise EngineError(500, NO_LEADER)

    monkeypatch.setattr(engine, "make", lossy)
    cluster.put(1)
    assert cluster.versions() == [1]


def test_old_versions_are_removed_unless_retained_or_in_use(cluster: SecretCluster) -> None:
    cluster.put(1, 2, 3, 4, 5)
    cluster.world.engine(cluster.world.target("a")).make(
        "secrets", {"Name": "by-hand", "Data": SECRET_DATA, "Labels": {}}
    )
    cluster.use(2, "web", "api")
    left = cluster.collect(besides=(5,), keep=1)
    assert left == {
        "password-000000000002": "secret 'password-000000000002' is in use by the following services: web, api"
    }
    names = {one["Spec"]["Name"] for one in cluster.swarm.objects["secrets"].values()}
    assert names == {version(n).engine_name for n in (2, 4, 5)} | {"by-hand"}
    cluster.swarm.services.clear()
    assert cluster.collect(besides=(5,)) == {}
    assert cluster.collect() == {}
    assert {one["Spec"]["Name"] for one in cluster.swarm.objects["secrets"].values()} == {"by-hand"}


def test_secret_data_is_hidden_in_repr(cluster: SecretCluster) -> None:
    assert SECRET_DATA not in repr(version(1))
