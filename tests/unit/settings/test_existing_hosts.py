"""Nodes that are declared by address."""

from __future__ import annotations

import asyncssh
import pytest

from proxmox_swarm.settings import SettingsError, resolve


def host(address, **keys):
    key = asyncssh.generate_private_key("ssh-ed25519").export_public_key().decode().strip()
    return {"address": address, "hostKey": key, **keys}


def only_hosts(**sections):
    nodes = {"anton": host("192.168.1.10", role="manager"), **sections.pop("nodes", {})}
    return resolve({"nodes": nodes, **sections}, project="swarm", stack="robots")


def refused(**sections):
    with pytest.raises(SettingsError) as caught:
        only_hosts(**sections)
    return [problem.path for problem in caught.value.problems]


def test_existing_hosts_need_no_other_section():
    settings = only_hosts()
    assert (list(settings.hosts), settings.vms, settings.proxmox.endpoints) == (["anton"], {}, [])


def test_a_host_inherits_settings_from_its_pool_and_ignores_vm_settings():
    pools = {"default": {"cpu": 8, "labels": {"a": "1"}}, "robots": {"user": "pi", "mayBeOffline": True}}
    nodes = {"ida": host("Ida.lan", pool="robots", port=2222, labels={"b": "2"})}
    settings = only_hosts(pools=pools, nodes=nodes, access={"user": "admin"})
    ida = settings.nodes["ida"]
    assert (ida.address, ida.user, ida.port, ida.may_be_offline) == ("ida.lan", "pi", 2222, True)
    assert (ida.labels, settings.nodes["anton"].user) == ({"a": "1", "b": "2"}, "admin")


@pytest.mark.parametrize(
    ("keys", "wrong"),
    [
        ({"role": "manager", "mayBeOffline": True}, "mayBeOffline"),
        ({"address": "192.168.1.10"}, "address"),
        ({"address": "pi@ida.lan"}, "address"),
        ({"address": "-oProxyCommand"}, "address"),
        ({"address": "192.168.1.300"}, "address"),
        ({"cpu": 2}, "cpu"),
    ],
)
def test_an_invalid_host_setting_is_reported_with_its_key(keys, wrong):
    nodes = {"ida": {**host("ida.lan"), **keys}}
    assert refused(nodes=nodes, guards={"evenManagers": True}) == [("nodes", "ida", wrong)]


def test_two_hosts_with_one_host_key_are_refused():
    first = host("ida.lan")
    assert refused(nodes={"ida": first, "otto": {**first, "address": "otto.lan"}}) == [("nodes", "otto", "hostKey")]


def test_a_vm_requires_the_proxmox_networks_and_access_sections():
    missing = refused(nodes={"vm": {"host": "pve01", "id": 100, "ip": 30}})
    assert missing == [("proxmox",), ("networks",), ("access",)]


def test_a_firewall_needs_ip_addresses():
    firewall = {"firewall": {"ssh": ["192.168.1.0/24"]}}
    assert only_hosts(os=firewall, nodes={"ida": host("192.168.1.11")}).os.firewall
    assert refused(os=firewall, nodes={"ida": host("ida.lan")}) == [("nodes", "ida", "address")]


def test_a_virtual_ip_needs_the_ip_addresses_of_managers_only():
    cluster = {"virtualIp": {"address": "192.168.1.5"}}
    assert only_hosts(cluster=cluster, nodes={"ida": host("ida.lan")}).cluster.virtual_ip
    named = {"anton": host("anton.lan", role="manager")}
    assert refused(cluster=cluster, nodes=named) == [("nodes", "anton", "address")]
