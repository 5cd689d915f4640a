"""The data that is lost with a node, for the state of a release and a fake swarm."""

from __future__ import annotations

from dataclasses import replace

import pulumi
import pytest

from proxmox_swarm.common.deadline import Deadline
from proxmox_swarm.common.effects import Impact
from proxmox_swarm.common.errors import OperationError
from proxmox_swarm.common.run_options import ALLOW_DATA_LOSS, RunOptions
from proxmox_swarm.components.docker_stacks.planned import Planned
from proxmox_swarm.components.machines.proxmox.rebuild_reasons import reasons
from proxmox_swarm.components.planning.checks import node_events
from proxmox_swarm.providers.base import live_swarm, provider_run
from proxmox_swarm.providers.nodes import node_data
from proxmox_swarm.providers.nodes.first_boot import FirstBootProvider
from proxmox_swarm.swarm.data.data_survey import Survey
from proxmox_swarm.swarm.data.homes import Home
from proxmox_swarm.swarm.data.node_loss import ALL_DISKS, Event, NodeData
from tests.unit.components.test_preflight import WITH_DISK, WITHOUT_DISK, declared, state
from tests.unit.swarm.fake.cluster import FakeCluster
from tests.unit.swarm.fake.world import World

MANAGER, REBUILD, STRICT = "docker-app-1", {"generation": 2}, {"volumeLoss": False}
NFS = {"type": "nfs", "o": "addr=10.0.0.9", "device": ":/data"}
BOUND = {"type": "none", "o": "bind", "device": "/srv/db"}


class DataCluster(FakeCluster):
    """Services that are not in the state, like those of a second project."""

    def __init__(self, monkeypatch):
        world = World([MANAGER, WITHOUT_DISK, WITH_DISK])
        super().__init__(world, [MANAGER], [WITHOUT_DISK, WITH_DISK])
        world[WITH_DISK].file_systems = {"/var/lib/data": "data", "/var/lib/docker/volumes": "data"}
        self.homes, self.effects, self.state, self.vm_deleted = [], [], state(), False
        monkeypatch.setattr(provider_run, "current", provider_run.ProviderRun())
        monkeypatch.setattr(node_events, "has_credentials", lambda _: True)
        monkeypatch.setattr(node_events, "is_deleted", lambda _: self.vm_deleted)
        monkeypatch.setattr(live_swarm, "survey", self.survey)
        monkeypatch.setattr(
            node_data, "login_of", lambda p: world.target(p["node"]) if world[p["node"]].online else None
        )
        for module in (node_events, node_data):
            monkeypatch.setattr(module, "announce", self.effects.append)

    def survey(self, *_, **__):
        world, hosts = self.world, self.world.targets(MANAGER, WITHOUT_DISK, WITH_DISK)
        found = Survey.read(world.engine(hosts[0]), hosts, world, Deadline.after(5, world.clock))
        return replace(found, homes=self.homes)

    def service(self, source, node=WITHOUT_DISK, *, name="db", options=None, replicas=1, empty=False):
        """Run a service with one mount. The source "" is an anonymous volume, and None is the image's volume."""
        machine, is_path = self.world[node], str(source).startswith("/")
        mount = {"Type": "bind" if is_path else "volume", "Source": source, "Target": "/data"}
        mount |= {"VolumeOptions": {"DriverConfig": {"Name": "local", "Options": options}}} if options else {}
        listed = {"Type": mount["Type"], "Source": source, "Destination": "/data"}
        if is_path or options == BOUND:
            machine.folders[source if is_path else BOUND["device"]] = not empty
        if not is_path:
            listed["Name"] = (source or "a" * 64).replace("{{.Task.Slot}}", "1")
            machine.volumes[listed["Name"]] = {"Driver": "local", "Options": options, "empty": empty}
        if replicas:
            machine.containers.append(
                {"Names": [f"/{name}.1"], "Labels": {"com.docker.swarm.service.name": name}, "Mounts": [listed]}
            )
        container = {"Image": "db", "Mounts": [] if source is None else [mount]}
        return self.world.add_service(self.swarm, name, {node: replicas}, ContainerSpec=container)["Spec"]

    def refusal(self, nodes, allow=(), **sections):
        self.effects.clear()
        run = RunOptions(allow_data_loss=allow)
        try:
            node_events.check(declared(nodes, **sections), Planned([], {}, [], {}), self.state, run)
        except pulumi.RunError as error:
            return str(error)
        return ""

    @property
    def lost(self):
        return {e.name: e.text.split()[0] for e in self.effects if e.impact is Impact.DATA and e.kind != "node"}


