"""The firewall and the virtual IP on existing hosts."""

from __future__ import annotations

from proxmox_swarm.components.planning.checks.node_events import _events
from proxmox_swarm.components.swarm_cluster import SwarmCluster
from proxmox_swarm.providers.base import provider_run
from proxmox_swarm.providers.swarm.cluster_settings import ClusterSettingsProvider
from proxmox_swarm.state import Kind
from tests.unit.components.graph import run
from tests.unit.providers import props
from tests.unit.settings.test_existing_hosts import host, only_hosts, refused
from tests.unit.state.records import record, state_of


def graph_of(**sections):
    settings = only_hosts(**sections)
    return run(lambda: SwarmCluster("robots", settings, endpoint="", established=False))


def test_the_firewall_opens_the_ssh_port_and_dhcp_client_port_of_each_host():
    graph = graph_of(nodes={"ida": host("192.168.1.11", port=2222)}, os={"firewall": {"ssh": ["192.168.1.0/24"]}})
    anton, ida = (graph[f"Firewall {name}"].inputs for name in ("anton", "ida"))
    assert set(anton["open"]) == {"ping", "22/tcp", "68/udp"}
    assert set(ida["open"]) == {"ping", "2222/tcp", "68/udp"}
    assert (ida["open"]["2222/tcp"], ida["existing_host"]) == (["192.168.1.0/24"], True)


def test_an_existing_host_detects_the_prefix_length_of_the_virtual_ip():
    inputs = graph_of(cluster={"virtualIp": {"address": "192.168.1.5"}})["VirtualIp anton"].inputs
    assert (inputs["virtual"], inputs.get("prefix")) == ("192.168.1.5", None)


def test_a_virtual_ip_that_equals_a_host_address_is_refused():
    assert refused(cluster={"virtualIp": {"address": "192.168.1.10"}}) == [("cluster", "virtualIp", "address")]


def test_the_volumes_of_a_removed_host_are_not_reported_as_deleted():
    state = state_of(record(Kind.HOST_STATE, "ida", {"shared": True}), record(Kind.HOST_STATE, "vm"))
    assert [name for name, event in _events(only_hosts(), state, ()) if event.deleted] == ["vm"]


def test_the_first_vm_and_the_last_vm_do_not_change_the_data_path(monkeypatch):
    monkeypatch.setattr(provider_run, "current", provider_run.ProviderRun())
    vms = props.settings()
    hosts = {**vms, "init": graph_of()["ClusterSettings managers"].inputs["init"]}
    vms["init"] = {**hosts["init"], "data_path": "main"}
    for olds, news, refusals in (
        (hosts, vms, 0),
        (vms, hosts, 0),
        (vms, {**vms, "init": {**vms["init"], "data_path": ""}}, 1),
    ):
        assert len(ClusterSettingsProvider().check(olds, news).failures) == refusals
