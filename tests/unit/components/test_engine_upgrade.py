"""The program queries nodes for their engine versions and plans the upgrade from the result."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from typing import Any

import pulumi
import pytest

from proxmox_swarm.components.base.recorded import read
from proxmox_swarm.components.planning import engine_upgrade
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
    """Return the recorded resources by URN, including unrelated ones."""
    found: dict[str, Any] = {
        f"{URN}Cluster::managers": {"type": f"{DYNAMIC}Cluster", "outputs": {"cluster_id": "7q3x"}}
    }
    found["other"] = {"type": "proxmoxve:index/vmLegacy:VmLegacy", "outputs": {}}
    for name in [*NAMES, "gone"]:
        login = {"node": name, "address": f"at {name}", "user": "ops", "host_key": "ssh-ed25519 A"}
        found[f"{URN}HostState::{name}"] = {
            "type": f"{DYNAMIC}HostState",
            "outputs": {**login, "docker": others.get(name, version)},
        }
        found[f"{URN}FirstBoot::{name}"] = {"type": f"{DYNAMIC}FirstBoot", "outputs": {"node": name, "generation": 1.0}}
    return found


class FakeSwarm:
    """Records which nodes are queried, and returns a preset result."""

    def __init__(self) -> None:
        self.state: Mapping[str, Any] = {}
        self.queries: list[tuple[list[str], list[str], str, str]] = []
        self.result: Upgrade | SwarmError = Upgrade({})

    async def invoke(self, token: str, args: Mapping[str, Any]) -> Any:
        assert token == "pulumi:pulumi:readStackResourceOutputs" and set(args) == {"stackName"}
        return {"outputs": self.state}

    def plan(self, handle: Any, hosts: Any, version: str) -> Upgrade:
        self.queries.append(
            ([host.node for host in hosts], [host.node for host in handle.managers], handle.id, version)
        )
        if isinstance(self.result, SwarmError):
            raise self.result
        return self.result


@pytest.fixture
def swarm(monkeypatch: pytest.MonkeyPatch) -> FakeSwarm:
    fake = FakeSwarm()
    monkeypatch.setattr(pulumi.runtime, "invoke_async", fake.invoke)
    monkeypatch.setattr(domain, "plan", fake.plan)
    monkeypatch.setattr(pulumi, "get_organization", lambda: "organization")
    monkeypatch.setattr(pulumi, "get_project", lambda: "swarm")
    monkeypatch.setattr(pulumi, "get_stack", lambda: "prod")
    return fake


def find(settings: Settings) -> Upgrade | None:
    return engine_upgrade.find(settings, asyncio.run(read()))


@pytest.mark.parametrize(("declared", "before"), [(None, "29.8.2"), (None, None), ("29.8.2", "29.8.2")])
def test_no_node_is_queried_if_the_docker_version_is_unset_or_unchanged(
    swarm: FakeSwarm, declared: str | None, before: str | None
) -> None:
    """Existing settings keep their meaning, regardless of the installed engine version."""
    swarm.state = recorded(before)
    assert find(settings(declared)) is None and swarm.queries == []


def test_nodes_that_are_not_upgraded_yet_are_queried(swarm: FakeSwarm) -> None:
    swarm.state = recorded("29.8.2", **{NAMES[6]: "29.9.0"})
    swarm.result = Upgrade({NAMES[0]: "29.8.2"})
    assert find(settings("29.9.0")) == swarm.result
    assert swarm.queries == [(NAMES[:6], MANAGERS, "7q3x", "29.9.0")]


def test_a_rebuilt_node_is_not_queried_and_may_be_downgraded(swarm: FakeSwarm) -> None:
    swarm.state = recorded("29.8.2", **{NAMES[6]: "29.9.0"})
    assert find(settings("29.8.2", **{NAMES[6]: {"generation": 2}})) is None and swarm.queries == []


def test_a_refusal_ends_the_program_with_its_first_line(swarm: FakeSwarm) -> None:
    swarm.state = recorded(None)
    swarm.result = SwarmError("taking engines to docker.version 29.9.0", cause="no\nlog", hint="Do this.")
    with pytest.raises(pulumi.RunError) as refused:
        find(settings("29.9.0"))
    assert str(refused.value) == "taking engines to docker.version 29.9.0: no. Do this."


def test_upgrade_notes_are_logged_as_warnings(swarm: FakeSwarm, monkeypatch: pytest.MonkeyPatch) -> None:
    warnings: list[str] = []
    monkeypatch.setattr(pulumi.log, "warn", warnings.append)
    swarm.state = recorded(None)
    swarm.result = Upgrade({}, (), ["it stays"])
    find(settings("29.9.0"))
    assert warnings == ["it stays"]


def test_an_engine_upgrade_changes_only_the_order_and_the_inputs_of_upgraded_nodes() -> None:
    upgrade = Upgrade(dict.fromkeys(NAMES[1:], "29.8.2"), [MANAGERS[2], MANAGERS[1], MANAGERS[0]])
    graph, before = build(prod(), established=True, engines=upgrade), rolling()
    assert graph.resources.keys() == before.resources.keys()
    for key, resource in graph.resources.items():
        if key == "Undeclared undeclared":  # only the order of its members differs, which is not a change
            continue
        new = {"replaced_engine": "29.8.2"} if key in {f"HostState {name}" for name in NAMES[1:]} else {}
        assert resource.inputs == {**before[key].inputs, **new}
    assert f"Member {MANAGERS[1]}" in graph.transitive(f"HostState {MANAGERS[0]}")
    assert {f"Member {name}" for name in NAMES[3:]} <= graph.transitive(f"HostState {MANAGERS[2]}")
