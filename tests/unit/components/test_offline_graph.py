"""A worker that is offline is declared from the state, not from the settings."""

from __future__ import annotations

import asyncssh
import pulumi
import pytest

from proxmox_swarm.common.errors import HostKeyMismatch, Unreachable
from proxmox_swarm.components.nodes import offline
from proxmox_swarm.components.swarm_cluster import SwarmCluster
from proxmox_swarm.host import presence
from proxmox_swarm.settings import load
from proxmox_swarm.state import State
from proxmox_swarm.state.urn import DYNAMIC
from tests.unit.components.graph import ROOT, run

NAMES = ("anton", "berta", "ida", "olga")
KEYS = {name: asyncssh.generate_private_key("ssh-ed25519").export_public_key().decode().strip() for name in NAMES}
UNREACHABLE = Unreachable("connecting by SSH", cause="no answer", hint="")


def settings(ida=None, **sections):
    nodes = {name: {"address": f"192.0.2.{last}", "hostKey": KEYS[name]} for last, name in enumerate(NAMES, 1)}
    nodes["anton"]["role"] = "manager"
    nodes["ida"] |= {"mayBeOffline": True, **(ida or {})}
    return load({"nodes": nodes, **sections}, project="swarm", stack="prod", base=ROOT)


def graph_of(declared, **options):
    return run(lambda: SwarmCluster("prod", declared, **{"established": True, **options}))


def state_of(graph):
    return State.from_invoke({"outputs": {one.urn: {"outputs": one.inputs} for one in graph.resources.values()}})


def worker_resources(graph):
    return {key: one for key, one in graph.resources.items() if one.inputs.get("node") == "ida"}


@pytest.fixture
def probe(monkeypatch):
    """Runs ``find`` with these hosts offline, and returns the offline workers and the warnings."""

    def find(declared, recorded, errors, preview=False):
        warnings = []
        monkeypatch.setattr(presence, "offline_error", lambda target: errors.get(target.node))
        monkeypatch.setattr(offline, "leads_from", lambda _managers: None)
        monkeypatch.setattr(pulumi.log, "warn", warnings.append)
        monkeypatch.setattr(pulumi.runtime, "is_dry_run", lambda: preview)
        found = offline.find(declared, recorded)
        monkeypatch.undo()
        return found, warnings

    return find


def test_an_offline_worker_keeps_its_recorded_resources_and_order_despite_changed_settings(probe):
    before = graph_of(settings({"hooks": {"beforeJoin": "a", "afterJoin": "b"}}))
    changed = settings({"labels": {"new": "1"}}, os={"firewall": {}})
    found, _ = probe(changed, state_of(before), {"ida": UNREACHABLE})
    now = graph_of(changed, offline=found)
    assert {one.urn for one in worker_resources(now).values()} == {one.urn for one in worker_resources(before).values()}
    for key, one in worker_resources(now).items():
        assert {*before[key].inputs} <= {*one.request.ignoreChanges, "node", "managers", "may_be_offline"}
        assert before.transitive(key) & worker_resources(before).keys() <= now.transitive(key)
    assert now["Member ida"].request.deletedWith == before["Member ida"].request.deletedWith
    assert "Member berta" in now.direct("Member olga") and "Member ida" not in now.transitive("Member olga")
    assert list(now["CaRotation ca"].request.ignoreChanges) == ["generation"]


@pytest.mark.parametrize("established", [False, True])
def test_a_worker_that_has_never_been_online_has_no_resources(established):
    graph = graph_of(settings(), offline={"ida": {}}, established=established)
    assert not worker_resources(graph)
    assert len(graph.of("Member")) == 3
    assert not graph["CaRotation ca"].request.ignoreChanges


def test_a_preview_that_reaches_no_node_shows_the_changes(probe):
    recorded, all_offline = state_of(graph_of(settings())), {"ida": UNREACHABLE, "anton": UNREACHABLE}
    assert list(probe(settings(), recorded, all_offline, preview=True)[0]) == []
    assert list(probe(settings(), recorded, all_offline)[0]) == ["ida"]
    assert list(probe(settings(), recorded, {"ida": UNREACHABLE}, preview=True)[0]) == ["ida"]


def test_a_host_key_mismatch_and_a_postponed_rotation_each_get_a_warning(probe):
    recorded = state_of(graph_of(settings()))
    other = HostKeyMismatch("checking the host key", cause="it differs", hint="")
    assert len(probe(settings(), recorded, {"ida": UNREACHABLE})[1]) == 1
    assert "192.0.2.3" in probe(settings(), recorded, {"ida": other})[1][0]
    assert len(probe(settings(cluster={"rotate": {"ca": 2}}), recorded, {"ida": UNREACHABLE})[1]) == 2


def test_a_former_manager_is_not_skipped(probe):
    urn = f"urn:pulumi:prod::swarm::swarm:index:SwarmCluster$swarm:index:ManagerQuorum${DYNAMIC}Member::ida"
    assert probe(
        settings(),
        State.from_invoke({"outputs": {urn: {"outputs": {"node": "ida", "role": "manager"}}}}),
        {"ida": UNREACHABLE},
    ) == ({}, [])
