"""Which engines a new docker.version upgrades, in which order, and when the upgrade is refused."""

from __future__ import annotations

from collections.abc import Mapping

import pytest

from proxmox_swarm.common.errors import CommandFailed, HostError, Unreachable
from proxmox_swarm.host.docker_install import Engine
from proxmox_swarm.host.target import Target
from proxmox_swarm.swarm.engine.errors import SwarmError
from proxmox_swarm.swarm.engine.managers import Swarm
from proxmox_swarm.swarm.membership.engine_upgrade import Upgrade, plan
from tests import golden
from tests.unit.swarm.fake.world import World

OFFERED = ("29.10.0", "29.9.0", "29.8.2", "28.5.2")


def docker(version: str, *, complete: bool = True, offered: tuple[str, ...] = OFFERED) -> Engine:
    return Engine(version, f"docker-ce 5:{version}-1~debian.13~trixie" if version else "", complete, offered)


DEBIAN_ENGINE = Engine("26.1.5", "docker.io 26.1.5+dfsg1-9", complete=True, offered=())
DOWN = Unreachable("connecting by SSH", target="d", cause="no answer")


@pytest.fixture
def managed(world: World) -> World:
    world.build(["a", "b", "c"], ["d", "e"])
    return world


def planned(world: World, engines: Mapping[str, Engine | HostError], version: str = "29.9.0") -> Upgrade:
    def look(host: Target, wanted: str) -> Engine:
        assert wanted == version
        found = engines[host.node]
        if isinstance(found, HostError):
            raise found
        return found

    (cluster_id,) = {machine.certificate[0] for machine in world.machines.values() if machine.certificate}
    return plan(Swarm(world.targets("a", "b", "c"), cluster_id, world), world.targets(*engines), version, look=look)


def test_older_engines_are_replaced_and_the_leader_comes_last(managed: World) -> None:
    managed.leader = "a"
    found = planned(managed, dict.fromkeys("abcde", docker("29.8.2")))
    assert found == Upgrade(dict.fromkeys("abcde", "29.8.2"), ["b", "c", "a"], [])


def test_an_interrupted_upgrade_continues_with_the_remaining_engines(managed: World) -> None:
    engines = {
        "a": docker("29.8.2"),
        "d": docker("29.9.0"),
        "e": docker("29.9.0", complete=False),
        "b": docker("", complete=False),
    }
    assert planned(managed, engines).replaced == {"a": "29.8.2", "e": "29.9.0", "b": "unknown"}


def test_the_leader_is_not_looked_up_if_all_engines_are_current(managed: World) -> None:
    managed.on_call = lambda *_: pytest.fail("asked")
    assert planned(managed, dict.fromkeys("abcde", docker("29.9.0"))) == Upgrade({}, (), [])


@pytest.mark.parametrize("version", ["29.8.2", "28.5.2", "9.99.99"])
def test_a_downgrade_is_refused_with_the_reason(managed: World, version: str) -> None:
    engines = {**dict.fromkeys("abc", docker("29.9.0")), "d": docker("29.10.0"), "e": docker(version)}
    with pytest.raises(SwarmError) as refused:
        planned(managed, engines, version)
    message = str(refused.value)
    assert f"docker.version {version}" in message
    assert not golden.mentions(message, "e")
    golden.check(message, "docker.version", version, "29.10.0", "d")
    golden.check(message, "docker.version", "29.10.0")


def test_a_version_unavailable_on_one_node_is_refused_with_the_available_versions(managed: World) -> None:
    engines = {**dict.fromkeys("abcd", docker("29.8.2")), "e": docker("29.8.2", offered=("29.8.2", "28.5.2"))}
    with golden.raises(SwarmError, "e", "29.8.2, 28.5.2"):
        planned(managed, engines)


def test_an_engine_from_another_source_is_kept_with_a_warning(managed: World) -> None:
    found = planned(
        managed,
        {
            "a": docker("29.8.2"),
            "b": DEBIAN_ENGINE,
            "d": DEBIAN_ENGINE,
            "e": Engine("27.0.1", "", complete=True, offered=()),
        },
    )
    assert found.replaced == {"a": "29.8.2"}
    first, second = found.warnings
    golden.check(first, "b, d", "26.1.5", "docker.io 26.1.5+dfsg1-9")
    golden.check(first, "29.9.0")
    golden.check(second, "e", "27.0.1")


@pytest.mark.parametrize(
    ("old", "new", "incompatible"),
    [
        ("28.5.2", "29.8.2", False),
        ("28.5.2", "29.2.0", True),
        ("29.0.0", "29.2.0", False),
        ("29.2.0", "29.2.1", True),
        ("25.0.14", "29.8.2", True),
    ],
)
def test_incompatible_engine_versions_cause_a_warning(managed: World, old: str, new: str, incompatible: bool) -> None:
    found = planned(managed, {"d": docker(old, offered=(new,))}, new)
    assert len(found.warnings) == incompatible
    if incompatible:
        golden.check(found.warnings, new)


def test_an_unreachable_node_stays_in_the_upgrade_but_a_failed_check_is_an_error(managed: World) -> None:
    assert planned(managed, {"a": docker("29.8.2"), "d": DOWN}).replaced == {"a": "29.8.2", "d": "unknown"}
    with pytest.raises(CommandFailed, match="no such mirror"):
        planned(managed, {"a": docker("29.8.2"), "d": CommandFailed("looking", target="d", cause="no such mirror")})


def test_an_offline_manager_is_not_among_the_managers_upgraded_last(managed: World) -> None:
    managed.leader = "a"
    managed["b"].online = False
    managed.now += 60
    assert planned(managed, {"d": docker("29.8.2")}).managers_last == ["c", "a"]


def test_the_upgrade_plan_has_no_order_if_no_manager_responds(managed: World) -> None:
    for name in "abc":
        managed[name].online = False
    assert planned(managed, {"d": docker("29.8.2")}) == Upgrade({"d": "29.8.2"}, (), [])
