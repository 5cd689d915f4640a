"""Resolving settings: defaults, pool inheritance, addresses and daemon.json."""

from __future__ import annotations

from ipaddress import IPv4Network
from typing import Any

import pytest

from proxmox_swarm.settings import Settings, SettingsError, resolve
from proxmox_swarm.settings.checks.values import duration
from proxmox_swarm.settings.daemon import merged
from proxmox_swarm.settings.errors import show

KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAKYnp5dx6trJn0rTM0UWOuFSqsr5+X12QS2CeTCtPs6"
MINIMAL: dict[str, Any] = {
    "proxmox": {
        "endpoints": ["https://pve:8006/"],
        "hosts": {"pve": {"datastore": "local-zfs"}},
        "image": {"url": "https://a/b.qcow2", "sha512": "AB" * 64, "size": 3},
    },
    "networks": {"lan": {"subnet": "192.168.1.0/24", "gateway": "192.168.1.1"}},
    "nodes": {"one": {"host": "pve", "id": 100, "ip": 10, "role": "manager"}},
    "access": {"keys": [KEY]},
}


def resolved(config: dict[str, Any]) -> Settings:
    return resolve(config, project="swarm", stack="home")


def test_a_seed_separates_the_macs_of_stacks_with_equal_ids() -> None:
    configs = [MINIMAL, *({**MINIMAL, "proxmox": {**MINIMAL["proxmox"], "macSeed": seed}} for seed in ("a", "b"))]
    assert len({resolved(config).nodes["one"].nics[0].mac for config in configs}) == 3


def test_minimal_settings_get_the_defaults() -> None:
    settings = resolved(MINIMAL)
    node = settings.nodes["one"]
    assert settings.proxmox.endpoints == ["https://pve:8006"]
    assert settings.proxmox.image.sha512 == "ab" * 64
    assert settings.proxmox.protect
    assert not settings.proxmox.insecure
    host = settings.proxmox.hosts["pve"]
    assert (host.images, host.snippets, host.ssh) == ("local", "local", None)
    assert (node.pool, node.cpu, node.memory, node.boot, node.datastore) == ("default", 2, 4, 20, "local-zfs")
    assert (node.availability, node.generation, node.data, dict(node.labels)) == ("active", 1, None, {})
    assert len(node.nics) == 1
    assert (node.nics[0].vlan, node.nics[0].gateway, node.nics[0].mac) == (None, "192.168.1.1", "02:00:00:06:40:00")
    assert settings.os.dns is None
    assert settings.os.apt_cache is None
    assert settings.cluster.address_pool == [IPv4Network("10.0.0.0/8")]
    assert settings.access.user == "ansible"


@pytest.mark.parametrize(
    ("image", "kind"),
    [
        ({"url": "https://a/b.qcow2"}, "qcow2"),
        ({"url": "https://a/b.QCOW2?x=1"}, "qcow2"),
        ({"url": "https://a/b.raw"}, "raw"),
        ({"url": "https://a/b.vmdk"}, "vmdk"),
        ({"url": "https://a/b.qcow2", "format": "qcow2"}, "qcow2"),
        ({"url": "https://a/noble-server-cloudimg-amd64.img", "format": "qcow2"}, "qcow2"),
        ({"url": "https://a/b.img", "format": "raw"}, "raw"),
    ],
)
def test_the_image_format_comes_from_the_url_or_the_format_key(image: dict[str, str], kind: str) -> None:
    proxmox = {**MINIMAL["proxmox"], "image": {**MINIMAL["proxmox"]["image"], **image}}
    assert resolved({**MINIMAL, "proxmox": proxmox}).proxmox.image.kind == kind


def test_a_node_name_may_have_63_characters_or_58_with_a_data_disk() -> None:
    node = MINIMAL["nodes"]["one"]
    resolved({**MINIMAL, "nodes": {"a" * 63: node}})
    resolved({**MINIMAL, "nodes": {"a" * 58: {**node, "data": 1}}})


def test_the_docker_version_is_optional() -> None:
    assert resolved(MINIMAL).docker.version is None
    assert resolved({**MINIMAL, "docker": {"version": "29.8.2"}}).docker.version == "29.8.2"


def test_a_single_manager_needs_no_guard_setting() -> None:
    assert [n.name for n in resolved(MINIMAL).managers] == ["one"]


