"""Resource options: protection, deletion, replacement, aliases and secrets."""

from __future__ import annotations

import json
from collections.abc import Callable
from functools import cache
from typing import Any

import pytest
from google.protobuf.json_format import MessageToDict

from proxmox_swarm.components.features import glusterfs
from proxmox_swarm.components.machines.proxmox import rebuild
from proxmox_swarm.components.swarm_cluster import SwarmCluster
from proxmox_swarm.components.virtual_machine import MANUAL_OPTIONS
from proxmox_swarm.settings import Settings
from proxmox_swarm.swarm.engine.service_view import ServiceSpec
from tests.unit.components.graph import PRIVATE, SECRET, Graph, bring_up, build, prod, rolling, run

DATA_NODES = ["docker-infra-1", "docker-infra-2", "docker-infra-3"]


def changed(key: str, node: str = "", **values: Any) -> Settings:
    """Return the production settings with changed values in a section, or in one of its nodes or pools."""

    def change(raw: Any) -> Any:
        return {**raw, node: {**raw[node], **values}} if node else {**raw, **values}

    return prod(**{key: change})


def with_option(graph: Graph, option: Callable[[Any], Any]) -> set[str]:
    return {key for key, resource in graph.resources.items() if option(resource.request)}


def names(graph: Graph, *kinds: str) -> set[str]:
    return {str(resource) for kind in kinds for resource in graph.of(kind)}


@pytest.mark.parametrize("graph", [bring_up, rolling])
def test_claims_data_holders_and_the_cluster_are_protected_and_nothing_else(graph: Callable[[], Graph]) -> None:
    built = graph()
    holders = {f"VmLegacy {node}-data" for node in DATA_NODES}
    assert with_option(built, lambda r: r.protect) == names(built, "Claim") | holders | {
        "Cluster managers",
        "CaRotation ca",
    }


def test_without_protection_nothing_is_protected() -> None:
    assert with_option(build(changed("proxmox", protect=False), established=True), lambda r: r.protect) == set()


@pytest.mark.parametrize("graph", [bring_up, rolling])
def test_only_resources_stored_in_the_swarm_are_deleted_with_the_cluster(graph: Callable[[], Graph]) -> None:
    built = graph()
    deleted_with = {key: r.request.deletedWith for key, r in built.resources.items() if r.request.deletedWith}
    assert set(deleted_with) == names(
        built, "Member", "ClusterSettings", "Autolock", "TokenRotation", "CaRotation", "Undeclared"
    )
    assert {built.key_of(urn) for urn in deleted_with.values()} == {"Cluster managers"}


def test_resources_with_fixed_names_and_addresses_use_delete_before_replace() -> None:
    graph = bring_up()
    deleted_first = with_option(graph, lambda r: r.deleteBeforeReplace)
    assert deleted_first == names(graph, "VmLegacy", "HostState", "Member")


def test_no_resource_is_retained_on_delete_or_imported() -> None:
    graph = bring_up()
    assert with_option(graph, lambda r: r.retainOnDelete) == set()
    assert with_option(graph, lambda r: r.importId) == set()


def test_moving_or_detaching_a_disk_replaces_the_vm() -> None:
    graph = rolling()
    found = {vm.name: list(vm.request.replaceOnChanges) for vm in graph.of("VmLegacy")}
    assert found["docker-app-1"] == ["disks[0].datastoreId", "disks[1]"]
    assert found["docker-infra-1"] == found["docker-infra-1-data"] == ["disks[0].datastoreId"]


def test_host_state_has_a_property_dependency_on_the_data_disk_holder() -> None:
    """Pulumi diffs every resource that has an input from the resource being replaced."""
    sources = {host.name: set(host.request.propertyDependencies["disk"].urns) for host in rolling().of("HostState")}
    assert {name for name, urns in sources.items() if urns} == set(DATA_NODES)
    assert {urn.split("::")[-1] for urn in sources["docker-infra-1"]} == {"docker-infra-1-data"}


