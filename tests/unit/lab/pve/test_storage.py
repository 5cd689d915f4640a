"""Downloads, files and images on the hosts' storages."""

from __future__ import annotations

from tests.unit.lab.pve.support import GIB, IMAGE_SHA, IMAGE_URL, Api, Cluster, vm_parameters

DOWNLOAD = "nodes/pve01/storage/local/download-url"
SHA512 = {"checksum__algorithm": "sha512"}


def test_the_image_is_linked_not_copied(cluster: Cluster) -> None:
    async def scenario(api: Api) -> None:
        meta = await api.get("nodes/pve01/query-url-metadata", url=IMAGE_URL, **{"verify-certificates": 1})
        assert (meta["filename"], meta["size"]) == ("image.raw", 3 * GIB)
        await api.download()
        await api.download()  # the same content again is fine
        (listed,) = await api.get("nodes/pve01/storage/local/content", content="import")
        assert (listed["volid"], listed["format"], listed["size"]) == ("local:import/debian-13.raw", "raw", 3 * GIB)
        one = await api.get("nodes/pve01/storage/local/content/local:import%2Fdebian-13.raw")
        assert (one["format"], one["size"]) == ("raw", 3 * GIB)
        assert api.pve.storages.file("pve02", "local:import/debian-13.raw") is None
        assert await api.task("DELETE", "nodes/pve01/storage/local/content/local:import%2Fdebian-13.raw") == "OK"
        assert await api.get("nodes/pve01/storage/local/content") == []
        assert cluster.image.exists()

    cluster.run(scenario)


def test_invalid_downloads_are_refused(cluster: Cluster) -> None:
    async def scenario(api: Api) -> None:
        parameters = {"content": "import", "filename": "x.raw", "url": IMAGE_URL}
        wrong = await api.task("POST", DOWNLOAD, **parameters, checksum="00", **SHA512)
        assert wrong == f"checksum mismatch: got '{IMAGE_SHA}' != expect '00'"
        assert await api.task("POST", DOWNLOAD, **parameters) == "OK"
        assert (await api.task("POST", DOWNLOAD, **parameters)).startswith("refusing to override existing file")
        other = {**parameters, "filename": "y.raw", "url": "https://cloud.debian.org/x.raw"}
        assert (await api.task("POST", DOWNLOAD, **other)).startswith("download failed:")
        unreachable = await api.call("GET", "nodes/pve01/query-url-metadata", url=other["url"])
        assert unreachable.status == 500 and "Can't connect" in unreachable.reason
        tank = await api.call("POST", "nodes/pve01/storage/tank/download-url", **parameters)
        assert tank.reason == "can't upload to storage type 'zfspool', not a file based storage!"
        api.pve.state.contents["local"] = ["iso"]
        local = await api.call("POST", DOWNLOAD, **parameters)
        assert local.reason == "storage 'local' is not configured for content-type 'import'"

    cluster.run(scenario)


def test_file_names_are_normalized_as_in_proxmox(cluster: Cluster) -> None:
    """The stored name differs from the requested one, and only the extension determines the format."""

    async def scenario(api: Api) -> None:
        parameters = {"content": "import", "url": IMAGE_URL, "checksum": IMAGE_SHA, **SHA512}
        assert await api.task("POST", DOWNLOAD, filename="../debian 13+x%20.raw", **parameters) == "OK"
        (listed,) = await api.get("nodes/pve01/storage/local/content", content="import")
        assert listed["volid"] == "local:import/debian_13_x_20.raw"
        ubuntu = await api.call("POST", DOWNLOAD, filename="noble-server-cloudimg-amd64.img", **parameters)
        assert (ubuntu.status, ubuntu.body["errors"]) == (400, {"filename": "invalid filename or wrong extension"})

    cluster.run(scenario)


def test_a_download_does_not_replace_a_different_file_with_the_same_name(cluster: Cluster) -> None:
    async def scenario(api: Api) -> None:
        (api.pve.storages.path("pve01", "local") / "import" / "x.raw").write_text("another")
        parameters = {"content": "import", "filename": "x.raw", "url": IMAGE_URL, "checksum": IMAGE_SHA, **SHA512}
        assert (await api.task("POST", DOWNLOAD, **parameters)).endswith(f"!= expect '{IMAGE_SHA}', aborting")

    cluster.run(scenario)


def test_disks_on_file_storage_have_file_names_and_are_locked_while_in_use(cluster: Cluster) -> None:
    """Volume names have a folder and an extension. A VM cannot resize a disk that another VM has open."""

    async def scenario(api: Api) -> None:
        api.pve.state.contents["local"] = ["images", "import", "snippets"]
        await api.download()
        await api.task("POST", "nodes/pve01/qemu", vmid=4700, scsi0="local:50")
        on_files = vm_parameters(4100, "local", scsi1="local:4700/vm-4700-disk-0.raw,format=raw,serial=data-1")
        assert await api.task("POST", "nodes/pve01/qemu", **on_files) == "OK"
        config = await api.get("nodes/pve01/qemu/4100/config")
        assert config["scsi0"].startswith("local:4100/vm-4100-disk-0.raw,")
        assert config["scsi1"] == "local:4700/vm-4700-disk-0.raw,serial=data-1,size=50G"
        assert config["ide2"] == "local:4100/vm-4100-cloudinit.qcow2,media=cdrom"
        listed = await api.get("nodes/pve01/storage/local/content", vmid=4100, content="images")
        formats = {v["volid"]: v["format"] for v in listed}
        assert formats == {
            "local:4100/vm-4100-cloudinit.qcow2": "qcow2", "local:4100/vm-4100-disk-0.raw": "raw"
        }  # fmt: skip

        await api.task("POST", "nodes/pve01/qemu/4100/status/start")
        assert api.machines.specs[4100].seed["network-config"].startswith("version: 1")
        grow = ("PUT", "nodes/pve01/qemu/4700/resize")
        upid = (await api.call(*grow, disk="scsi0", size="60G")).data
        failed = api.pve.tasks.get(upid)
        assert str(failed.exit_status).endswith("failed: exit code 1")
        assert 'Failed to get "write" lock' in failed.lines[0]
        await api.task("POST", "nodes/pve01/qemu/4100/status/stop")
        assert await api.task(*grow, disk="scsi0", size="60G") == "OK"
        assert await api.task("DELETE", "nodes/pve01/qemu/4100") == "OK"
        assert [v.volid for v in api.pve.state.volumes] == ["local:4700/vm-4700-disk-0.raw"]

    cluster.run(scenario)


