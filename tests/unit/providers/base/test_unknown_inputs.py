"""A preview shows a change for an unknown input, unless the value is known not to change."""

from __future__ import annotations

import pytest
from pulumi.output import Unknown

from proxmox_swarm.providers.nodes.firewall import FirewallProvider
from proxmox_swarm.providers.nodes.first_boot import FirstBootProvider
from proxmox_swarm.providers.nodes.gluster_server import GlusterServerProvider
from proxmox_swarm.providers.nodes.hook import HookProvider
from proxmox_swarm.providers.nodes.host_state import HostStateProvider
from proxmox_swarm.providers.nodes.ldap import LdapProvider
from proxmox_swarm.providers.nodes.mount import MountProvider
from proxmox_swarm.providers.nodes.virtual_ip import VirtualIpProvider
from proxmox_swarm.providers.swarm.cluster import ClusterProvider
from proxmox_swarm.providers.swarm.member import MemberProvider
from proxmox_swarm.providers.swarm.restored_state import RestoredStateProvider
from proxmox_swarm.providers.workloads.service import ServiceProvider
from tests.unit.providers import props

SERVICE = {
    "name": "db",
    "mode": "replicated",
    "managers": props.MANAGERS,
    "network_ids": [],
    "auth": "login",
    "env": {"A": "1"},
    "secrets": {"password": {"secret_name": "password-1"}},
}
AFTER_UP = {"node": "app-1", "machine": "4100", "run": "true", "there": "digest", "parts": "digest"}


@pytest.mark.parametrize(
    "unknown", [{"secrets": {"password": {"secret_name": Unknown()}}}, {"env": {"A": Unknown()}}, {"auth": Unknown()}]
)
def test_a_service_is_updated_for_a_value_that_is_generated_later(unknown):
    found = ServiceProvider().diff("db", SERVICE, {**SERVICE, **unknown})
    assert (found.changes, found.replaces) == (True, [])


@pytest.mark.parametrize("deleted", [False, True])
@pytest.mark.parametrize(
    "provider", [FirewallProvider, GlusterServerProvider, HookProvider, LdapProvider, MountProvider, VirtualIpProvider]
)
def test_a_host_feature_is_updated_only_if_its_deleted_machine_is_set_up_again(provider, deleted):
    host = props.host()
    HostStateProvider().diff("id", {**host, "deleted": deleted or None}, host)
    for node, changes in ((host["node"], deleted), ("another", False)):
        olds = {"node": node, "machine": "4100"}
        assert provider().diff("id", olds, {**olds, "recreated": Unknown()}).changes is changes


@pytest.mark.parametrize(
    ("recorded", "former", "changes"), [(True, None, False), (False, props.manager(1), False), (False, None, True)]
)
def test_a_managers_host_key_changes_only_if_a_new_one_is_generated(recorded, former, changes):
    first, *others = props.MANAGERS
    boot = props.boot(node=first["node"], former=former)
    FirstBootProvider().check(boot if recorded else {}, boot)
    news = props.cluster(managers=[{**first, "host_key": Unknown()}, *others])
    assert ClusterProvider().diff("id", props.cluster(), news).changes is changes


def test_a_new_copy_of_the_only_managers_state_is_a_change():
    olds = {"node": "app-1", "machine": "4100", "copy_id": "", "verdict": "ok"}
    assert RestoredStateProvider().diff("id", olds, {**olds, "copy_id": Unknown()}).changes


@pytest.mark.parametrize(
    ("member", "parts", "runs"),
    [
        pytest.param(props.member(), "digest", False, id="a label of a node"),
        pytest.param(props.member(verdict="drifted"), "digest", False, id="a label by hand"),
        pytest.param(props.member(verdict="left"), "digest", True, id="a node rejoins"),
        pytest.param({}, "digest", True, id="a node is rebuilt"),
        pytest.param(props.member(), Unknown(), True, id="a service changes"),
        pytest.param(props.member(), "another", True, id="a node or a service is removed"),
    ],
)
def test_the_after_up_hook_runs_after_a_join_or_a_service_change(member, parts, runs):
    MemberProvider().check(member, props.member())
    assert HookProvider().diff("id", AFTER_UP, {**AFTER_UP, "there": Unknown(), "parts": parts}).changes is runs


def test_an_after_up_hook_from_an_earlier_release_does_not_run_again():
    olds = {key: value for key, value in AFTER_UP.items() if key != "parts"}
    assert not HookProvider().diff("id", olds, AFTER_UP).changes