@pytest.mark.parametrize(("count", "guards"), [(3, {"managersOnOneHost": True}), (2, {"evenManagers": True})])
def test_guard_settings_allow_risky_manager_layouts(count: int, guards: dict[str, bool]) -> None:
    nodes = {f"m{i}": {"host": "pve", "id": 100 + i, "ip": 10 + i, "role": "manager"} for i in range(count)}
    settings = resolved({**MINIMAL, "nodes": nodes, "guards": guards})
    assert len(settings.managers) == count


def test_max_unavailable_and_fewer_managers_have_safe_defaults_and_can_be_set() -> None:
    settings = resolved(MINIMAL)
    assert (settings.rolling.max_unavailable, settings.guards.fewer_managers) == (1, False)
    workers = {f"w{i}": {"host": "pve", "id": 200 + i, "ip": 20 + i} for i in range(2)}
    overrides = {
        "nodes": {**MINIMAL["nodes"], **workers},
        "rolling": {"maxUnavailable": 2},
        "guards": {"fewerManagers": True},
    }
    settings = resolved({**MINIMAL, **overrides})
    assert (settings.rolling.max_unavailable, settings.guards.fewer_managers) == (2, True)


def test_a_node_overrides_its_pool_and_the_pool_default(good: dict[str, Any]) -> None:
    good["pools"]["default"]["labels"] = {"site": "bn", "tier": "low"}
    good["pools"]["infra"] = {"labels": {"storage": "ssd", "tier": "mid"}, "data": 20, "availability": "pause"}
    good["nodes"]["docker-infra-1"] = {
        "pool": "infra",
        "host": "pve01",
        "id": 4200,
        "ip": 40,
        "memory": 2,
        "cpu": 1,
        "data": 0,
        "networks": ["storage"],
        "labels": {"tier": "high"},
    }
    nodes = resolved(good).nodes
    one, two = nodes["docker-infra-1"], nodes["docker-infra-2"]
    assert (one.memory, one.cpu, one.data, one.address, one.availability) == (2, 1, None, "192.168.12.40", "pause")
    assert dict(one.labels) == {"site": "bn", "storage": "ssd", "tier": "high"}
    assert two.data is not None
    assert two.data.size == 100
    assert dict(two.labels) == {"site": "bn", "storage": "ssd", "tier": "mid"}
    assert nodes["docker-app-1"].data is None
    assert dict(nodes["docker-app-1"].labels) == {"site": "bn", "tier": "low"}


def test_an_address_may_be_a_last_octet_or_a_full_address(good: dict[str, Any]) -> None:
    good["networks"]["storage"]["subnet"] = "192.168.12.0/22"
    good["nodes"]["docker-app-1"]["ip"] = {"main": 33, "storage": "192.168.14.7"}
    nics = resolved(good).nodes["docker-app-1"].nics
    assert [(nic.address, nic.prefix) for nic in nics] == [("192.168.4.33", 24), ("192.168.14.7", 22)]


def test_declared_holder_id_datastores_and_mac_are_used(good: dict[str, Any]) -> None:
    good["proxmox"]["hosts"]["pve01"]["datastores"] = ["local-lvm", "ceph"]
    good["nodes"]["docker-infra-1"] |= {
        "dataId": 9000,
        "dataDatastore": "ceph",
        "dataMount": "/srv/data",
        "datastore": "local-lvm",
        "macs": {"storage": "bc-24-11-00-00-01"},
        "generation": 3,
    }
    node = resolved(good).nodes["docker-infra-1"]
    assert node.data is not None
    assert (node.data.holder_id, node.data.datastore, node.data.mount) == (9000, "ceph", "/srv/data")
    assert node.data.serial == "data-9000"
    assert node.datastore == "local-lvm"
    assert [nic.mac for nic in node.nics] == ["02:00:01:06:80:04", "BC:24:11:00:00:01"]
    assert node.generation == 3


@pytest.mark.parametrize(
    ("cluster", "network", "addresses"),
    [
        ({}, "main", {""}),
        ({"dataPath": "main"}, "main", {""}),
        ({"dataPath": "storage"}, "storage", {"192.168.12.30", "192.168.12.31"}),
    ],
)
def test_overlay_traffic_uses_the_first_network_by_default(
    good: dict[str, Any], cluster: dict[str, str], network: str, addresses: set[str]
) -> None:
    good["cluster"] |= cluster
    settings = resolved(good)
    assert settings.cluster.data_path == network
    found = {settings.nodes[name].data_path_address(network) for name in ("docker-app-1", "docker-app-2")}
    assert found == addresses