def test_the_replacement_trigger_is_a_readable_description_of_the_vm() -> None:
    found = {
        vm.name: vm.request.replacement_trigger.string_value
        for vm in rolling().of("VmLegacy")
        if vm.request.HasField("replacement_trigger")
    }
    assert found["docker-app-2"] == (
        "image 95e110dfcdbd generation 1 host pve02 nics 192.168.4.31/24@4,192.168.12.31/24@12"
    )
    holders = {f"{name}-data": f"on host {prod().nodes[name].host} only" for name in DATA_NODES}
    assert found == {**triggers(prod()), **holders}


def triggers(settings: Settings) -> dict[str, str]:
    return {node.name: rebuild.trigger(settings, node) for node in settings.nodes.values()}


IMAGE = {
    "url": "https://cloud.debian.org/images/cloud/trixie/20260914-2601/debian-13-genericcloud-amd64-20260914-2601.qcow2",
    "sha512": "ab" * 64,
    "size": 3,
}


@pytest.mark.parametrize(
    ("settings", "rebuilt"),
    [
        (changed("proxmox", image=IMAGE), 7),
        (changed("nodes", "docker-app-2", generation=2), 1),
        (changed("nodes", "docker-app-2", ip=39), 1),
        (changed("networks", "storage", vlan=13), 7),
        (changed("nodes", "docker-infra-1", host="pve02"), 1),
        (changed("nodes", "docker-app-2", cpu=8, memory=16, cpuType="host"), 0),
        (changed("nodes", "docker-app-2", boot=80), 0),
        (changed("nodes", "docker-app-2", labels={"a": "b"}), 0),
        (changed("proxmox", parallel=1), 0),
        (changed("os", dns={"servers": ["192.168.2.9"]}), 0),
        (changed("docker", daemon={"debug": True}), 0),
        (changed("cluster", taskHistory=3), 0),
        (changed("access", user="ops"), 0),
    ],
)
def test_only_changes_that_cannot_be_applied_in_place_rebuild_a_vm(settings: Settings, rebuilt: int) -> None:
    before, after = triggers(prod()), triggers(settings)
    assert len([name for name in before if before[name] != after[name]]) == rebuilt


def test_properties_that_the_provider_reads_back_differently_are_ignored() -> None:
    graph = bring_up()
    always = {*MANUAL_OPTIONS, "nodeName"}
    ignored = {vm.name: [key for key in vm.request.ignoreChanges if key not in always] for vm in graph.of("VmLegacy")}
    assert ignored["docker-app-1"] == ["initialization.dns", "disks[0].speed"]
    assert ignored["docker-infra-1-data"] == ["disks[0].speed", "disks[0].backup"]
    # The holder grows a data disk; the machine it is attached to must not try.
    assert ignored["docker-infra-1"] == ["initialization.dns", "disks[0].speed", "disks[1].speed", "disks[1].size"]
    assert {key for key, value in ignored.items() if len(value) == 4} == set(DATA_NODES)
    assert with_option(graph, lambda r: list(r.ignoreChanges)) == names(graph, "VmLegacy", "File")
    assert with_option(graph, lambda r: always <= set(r.ignoreChanges)) == names(graph, "VmLegacy")


def alias_urns(graph: Graph, key: str) -> set[str]:
    """Return the alias URNs that the engine looks up in the previous state (sdk/go/common/resource/urn)."""
    found = set()
    for alias in graph[key].request.aliases:
        parent = alias.spec.parentUrn.split("::")
        kind = f"{parent[2]}${graph[key].request.type}"
        found.add("::".join([*parent[:2], kind, alias.spec.name or graph[key].name]))
    return found


def with_role(node: str, role: str) -> Settings:
    """Return the production settings with a node's role changed and the quorum guards relaxed."""

    def change(raw: Any) -> Any:
        return {**raw, node: {**raw[node], "role": role}}

    return prod(nodes=change, guards=lambda _: {"evenManagers": True, "managersOnOneHost": True})


@cache
def with_promoted_worker() -> Graph:
    return build(with_role("swarmpit-mgmt", "manager"), established=True)


def test_a_worker_that_becomes_a_manager_keeps_its_member() -> None:
    before, after = rolling(), with_promoted_worker()
    old_urn, new_urn = before["Member swarmpit-mgmt"].urn, after["Member swarmpit-mgmt"].urn
    assert old_urn != new_urn
    assert old_urn in alias_urns(after, "Member swarmpit-mgmt")


