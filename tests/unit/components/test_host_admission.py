"""Which existing hosts may join, and the resources that undo a join."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace

import asyncssh
import pytest

from proxmox_swarm.common.errors import CommandFailed, Unreachable
from proxmox_swarm.common.finding import refusals_in
from proxmox_swarm.components.planning.checks import host_admission
from proxmox_swarm.components.swarm_cluster import SwarmCluster
from proxmox_swarm.host import claim
from proxmox_swarm.host.ssh import connection
from proxmox_swarm.host.target import Target
from proxmox_swarm.state import State
from proxmox_swarm.state.urn import dynamic_type
from proxmox_swarm.swarm.membership.admission import admit
from tests.unit.components.graph import run
from tests.unit.settings.test_existing_hosts import host, only_hosts
from tests.unit.state.records import record, state_of

SWARM = "a" * 25
SSH = SimpleNamespace(target=Target("ida", "192.168.1.11", "pi", "key"))
INFO = {"ServerVersion": "26.1.5+dfsg1", "LiveRestoreEnabled": False, "DockerRootDir": "/d", "Driver": "overlay2"}
PLAIN = claim.Inspection(True, "debian trixie", True, "running", {}, INFO, ["own"])
MEMBER = replace(PLAIN, info={**INFO, "Swarm": {"LocalNodeState": "active", "Cluster": {"ID": SWARM}}})


def stub_inspection(monkeypatch, found):
    monkeypatch.setattr(claim, "inspect", lambda _: found)
    monkeypatch.setattr(connection, "connect", lambda *_: SSH)


def problems(settings, **resources):
    records = [record(dynamic_type(kind), *entry) for kind, named in resources.items() for entry in named.items()]
    return refusals_in(host_admission.examine(settings, state_of(*records)))


def claim_of(node, **changes):
    return {"node": node.name, "address": node.address, "user": node.user, "host_key": node.host_key, **changes}


@pytest.mark.parametrize(
    ("changes", "daemon", "named"),
    [
        ({"info": {**INFO, "LiveRestoreEnabled": True}}, {}, "live-restore"),
        ({"info": {**INFO, "ServerVersion": "19.03.15"}}, {}, "19.03.15"),
        ({"engine": "snap"}, {}, "snap"),
        ({"engine": "stopped"}, {}, "rootless"),
        ({"engine": "other"}, {}, "Podman"),
        ({"engine": "containerd"}, {}, "containerd"),
        ({"engine": "none", "installable": False}, {}, "trixie"),
        ({"systemd": False}, {}, "systemd"),
        ({"daemon": "{"}, {}, "daemon.json"),
        ({}, {"storage-driver": "zfs"}, "storage-driver"),
        ({}, {"features": {"containerd-snapshotter": True}}, "containerd-snapshotter"),
    ],
)
def test_an_incompatible_host_is_refused(monkeypatch, changes, daemon, named):
    stub_inspection(monkeypatch, replace(PLAIN, **changes))
    with pytest.raises(claim.HostRefused, match=named):
        admit(SSH, daemon, [], "swarm-robots")


@pytest.mark.parametrize(("missing", "named"), [("true", "NOPASSWD"), ("python3", "python3")])
def test_a_missing_tool_is_named(monkeypatch, missing, named):
    def fail(*_, **__):
        raise CommandFailed("inspecting")

    monkeypatch.setattr(claim, "run_script", fail)
    ssh = SimpleNamespace(target=SSH.target, run=lambda argv, **_: SimpleNamespace(code=int(argv[0] == missing)))
    with pytest.raises(claim.HostRefused, match=named):
        claim.inspect(ssh)


def test_only_daemon_keys_that_need_a_restart_are_reported(monkeypatch):
    stub_inspection(monkeypatch, PLAIN)
    assert admit(SSH, {"debug": True, "storage-driver": "overlay2"}, [], "swarm-robots") != []
    assert admit(SSH, {"debug": True}, [], "swarm-robots") == []
    stub_inspection(monkeypatch, replace(PLAIN, containers=[]))
    assert admit(SSH, {"log-driver": "local"}, [], "swarm-robots") == []


def test_a_host_in_another_swarm_is_refused_unless_that_swarm_is_adopted(monkeypatch):
    stub_inspection(monkeypatch, MEMBER)
    assert SWARM in problems(only_hosts())[0]
    assert problems(only_hosts(cluster={"adopt": SWARM})) == []
    assert problems(only_hosts(), Cluster={"managers": {"cluster_id": SWARM}}) == []
    assert problems(only_hosts(cluster={"adopt": SWARM}), Cluster={"managers": {"cluster_id": "other"}}) != []


def test_an_unchanged_host_is_not_contacted(monkeypatch):
    monkeypatch.setattr(connection, "connect", lambda *_: pytest.fail("connected"))
    settings = only_hosts(docker={"daemon": {"debug": True}})
    states = {"anton": {"declared": {"daemon": {"debug": True}}}}
    assert problems(settings, HostClaim={"anton": claim_of(settings.hosts["anton"])}, HostState=states) == []


def test_a_new_name_for_a_host_is_refused():
    settings = only_hosts()
    [problem] = problems(settings, HostClaim={"berta": claim_of(settings.hosts["anton"])})
    assert "anton" in problem and "berta" in problem


def test_a_new_host_key_is_refused_while_the_old_host_is_reachable(monkeypatch):
    settings = only_hosts()
    claims = {"anton": claim_of(settings.hosts["anton"], host_key="old", address="192.168.1.99")}
    stub_inspection(monkeypatch, PLAIN)
    assert "192.168.1.99" in problems(settings, HostClaim=claims)[0]

    def connect(target, _):
        if target.host_key == "old":
            raise Unreachable("connecting")
        return SSH

    monkeypatch.setattr(connection, "connect", connect)
    assert problems(settings, HostClaim=claims) == []


@pytest.mark.parametrize("established", [False, True])
def test_a_destroy_makes_hosts_leave_before_it_undoes_their_settings(established):
    settings = only_hosts(nodes={"ida": host("192.168.1.11")}, os={"mounts": [{"source": "nas:/a", "path": "/mnt/a"}]})
    graph = run(lambda: SwarmCluster("robots", settings, established=established))
    assert graph["Cluster managers"].request.protect and graph["CaRotation ca"].request.protect
    assert not {"SavedState", "RestoredState"} & {resource.kind for resource in graph.resources.values()}
    for name in settings.nodes:
        assert f"Member {name}" in graph.direct("CaRotation ca"), "a destroy without a preview stops there"
        assert f"Departure {name}" in graph.direct(f"Member {name}")
        assert any(other.startswith(f"Mount {name}") for other in graph.direct(f"Departure {name}"))
        assert f"HostClaim {name}" in graph.direct(f"HostState {name}")
        assert not any(graph[f"{kind} {name}"].request.deletedWith for kind in ("Departure", "HostClaim"))


def test_a_host_of_another_stack_is_refused_regardless_of_swarm_membership(monkeypatch):
    for found in (PLAIN, MEMBER):
        stub_inspection(monkeypatch, replace(found, stack="swarm-prod"))
        assert "swarm-prod" in problems(only_hosts(cluster={"adopt": SWARM}))[0]
        stub_inspection(monkeypatch, replace(found, stack="swarm-robots"))
        assert problems(only_hosts(cluster={"adopt": SWARM})) == []


@pytest.mark.parametrize(("daemon", "refusals"), [({}, 0), ({"storage-driver": "zfs"}, 1)])
def test_a_daemon_key_that_prevents_the_engine_from_starting_can_be_removed(monkeypatch, daemon, refusals):
    stub_inspection(
        monkeypatch, replace(PLAIN, engine="stopped", info={}, containers=[], daemon={"log-driver": "typo"})
    )
    settings = only_hosts(docker={"daemon": daemon})
    states = {"anton": {"declared": {"daemon": {"log-driver": "typo"}}}}
    found = problems(settings, HostClaim={"anton": claim_of(settings.hosts["anton"])}, HostState=states)
    assert ["storage-driver" in problem for problem in found] == [True] * refusals


def test_an_excluded_host_is_not_contacted(monkeypatch):
    monkeypatch.setattr(connection, "connect", lambda *_: pytest.fail("connected"))
    assert refusals_in(host_admission.examine(only_hosts(), State(), ["anton"])) == []


def test_undeclared_node_detection_gets_the_address_and_host_key_fingerprint():
    settings = only_hosts()
    graph = run(lambda: SwarmCluster("robots", settings, established=True))
    key = asyncssh.import_public_key(settings.hosts["anton"].host_key)
    assert graph["Undeclared undeclared"].inputs["addresses"] == ["192.168.1.10", key.get_fingerprint()]