def test_nodes_with_different_first_networks_have_no_common_data_path(good: dict[str, Any]) -> None:
    good["nodes"]["docker-infra-1"]["networks"] = ["storage", "main"]
    settings = resolved(good)
    assert settings.cluster.data_path == ""
    assert {node.data_path_address("") for node in settings.nodes.values()} == {""}


def test_undeclared_swarm_labels_are_unmanaged(good: dict[str, Any]) -> None:
    assert resolved(good).cluster.labels is None
    good["cluster"]["labels"] = {}
    assert resolved(good).cluster.labels == {}


def test_every_cluster_setting_is_resolved(good: dict[str, Any]) -> None:
    good["cluster"] = {
        "addressPool": ["10.201.0.0/16", "10.202.0.0/16"],
        "subnetSize": 25,
        "dataPathPort": 7789,
        "dataPath": "storage",
        "electionTick": 20,
        "heartbeatTick": 2,
        "snapshotInterval": 5000,
        "keepOldSnapshots": 1,
        "keepOldVersions": 3,
        "taskHistory": 2,
        "certificateExpiry": "30d",
        "dispatcherHeartbeat": "10s",
        "labels": {"a": "b"},
        "autolock": True,
        "rotate": {"worker": 2, "unlockKey": 3},
        "undeclared": "report",
    }
    cluster = resolved(good).cluster
    assert cluster.address_pool == [IPv4Network("10.201.0.0/16"), IPv4Network("10.202.0.0/16")]
    assert (cluster.subnet_size, cluster.data_path_port, cluster.election_tick, cluster.heartbeat_tick) == (
        25,
        7789,
        20,
        2,
    )
    assert (cluster.snapshot_interval, cluster.keep_old_snapshots, cluster.task_history) == (5000, 1, 2)
    assert cluster.keep_old_versions == 3
    assert (cluster.certificate_expiry, cluster.dispatcher_heartbeat) == (30 * 86400, 10)
    assert (dict(cluster.labels), cluster.undeclared) == ({"a": "b"}, "report")
    assert (cluster.autolock, cluster.rotate.plain()) == (True, {"worker": 2, "manager": 1, "ca": 1, "unlock_key": 3})


@pytest.mark.parametrize(
    ("written", "found"),
    [
        ("pve01.example.org:2222", ("pve01.example.org", 2222)),
        ("[fd00::11]", ("fd00::11", 22)),
        ("[fd00::11]:2222", ("fd00::11", 2222)),
    ],
)
def test_an_ssh_address_is_parsed_into_host_and_port(
    written: str, found: tuple[str, int], good: dict[str, Any]
) -> None:
    good["proxmox"]["hosts"]["pve01"]["ssh"] = written
    assert resolved(good).proxmox.hosts["pve01"].ssh == found


@pytest.mark.parametrize("written", ["fd00::11", "[fd00::11]x", "[fd00::11]:0", "[::]]", "[pve01]"])
def test_an_invalid_ssh_address_is_refused(written: str, good: dict[str, Any]) -> None:
    good["proxmox"]["hosts"]["pve01"]["ssh"] = written
    with pytest.raises(SettingsError, match=r"proxmox\.hosts\.pve01\.ssh"):
        resolved(good)


def test_nodes_are_sorted_in_natural_order(good: dict[str, Any]) -> None:
    good["nodes"] = {
        f"n-{i}": {"pool": "app" if i == 10 else "infra", "host": "pve01", "id": 4000 + i, "ip": 100 + i}
        for i in (10, 9, 2, 1)
    }
    assert list(resolved(good).nodes) == ["n-1", "n-2", "n-9", "n-10"]


def test_secrets_are_readable_but_hidden_in_repr(good: dict[str, Any]) -> None:
    good["secrets"] = {"token": "a hidden value", "password": {"generate": 3}}
    found = resolved(good)
    assert found.secrets["token"].get_secret_value() == "a hidden value"
    assert found.secrets["password"].generate == 3
    assert "hidden" not in repr(found)
    assert "hidden" not in repr(found.secrets)