def test_a_manager_that_becomes_a_worker_keeps_its_member() -> None:
    before, after = rolling(), build(with_role("docker-app-3", "worker"), established=True)
    old_urn, new_urn = before["Member docker-app-3"].urn, after["Member docker-app-3"].urn
    assert old_urn != new_urn
    assert old_urn in alias_urns(after, "Member docker-app-3")


def test_a_role_change_affects_only_the_urns_of_the_member_and_its_pool() -> None:
    after = with_promoted_worker()
    moved = {rolling().key_of(urn) for urn in set(rolling().urns()) - set(after.urns())}
    assert moved == {"Member swarmpit-mgmt", "WorkerPool mgmt"}


def test_a_worker_keeps_its_urn_when_it_changes_pools() -> None:
    after = build(changed("nodes", "swarmpit-mgmt", pool="infra"), established=True)
    assert after["Member swarmpit-mgmt"].urn == rolling()["Member swarmpit-mgmt"].urn


def test_every_member_has_an_alias_for_the_other_role() -> None:
    graph = bring_up()
    for member in graph.of("Member"):
        known = {urn.split("::")[2].split("$")[1] for urn in {member.urn} | alias_urns(graph, str(member))}
        assert known == {"swarm:index:ManagerQuorum", "swarm:index:WorkerPool"}
    assert with_option(graph, lambda r: list(r.aliases)) == names(graph, "Member")


def test_the_first_boots_private_outputs_are_secret() -> None:
    graph = bring_up()
    for boot in graph.of("FirstBoot"):
        assert set(boot.request.additionalSecretOutputs) == {"user_data", "host_private_key"}


def secret_flags(value: Any, text: str, secret: bool = False) -> list[bool]:
    """Return, for each occurrence of a text in a request's properties, whether it is marked secret."""
    if isinstance(value, str):
        return [secret] if text in value else []
    if isinstance(value, dict):
        marked = secret or SECRET.items() <= value.items()
        return [found for part in value.values() for found in secret_flags(part, text, marked)]
    if isinstance(value, list):
        return [found for part in value for found in secret_flags(part, text, secret)]
    return []


def test_a_private_host_key_appears_only_in_the_snippet_and_as_a_secret() -> None:
    graph = bring_up()
    places = {key: secret_flags(MessageToDict(r.request.object), PRIVATE) for key, r in graph.resources.items()}
    assert {key for key, found in places.items() if found} == names(graph, "FileLegacy")
    assert all(all(found) for found in places.values())


def test_no_credential_of_the_environment_becomes_an_input(monkeypatch: pytest.MonkeyPatch) -> None:
    credentials = {
        "PROXMOX_VE_API_TOKEN": "root@pam!t=token-canary",
        "PROXMOX_VE_PASSWORD": "password-canary",
        "PROXMOX_VE_USERNAME": "user-canary",
        "PROXMOX_VE_SSH_PRIVATE_KEY": "key-canary",
        "PROXMOX_SWARM_SSH_KEY": "/path-canary",
        "PROXMOX_SWARM_SSH_JUMP": "jump-canary@host",
        "SSH_AUTH_SOCK": "/agent-canary",
    }
    for name, value in credentials.items():
        monkeypatch.setenv(name, value)
    graph = build(prod(), established=False)
    everything = json.dumps([MessageToDict(resource.request.object) for resource in graph.resources.values()])
    assert "canary" not in everything


def test_the_provider_gets_its_credentials_from_the_environment_only() -> None:
    assert set(bring_up()["proxmoxve proxmox"].inputs) == {"endpoint", "insecure"}


def test_managers_share_a_declared_virtual_ip() -> None:
    assert not build(prod(), established=True).of("VirtualIp")
    shared = changed("cluster", virtualIp={"address": "192.168.4.20", "port": 80})
    graph = build(shared, established=True)
    virtual_ips = {
        each.name: (each.inputs["virtual"], each.inputs["port"], each.inputs["peers"]) for each in graph.of("VirtualIp")
    }
    peers = ["192.168.4.30", "192.168.4.31", "192.168.4.32"]
    assert virtual_ips == dict.fromkeys(("docker-app-1", "docker-app-2", "docker-app-3"), ("192.168.4.20", 80.0, peers))


