"""The firewall and the virtual IP on existing hosts."""

from __future__ import annotations

from proxmox_swarm.components.internal.node_events import _events
from proxmox_swarm.components.internal.recorded import DYNAMIC_TYPE_PREFIX, Recorded
from proxmox_swarm.components.swarm_cluster import SwarmCluster
from proxmox_swarm.providers.swarm.cluster_settings import ClusterSettingsProvider
from proxmox_swarm.providers.workarounds import declared_now
from tests.unit.components.graph import run
from tests.unit.providers import props
from tests.unit.settings.test_existing_hosts import host, only_hosts, refused


def graph_of(**sections):
    settings = only_hosts(**sections)
    return run(lambda: SwarmCluster("robots", settings, endpoint="", established=False))


def test_the_firewall_opens_each_host_s_own_ssh_port_and_its_dhcp_client():
    graph = graph_of(nodes={"ida": host("192.168.1.11", port=2222)}, os={"firewall": {"ssh": ["192.168.1.0/24"]}})
    anton, ida = (graph[f"Firewall {name}"].inputs for name in ("anton", "ida"))
    assert set(anton["open"]) == {"ping", "22/tcp", "68/udp"}
    assert set(ida["open"]) == {"ping", "2222/tcp", "68/udp"}
    assert (ida["open"]["2222/tcp"], ida["existing_host"]) == (["192.168.1.0/24"], True)


def test_a_host_finds_the_prefix_of_the_virtual_ip_itself():
    inputs = graph_of(cluster={"virtualIp": {"address": "192.168.1.5"}})["VirtualIp anton"].inputs
    assert (inputs["virtual"], inputs.get("prefix")) == ("192.168.1.5", None)


def test_the_virtual_ip_is_not_a_host_s_address():
    assert refused(cluster={"virtualIp": {"address": "192.168.1.10"}}) == [("cluster", "virtualIp", "address")]


def test_the_volumes_of_a_removed_host_are_not_reported_as_deleted():
    kind = f"swarm:index:SwarmCluster${DYNAMIC_TYPE_PREFIX}HostState"
    state = {f"{kind}::ida": {"outputs": {"shared": True}}, f"{kind}::vm": {"outputs": {}}}
    assert [name for name, event in _events(only_hosts(), Recorded(state), ()) if event.deleted] == ["vm"]


def test_the_first_vm_and_the_last_vm_do_not_change_the_data_path(monkeypatch):
    monkeypatch.setattr(declared_now, "run", declared_now.Declarations())
    vms = props.settings()
    hosts = {**vms, "init": graph_of()["ClusterSettings managers"].inputs["init"]}
    vms["init"] = {**hosts["init"], "data_path": "main"}
    for olds, news, refusals in (
        (hosts, vms, 0),
        (vms, hosts, 0),
        (vms, {**vms, "init": {**vms["init"], "data_path": ""}}, 1),
    ):
        assert len(ClusterSettingsProvider().check(olds, news).failures) == refusals
