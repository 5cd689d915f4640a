"""A changed address, user or port of an existing host is recorded in the outputs and changes nothing else."""

from __future__ import annotations

import pytest
from pulumi.dynamic import DiffResult, UpdateResult
from pulumi.runtime.rpc import UNKNOWN

from proxmox_swarm.providers.base.inputs import target
from proxmox_swarm.providers.base.provider import Provider
from proxmox_swarm.providers.nodes.host_claim import HostClaimProvider
from proxmox_swarm.providers.workloads.network import NetworkProvider
from proxmox_swarm.providers.workloads.service import ServiceProvider

VM = {"node": "ida", "address": "192.168.4.101", "user": "pi", "host_key": "ssh-ed25519 AAAA"}
HOST = {**VM, "ssh_port": "22"}


class ExampleProvider(Provider):
    watched = ("value",)

    def on_update(self, _id, _olds, news):
        return UpdateResult({**news, "applied": True})

    def on_delete(self, _id, props):
        self.deleted = props


def deleted(props):
    provider = ExampleProvider()
    provider.delete("id", props)
    return provider.deleted


class CheckingProvider(ExampleProvider):
    """Can report a change even if the base class finds none."""

    def on_diff(self, id_, olds, news):
        return DiffResult(changes=super().on_diff(id_, olds, news).changes or bool(olds.get("broken")))


@pytest.mark.parametrize(
    "change", [{"address": "192.168.4.102"}, {"user": "root"}, {"ssh_port": "2222"}, {"host_key": "new"}]
)
@pytest.mark.parametrize("listed", [False, True])
def test_a_changed_login_is_recorded_without_applying_anything(change, listed):
    olds, news = ({"managers": [login]} if listed else login for login in (HOST, {**HOST, **change}))
    found = ExampleProvider().diff("id", {**olds, "output": "kept"}, news)
    assert (found.changes, found.replaces) == (True, [])
    assert ExampleProvider().update("id", {**olds, "output": "kept"}, news).outs == {**news, "output": "kept"}


@pytest.mark.parametrize(
    ("provider", "more"), [(ExampleProvider(), {"value": 1}), (CheckingProvider(), {"broken": True})]
)
def test_a_change_that_accompanies_a_changed_login_is_applied(provider, more):
    olds, news = {**HOST, **more}, {**HOST, "user": "other"}
    assert provider.diff("other", olds, news).changes
    assert provider.update("other", olds, news).outs["applied"]


def test_the_login_of_a_vm_is_no_change():
    assert (
        not ExampleProvider()
        .diff("id", {**VM, "managers": [VM]}, {**VM, "user": "x", "managers": [{**VM, "user": "x"}]})
        .changes
    )


def test_providers_log_in_at_the_declared_port():
    assert (target(VM).port, target({**HOST, "ssh_port": "2222"}).port) == (22, 2222)


def test_a_delete_uses_the_login_that_is_declared_now():
    moved, removed = {**HOST, "address": "192.168.4.102", "ssh_port": "2222"}, {**HOST, "node": "otto"}
    HostClaimProvider().check(HOST, moved)
    assert target(deleted(HOST)) == target(moved)
    found = deleted({**removed, "managers": [HOST, removed]})
    assert [*map(target, (found, *found["managers"]))] == [*map(target, (removed, moved, removed))]


@pytest.mark.parametrize(("change", "replaced"), [({}, False), ({"attachable": True}, True)])
def test_a_changed_login_alone_replaces_no_service_in_a_preview(change, replaced):
    """The network is updated, so a preview does not know its id."""
    before, after = {"managers": [HOST]}, {"managers": [{**HOST, "user": "root"}]}
    network = {"network_name": "net"}
    assert (
        NetworkProvider().diff("net", {**network, **before, "network_id": "1"}, {**network, **after, **change}).changes
    )
    service = {"name": "web", "networks": {"net": {}}}
    olds, news = {**service, **before, "network_ids": ["1"]}, {**service, **after, "network_ids": [UNKNOWN]}
    assert bool(ServiceProvider().diff("web", olds, news).replaces) == replaced


def test_a_changed_login_does_not_skip_the_repair_of_an_unhealthy_service():
    olds, news = {"nodes": [HOST], "trouble": "0 of 1 running"}, {"nodes": [{**HOST, "host_key": "new"}]}
    assert ExampleProvider().diff("db", olds, news).changes
    assert ExampleProvider().update("db", olds, news).outs.get("applied")