def test_the_firewall_is_configured_before_the_join_and_lists_all_nodes() -> None:
    assert not build(prod(), established=True).of("Firewall")
    with_firewall = changed("os", firewall={"allow": [{"ports": [80]}]})
    graph = build(with_firewall, established=True)
    assert len(graph.of("Firewall")) == 7
    firewall, member = graph["Firewall docker-app-2"], graph["Member docker-app-2"]
    assert firewall.urn in member.request.dependencies
    assert firewall.inputs["nodes"]["docker-infra-1"] == ["192.168.4.40", "192.168.12.40"]
    assert firewall.inputs["open"]["80/tcp"] == ["0.0.0.0/0", "::/0"]
    assert graph.key_of(firewall.request.deletedWith) == "VmLegacy docker-app-2", "a deleted machine is not queried"
    assert [manager["node"] for manager in firewall.inputs["managers"]] == [
        "docker-app-1",
        "docker-app-2",
        "docker-app-3",
    ]
    assert build(with_firewall, established=False)["Firewall docker-app-2"].inputs["managers"] == []


def test_ldap_is_configured_on_every_node_and_the_password_is_a_secret() -> None:
    assert not build(prod(), established=True).of("Ldap")
    ldap = {"uris": ["ldaps://ldap.example.org"], "base": "dc=example", "login": ["admins"], "ssh": ["publickey"]}
    account = {"bind": "cn=reader", "password": "reader"}
    settings = prod(
        access=lambda raw: {**raw, "ldap": {**ldap, **account}},
        secrets=lambda raw: {**(raw or {}), "reader": "canary"},
        cluster=lambda raw: {**raw, "virtualIp": {"address": "192.168.4.20"}},
    )
    graph = build(settings, established=True)
    assert {each.name for each in graph.of("Ldap")} == set(settings.nodes)
    for each in graph.of("Ldap"):
        assert each.inputs["password"] == {**SECRET, "value": "canary"}
        assert "canary" not in json.dumps(each.inputs["directory"]) and each.inputs["directory"]["bind"] == "cn=reader"
        assert graph.key_of(each.request.deletedWith) == f"VmLegacy {each.name}"
        assert graph[f"Member {each.name}"].urn in each.request.dependencies
    holders = {each.name: each.urn for each in graph.of("VirtualIp")}
    assert holders and all(urn in graph[f"Ldap {name}"].request.dependencies for name, urn in holders.items()), (
        "one apt"
    )


def test_a_glusterfs_volume_has_three_servers_and_is_mounted_on_all_nodes() -> None:
    kinds = ("GlusterServer", "GlusterVolume", "Mount")
    assert not any(build(prod(), established=True).of(kind) for kind in kinds)
    settings = prod(glusterfs=lambda _: {"shared": {"nodes": DATA_NODES, "path": "/mnt/shared"}})
    addresses = ["192.168.12.40", "192.168.12.41", "192.168.12.42"]
    for established in (True, False):
        graph = build(settings, established=established)
        assert {each.name for each in graph.of("GlusterServer")} == {*DATA_NODES}
        volume = graph["GlusterVolume shared"]
        assert volume.inputs["bricks"] == [f"{address}:/var/lib/data/glusterfs/shared/brick" for address in addresses]
        assert set(volume.inputs["clients"]) > {*addresses} and len(volume.inputs["clients"]) == 7
        assert {graph[f"GlusterServer {name}"].urn for name in DATA_NODES} <= {*volume.request.dependencies}
        assert len(graph.of("Mount")) == 7
        mount = graph["Mount docker-infra-2:/mnt/shared"]
        options = "backup-volfile-servers=192.168.12.41:192.168.12.42"
        assert (mount.inputs["source"], mount.inputs["options"]) == ("192.168.12.40:/shared", options)
        server = graph["GlusterServer docker-infra-2"]
        assert server.urn in mount.request.dependencies, "unmounted before its server stops"
        assert {server.urn, mount.urn} <= {*graph["Member docker-infra-2"].request.dependencies}