def test_stacks_and_overlays_get_their_defaults(good: dict[str, Any]) -> None:
    good["overlays"] = {"web": {}, "data": {"subnet": "10.201.9.0/24", "mtu": 1450}}
    good["stacks"] = {
        "db": {},
        "shop": {"after": ["db"], "timeout": "15m", "env": {"PORT": "80"}, "file": "x/shop.yaml"},
        "wiki": {"files": ["wiki.yaml", "prod.yaml"], "envFile": "wiki.env"},
    }
    found = resolved(good)
    assert found.overlays["data"].subnet == IPv4Network("10.201.9.0/24")
    assert found.stacks["db"].file == "stacks/db/compose.yaml"
    assert found.stacks["db"].files == ["stacks/db/compose.yaml"]
    assert found.stacks["wiki"].file == "wiki.yaml"
    assert found.stacks["wiki"].env_file == ["wiki.env"]
    assert (found.stacks["db"].timeout, found.stacks["shop"].timeout) == (600, 900)
    assert found.stacks["shop"].after == ["db"]


def test_default_log_options_depend_on_the_log_driver() -> None:
    assert merged({})["log-opts"] == {"max-size": "100m", "max-file": "3"}
    assert merged({"log-driver": "local"})["log-opts"] == {"max-size": "100m", "max-file": "3"}
    assert merged({"log-opts": {"max-size": "5m"}})["log-opts"] == {"max-size": "5m", "max-file": "3"}
    assert "log-opts" not in merged({"log-driver": "journald"})
    assert merged({"log-driver": "journald", "log-opts": {"tag": "x"}})["log-opts"] == {"tag": "x"}


def test_daemon_keys_of_newer_engines_and_harmless_values_pass(good: dict[str, Any]) -> None:
    good["docker"]["daemon"] |= {
        "live-restore": False,
        "iptables": True,
        "firewall-backend": "iptables",
        "brand-new-thing": 1,
    }
    daemon = resolved(good).docker.daemon_json
    assert daemon["live-restore"] is False
    assert daemon["brand-new-thing"] == 1


def test_daemon_defaults_are_not_shared(good: dict[str, Any]) -> None:
    first = resolved(good).docker.daemon_json
    first["log-opts"]["max-file"] = "9"  # type: ignore[index]
    assert resolved(good).docker.daemon_json["log-opts"] == {"max-size": "100m", "max-file": "3"}


@pytest.mark.parametrize(("text", "seconds"), [("90s", 90), ("5m", 300), ("1h30m", 5400), ("90d", 7_776_000)])
def test_durations_are_converted_to_seconds(text: str, seconds: int) -> None:
    assert duration("1s", "100d", text) == seconds


@pytest.mark.parametrize(
    "value",
    [
        "-----BEGIN RSA " + "PRIVATE KEY-----\nsecretpart",
        {"a": ["SWMTKN-1-secretpart"]},
        "root@pam!ci=secretpart-1234",
        ["https://me:secretpart@host/"],
        "SWMKEY-1-secretpart",
    ],
)
def test_secrets_are_never_shown(value: object) -> None:
    assert "secretpart" not in show(value)


def test_long_values_are_truncated() -> None:
    assert len(show("x" * 1000)) < 80


def test_a_node_with_a_host_key_is_adopted_until_its_generation_is_raised() -> None:
    node = {**MINIMAL["nodes"]["one"], "hostKey": f"{KEY}  root@one", "macs": {"lan": "BC:24:11:00:41:00"}}
    found = resolved({**MINIMAL, "nodes": {"one": node}}).nodes["one"]
    assert (found.host_key, found.adopted, found.discard) == (KEY, True, [])
    assert (found.nics[0].mac, found.nics[0].declared_mac) == ("BC:24:11:00:41:00", True)
    rebuilt = {**node, "generation": 2, "data": 5, "discard": ["scsi1", "unused0"]}
    found = resolved({**MINIMAL, "nodes": {"one": rebuilt}}).nodes["one"]
    assert (found.host_key, found.adopted, found.discard) == (KEY, False, ["scsi1", "unused0"])
    not_adopted = resolved(MINIMAL).nodes["one"]
    assert (not_adopted.host_key, not_adopted.adopted, not_adopted.nics[0].declared_mac) == (None, False, False)


def test_declared_daemon_keys_are_kept_separate_from_the_defaults() -> None:
    assert resolved(MINIMAL).docker.daemon == {}
    assert resolved({**MINIMAL, "docker": {"daemon": {"mtu": 1400}}}).docker.daemon == {"mtu": 1400}


def test_a_guard_setting_allows_an_overlapping_address_pool() -> None:
    networks = {"lan": {"subnet": "10.1.0.0/24", "gateway": "10.1.0.1"}}
    guards = {"overlappingAddressPool": True}
    assert resolved({**MINIMAL, "networks": networks, "guards": guards}).cluster.address_pool == [
        IPv4Network("10.0.0.0/8")
    ]
