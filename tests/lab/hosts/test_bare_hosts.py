"""The lab's bare hosts, and the smallest swarm on them."""

from __future__ import annotations

from proxmox_swarm.lab import Lab


def test_a_bare_host_is_unknown_to_proxmox_and_keeps_its_disk_at_a_new_address(fleet):
    fleet.add({"anton": "192.168.4.101", "ida": "192.168.4.102"})
    assert Lab(fleet.site.folder).status()["machines"] == []
    fleet.ssh("ida", "echo kept >/root/mark")
    fleet.hosts.stop("ida")
    assert fleet.ssh("anton", "ping -c1 -W1 192.168.4.102 >/dev/null || echo off") == "off\n"
    fleet.hosts.start("ida", address="192.168.4.112")
    fleet.wait("ida")
    assert fleet.ssh("ida", "cat /root/mark") == "kept\n"
    assert fleet.ssh("anton", "getent ahostsv4 ida.lab").split()[0] == "192.168.4.112"


def test_two_hosts_become_a_swarm(fleet):
    fleet.declare(nodes={"anton": fleet.entry("anton", role="manager"), "ida": fleet.entry("ida", labels={"a": "1"})})
    print(fleet.command("up", "--yes").stdout)
    nodes = fleet.nodes("anton")
    assert {name: (node["Spec"]["Role"], node["Status"]["State"]) for name, node in nodes.items()} == {
        "anton": ("manager", "ready"),
        "ida": ("worker", "ready"),
    }
    assert nodes["ida"]["Spec"]["Labels"]["a"] == "1"