@pytest.fixture
def cluster(monkeypatch):
    return DataCluster(monkeypatch)


@pytest.mark.parametrize("reachable", [True, False])
@pytest.mark.parametrize(
    ("source", "options", "node", "name"),
    [
        ("/srv/db", None, WITHOUT_DISK, "/srv/db"),
        ("/srv/db", None, WITH_DISK, "/srv/db"),
        ("files", BOUND, WITH_DISK, "/srv/db"),
        ("", None, WITHOUT_DISK, "db:/data"),
    ],
)
def test_a_rebuild_needs_permission_for_its_node(cluster, source, options, node, name, reachable):
    cluster.service(source, node, options=options)
    cluster.world[node].online = reachable
    assert f"--allow-data-loss {node}" in cluster.refusal({node: REBUILD}, allow=(MANAGER,))
    assert cluster.lost == {name: "deleted"}
    assert not cluster.refusal({node: REBUILD}, allow=(node,))
    assert cluster.lost == {name: "deleted"}


@pytest.mark.parametrize("reachable", [True, False])
@pytest.mark.parametrize(
    ("source", "options"),
    [
        ("files", None),
        ("/var/lib/data/db", None),
        ("files", NFS),
        ("files", {"type": "tmpfs"}),
        ("/var/run/docker.sock", None),
    ],
)
def test_data_that_survives_is_not_listed(cluster, source, options, reachable):
    cluster.service(source, WITH_DISK, options=options)
    cluster.world[WITH_DISK].online = reachable
    assert not cluster.refusal({WITH_DISK: REBUILD}, guards=STRICT) and not cluster.effects


@pytest.mark.parametrize(("source", "name"), [("files", "files"), ("files-{{.Task.Slot}}", "files-1")])
@pytest.mark.parametrize(("node", "change"), [(WITHOUT_DISK, REBUILD), (WITH_DISK, {"data": 0})])
def test_named_volumes_are_guarded_only_with_the_setting(cluster, node, change, source, name):
    cluster.service(source, node)
    assert not cluster.refusal({node: change}) and cluster.lost == {name: "deleted"}
    assert name in cluster.refusal({node: change}, guards=STRICT)


@pytest.mark.parametrize(
    ("node", "empty", "outcome"),
    [(WITHOUT_DISK, False, "deleted"), (WITHOUT_DISK, True, None), (WITH_DISK, False, "starts")],
)
def test_an_image_volume_blocks_a_rebuild_only_if_its_data_would_be_deleted(cluster, node, empty, outcome):
    cluster.service(None, node, empty=empty)
    assert bool(cluster.refusal({node: REBUILD})) == (outcome == "deleted")
    assert cluster.lost.get("db:/data") == outcome


def test_caches_old_copies_and_data_without_a_service_are_only_listed(cluster):
    cluster.service("/srv/cache", name="cache")["Labels"] = {"proxmox-swarm.volumes": "anywhere"}
    cluster.service("files", MANAGER)
    cluster.world[WITHOUT_DISK].volumes["files"] = {"Driver": "local"}
    cluster.world[WITHOUT_DISK].folders["/srv/down"] = True
    cluster.homes += [Home("files", MANAGER), Home("/srv/down", WITHOUT_DISK)]
    for change in (REBUILD, None):
        assert not cluster.refusal({WITHOUT_DISK: change}, guards=STRICT)
        assert cluster.lost.keys() == {"/srv/cache", "files", "/srv/down"}


@pytest.mark.parametrize("homes", [[], [Home("/srv/db", WITHOUT_DISK)]])
def test_data_of_a_service_without_tasks_blocks_a_rebuild(cluster, homes):
    cluster.service("/srv/db", replicas=0)
    cluster.homes += homes
    assert "/srv/db" in cluster.refusal({WITHOUT_DISK: REBUILD})


@pytest.mark.parametrize(("source", "is_guarded"), [("files", True), ("/srv/files", False)])
def test_a_read_only_volume_is_the_services_data_but_a_read_only_path_is_not(cluster, source, is_guarded):
    cluster.service(source, replicas=0)["TaskTemplate"]["ContainerSpec"]["Mounts"][0]["ReadOnly"] = True
    assert bool(cluster.refusal({WITHOUT_DISK: REBUILD}, guards=STRICT)) == is_guarded


