"""When the program asks nodes about their engines, which ones, and what it makes of the answer."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from typing import Any

import pulumi
import pytest

from proxmox_swarm.components.internal import engine_upgrade
from proxmox_swarm.components.internal.recorded import read
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.swarm.engine.errors import SwarmError
from proxmox_swarm.swarm.membership import engine_upgrade as domain
from proxmox_swarm.swarm.membership.engine_upgrade import Upgrade
from tests.unit.components.graph import DYNAMIC, build, prod, rolling

NAMES = [node.name for node in prod().nodes.values()]
MANAGERS = NAMES[:3]
URN = f"urn:pulumi:prod::swarm::swarm:index:SwarmCluster${DYNAMIC}"


def settings(version: str | None, **nodes: Any) -> Settings:
    return prod(
        docker=lambda docker: {**docker, **({"version": version} if version else {})},
        nodes=lambda declared: {name: {**node, **nodes.get(name, {})} for name, node in declared.items()},
    )


def recorded(version: str | None, **others: str) -> dict[str, Any]:
    """What state holds, by URN: as many other things too."""
    found: dict[str, Any] = {
        f"{URN}Cluster::managers": {"type": f"{DYNAMIC}Cluster", "outputs": {"cluster_id": "7q3x"}}
    }
    found["other"] = {"type": "proxmoxve:index/vmLegacy:VmLegacy", "outputs": {}}
    for name in [*NAMES, "gone"]:
        at = {"node": name, "address": f"at {name}", "user": "ops", "host_key": "ssh-ed25519 A"}
        found[f"{URN}HostState::{name}"] = {
            "type": f"{DYNAMIC}HostState",
            "outputs": {**at, "docker": others.get(name, version)},
        }
        found[f"{URN}FirstBoot::{name}"] = {"type": f"{DYNAMIC}FirstBoot", "outputs": {"node": name, "generation": 1.0}}
    return found


class Swarm:
    """Stands for the nodes: who was asked, and the answer."""

    def __init__(self) -> None:
        self.state: Mapping[str, Any] = {}
        self.asked: list[tuple[list[str], list[str], str, str]] = []
        self.answer: Upgrade | SwarmError = Upgrade({})

    async def invoke(self, token: str, args: Mapping[str, Any]) -> Any:
        assert token == "pulumi:pulumi:readStackResourceOutputs" and set(args) == {"stackName"}
        return {"outputs": self.state}

    def plan(self, handle: Any, hosts: Any, version: str) -> Upgrade:
        self.asked.append(([host.node for host in hosts], [host.node for host in handle.managers], handle.id, version))
        if isinstance(self.answer, SwarmError):
            raise self.answer
        return self.answer


@pytest.fixture
def swarm(monkeypatch: pytest.MonkeyPatch) -> Swarm:
    made = Swarm()
    monkeypatch.setattr(pulumi.runtime, "invoke_async", made.invoke)
    monkeypatch.setattr(domain, "plan", made.plan)
    monkeypatch.setattr(pulumi, "get_organization", lambda: "organization")
    monkeypatch.setattr(pulumi, "get_project", lambda: "swarm")
    monkeypatch.setattr(pulumi, "get_stack", lambda: "prod")
    return made


def find(settings: Settings) -> Upgrade | None:
    return engine_upgrade.find(settings, asyncio.run(read()))


@pytest.mark.parametrize(("declared", "before"), [(None, "29.8.2"), (None, None), ("29.8.2", "29.8.2")])
def test_no_node_is_asked_for_a_version_that_was_there_before(
    swarm: Swarm, declared: str | None, before: str | None
) -> None:
    """Whatever engine it has: an old settings file means what it meant."""
    swarm.state = recorded(before)
    assert find(settings(declared)) is None and swarm.asked == []


def test_nodes_that_were_not_seen_to_yet_are_asked(swarm: Swarm) -> None:
    swarm.state = recorded("29.8.2", **{NAMES[6]: "29.9.0"})
    swarm.answer = Upgrade({NAMES[0]: "29.8.2"})
    assert find(settings("29.9.0")) == swarm.answer
    assert swarm.asked == [(NAMES[:6], MANAGERS, "7q3x", "29.9.0")]


def test_a_node_that_is_rebuilt_is_not_asked_and_may_go_back(swarm: Swarm) -> None:
    swarm.state = recorded("29.8.2", **{NAMES[6]: "29.9.0"})
    assert find(settings("29.8.2", **{NAMES[6]: {"generation": 2}})) is None and swarm.asked == []


def test_a_refusal_ends_the_program_with_its_first_line(swarm: Swarm) -> None:
    swarm.state = recorded(None)
    swarm.answer = SwarmError("taking engines to docker.version 29.9.0", cause="no\nlog", hint="Do this.")
    with pytest.raises(pulumi.RunError) as refused:
        find(settings("29.9.0"))
    assert str(refused.value) == "taking engines to docker.version 29.9.0: no. Do this."


def test_what_there_is_to_know_is_a_warning(swarm: Swarm, monkeypatch: pytest.MonkeyPatch) -> None:
    said: list[str] = []
    monkeypatch.setattr(pulumi.log, "warn", said.append)
    swarm.state = recorded(None)
    swarm.answer = Upgrade({}, (), ["it stays"])
    find(settings("29.9.0"))
    assert said == ["it stays"]


def test_only_what_is_upgraded_has_another_input_and_only_the_order_changes() -> None:
    upgrade = Upgrade(dict.fromkeys(NAMES[1:], "29.8.2"), [MANAGERS[2], MANAGERS[1], MANAGERS[0]])
    graph, before = build(prod(), established=True, engines=upgrade), rolling()
    assert graph.resources.keys() == before.resources.keys()
    for key, resource in graph.resources.items():
        if key == "Undeclared undeclared":  # lists the members in their order, which is no change of it
            continue
        new = {"replaced_engine": "29.8.2"} if key in {f"HostState {name}" for name in NAMES[1:]} else {}
        assert resource.inputs == {**before[key].inputs, **new}
    assert f"Member {MANAGERS[1]}" in graph.behind(f"HostState {MANAGERS[0]}")
    assert {f"Member {name}" for name in NAMES[3:]} <= graph.behind(f"HostState {MANAGERS[2]}")