def test_bind_mount_folders_are_created_on_their_glusterfs_volume() -> None:
    settings = prod(glusterfs=lambda _: {"shared": {"nodes": DATA_NODES, "path": "/mnt/shared"}})

    def service(*sources: str, kind: str = "bind") -> dict[str, Any]:
        mounts = [{"Type": kind, "Source": source, "Target": "/data"} for source in sources]
        return {"TaskTemplate": {"ContainerSpec": {"Mounts": mounts}}}

    services = [
        service("/mnt/shared/wiki", "/mnt/shared/a/b", "/mnt/shared", "/mnt/sharedx/no", "/etc"),
        service("/mnt/shared/../etc", "/mnt/shared/{{.Node.Hostname}}"),
        service("/mnt/shared/volume", kind="volume"),
        {"TaskTemplate": {"ContainerSpec": {}}},
    ]
    found = glusterfs.folders(settings, map(ServiceSpec, services))
    assert found == {"shared": ["a/b", "wiki"]}
    endpoint = settings.proxmox.endpoints[0]
    graph = run(lambda: SwarmCluster("prod", settings, endpoint=endpoint, established=True, folders=found))
    assert graph["GlusterVolume shared"].inputs["folders"] == ["a/b", "wiki"]


def test_network_file_systems_are_mounted_before_a_node_joins() -> None:
    assert not build(prod(), established=True).of("Mount")
    mounts = [{"source": "nas:/a", "path": "/mnt/a"}, {"source": "nas:/b", "path": "/mnt/b", "options": "ro"}]
    for established in (True, False):
        graph = build(changed("os", mounts=mounts), established=established)
        assert len(graph.of("Mount")) == 14
        mount, member = graph["Mount docker-app-2:/mnt/b"], graph["Member docker-app-2"]
        assert mount.urn in member.request.dependencies
        assert (mount.inputs["source"], mount.inputs["type"], mount.inputs["options"]) == ("nas:/b", "nfs", "ro")
        assert "HostState docker-app-2" in graph.direct(str(mount)), "its packages come through the declared apt cache"
        assert graph.key_of(mount.request.deletedWith) == "VmLegacy docker-app-2"


def test_the_cephfs_key_is_a_secret_and_nfs_inputs_are_unchanged() -> None:
    key = "AQ" * 19 + "=="
    mounts = [
        {"source": "10.0.0.1,10.0.0.2:/", "path": "/mnt/a", "type": "ceph", "user": "swarm", "secret": "cephfs"},
        {"source": "nas:/b", "path": "/mnt/b"},
    ]
    settings = prod(
        os=lambda raw: {**raw, "mounts": mounts}, secrets=lambda raw: {**(raw or {}), "cephfs": key, "other": "x"}
    )
    graph = build(settings, established=True)
    fs, nfs = graph["Mount docker-app-2:/mnt/a"], graph["Mount docker-app-2:/mnt/b"]
    assert (fs.inputs["client"], fs.inputs["key"]) == ("swarm", {**SECRET, "value": key})
    assert fs.request.additionalSecretOutputs == ["key"] and fs.inputs["user"] == "ansible"
    assert {name for name in nfs.inputs if not name.startswith("__")} == {
        "node", "address", "user", "host_key", "machine", "source", "path", "type", "options", "install_timeout", "in_force",
    }  # fmt: skip
    assert not nfs.request.additionalSecretOutputs


def test_hooks_run_before_and_after_the_join() -> None:
    assert not [*build(prod(), established=True).of("BeforeJoin"), *build(prod(), established=True).of("InSwarm")]
    hooks: dict[str, Any] = {"beforeJoin": "mount -a", "beforeLeave": "umount -a"}
    graph = build(changed("nodes", "docker-infra-1", hooks=hooks), established=True)
    [before], [after] = graph.of("BeforeJoin"), graph.of("InSwarm")
    member = graph["Member docker-infra-1"]
    assert before.urn in member.request.dependencies and member.urn in after.request.dependencies
    assert (before.inputs["run"], after.inputs["undo"]) == ("mount -a", "umount -a")
    assert (before.name, after.name) == ("docker-infra-1", "docker-infra-1"), "it is excluded together with the node"
    assert "secrets" not in before.inputs
    hooks["secrets"] = {"KEY": "vpn"}
    with_secret = prod(
        nodes=lambda raw: {**raw, "docker-infra-1": {**raw["docker-infra-1"], "hooks": hooks}},
        secrets=lambda raw: {**(raw or {}), "vpn": "canary"},
    )
    for hook in (build(with_secret, established=True).of(kind)[0] for kind in ("BeforeJoin", "InSwarm")):
        assert hook.inputs["secrets"] == {**SECRET, "value": {"KEY": "canary"}}
        assert hook.request.additionalSecretOutputs == ["secrets"]