@pytest.mark.parametrize("homes", [[], [Home("/srv/my db", WITHOUT_DISK)]])
def test_a_home_cannot_be_removed(cluster, homes):
    cluster.service("/srv/my db")
    cluster.homes += homes
    assert "volumes move '/srv/my db' --to" in cluster.refusal({WITHOUT_DISK: None}, allow=(WITHOUT_DISK,))


def test_a_home_can_be_removed_together_with_its_service(cluster):
    cluster.service("files", name=next(iter(cluster.state.services)))
    cluster.homes.append(Home("files", WITHOUT_DISK))
    assert not cluster.refusal({WITHOUT_DISK: None}) and cluster.lost == {"files": "deleted"}


def test_a_deleted_vm_needs_no_permission_but_its_data_disk_does(cluster):
    cluster.service("/srv/db", WITH_DISK)
    cluster.service("/var/lib/data/web", WITH_DISK, name="web")
    cluster.world[WITH_DISK].online, cluster.vm_deleted = False, True
    assert not cluster.refusal({WITH_DISK: REBUILD}) and cluster.lost == {"/srv/db": "starts"}
    assert "/var/lib/data/web" in cluster.refusal({WITH_DISK: {"data": 0}})


def test_a_deleted_holder_vm_needs_no_permission(cluster):
    cluster.service("files", WITH_DISK)
    cluster.world[WITH_DISK].online = False
    cluster.state.remove(lambda resource: resource.name == f"{WITH_DISK}-data")
    assert not cluster.refusal({WITH_DISK: REBUILD}, guards=STRICT) and cluster.lost == {"files": "starts"}


def test_data_that_was_restored_on_another_node_is_not_reported_as_lost(cluster):
    """The advice to restore it would replace the live data with its last backup."""
    cluster.service("files", MANAGER)
    cluster.homes += [Home("files", WITH_DISK).arrived(MANAGER), Home("unused", WITH_DISK)]
    cluster.world[WITH_DISK].online = False
    data = NodeData(WITH_DISK, cluster.survey()).read(None)
    assert [effect.name for effect in data.effects(Event(missing=ALL_DISKS))] == ["unused"]


@pytest.mark.parametrize(
    ("repository", "empty", "reachable", "is_data"),
    [
        ("sftp:nas:/swarm", True, True, False),
        ("s3:https://nas/swarm", True, False, False),
        ("s3:https://nas/swarm", False, True, True),
        ("/repository", False, False, True),
        ("local:/repository", False, False, True),
    ],
)
def test_the_backup_stacks_volume_blocks_a_rebuild_only_if_it_has_a_repository(
    cluster, repository, empty, reachable, is_data
):
    spec = cluster.service("backup_repository_none", empty=empty)
    spec["TaskTemplate"]["ContainerSpec"]["Env"] = [f"RESTIC_REPOSITORY={repository}"]
    cluster.world[WITHOUT_DISK].online = reachable
    assert bool(cluster.refusal({WITHOUT_DISK: REBUILD}, guards=STRICT)) == bool(cluster.lost) == is_data


@pytest.mark.parametrize("replicas", [0, 1])
def test_empty_volumes_of_an_added_host_are_not_reported_as_lost(cluster, replicas):
    cluster.service("files", empty=True, replicas=replicas)
    data = NodeData(WITHOUT_DISK, cluster.survey()).read(cluster.world.target(WITHOUT_DISK))
    assert "files" in data.items and not data.effects(Event(missing=ALL_DISKS))


def test_a_declared_network_mount_is_shared_while_its_server_is_offline(cluster):
    cluster.service("/mnt/nas/db")
    cluster.world[WITHOUT_DISK].file_systems["/mnt/nas"] = "autofs"
    assert NodeData(WITHOUT_DISK, cluster.survey()).read(cluster.world.target(WITHOUT_DISK)).items
    assert (
        not NodeData(WITHOUT_DISK, cluster.survey(), shared=["/mnt/nas"]).read(cluster.world.target(WITHOUT_DISK)).items
    )


def test_without_credentials_the_state_names_the_data(cluster, monkeypatch):
    monkeypatch.setattr(node_events, "has_credentials", lambda _: False)
    monkeypatch.setattr(live_swarm, "survey", lambda *_, **__: None)
    assert not cluster.refusal({"docker-infra-1": REBUILD}, guards=STRICT)
    assert "storage_" in cluster.refusal({"docker-infra-1": {"data": 0}}, guards=STRICT) and cluster.lost


