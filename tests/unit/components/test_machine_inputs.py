"""Inputs of new VMs and images, some of which must not change existing ones."""

from __future__ import annotations

from tests.unit.components.graph import build, prod, rolling

NODE, HOLDER = "VmLegacy docker-infra-1", "VmLegacy docker-infra-1-data"


def with_os(**values):
    return build(prod(os=lambda _: values), established=True)


def test_deleting_a_vm_does_not_delete_unreferenced_disks():
    assert {vm.inputs.get("deleteUnreferencedDisksOnDestroy") for vm in rolling().of("VmLegacy")} == {False}


def test_only_a_new_machine_gets_the_declared_name_servers_from_cloud_init():
    vm = with_os(dns={"servers": ["10.0.0.53", "10.0.1.53"], "search": ["a.example", "b.example"]})[NODE]
    assert vm.inputs["initialization"]["dns"] == {
        "servers": ["10.0.0.53", "10.0.1.53"],
        "domain": "a.example b.example",
    }
    assert "initialization.dns" in vm.request.ignoreChanges
    assert with_os(dns={"servers": ["10.0.0.53"]})[NODE].inputs["initialization"]["dns"] == {"servers": ["10.0.0.53"]}
    assert not with_os()[NODE].inputs["initialization"].get("dns")


def test_a_new_data_disk_is_backed_up_with_its_node_only():
    graph = rolling()
    assert [disk.get("backup") for disk in graph[HOLDER].inputs["disks"]] == [False]
    assert "disks[0].backup" in graph[HOLDER].request.ignoreChanges
    assert [disk.get("backup", True) for disk in graph[NODE].inputs["disks"]] == [True, True]


def test_the_image_download_timeout_is_one_hour():
    images = rolling().of("File")
    assert {(image.inputs.get("uploadTimeout"), *image.request.ignoreChanges) for image in images} == {
        (3600, "uploadTimeout")
    }


def test_a_new_mac_seed_rebuilds_the_vm():
    before = rolling()[NODE]
    after = build(prod(proxmox=lambda raw: {**raw, "macSeed": "x1"}), established=True)[NODE]
    assert before.inputs["networkDevices"][0]["macAddress"] != after.inputs["networkDevices"][0]["macAddress"]
    assert before.request.replacement_trigger != after.request.replacement_trigger
