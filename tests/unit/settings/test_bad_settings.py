"""Invalid settings. Each case changes valid settings slightly, and checks the reported key and message."""

from __future__ import annotations

import base64
import datetime
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
import yaml

from proxmox_swarm.settings import SettingsError, load, read_stack_file, resolve
from proxmox_swarm.settings.errors import render
from tests import golden

REMOVED = object()
APP1, APP2, INFRA1, INFRA2 = (f"nodes/docker-{name}" for name in ("app-1", "app-2", "infra-1", "infra-2"))
SSH_KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAKYnp5dx6trJn0rTM0UWOuFSqsr5+X12QS2CeTCtPs6 me"


def rsa_key(bits: int) -> str:
    """A public key of the right shape: type, exponent, modulus."""
    fields = (b"ssh-rsa", b"\x01\x00\x01", b"\x00" + (1 << bits - 1 | 1).to_bytes(bits // 8, "big"))
    blob = b"".join(len(field).to_bytes(4, "big") + field for field in fields)
    return f"ssh-rsa {base64.b64encode(blob).decode()} me"


@dataclass(frozen=True)
class Row:
    """``changes``: new values by path; ``path``: the key of the one problem; ``names``: the names in its line."""

    name: str
    changes: dict[str, Any]
    path: str
    names: tuple[str, ...]


def row(name: str, changes: dict[str, Any], path: str, *names: str) -> Row:
    return Row(name, changes, path, names)


def new_node(name: str, **keys: Any) -> dict[str, Any]:
    return {f"nodes/{name}": {"pool": "infra", "host": "pve03", "id": 5000, "ip": 90, **keys}}


LDAP = {"uris": ["ldaps://ldap.example.org"], "base": "dc=example,dc=org", "login": ["admins"], "ssh": ["publickey"]}


def ldap(**keys: Any) -> dict[str, Any]:
    """Return LDAP settings with some keys overridden."""
    return {"access/ldap": {**LDAP, **keys}}


LDAP_ROWS = [
    row("a directory in plain text", ldap(uris=["ldap://ldap"]), "access.ldap.uris[0]", "ldaps://"),
    row("StartTLS where all is TLS", ldap(startTls=True), "access.ldap.uris[0]", "StartTLS", "ldap://"),
    row("a directory on the web", ldap(uris=["https://ldap"]), "access.ldap.uris[0]"),
    row("an address with a search in it", ldap(uris=["ldaps://ldap/dc=a"]), "access.ldap.uris[0]"),
    row("a base that is a domain", ldap(base="example.org"), "access.ldap.base"),
    row("a group by its whole name", ldap(login=["cn=admins"]), "access.ldap.login[0]"),
    row("sudo for those who may not log in", ldap(sudo=["ops"]), "access.ldap.sudo[0]", "admins"),
    row("no way to log in", ldap(ssh=[]), "access.ldap.ssh", "publickey", "password"),
    row("an account without a password", ldap(bind="cn=reader"), "access.ldap.password"),
    row(
        "a password in the place of its name",
        ldap(bind="cn=reader", password="hidden-value"),
        "access.ldap.password",
    ),
    row(
        "a password instead of a secret name",
        ldap(bind="cn=reader", password="hidden-value $1!"),
        "access.ldap.password",
        "secrets",
    ),
    row(
        "a random password",
        {**ldap(bind="cn=reader", password="reader"), "secrets": {"reader": {"generate": 1}}},
        "access.ldap.password",
    ),
    row(
        "a password with a line end",
        {**ldap(bind="cn=reader", password="reader"), "secrets": {"reader": "hidden-value\n"}},
        "secrets.reader",
        "SSSD",
    ),
]


def hooks(**secrets: str) -> dict[str, Any]:
    """Return hooks with these secrets for the default pool."""
    return {"pools/default/hooks": {"afterJoin": "tailscale up", "secrets": secrets}}


HOOKS = [
    row("the cluster's", {"cluster/hooks": {"secrets": {"KEY": "vpn"}}}, "cluster.hooks.secrets.KEY"),
    row("a hook's secret that is none", hooks(KEY="hidden-value"), "pools.default.hooks.secrets.KEY"),
    row(
        "a secret in the place of its name",
        hooks(KEY="hidden-value $1!"),
        "pools.default.hooks.secrets.KEY",
    ),
    row(
        "a hook's secret for no variable",
        hooks(**{"MY-KEY": "vpn"}),
        "pools.default.hooks.secrets.MY-KEY",
    ),
    row(
        "a random secret for a hook",
        {**hooks(KEY="vpn"), "secrets": {"vpn": {"generate": 1}}},
        "pools.default.hooks.secrets.KEY",
    ),
]


def mounts(*overrides: dict[str, str]) -> dict[str, Any]:
    """Return valid network mounts with some keys overridden."""
    return {
        "os/mounts": [{"source": "nas:/a", "path": f"/mnt/{index}", **keys} for index, keys in enumerate(overrides)]
    }


CEPH_KEY = base64.b64encode(bytes(28)).decode()


def cephfs(**change: Any) -> dict[str, Any]:
    """Return a CephFS mount and its secret, with some keys overridden."""
    defaults = {
        "source": "10.0.0.1,[fd00::2]:3300:/",
        "path": "/mnt/a",
        "type": "ceph",
        "user": "swarm",
        "secret": "key",
    }
    keys = {name: value for name, value in {**defaults, **change}.items() if value is not REMOVED}
    return {"os/mounts": [keys], "secrets": {"key": CEPH_KEY}}


MOUNTS = [
    row("a source without a server", mounts({"source": "/a"}), "os.mounts[0].source"),
    row("a source with a user", mounts({"source": "me@nas:/a"}), "os.mounts[0].source", "nas:/export/media"),
    row("a source of two lines", mounts({"source": "nas:/a\nType=tmpfs"}), "os.mounts[0].source"),
    row("a source with trailing text", mounts({"source": "nas:/a\\"}), "os.mounts[0].source"),
    row(
        "another network's file system",
        mounts({"type": "cifs"}),
        "os.mounts[0].type",
        "nfs",
        "nfs4",
        "glusterfs",
        "ceph",
    ),
    row("a mount over the system", mounts({"path": "/mnt"}), "os.mounts[0].path"),
    row("options of two lines", mounts({"options": "ro\nbg"}), "os.mounts[0].options", "/etc/fstab"),
    row("a mount in the background", mounts({"options": "ro,bg"}), "os.mounts[0].options"),
    row("a folder twice", mounts({}, {"path": "/mnt/0"}), "os.mounts[1].path", "/mnt/0", "os.mounts[0]"),
    row("a mount in a mount", mounts({}, {"path": "/mnt/0/b"}), "os.mounts[1].path"),
    row("two servers", mounts({"source": "a,b:/a"}), "os.mounts[0].source", "CephFS"),
    row("a server's port", mounts({"source": "[fd00::1]:2049:/a"}), "os.mounts[0].source", "CephFS"),
    row("a source with a user for CephFS", cephfs(source="me@.fs=/"), "os.mounts[0].source", "10.0.0.1,10.0.0.2:/"),
    row("CephFS without a user", cephfs(user=REMOVED), "os.mounts[0].user", "user", "secret"),
    row("CephFS without a key", cephfs(secret=REMOVED), "os.mounts[0].secret", "user", "secret"),
    row("a key for NFS", mounts({"secret": "key"}), "os.mounts[0].secret", "nfs"),
    row(
        "a key in plain text",
        cephfs(options="noatime,secret=hidden-value"),
        "os.mounts[0].options",
    ),
    row("a key in the place of its name", cephfs(secret="hidden-value"), "os.mounts[0].secret"),
    row(
        "a random key",
        {**cephfs(), "secrets": {"key": {"generate": 1}}},
        "os.mounts[0].secret",
        "Ceph",
    ),
    row(
        "a keyring for a key",
        {**cephfs(), "secrets": {"key": "[client.swarm]\n\tkey = hidden-value"}},
        "secrets.key",
        "ceph auth get-key client.swarm",
    ),
    row("a mount over data disks", mounts({"path": "/var/lib/data"}), "os.mounts[0].path"),
]
INFRA = ["docker-infra-1", "docker-infra-2", "docker-infra-3"]


def gluster_volume(*nodes: str, **keys: Any) -> dict[str, Any]:
    """Return a valid GlusterFS volume with some keys overridden."""
    return {"glusterfs": {"shared": {"nodes": [*(nodes or INFRA)], "path": "/mnt/shared", **keys}}}


GLUSTERFS = [
    row("two copies", gluster_volume(*INFRA[:2]), "glusterfs.shared.nodes", "nodes"),
    row("a copy on a node that is none", gluster_volume(*INFRA[:2], "infra-9"), "glusterfs.shared.nodes[2]"),
    row(
        "a node with copies taken away",
        {**gluster_volume(), "nodes/docker-infra-3": REMOVED},
        "glusterfs.shared.nodes[2]",
    ),
    row("a node twice", gluster_volume(*INFRA[:2], INFRA[0]), "glusterfs.shared.nodes[2]"),
    row(
        "copies without a data disk",
        gluster_volume(*INFRA[:2], "docker-app-3"),
        "nodes.docker-app-3.data",
        "docker-app-3",
        "GiB",
    ),
    row(
        "copies on one host",
        {**gluster_volume(), "nodes/docker-infra-2/host": "pve01"},
        "glusterfs.shared.nodes[1]",
    ),
    row(
        "volumes on other nodes",
        {
            "glusterfs": {
                **gluster_volume()["glusterfs"],
                "web": {"nodes": [*INFRA[:2], "docker-app-3"], "path": "/mnt/web"},
            }
        },
        "glusterfs.web.nodes",
    ),
    row("a volume that means all", {"glusterfs": {"all": gluster_volume()["glusterfs"]["shared"]}}, "glusterfs.all"),
    row("files in the data disk", gluster_volume(path="/var/lib/data/x"), "glusterfs.shared.path"),
]
MANAGERS = [
    row(
        "two managers",
        {"nodes/docker-app-3": REMOVED},
        "nodes",
        "2",
        "docker-app-1, docker-app-2",
        "1",
        "3",
        "5",
        "7",
        "evenManagers: true",
    ),
    row(
        "four managers",
        new_node("docker-app-4", pool="app"),
        "nodes",
        "4",
        "docker-app-4",
        "3",
    ),
    row("no manager", {"pools/app/role": "worker"}, "nodes", "role: manager"),
    row(
        "nine managers",
        {
            k: v
            for i in range(4, 10)
            for k, v in new_node(f"docker-app-{i}", pool="app", host=f"pve0{i % 3 + 1}", id=5000 + i, ip=90 + i).items()
        },
        "nodes",
        "9",
        "7",
    ),
    row(
        "two of three managers on one host",
        {f"{APP2}/host": "pve01"},
        "nodes",
        "2 of 3",
        "pve01",
        "docker-app-1, docker-app-2",
        "managersOnOneHost: true",
    ),
    row(
        "half of four managers on one host",
        {**new_node("docker-app-4", pool="app", host="pve01"), "guards/evenManagers": True},
        "nodes",
        "2 of 4",
        "pve01",
    ),
]

POLICY = [
    row("an unknown level", {"policy": {"limits": "warn"}}, "policy.limits", "advise"),
    row(
        "an exception without a reason",
        {"policy": {"exceptions": [{"rule": "limits", "service": "shop_web"}]}},
        "policy.exceptions[0].reason",
    ),
    row(
        "an exception to an unknown rule",
        {"policy": {"exceptions": [{"rule": "hostNetworks", "service": "shop_web", "reason": "counters"}]}},
        "policy.exceptions[0].rule",
        "hostNetwork",
    ),
]

LANES = [
    row(
        "more workers offline than exist",
        {"rolling": {"maxUnavailable": 5}},
        "rolling.maxUnavailable",
        "5",
        "4",
        "1",
    ),
    row("no worker out", {"rolling": {"maxUnavailable": 0}}, "rolling.maxUnavailable", "1"),
]

DATA_PATH = [
    row(
        "a data path that is no network",
        {"cluster/dataPath": "storag"},
        "cluster.dataPath",
        '"storag"',
        "main",
        "storage",
        "storage",
    ),
    row(
        "a data path that a node is not on",
        {"cluster/dataPath": "storage", f"{APP2}/networks": ["main"]},
        "cluster.dataPath",
        "docker-app-2",
    ),
]

DUPLICATES = [
    row(
        "address twice",
        {f"{APP2}/ip": 30},
        "nodes.docker-app-2.ip",
        "30",
        "192.168.4.30",
        "main",
        "docker-app-1",
    ),
    row(
        "address twice, by network",
        {f"{APP2}/ip": {"main": 31, "storage": "192.168.12.30"}},
        "nodes.docker-app-2.ip.storage",
        '"192.168.12.30"',
        "docker-app-1",
    ),
    row("VM id twice", {f"{APP2}/id": 4100}, "nodes.docker-app-2.id", "4100", "docker-app-1"),
    row(
        "VM id of a data disk's owner",
        {f"{APP1}/id": 4700},
        "nodes.docker-infra-1.dataId",
        "4700",
        "docker-app-1",
        "500",
    ),
    row(
        "data disks' owner twice",
        {f"{INFRA2}/dataId": 4700},
        "nodes.docker-infra-2.dataId",
        "4700",
        "docker-infra-1",
    ),
    row(
        "owner's id too high",
        {f"{INFRA1}/id": 999_999_999},
        "nodes.docker-infra-1.dataId",
        "1000000499",
        "999999999",
    ),
    row(
        "MAC twice",
        {f"{APP1}/macs": {"main": "BC:24:11:00:00:01"}, f"{APP2}/macs": {"main": "bc:24:11:00:00:01"}},
        "nodes.docker-app-2.macs.main",
        "docker-app-1",
        "main",
    ),
    row(
        "a MAC that another node gets from its id",
        {f"{APP1}/macs": {"main": "02:00:01:00:50:04"}},
        "nodes.docker-app-2.macs.main",
        "docker-app-1",
        "main",
        "VLAN",
    ),
    row(
        "two untagged networks give one MAC",
        {
            "networks/main/vlan": REMOVED,
            "networks/storage/vlan": REMOVED,
            "networks/storage/bridge": "vmbr1",
            "nodes": {"a": {"pool": "app", "host": "pve01", "id": 100, "ip": 9}},
        },
        "nodes.a.macs.storage",
        "a",
        "main",
        "02:00:00:06:40:00",
    ),
    row("VLAN twice on a bridge", {"networks/storage/vlan": 4}, "networks.storage.vlan", "main", "VLAN"),
    row("endpoint twice", {"proxmox/endpoints": ["https://a:8006", "https://a:8006/"]}, "proxmox.endpoints[1]"),
    row(
        "DNS server twice",
        {"os/dns/servers": ["192.168.2.4", "192.168.2.4"]},
        "os.dns.servers[1]",
        "192.168.2.4",
    ),
    row("SSH key twice", {"access/keys": [SSH_KEY, SSH_KEY + "@home"]}, "access.keys[1]", "keys[0]"),
    row("network twice", {f"{APP1}/networks": ["main", "main"]}, "nodes.docker-app-1.networks[1]", "main"),
]

ADDRESSES = [
    row(
        "the network's own address",
        {f"{APP1}/ip": 0},
        "nodes.docker-app-1.ip",
        "192.168.4.0",
        "main",
    ),
    row(
        "the broadcast address",
        {f"{APP1}/ip": {"main": 30, "storage": 255}},
        "nodes.docker-app-1.ip.storage",
        "192.168.12.255",
    ),
    row(
        "the gateway's address",
        {f"{APP1}/ip": {"main": 1, "storage": 30}},
        "nodes.docker-app-1.ip.main",
        "192.168.4.1",
        "main",
    ),
    row(
        "outside a small subnet",
        {"networks/storage/subnet": "192.168.12.0/26", f"{APP1}/ip": 100},
        "nodes.docker-app-1.ip",
        "192.168.12.100",
        "storage",
        "192.168.12.0/26",
    ),
    row(
        "an address of another subnet",
        {f"{APP1}/ip": {"main": "192.168.5.30", "storage": 30}},
        "nodes.docker-app-1.ip.main",
        "192.168.5.30",
        "192.168.4.0/24",
    ),
    row("last octet too high", {f"{APP1}/ip": 256}, "nodes.docker-app-1.ip", "256", "0", "255"),
    row("last octet negative", {f"{APP1}/ip": -1}, "nodes.docker-app-1.ip", "-1", "0", "255"),
    row("last octet in quotes", {f"{APP1}/ip": "30"}, "nodes.docker-app-1.ip"),
    row(
        "one address for two networks",
        {f"{APP1}/ip": "192.168.4.30"},
        "nodes.docker-app-1.ip",
        "192.168.4.30",
    ),
    row("no address on one network", {f"{APP1}/ip": {"main": 30}}, "nodes.docker-app-1.ip", "storage"),
    row(
        "an address on a network the node is not on",
        {f"{APP1}/networks": ["main"], f"{APP1}/ip": {"main": 30, "storage": 30}},
        "nodes.docker-app-1.ip.storage",
    ),
    row(
        "an address of a Proxmox VE host",
        {"proxmox/hosts/pve01/ssh": "192.168.4.30"},
        "nodes.docker-app-1.ip",
        "pve01",
    ),
    row(
        "IPv6 address of a node",
        {f"{APP1}/ip": {"main": "fe80::1", "storage": 30}},
        "nodes.docker-app-1.ip",
        "IPv4",
    ),
    row(
        "gateway outside the subnet",
        {"networks/main/gateway": "192.168.5.1"},
        "networks.main.gateway",
        "192.168.5.1",
        "192.168.4.0/24",
    ),
    row(
        "gateway is the broadcast address",
        {"networks/main/gateway": "192.168.4.255"},
        "networks.main.gateway",
    ),
    row(
        "two networks with a gateway",
        {"networks/storage/gateway": "192.168.12.1"},
        "pools.default.networks",
        "main, storage",
    ),
    row(
        "subnet with bits behind the prefix",
        {"networks/main/subnet": "192.168.4.1/24"},
        "networks.main.subnet",
        "192.168.4.1/24",
        "192.168.4.0/24",
    ),
    row(
        "subnet without a prefix length",
        {"networks/main/subnet": "192.168.4.0"},
        "networks.main.subnet",
    ),
    row("subnet too small", {"networks/main/subnet": "192.168.4.0/31"}, "networks.main.subnet", "/31"),
    row("IPv6 subnet", {"networks/main/subnet": "fd00::/64"}, "networks.main.subnet", "fd00::/64", "IPv4"),
    row("loopback subnet", {"networks/main/subnet": "127.0.0.0/24"}, "networks.main.subnet"),
    row(
        "overlapping networks",
        {"networks/third": {"vlan": 5, "subnet": "192.168.4.0/23"}},
        "networks.third.subnet",
        "192.168.4.0/23",
        "192.168.4.0/24",
    ),
    row("VLAN 0", {"networks/main/vlan": 0}, "networks.main.vlan", "0", "1", "4094"),
    row("VLAN 4095", {"networks/main/vlan": 4095}, "networks.main.vlan", "4095", "1", "4094"),
    row("MTU too small", {"networks/main/mtu": 100}, "networks.main.mtu", "100", "576", "65520"),
    row("bridge's name too long", {"networks/main/bridge": "vmbr0123456789abc"}, "networks.main.bridge", "15"),
    row(
        "MAC is none",
        {f"{APP1}/macs": {"main": "02:00:01"}},
        "nodes.docker-app-1.macs.main",
        '"02:00:01"',
    ),
    row("MAC is multicast", {f"{APP1}/macs": {"main": "03:00:00:00:00:01"}}, "nodes.docker-app-1.macs.main"),
    row(
        "MAC of a network the node is not on",
        {f"{APP1}/macs": {"mian": "02:00:00:00:00:01"}},
        "nodes.docker-app-1.macs.mian",
        "main",
    ),
]

UNDECLARED = [
    row(
        "host",
        {f"{APP1}/host": "pve1"},
        "nodes.docker-app-1.host",
        '"pve1"',
        "pve01, pve02, pve03",
        "pve01",
    ),
    row(
        "pool",
        {f"{APP1}/pool": "apps"},
        "nodes.docker-app-1.pool",
        '"apps"',
        "default, app, infra, mgmt",
        "app",
    ),
    row(
        "datastore",
        {f"{APP1}/datastore": "tonk"},
        "nodes.docker-app-1.datastore",
        '"tonk"',
        "pve01",
        "tank",
        "tank",
    ),
    row(
        "datastore of another host",
        {f"{INFRA1}/dataDatastore": "local-lvm"},
        "nodes.docker-infra-1.dataDatastore",
        "pve01",
        "docker-infra-1",
        "proxmox.hosts.pve01.datastores",
    ),
    row(
        "network",
        {"pools/default/networks": ["main", "storge"]},
        "pools.default.networks[1]",
        '"storge"',
        "main, storage",
        "storage",
    ),
    row(
        "networks left open",
        {"pools/default/networks": REMOVED, "nodes": {"a": {"pool": "app", "host": "pve01", "id": 100, "ip": 9}}},
        "nodes.a.networks",
        "main, storage",
    ),
]

SIZES = [
    row(
        "boot disk below the image",
        {"pools/app/boot": 2},
        "pools.app.boot",
        "2",
        "3 GiB",
        "3",
    ),
    row(
        "boot disk of one node below the image",
        {f"{APP1}/boot": 1},
        "nodes.docker-app-1.boot",
        "1",
    ),
    row("no CPU", {f"{APP1}/cpu": 0}, "nodes.docker-app-1.cpu", "0", "1", "1", "512"),
    row("negative CPU", {"pools/app/cpu": -4}, "pools.app.cpu", "-4"),
    row(
        "a node's address as virtual IP",
        {"cluster/virtualIp": {"address": "192.168.4.30"}},
        "cluster.virtualIp.address",
        "docker-app-1",
    ),
    row(
        "a virtual IP that no manager can have",
        {"cluster/virtualIp": {"address": "192.168.12.20"}},
        "cluster.virtualIp.address",
        "192.168.4.0/24",
    ),
    row(
        "an invalid port",
        {"os/firewall": {"allow": [{"ports": [80, 70000]}]}},
        "os.firewall.allow[0].ports[1]",
        "70000",
        "53/udp",
    ),
    row(
        "a port with a strange protocol",
        {"os/firewall": {"allow": [{"ports": ["80/http"]}]}},
        "os.firewall.allow[0].ports[0]",
        "tcp",
        "udp",
    ),
    row(
        "a subnet with host bits",
        {"os/firewall": {"ssh": ["192.168.4.7/24"]}},
        "os.firewall.ssh[0]",
        "192.168.4.0/24",
    ),
    row("a name as a source", {"os/firewall": {"ssh": ["desk"]}}, "os.firewall.ssh[0]"),
    row("half a CPU", {f"{APP1}/cpu": 0.5}, "nodes.docker-app-1.cpu", "0.5"),
    row("CPU in quotes", {f"{APP1}/cpu": "4"}, "nodes.docker-app-1.cpu", '"4"'),
    row("no memory", {"pools/mgmt/memory": 0}, "pools.mgmt.memory", "0", "0.25", "4096"),
    row("memory in MiB by mistake", {"pools/mgmt/memory": 8192}, "pools.mgmt.memory", "8192", "GiB"),
    row("memory that is no whole MiB", {"pools/mgmt/memory": 0.3}, "pools.mgmt.memory", "0.3", "MiB"),
    row("memory with a strange unit", {"pools/mgmt/memory": "6T"}, "pools.mgmt.memory", '"6T"'),
    row("negative data disk", {f"{INFRA1}/data": -1}, "nodes.docker-infra-1.data", "-1"),
    row("image size zero", {"proxmox/image/size": 0}, "proxmox.image.size", "0"),
    row("parallel zero", {"proxmox/parallel": 0}, "proxmox.parallel", "0", "1", "16"),
    row("VM id below 100", {f"{APP1}/id": 99}, "nodes.docker-app-1.id", "99", "100", "999999999"),
    row("VM id too high", {f"{APP1}/id": 1_000_000_000}, "nodes.docker-app-1.id", "1000000000"),
    row("generation 0", {f"{APP1}/generation": 0}, "nodes.docker-app-1.generation", "1"),
    row(
        "data mounted over the system",
        {f"{INFRA1}/dataMount": "/usr/share"},
        "nodes.docker-infra-1.dataMount",
        '"/usr/share"',
    ),
    row("data mounted over all state", {f"{INFRA1}/dataMount": "/var/lib"}, "nodes.docker-infra-1.dataMount"),
    row(
        "data mounted over Docker's directory",
        {f"{INFRA1}/dataMount": "/var/lib/docker"},
        "nodes.docker-infra-1.dataMount",
    ),
    row(
        "data mounted by a relative path",
        {f"{INFRA1}/dataMount": "srv/../etc"},
        "nodes.docker-infra-1.dataMount",
    ),
]

YAML_TRAPS = [
    row(
        "label true",
        {"nodes/swarmpit-mgmt/labels": {"portainer.data": True}},
        'nodes.swarmpit-mgmt.labels["portainer.data"]',
        "true",
        "true",
    ),
    row("label number", {"pools/infra/labels": {"zone": 8}}, "pools.infra.labels.zone", "8", "010", "8"),
    row(
        "label 29.10",
        {"pools/infra/labels": {"engine": 29.1}},
        "pools.infra.labels.engine",
        "29.1",
        "29.10",
        "29.1",
    ),
    row("label nothing", {"pools/infra/labels": {"zone": None}}, "pools.infra.labels.zone"),
    row(
        "label date",
        {"pools/infra/labels": {"since": datetime.date(2026, 1, 2)}},
        "pools.infra.labels.since",
        "2026-01-02",
    ),
    row(
        "label date, as Pulumi hands it over",
        {"pools/infra/labels": {"since": "2026-01-02 00:00:00 +0000 UTC"}},
        "pools.infra.labels.since",
        "2026-01-02",
    ),
    row("label list", {"pools/infra/labels": {"zone": ["a"]}}, "pools.infra.labels.zone", '["a"]'),
    row("swarm label true", {"cluster/labels": {"a": True}}, "cluster.labels.a", "true"),
    row("version 29.10", {"docker/version": 29.1}, "docker.version", "29.1", "29.10", "29.1"),
    row("version 29", {"docker/version": 29}, "docker.version", "29"),
    row("version none", {"docker/version": "latest"}, "docker.version", '"latest"', "29.8.2"),
    row("version in part", {"docker/version": "29.10"}, "docker.version", '"29.10"', "29.8.2"),
    row("version of Debian's package", {"docker/version": "26.1.5+dfsg1-9"}, "docker.version", "29.8.2"),
    row(
        "version of Docker's package",
        {"docker/version": "5:29.8.2-1~debian.13~trixie"},
        "docker.version",
    ),
    row("version with a letter", {"docker/version": "v29.8.2"}, "docker.version", '"v29.8.2"'),
    row("deadline without a unit", {"deadlines": {"boot": 300}}, "deadlines.boot", "300", '"300s"'),
    row("boolean in quotes", {"proxmox/protect": "true"}, "proxmox.protect", '"true"'),
    row(
        "a key left blank",
        {"pools/app/boot": None},
        "pools.app.boot",
        "null",
    ),
    row("a node without a value", {"nodes/extra": None}, "nodes.extra", "host, id, ip"),
]

NAMES = [
    row(
        "a data disk's owner with too long a name",
        new_node(f"a{'b' * 58}", data=10),
        f"nodes.a{'b' * 58}",
        "-data",
        "64",
        "58",
    ),
    row(
        "a data disk's owner with too long a name, by its pool",
        {**new_node(f"a{'b' * 58}", pool="disks"), "pools/disks": {"data": 10}},
        f"nodes.a{'b' * 58}",
        "58",
    ),
    row(
        "the name of another node's data disk's owner",
        new_node("docker-infra-1-data"),
        "nodes.docker-infra-1-data",
        "docker-infra-1",
    ),
    row("name of a Proxmox VE host", new_node("pve01"), "nodes.pve01"),
    row("capitals", new_node("Docker-1"), "nodes.Docker-1", "docker-1"),
    row("underscore", new_node("docker_1"), "nodes.docker_1", "1123", "1", "63"),
    row("hyphen at the end", new_node("docker-"), "nodes.docker-", "1123"),
    row("64 characters", new_node("a" * 64), f"nodes.{'a' * 64}", "1", "63"),
    row("dot", new_node("a.example"), 'nodes["a.example"]', "1123"),
    row("line break", new_node("docker\n"), 'nodes["docker\\n"]', "1123"),
    row(
        "reserved label",
        {"pools/infra/labels": {"com.docker.stack": "x"}},
        'pools.infra.labels["com.docker.stack"]',
        "com.docker.",
    ),
    row(
        "our own label",
        {f"{APP1}/labels": {"proxmox-swarm.drained": "x"}},
        'nodes.docker-app-1.labels["proxmox-swarm.drained"]',
        "proxmox-swarm.",
    ),
    row(
        "Docker's label for objects",
        {f"{APP1}/labels": {"org.dockerproject.x": "x"}},
        'nodes.docker-app-1.labels["org.dockerproject.x"]',
    ),
    row(
        "label with a space",
        {f"{APP1}/labels": {"a b": "x"}},
        'nodes.docker-app-1.labels["a b"]',
    ),
    row(
        "storage's name",
        {"proxmox/hosts/pve01/datastore": "my tank"},
        "proxmox.hosts.pve01.datastore",
        '"my tank"',
        "storage",
    ),
    row("HA group", {"pools/app/ha": {"group": "my group"}}, "pools.app.ha.group", '"my group"'),
    row("HA state", {"pools/app/ha": {"state": "off"}}, "pools.app.ha.state", '"off"', "started", "ignored"),
    row("role", {"pools/app/role": "master"}, "pools.app.role", '"master"', "manager", "worker"),
    row(
        "availability", {"pools/app/availability": "off"}, "pools.app.availability", '"off"', "active", "pause", "drain"
    ),
    row(
        "policy for undeclared nodes",
        {"cluster/undeclared": "kill"},
        "cluster.undeclared",
        '"kill"',
        "report",
        "remove",
    ),
    row("no window", {"os/updateWindow": "at night"}, "os.updateWindow"),
    row("no day", {"os/updateWindow": "Sonntag 02:00-03:00"}, "os.updateWindow", "Sonntag"),
    row("no zone", {"os/updateWindow": "02:00-03:00 Berlin"}, "os.updateWindow", "Berlin"),
    row("no module", {"os/modules": ["-r"]}, "os.modules[0]"),
    row("how often", {"docker/prune": "hourly"}, "docker.prune", '"hourly"', "daily", "weekly", "monthly"),
    row("root", {"access/user": "root"}, "access.user", '"root"'),
    row("user with capitals", {"access/user": "Ansible"}, "access.user"),
]

KEYS_AND_SHAPES = [
    row("unknown top-level key", {"node": {}}, "node", "nodes"),
    row("unknown node key", {f"{APP1}/datas": 5}, "nodes.docker-app-1.datas", "data"),
    row("unknown pool key", {"pools/app/ram": 5}, "pools.app.ram", "memory"),
    row(
        "snake_case",
        {f"{INFRA1}/data_mount": "/srv/data"},
        "nodes.docker-infra-1.data_mount",
        "dataMount",
    ),
    row(
        "unknown host key",
        {"proxmox/hosts/pve01/snippet": "local"},
        "proxmox.hosts.pve01.snippet",
        "snippets",
    ),
    row("credentials in settings", {"proxmox/apiToken": "root@pam!x=1234"}, "proxmox.apiToken", "PROXMOX_VE_API_TOKEN"),
    row("an overlay's unknown key", {"overlays": {"a": {"vlan": 4}}}, "overlays.a.vlan", "encrypted"),
    row(
        "a gateway outside its overlay",
        {"overlays": {"a": {"subnet": "10.9.0.0/24", "gateway": "10.8.0.1"}}},
        "overlays.a.gateway",
    ),
    row("a numeric secret", {"secrets": {"a": 12345}}, "secrets.a", "{generate: 1}"),
    row("an empty secret", {"secrets": {"a": ""}}, "secrets.a"),
    row("a secret with generation 0", {"secrets": {"a": {"generate": 0}}}, "secrets.a.generate", "1"),
    row(
        "a login without its secret",
        {"secrets": {"ghcr_token": "x"}, "registries": {"ghcr.io": {"username": "me", "password": "ghcr_tokn"}}},
        'registries["ghcr.io"].password',
        "ghcr_token",
    ),
    row(
        "a registry by its URL",
        {"secrets": {"a": "x"}, "registries": {"https://ghcr.io": {"username": "me", "password": "a"}}},
        'registries["https://ghcr.io"]',
    ),
    row("a stack's name", {"stacks": {"My Shop": {}}}, 'stacks["My Shop"]'),
    row("after an unknown stack", {"stacks": {"a": {"after": ["b"]}}}, "stacks.a.after[0]"),
    row(
        "stacks in a circle",
        {"stacks": {"a": {"after": ["b"]}, "b": {"after": ["a"]}}},
        "stacks.a.after",
    ),
    row("two ways to name files", {"stacks": {"a": {"file": "a", "files": ["b"]}}}, "stacks.a.files"),
    row("an invalid env file", {"stacks": {"a": {"envFile": 5}}}, "stacks.a.envFile"),
    row("a variable's name", {"stacks": {"a": {"env": {"A-B": "x"}}}}, "stacks.a.env.A-B"),
    row(
        "rotation of nothing",
        {"cluster/rotate": {"token": 2}},
        "cluster.rotate.token",
        "worker, manager",
    ),
    row("rotation below one", {"cluster/rotate": {"worker": 0}}, "cluster.rotate.worker", "1", "1"),
    row("rotation by yes", {"cluster/rotate": {"ca": True}}, "cluster.rotate.ca", "true"),
    row("rotation in words", {"cluster/rotate": "now"}, "cluster.rotate", '"now"'),
    row("autolock in words", {"cluster/autolock": "on"}, "cluster.autolock", '"on"'),
    row("no nodes", {"nodes": {}}, "nodes"),
    row("nodes left out", {"nodes": REMOVED}, "nodes", "app-1", "pve01"),
    row("nodes a list", {"nodes": [1]}, "nodes", "[1]"),
    row(
        "host left out",
        {f"{APP1}/host": REMOVED},
        "nodes.docker-app-1.host",
        "proxmox.hosts",
        "pve01",
    ),
    row("image left out", {"proxmox/image": REMOVED}, "proxmox.image", "url", "sha512", "size"),
    row("access left out", {"access": REMOVED}, "access"),
    row("no endpoints", {"proxmox/endpoints": []}, "proxmox.endpoints"),
    row(
        "four DNS servers",
        {"os/dns/servers": ["1.1.1.1", "1.1.1.2", "1.1.1.3", "1.1.1.4"]},
        "os.dns.servers",
    ),
    row("a mapping where text belongs", {"proxmox/image/url": {"a": 1}}, "proxmox.image.url"),
    row("a section that is text", {"docker": "29.10"}, "docker", '"29.10"', "daemon, version"),
]

URLS_AND_KEYS = [
    row(
        "plain http endpoint",
        {"proxmox/endpoints": ["http://pve01:8006"]},
        "proxmox.endpoints[0]",
        "http://pve01:8006",
    ),
    row(
        "endpoint with a path",
        {"proxmox/endpoints": ["https://pve01:8006/api2/json"]},
        "proxmox.endpoints[0]",
    ),
    row(
        "endpoint with a password",
        {"proxmox/endpoints": ["https://root:hidden-value@pve01:8006"]},
        "proxmox.endpoints[0]",
        "https://(hidden)@pve01:8006",
    ),
    row(
        "endpoint without a scheme",
        {"proxmox/endpoints": ["pve01:8006"]},
        "proxmox.endpoints[0]",
    ),
    row("endpoint with a bad port", {"proxmox/endpoints": ["https://pve01:80060"]}, "proxmox.endpoints[0]"),
    row(
        "image from a file",
        {"proxmox/image/url": "file:///debian.qcow2"},
        "proxmox.image.url",
        "file:///debian.qcow2",
    ),
    *(
        row(name, {"proxmox/image/url": url, **more}, "proxmox.image.url", *names, ".qcow2", ".raw", ".vmdk")
        for name, url, more, *names in (
            ("image of unknown type", "https://a/debian", {}, '"https://a/debian"'),
            ("image behind a query", "https://a/get?f=x.qcow2", {}),
            (
                "image that says .img",
                "https://a/noble.img",
                {},
                '"https://a/noble.img"',
                "format: qcow2",
                "format: raw",
            ),
            ("image in an archive", "https://a/x.qcow2.xz", {"proxmox/image/format": "qcow2"}),
            ("image that is a whole machine", "https://a/x.ova", {}),
            ("ISO image", "https://a/x.iso", {"proxmox/image/format": "raw"}),
        )
    ),
    row("unknown image format", {"proxmox/image/format": "vhd"}, "proxmox.image.format", '"vhd"', "qcow2"),
    row(
        "image format against the name",
        {"proxmox/image/format": "raw"},
        "proxmox.image.format",
        '"raw"',
        "qcow2",
        "format",
    ),
    row("image URL with a line break", {"proxmox/image/url": "https://a/b\nc"}, "proxmox.image.url"),
    row(
        "digest cut off",
        {"proxmox/image/sha512": "95e110df"},
        "proxmox.image.sha512",
        '"95e110df"',
        "128",
    ),
    row("digest of another kind", {"proxmox/image/sha512": "g" * 128}, "proxmox.image.sha512", "128"),
    row(
        "APT cache without a scheme",
        {"os/aptCache/url": "cache:3142"},
        "os.aptCache.url",
        '"cache:3142"',
    ),
    row(
        "SSH address with a bad port",
        {"proxmox/hosts/pve01/ssh": "10.0.0.1:0"},
        "proxmox.hosts.pve01.ssh",
        '"10.0.0.1:0"',
    ),
    row("SSH address with a user", {"proxmox/hosts/pve01/ssh": "root@pve01"}, "proxmox.hosts.pve01.ssh"),
    row(
        "DNS server by name",
        {"os/dns/servers": ["dns.example"]},
        "os.dns.servers[0]",
        '"dns.example"',
    ),
    row("search domain", {"os/dns/search": ["exa mple"]}, "os.dns.search[0]", '"exa mple"'),
    row("no SSH key", {"access/keys": []}, "access.keys"),
    row("SSH key cut off", {"access/keys": [SSH_KEY[:60]]}, "access.keys[0]", "ssh-ed25519 …"),
    row(
        "SSH key of another type",
        {"access/keys": ["ssh-dss AAAAB3NzaC1kc3M= me"]},
        "access.keys[0]",
        "ssh-dss",
    ),
    row(
        "SSH key under a wrong type",
        {"access/keys": [SSH_KEY.replace("ssh-ed25519", "ssh-rsa")]},
        "access.keys[0]",
    ),
    row("short RSA key", {"access/keys": [rsa_key(1024)]}, "access.keys[0]", "2048"),
    row("two SSH keys in one", {"access/keys": [f"{SSH_KEY}\n{SSH_KEY}"]}, "access.keys[0]"),
    row("SSH key with options", {"access/keys": [f"no-pty {SSH_KEY}"]}, "access.keys[0]"),
    row(
        "private SSH key",
        {"access/keys": ["-----BEGIN OPENSSH " + "PRIVATE KEY-----\nhidden-value\n"]},
        "access.keys[0]",
        ".pub",
    ),
    row(
        "body of a private SSH key",
        {"access/keys": ["ssh-ed25519 b3BlbnNzaC1rZXktdjEAhidden-value"]},
        "access.keys[0]",
    ),
]

DAEMON = [
    row(
        "live-restore",
        {"docker/daemon/live-restore": True},
        "docker.daemon.live-restore",
        "true",
        "live-restore",
    ),
    row("iptables off", {"docker/daemon/iptables": False}, "docker.daemon.iptables"),
    row("forwarding off", {"docker/daemon/ip-forward": False}, "docker.daemon.ip-forward"),
    row(
        "nftables",
        {"docker/daemon/firewall-backend": "nftables"},
        "docker.daemon.firewall-backend",
        '"nftables"',
    ),
    row("hosts", {"docker/daemon/hosts": ["tcp://0.0.0.0:2375"]}, "docker.daemon.hosts"),
    row("data-root", {"docker/daemon/data-root": "/srv/docker"}, "docker.daemon.data-root"),
    row(
        "misspelt key",
        {"docker/daemon/default-address-pool": []},
        "docker.daemon.default-address-pool",
        "default-address-pools",
    ),
    row("underscores", {"docker/daemon/live_restore": True}, "docker.daemon.live_restore", "live-restore"),
    row(
        "boolean in quotes",
        {"docker/daemon/debug": "true"},
        "docker.daemon.debug",
        '"true"',
    ),
    row(
        "log option a number",
        {"docker/daemon/log-opts": {"max-file": 3}},
        "docker.daemon.log-opts.max-file",
        "3",
        '"3"',
    ),
    row(
        "address pool's size",
        {"docker/daemon/default-address-pools": [{"base": "172.20.0.0/16", "size": 8}]},
        "docker.daemon.default-address-pools[0].size",
        "8",
        "172.20.0.0/16",
    ),
    row(
        "address pool's base",
        {"docker/daemon/default-address-pools": [{"base": "172.20.1.0/16", "size": 24}]},
        "docker.daemon.default-address-pools[0].base",
        "172.20.1.0/16",
    ),
    row(
        "address pool's shape",
        {"docker/daemon/default-address-pools": ["172.20.0.0/16"]},
        "docker.daemon.default-address-pools[0]",
        "base",
        "size",
    ),
    row(
        "Docker's pool over the nodes' network",
        {
            "docker/daemon/default-address-pools": [{"base": "192.168.0.0/16", "size": 24}],
            "networks/storage/subnet": "10.12.0.0/24",
        },
        "docker.daemon.default-address-pools[0].base",
        "192.168.0.0/16",
        "192.168.4.0/24",
    ),
    row(
        "Docker's bridge over the nodes' network",
        {"docker/daemon/bip": "192.168.4.200/28"},
        "docker.daemon.bip",
    ),
]

CLUSTER = [
    row(
        "pool over the nodes' network",
        {"cluster/addressPool": "192.168.4.0/22"},
        "cluster.addressPool",
        "192.168.4.0/24",
        "networks.main.subnet",
    ),
    row(
        "pool over Docker's pool",
        {"cluster/addressPool": "172.16.0.0/12"},
        "cluster.addressPool",
        "172.16.0.0/12",
        "172.20.0.0/16",
    ),
    row(
        "default pool over the nodes' network",
        {"cluster/addressPool": REMOVED, "networks/storage/subnet": "10.12.0.0/24"},
        "cluster.addressPool",
        "10.0.0.0/8",
        "10.201.0.0/16",
    ),
    row(
        "pools over each other",
        {"cluster/addressPool": ["10.201.0.0/16", "10.201.4.0/24"]},
        "cluster.addressPool",
        "10.201.4.0/24",
    ),
    row("pool is none", {"cluster/addressPool": "10.201.0.0"}, "cluster.addressPool", '"10.201.0.0"'),
    row(
        "subnets greater than the pool",
        {"cluster/subnetSize": 15},
        "cluster.subnetSize",
        "15",
        "10.201.0.0/16",
        "16",
        "29",
    ),
    row("subnets too small", {"cluster/subnetSize": 30}, "cluster.subnetSize", "30", "29"),
    row("data path port too low", {"cluster/dataPathPort": 1023}, "cluster.dataPathPort", "1023", "1024", "49151"),
    row("data path port too high", {"cluster/dataPathPort": 49152}, "cluster.dataPathPort", "49152", "1024", "49151"),
    row(
        "election before the heartbeat",
        {"cluster/electionTick": 3, "cluster/heartbeatTick": 3},
        "cluster.electionTick",
        "3",
    ),
    row(
        "heartbeat above the default election",
        {"cluster/heartbeatTick": 20},
        "cluster.heartbeatTick",
        "20",
        "electionTick",
    ),
    row("certificates too short", {"cluster/certificateExpiry": "59m"}, "cluster.certificateExpiry", '"59m"', "1h"),
    row("deadline is none", {"deadlines": {"join": "soon"}}, "deadlines.join", '"soon"', "5m"),
    row("deadline of nothing", {"deadlines": {"drain": "0s"}}, "deadlines.drain", '"0s"', "1s"),
    row("deadline in words", {"deadlines": {"boot": "5 m"}}, "deadlines.boot", '"5 m"'),
    row("deadline too long", {"deadlines": {"boot": "2d"}}, "deadlines.boot", '"2d"', "1d"),
]

ADOPTED = [
    row(
        "a data disk for an adopted machine",
        {f"{INFRA1}/hostKey": SSH_KEY},
        "nodes.docker-infra-1.data",
        "50",
        "data: 0",
    ),
    row(
        "a host key of another type",
        {f"{APP1}/hostKey": rsa_key(3072)},
        "nodes.docker-app-1.hostKey",
        "ssh-ed25519",
        "ssh_host_ed25519_key.pub",
    ),
    row("a host key cut off", {f"{APP1}/hostKey": SSH_KEY[:40]}, "nodes.docker-app-1.hostKey"),
    row(
        "a disk by another name",
        {f"{APP1}/discard": ["/dev/sdb"]},
        "nodes.docker-app-1.discard[0]",
        "/dev/sdb",
        "scsi1",
    ),
]

TABLE = {
    "managers": MANAGERS,
    "policy": POLICY,
    "people": LDAP_ROWS,
    "hooks": HOOKS,
    "mounts": MOUNTS,
    "copies": GLUSTERFS,
    "lanes": LANES,
    "data path": DATA_PATH,
    "once": DUPLICATES,
    "addresses": ADDRESSES,
    "undeclared": UNDECLARED,
    "sizes": SIZES,
    "yaml": YAML_TRAPS,
    "names": NAMES,
    "shapes": KEYS_AND_SHAPES,
    "urls": URLS_AND_KEYS,
    "daemon": DAEMON,
    "cluster": CLUSTER,
    "adopted": ADOPTED,
}
ROWS = [pytest.param(item, id=f"{group}-{item.name}") for group, rows in TABLE.items() for item in rows]


def change(config: dict[str, Any], changes: dict[str, Any]) -> dict[str, Any]:
    for path, value in changes.items():
        *parents, last = path.split("/")
        section = config
        for name in parents:
            section = section.setdefault(name, {})
        if value is REMOVED:
            del section[last]
        else:
            section[last] = value
    return config


def test_an_encrypted_ceph_key_is_accepted_without_validation(good: dict[str, Any], tmp_path: Path) -> None:
    file = tmp_path / "Pulumi.prod.yaml"
    file.write_text(yaml.safe_dump({"config": {"swarm:secrets": {"key": {"secure": "v1:abc"}}}}))
    changes = {**cephfs(), **read_stack_file(file, "swarm")}
    resolve(change(good, changes), project="swarm", stack="prod")


@pytest.mark.parametrize("bad", ROWS)
def test_an_invalid_setting_is_refused_with_its_key_value_and_accepted_values(good: dict[str, Any], bad: Row) -> None:
    with pytest.raises(SettingsError) as caught:
        resolve(change(good, bad.changes), project="swarm", stack="prod")

    error = caught.value
    assert [render(problem.path) for problem in error.problems] == [bad.path], str(error)
    line = str(error)
    assert line.startswith(f"swarm:{bad.path}")
    assert "\n" not in line
    assert error.problems[0].why and error.problems[0].accepted
    golden.check(error, *bad.names)
    assert "hidden-value" not in line


@pytest.mark.parametrize(
    ("changes", "path"),
    [
        ({"pools/app\n": {}, f"{APP1}/pool": "ap"}, "nodes.docker-app-1.pool"),
        ({"pools/\x85a\u2028": {}, f"{APP1}/pool": "nope"}, "nodes.docker-app-1.pool"),
        ({"networks/sto\nrage": {}, f"{APP1}/networks": ["sto-rage"]}, "nodes.docker-app-1.networks[0]"),
        (
            {"secrets/a\nb": "x", "registries/ghcr.io": {"username": "me", "password": "ab"}},
            'registries["ghcr.io"].password',
        ),
        ({"include": ["no\nfile"]}, "include[0]"),
    ],
)
def test_a_line_break_in_a_name_does_not_split_the_error(
    good: dict[str, Any], changes: dict[str, Any], path: str
) -> None:
    """An invalid name is reported separately, but still appears in the list of accepted names."""
    with pytest.raises(SettingsError) as caught:
        load(change(good, changes), project="swarm", stack="prod", base=Path("/nonexistent"), env={})
    assert path in [render(problem.path) for problem in caught.value.problems]
    for problem in caught.value.problems:
        assert len(problem.line("swarm").splitlines()) == 1


def test_the_table_has_at_least_60_cases_with_unique_ids() -> None:
    names = [param.id for param in ROWS]
    assert len(names) == len(set(names))
    assert len(names) >= 60


def test_all_problems_are_reported_together_starting_on_the_first_line(good: dict[str, Any]) -> None:
    bad = change(
        good,
        {
            f"{APP1}/cpu": 0,
            f"{APP2}/host": "pve09",
            "networks/storage/vlan": 5000,
            "docker/daemon/live-restore": True,
            "nope": 1,
        },
    )
    with pytest.raises(SettingsError) as caught:
        resolve(bad, project="swarm", stack="prod")

    lines = str(caught.value).splitlines()
    assert {render(p.path) for p in caught.value.problems} == {
        "nope",
        "networks.storage.vlan",
        "nodes.docker-app-1.cpu",
        "nodes.docker-app-2.host",
        "docker.daemon.live-restore",
    }
    assert len(lines) == 5
    golden.check(lines[0], "swarm:nope", "1 of 5", "prod")
    assert lines[1].startswith("  2. swarm:")
    assert lines[4].startswith("  5. swarm:")


def test_the_error_survives_pickling(good: dict[str, Any]) -> None:
    import pickle

    with pytest.raises(SettingsError) as caught:
        resolve(change(good, {f"{APP1}/cpu": 0}), project="swarm", stack="prod")
    restored = pickle.loads(pickle.dumps(caught.value))
    assert isinstance(restored, SettingsError)
    assert str(restored) == str(caught.value)
    assert restored.problems == caught.value.problems