def test_volumes_that_the_next_up_moves_to_the_data_disk_are_always_guarded(cluster):
    del cluster.state.hosts[WITH_DISK].outputs["disk"]["volumes"]
    cluster.world[WITH_DISK].file_systems.clear()
    cluster.service("files", WITH_DISK)
    assert "files" in cluster.refusal({WITH_DISK: REBUILD})


@pytest.mark.parametrize(
    ("change", "drains"), [({"availability": "drain"}, True), ({"hardware": {}}, True), ({"labels": {}}, False)]
)
def test_a_drain_names_the_data_of_tasks_and_replicas(cluster, change, drains):
    cluster.service(None)
    cluster.service("uploads", name="web", replicas=2)
    cluster.service("files", name="single")
    member = cluster.state.members[WITHOUT_DISK].outputs
    node_data.announce_member_change(member, {**member, **change})
    assert cluster.lost == ({"db:/data": "starts", "uploads": "may"} if drains else {})


def test_the_provider_guards_a_rebuild_that_the_program_did_not_predict(cluster, monkeypatch):
    cluster.service("/srv/db")
    host = cluster.state.hosts[WITHOUT_DISK].outputs
    with pytest.raises(OperationError, match=f"--allow-data-loss {WITHOUT_DISK}"):
        node_data.check_rebuild(host)
    monkeypatch.setenv(ALLOW_DATA_LOSS, WITHOUT_DISK)
    node_data.check_rebuild(host)
    cluster.effects.clear()
    news = {"node": WITHOUT_DISK, "data_guard": node_data.guard_input(declared(), examined=True)}
    assert FirstBootProvider().check({"node": WITHOUT_DISK}, news).inputs == {"node": WITHOUT_DISK}
    node_data.check_rebuild(host)
    assert not cluster.effects


def test_permission_for_one_node_does_not_let_the_provider_rebuild_another(cluster, monkeypatch):
    cluster.service("/srv/db")
    monkeypatch.setenv(ALLOW_DATA_LOSS, f"{WITH_DISK} {WITHOUT_DISK}0")
    with pytest.raises(OperationError, match="/srv/db"):
        node_data.check_rebuild(cluster.state.hosts[WITHOUT_DISK].outputs)


def test_the_provider_guards_volumes_unless_the_settings_allow_their_loss(cluster):
    """With --target, the provider does not get the settings."""
    cluster.service("files")
    host, guards = cluster.state.hosts[WITHOUT_DISK].outputs, provider_run.current.declared.data_guards
    with pytest.raises(OperationError, match="files"):
        node_data.check_rebuild(host)
    guards[WITHOUT_DISK] = node_data.guard_input(declared(guards=STRICT), examined=False)
    with pytest.raises(OperationError, match="files"):
        node_data.check_rebuild(host)
    guards[WITHOUT_DISK] = node_data.guard_input(declared(), examined=False) or {}
    node_data.check_rebuild(host)


@pytest.mark.parametrize(
    ("change", "rename", "expected"),
    [
        ({"memory": 2, "boot": 99, "data": 5}, ("", ""), []),
        (REBUILD, ("", ""), ["generation"]),
        ({"host": "pve03"}, ("", ""), ["host"]),
        ({"id": 4999}, ("", ""), ["id"]),
        ({"ip": 99}, ("", ""), ["address"]),
        ({}, ("tank", "fast"), ["datastore"]),
        ({}, ('"vlan": 12', '"vlan": 13'), ["VLAN or macSeed"]),
        ({}, ("12.0/24", "12.0/23"), ["address"]),
    ],
)
def test_rebuilds_are_predicted(change, rename, expected):
    settings, recorded = declared({WITHOUT_DISK: change}, rename), state()
    next(node for node in recorded.outputs.values["nodes"] if node["name"] == WITHOUT_DISK)["datastore"] = "tank"
    assert reasons(settings, settings.vms[WITHOUT_DISK], recorded) == expected


def test_manual_changes_of_a_vm_predict_no_rebuild():
    settings, recorded = declared(), state()
    vm = recorded.vms[WITHOUT_DISK].outputs
    vm["nodeName"], vm["disks"][0]["datastoreId"] = "pve02", "local-lvm"
    vm["networkDevices"][0] |= {"macAddress": "BC:24:11:00:00:01", "vlanId": 9}
    vm["initialization"]["ipConfigs"][0]["ipv4"]["address"] = "dhcp"
    assert not any(reasons(settings, node, recorded) for node in settings.vms.values())