def test_a_storage_is_available_only_on_its_hosts(cluster: Cluster) -> None:
    async def scenario(api: Api) -> None:
        names = {
            n: {s["storage"] for s in await api.get(f"nodes/{n}/storage") if s["enabled"]} for n in ("pve01", "pve02")
        }
        assert names == {"pve01": {"local", "local-lvm", "tank"}, "pve02": {"local", "local-lvm"}}
        (elsewhere,) = [s for s in await api.get("nodes/pve02/storage") if s["storage"] == "tank"]
        assert (elsewhere["enabled"], elsewhere["active"], elsewhere["total"]) == (0, 0, 0)
        snippets = await api.get("nodes/pve02/storage", content="snippets")
        assert [s["storage"] for s in snippets] == ["local"]
        assert (await api.get("storage/local"))["path"] == "/var/lib/vz"
        response = await api.task("POST", "nodes/pve02/qemu", vmid=100, scsi0="tank:5")
        assert response == "unable to create VM 100 - storage 'tank' is not available on node 'pve02'"
        refused = await api.call("POST", "nodes/pve02/qemu", vmid=100, scsi0="local:5")
        assert refused.body["errors"] == {"storage": "storage 'local' does not support vm images"}
        response = await api.call("POST", "nodes/pve02/qemu", vmid=100, scsi0="ceph:5")
        assert response.reason == "storage 'ceph' does not exist"
        before = await api.get("nodes/pve01/storage/tank/status")
        await api.task("POST", "nodes/pve01/qemu", vmid=100, scsi0="tank:5")
        after = await api.get("nodes/pve01/storage/tank/status")
        assert after["used"] - before["used"] == 5 * GIB

    cluster.run(scenario)


def test_a_disk_is_removed_unless_a_machine_has_it_open(cluster: Cluster) -> None:
    """A reference from a VM does not prevent the deletion: only the web interface checks for one."""

    async def scenario(api: Api) -> None:
        await api.download()
        await api.create(scsi1="tank:5")
        path = "nodes/pve01/storage/tank/content/tank:vm-4100-disk-0"
        await api.task("POST", "nodes/pve01/qemu/4100/status/start")
        assert (await api.task("DELETE", path)).endswith("dataset is busy")
        await api.task("POST", "nodes/pve01/qemu/4100/status/stop")
        assert await api.task("DELETE", path) == "OK"

    cluster.run(scenario)


def test_a_disk_is_moved_while_its_machine_runs_and_the_original_is_kept(cluster: Cluster) -> None:
    async def scenario(api: Api) -> None:
        vm_path = "nodes/pve01/qemu/4100"
        await api.download()
        await api.create()
        await api.task("POST", f"{vm_path}/status/start")
        assert await api.task("POST", f"{vm_path}/move_disk", disk="scsi0", storage="tank") == "OK"
        config = await api.get(f"{vm_path}/config")
        assert config["scsi0"].startswith("tank:vm-4100-disk-0,") and config["unused0"] == "local-lvm:vm-4100-disk-0"
        assert await api.task("POST", f"{vm_path}/move_disk", disk="scsi0", storage="local-lvm", delete=1) == "OK"
        assert [v["volid"] for v in await api.get("nodes/pve01/storage/tank/content")] == []
        again = await api.call("POST", f"{vm_path}/move_disk", disk="scsi0", storage="local-lvm")
        assert again.reason == "you can't move to the same storage with same format"
        assert (
            await api.call("POST", f"{vm_path}/move_disk", disk="ide2", storage="tank")
        ).reason == "you can't move a cdrom"

    cluster.run(scenario)


def test_nfs_storage_content_is_visible_on_all_hosts(cluster: Cluster) -> None:
    async def scenario(api: Api) -> None:
        parameters = {"storage": "nas", "type": "nfs", "server": "192.168.2.3", "export": "/srv/nas"}
        assert (await api.call("POST", "storage", content="images,snippets", **parameters)).status == 200
        assert (await api.call("POST", "storage", **parameters)).reason == (
            "create storage failed: storage ID 'nas' already defined"
        )
        await api.download()
        await api.create(datastore="nas")
        listed = [await api.get(f"nodes/{host}/storage/nas/content") for host in ("pve01", "pve03")]
        assert listed[0] == listed[1] and len(listed[0]) == 2
        (entry,) = [s for s in await api.get("nodes/pve02/storage") if s["storage"] == "nas"]
        assert (entry["shared"], entry["active"]) == (1, 1)

    cluster.run(scenario)
    cluster.run(lambda api: api.get("storage/nas"))  # it is still there after a restart
