"""Changes of managers, with the providers called in Pulumi's order against fake engines. Each run is a new process."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest
from pulumi.output import Unknown

from proxmox_swarm.providers.base import provider_run
from proxmox_swarm.providers.swarm import member as member_module
from proxmox_swarm.providers.swarm.cluster import ClusterProvider
from proxmox_swarm.providers.swarm.cluster_settings import ClusterSettingsProvider
from proxmox_swarm.providers.swarm.member import MemberProvider
from proxmox_swarm.providers.swarm.restored_state import RestoredStateProvider
from proxmox_swarm.providers.workloads.config import ConfigProvider
from proxmox_swarm.swarm.cluster import bootstrap
from proxmox_swarm.swarm.engine.errors import QuorumAtRisk
from proxmox_swarm.swarm.membership import lifecycle
from proxmox_swarm.swarm.objects import secrets_configs
from tests.unit.providers.props import cluster, member, settings
from tests.unit.swarm.fake.world import World, in_world

CLUSTER, SETTINGS, MEMBER, CONFIG = ClusterProvider(), ClusterSettingsProvider(), MemberProvider(), ConfigProvider()
#: The nodes before and after. A capital letter is a manager, and `*` rebuilds the node before it.
CHANGES = [
    ("Ab", "aB"),
    ("aB", "Ab"),
    ("Ab", "B"),
    ("A", "B"),
    ("Ab", "abC"),
    ("Ab", "a*B"),
    ("Ab", "aB*"),
    ("Ab", "A*BC"),
    ("Ab", "aBCD"),
    ("ABC", "A*"),
    ("ABCd", "aD"),
    ("ABC", "D"),
    ("ABCdef", "abcDEF"),
    ("ABC", "DEF"),
]


class Stack:
    """The state of a swarm with one config."""

    def __init__(self, world: World, nodes: str) -> None:
        self.world = world
        self.swarm = world.build(_managers(nodes), [name for name in nodes if name.islower()])
        managers = self._logins(_managers(nodes))
        self.cluster, self.settings = cluster(managers=managers), settings(managers=managers)
        self.config = CONFIG.create(self._config(managers)).outs
        self.members = {name.lower(): MEMBER.create(self._member(name, managers, "1")).outs for name in nodes}

    def _logins(self, names: list[str]) -> list[dict[str, str]]:
        targets = self.world.targets(*names)
        return [{"node": t.node, "address": t.address, "user": t.user, "host_key": t.host_key} for t in targets]

    def _member(self, letter: str, managers: list[Any], machine: Any) -> dict[str, Any]:
        (login,), role = self._logins([letter.lower()]), "manager" if letter.isupper() else "worker"
        own = {"role": role, "machine": machine, "proxmox": None, "name_label": login["node"]}
        return member(**login, **own, managers=managers, cluster_id=self.swarm.id)

    def _config(self, managers: list[Any]) -> dict[str, Any]:
        content = {"config_name": "site", "version": "1", "data": "eA==", "labels": {}, "keep": 0}
        return {**content, "managers": managers, "cluster_id": self.swarm.id}

    def up(self, nodes: str, *, with_config: bool = True) -> Iterator[str]:
        """Apply the declaration, and yield after each recorded step."""
        provider_run.current = provider_run.ProviderRun()
        managers = self._logins(_managers(nodes))
        former = [name for name, outputs in self.members.items() if outputs["declared"]["role"] == "manager"]
        was_alone = len(managers) > 1 and any(len(self.members[name]["managers"]) == 1 for name in former)
        changes = was_alone or {*former} != {*_managers(nodes)}  # as in the program's find_change
        news = cluster(managers=managers, former=self._logins(former) if changes else None)
        CLUSTER.check(self.cluster, news)
        if CLUSTER.diff(self.swarm.id, self.cluster, news).changes:
            self.cluster = CLUSTER.update(self.swarm.id, self.cluster, news).outs
            yield "cluster"
        guards = {"fewer_managers": len(managers) < len(self.settings["managers"])}
        news = settings(managers=managers, cluster_id=self.swarm.id, guards=guards)
        assert not SETTINGS.check(self.settings, news).failures
        self.settings = news
        if with_config and CONFIG.diff("site-1", self.config, news := self._config(managers)).changes:
            self.config = CONFIG.update("site-1", self.config, news).outs
            yield "config"
        for letter in sorted(nodes.replace("*", ""), key=lambda letter: (letter.islower(), letter.lower() in former)):
            yield from self._apply(letter, managers, "2" if f"{letter}*" in nodes else "1")
        for name in sorted(self.members.keys() - {*nodes.lower()}):
            MEMBER.delete(name, self.members.pop(name))
            yield f"{name} removed"

    def _apply(self, letter: str, managers: list[Any], machine: str) -> Iterator[str]:
        name, news = letter.lower(), self._member(letter, managers, machine)
        if (olds := self.members.get(name)) and olds["machine"] != machine:
            for provider in (RestoredStateProvider(), MEMBER) if len(olds["managers"]) == 1 else (MEMBER,):
                provider.diff(name, olds, {**olds, "machine": Unknown()})
            MEMBER.delete(name, olds)
            self.world.rebuild(name)
            olds = None
        if not olds:
            self.members[name] = MEMBER.create(news).outs
            yield f"{name} joined"
        elif MEMBER.diff(name, olds, news).changes:
            self.members[name] = MEMBER.update(name, olds, news).outs
            yield f"{name} updated"

    def actual(self) -> set[str]:
        names = {machine.target.node for machine in self.world.machines.values() if machine.certificate}
        assert len(self.swarm.nodes) == len(names)
        return {name.upper() if self.world.node_of(self.world[name]).in_raft else name for name in names}


def _managers(nodes: str) -> list[str]:
    return [name.lower() for name in nodes if name.isupper()]


@pytest.fixture
def world(monkeypatch: pytest.MonkeyPatch) -> World:
    world = World(list("abcdef"))
    for module, names in {
        bootstrap: ["read_cluster"],
        lifecycle: ["reconcile", "remove"],
        secrets_configs: ["put", "collect", "exists"],
    }.items():
        for name in names:
            monkeypatch.setattr(module, name, in_world(getattr(module, name), world))
    for name in ("require_removable", "wait_until_free"):
        monkeypatch.setattr(member_module, name, lambda props: None)
    return world


@pytest.mark.parametrize(("before", "after"), CHANGES)
def test_a_change_takes_one_up(world: World, before: str, after: str) -> None:
    stack = Stack(world, before)
    assert list(stack.up(after))
    assert stack.actual() == {*after} - {"*"}
    assert list(stack.up(after)) == []

    provider_run.current = provider_run.ProviderRun()  # A destroy has only the recorded managers.
    CONFIG.delete("site-1", stack.config)
    assert not stack.swarm.objects["configs"]


@pytest.mark.parametrize(("before", "after"), CHANGES)
def test_a_run_may_be_interrupted_after_every_step(world: World, before: str, after: str) -> None:
    stack = Stack(world, before)
    while next(stack.up(after), None):
        provider_run.current = provider_run.ProviderRun()
        assert CLUSTER.read(stack.swarm.id, stack.cluster).outs["verdict"] == "ok"
    assert stack.actual() == {*after} - {"*"}


def test_a_resource_is_deleted_in_the_run_that_removes_its_recorded_manager(world: World) -> None:
    stack = Stack(world, "Ab")
    list(stack.up("B", with_config=False))
    assert stack.swarm.objects["configs"]
    CONFIG.delete("site-1", stack.config)
    assert not stack.swarm.objects["configs"]


def test_the_last_manager_is_not_rebuilt_before_its_successor_has_joined(world: World) -> None:
    stack = Stack(world, "Ab")
    assert next(stack.up("a*B")) == "cluster"
    with pytest.raises(QuorumAtRisk):
        MEMBER.delete("a", stack.members["a"])
    assert stack.actual() == {"A", "b"}
