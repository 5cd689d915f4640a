"""Deleting the resources of an existing host."""

from __future__ import annotations

import pytest

from proxmox_swarm.common.errors import Unreachable
from proxmox_swarm.providers.base import provider_run
from proxmox_swarm.providers.nodes import host_claim
from proxmox_swarm.providers.swarm import only_manager
from proxmox_swarm.providers.swarm.cluster import ClusterProvider
from proxmox_swarm.providers.swarm.departure import DepartureProvider
from proxmox_swarm.swarm.cluster import bootstrap
from proxmox_swarm.swarm.membership import removal
from tests.unit.providers import props

LOGIN = {"node": "ida", "address": "192.168.4.102", "user": "pi", "host_key": "ssh-ed25519 AAAA"}
PROPS = {**LOGIN, "managers": [LOGIN], "cluster_id": "ours", "deadlines": {"drain": 1, "role": 1}}


@pytest.mark.parametrize(
    ("node_id", "declared", "expected"),
    [(None, None, []), ("id", None, ["abandon"]), ("", None, ["abandon"]), ("id", {"anton": "a"}, ["remove"])],
)
def test_a_host_leaves_by_force_only_in_a_destroy(monkeypatch, node_id, declared, expected):
    calls = []
    monkeypatch.setattr(provider_run.current.declared, "managers", declared)
    monkeypatch.setattr(removal, "membership", lambda *_: node_id)
    for name in ("abandon", "remove"):
        monkeypatch.setattr(removal, name, lambda *_, name=name, **__: calls.append(name))
    DepartureProvider().delete("ida", PROPS)
    assert calls == expected


def test_an_unreachable_host_is_released_with_a_cleanup_command(monkeypatch, capsys):
    def log_in(_):
        raise Unreachable("connecting")

    monkeypatch.setattr(host_claim, "log_in", log_in)
    host_claim.HostClaimProvider().delete("ida", PROPS)
    assert "docker swarm leave" in capsys.readouterr().err


def test_the_only_manager_is_not_rebuilt_if_it_is_an_existing_host():
    member = {**PROPS, "role": "manager"}
    assert (only_manager.is_only_manager(member), only_manager.is_only_manager({**member, "shared": True})) == (
        True,
        False,
    )


@pytest.mark.parametrize(("port", "created", "left"), [("22", True, ["ida"]), ("22", False, []), (None, True, [])])
def test_a_destroy_ends_a_swarm_that_a_failed_first_up_initialised_on_a_host(monkeypatch, port, created, left):
    calls = []
    monkeypatch.setattr(bootstrap, "find_or_init", lambda *_, **__: bootstrap.ClusterFacts("ours", "", created, "ida"))
    monkeypatch.setattr(removal, "membership", lambda *_: "id")
    monkeypatch.setattr(removal, "abandon", lambda _, host, __: calls.append(host.node))
    outputs = ClusterProvider().create(props.cluster(managers=[{**LOGIN, "ssh_port": port}])).outs
    ClusterProvider().delete("ours", outputs)
    assert calls == left


def test_a_renamed_stack_writes_its_new_name_onto_the_host(monkeypatch):
    written = []
    monkeypatch.setattr(host_claim, "log_in", lambda _: None)
    monkeypatch.setattr("proxmox_swarm.host.claim.record", lambda _, stack: written.append(stack))
    provider, olds, news = host_claim.HostClaimProvider(), {**PROPS, "stack": "a-old"}, {**PROPS, "stack": "a-new"}
    found = provider.diff("ida", olds, news)
    assert found.changes and not found.replaces
    provider.update("ida", olds, news)
    assert written == ["a-new"]