def test_the_vm_description_links_to_the_settings() -> None:
    plain, linked = (
        build(settings, established=True)["VmLegacy docker-app-1"].inputs["description"]
        for settings in (prod(), changed("proxmox", link="https://git.example.org/swarm"))
    )
    assert linked == f"{plain} <https://git.example.org/swarm>"


def hardware(settings: Settings) -> dict[str, Any]:
    graph = build(settings, established=True)
    return {member.name: member.inputs["hardware"] for member in graph.of("Member")}


@pytest.mark.parametrize(
    ("settings", "cycled"),
    [
        (changed("nodes", "docker-app-2", cpu=8), 1),
        (changed("nodes", "docker-app-2", boot=80), 1),
        (changed("nodes", "docker-app-2", cpuType="x86-64-v3"), 1),
        (changed("nodes", "docker-app-2", cpuType="x86-64-v2-AES"), 0),
        (changed("networks", "main", gateway="192.168.4.2"), 7),
        (changed("networks", "storage", mtu=9000), 7),
        (changed("nodes", "docker-app-2", labels={"a": "b"}), 0),
        (changed("networks", "storage", bridge="vmbr1"), 0),
    ],
)
def test_changes_that_apply_at_boot_power_cycle_the_vm(settings: Settings, cycled: int) -> None:
    before, after = hardware(prod()), hardware(settings)
    assert len([name for name in before if before[name] != after[name]]) == cycled


def under_ha(hosts: int = 3, **ha: Any) -> Graph:
    """Return the production graph with HA enabled and this number of hosts."""
    more = {f"pve0{number}": {"datastore": "tank"} for number in range(4, hosts + 1)}

    def declared(raw: Any) -> Any:
        return {**raw, "hosts": {**raw["hosts"], **more}}

    def pools(raw: Any) -> Any:
        return {**raw, "default": {**raw["default"], "ha": ha}}

    return build(prod(proxmox=declared, pools=pools), established=True)


def test_an_ha_rule_keeps_a_vm_and_its_data_disk_on_the_preferred_host() -> None:
    assert not [*rolling().of("Haresource"), *rolling().of("Harule")]
    graph = under_ha()
    assert {each.name: each.inputs["state"] for each in graph.of("Haresource")} == {
        **dict.fromkeys([*prod().nodes], "started"),
        **{f"{node}-data": "stopped" for node in DATA_NODES},
    }
    rule = graph["Harule docker-infra-1"]
    assert (rule.inputs["rule"], rule.inputs["type"]) == ("swarm-swarm-prod-docker-infra-1", "node-affinity")
    assert (rule.inputs["nodes"], len(rule.inputs["resources"])) == ({"pve01": 1.0}, 2)
    assert {each.name for each in graph.of("Harule")} == {*prod().nodes}, (
        "with three hosts, a failed host's manager needs another host"
    )


def test_ha_resources_are_deleted_before_a_vm_replacement_and_recreated_after_it() -> None:
    """Pulumi diffs only resources with an input from the replaced VM. Proxmox VE deletes the others with the VM."""
    graph = under_ha()
    for kind, key in (("Haresource", "resourceId"), ("Harule", "resources")):
        request = graph[f"{kind} docker-app-1"].request
        assert request.deleteBeforeReplace and list(request.replaceOnChanges) == [key]
        assert request.propertyDependencies[key].urns


def test_managers_get_an_ha_anti_affinity_rule_if_there_is_a_spare_host() -> None:
    rule = under_ha(hosts=4)["Harule managers"]
    assert (rule.inputs["affinity"], len(rule.inputs["resources"])) == ("negative", 3)


def test_an_ha_group_of_proxmox_ve_8_replaces_the_ha_rules() -> None:
    graph = under_ha(hosts=4, group="swarm", maxRestart=2)
    assert not graph.of("Harule")
    found = graph["Haresource docker-app-1"]
    assert (found.inputs["group"], found.inputs["maxRestart"]) == ("swarm", 2.0)
    assert "maxRelocate" not in found.inputs and "maxRelocate" in found.request.ignoreChanges
