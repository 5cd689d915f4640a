"""Where a mount stores its data, according to its declaration and according to the node."""

import pytest

from proxmox_swarm.host.remote import storage
from proxmox_swarm.swarm.data import locations, mounts
from proxmox_swarm.swarm.data.mounts import Mount, Place
from proxmox_swarm.swarm.engine.object_views import Container
from proxmox_swarm.swarm.engine.service_view import ServiceSpec


def volume(driver="local", **options):
    return Mount("named", "data", driver=driver, options=tuple(options.items()))


@pytest.mark.parametrize(
    ("mount", "declared", "located"),
    [
        (volume(), Place.UNKNOWN, Place.DATA_DISK),
        (volume(type="none", o="rw,bind", device="/srv/db"), Place.UNKNOWN, Place.BOOT_DISK),
        (volume(type="none", o="bind", device="/mnt/nas/db"), Place.UNKNOWN, Place.SHARED),
        (volume(type="nfs4", o="addr=nas", device=":/db"), Place.SHARED, Place.SHARED),
        (volume(type="tmpfs", device="tmpfs"), Place.TEMPORARY, Place.TEMPORARY),
        (volume(type="ext4", device="/dev/sdc"), Place.UNKNOWN, Place.UNKNOWN),
        (volume("local-persist", type="nfs"), Place.UNKNOWN, Place.UNKNOWN),
        (Mount("bind", "/var/run/docker.sock"), Place.SYSTEM, Place.SYSTEM),
        (Mount("bind", "/etc/localtime"), Place.SYSTEM, Place.SYSTEM),
        (Mount("bind", "/etc/pihole"), Place.UNKNOWN, Place.BOOT_DISK),
        (Mount("bind", "/run/../srv"), Place.UNKNOWN, Place.BOOT_DISK),
        (Mount("bind", "/run/media/usb"), Place.UNKNOWN, Place.BOOT_DISK),
        (Mount("bind", "/mnt/nas-old"), Place.UNKNOWN, Place.BOOT_DISK),
        (Mount("bind", "/mnt/nas/{{.Task.Slot}}"), Place.UNKNOWN, Place.SHARED),
        (Mount("bind", "/mnt/pool/films"), Place.UNKNOWN, Place.UNKNOWN),
    ],
    ids=str,
)
def test_a_mount_is_located_by_its_declaration_and_on_the_node(world, mount, declared, located):
    world["a"].file_systems = {"/var/lib/docker/volumes": "data", "/mnt/nas": "nfs4", "/mnt/pool": "fuse.mergerfs"}
    assert mount.place() is declared
    assert locations.locate(world.target("a"), [mount], access=world)[mount].place is located


def test_the_node_knows_the_options_of_an_external_volume(world):
    world["a"].volumes["data"] = {"Driver": "local", "Options": {"type": "cifs", "device": "//nas/data"}}
    assert locations.locate(world.target("a"), [volume()], access=world)[volume()].place is Place.SHARED


@pytest.mark.parametrize("options", [{"type": "", "device": "", "o": ""}, {"size": "1G"}])
def test_options_that_mount_nothing_leave_a_volume_in_dockers_folder(world, options):
    """The shipped backup stack has empty options unless its repository is on NFS."""
    world["a"].file_systems = {"/var/lib/docker/volumes": "data"}
    world["a"].volumes["data"] = {"Driver": "local", "Options": options}
    assert locations.locate(world.target("a"), [volume()], access=world)[volume()].place is Place.DATA_DISK


def test_a_volume_that_the_service_does_not_declare_comes_from_the_image():
    spec = {"TaskTemplate": {"ContainerSpec": {"Mounts": [{"Type": "volume", "Target": "/a/"}]}}}
    container = {"Mounts": [{"Type": "volume", "Name": name * 64, "Destination": f"/{name}"} for name in "ab"]}
    assert [mount.kind for mount in mounts.of_container(Container(container), [], ServiceSpec(spec))] == [
        "anonymous",
        "image",
    ]


@pytest.mark.parametrize("filled", "ab")
def test_an_image_volume_has_content_if_any_replica_has_content(world, filled):
    for name in "ab":
        world["a"].volumes[name * 64] = {"Driver": "local", "empty": name != filled}
        mount = {"Type": "volume", "Name": name * 64, "Destination": "/data"}
        labels = {"com.docker.swarm.service.name": "db"}
        world["a"].containers.append({"Names": [f"/db.{name}"], "Labels": labels, "Mounts": [mount]})
    found = locations.image_volumes(world.target("a"), [ServiceSpec({"Name": "db"})], access=world)
    assert {mount.target: location.empty for mount, location in found["db"].items()} == {"/data": False}
    assert locations.image_volumes(world.target("a"), [ServiceSpec({"Name": "web"})], access=world) == {"web": {}}


def test_the_node_follows_links_and_bind_mounts_to_the_data_disk(tmp_path, monkeypatch):
    for folder in ("disk/db", "volumes", "my nas"):
        (tmp_path / folder).mkdir(parents=True)
    (tmp_path / "link").symlink_to("disk")
    points = [("8:1", "/", "ext4"), ("8:16", tmp_path / "disk", "xfs"), ("8:16", tmp_path / "volumes", "xfs")]
    points.append(("0:50", tmp_path / r"my\040nas", "nfs4"))
    monkeypatch.setattr(storage, "MOUNTS", tmp_path / "mountinfo")
    monkeypatch.setattr(storage, "GUARD", tmp_path / "guard")
    storage.MOUNTS.write_text("".join(f"36 35 {dev} / {at} rw shared:1 - {kind} x rw\n" for dev, at, kind in points))
    storage.GUARD.write_text(f"[Unit]\nRequiresMountsFor={tmp_path}/disk {tmp_path}/volumes\n")
    found = storage.main({"paths": [f"{tmp_path}/{name}" for name in ("link", "volumes/new", "my nas", "guard")]})
    assert [tuple(facts.values()) for facts in found] == [
        ("xfs", True, True, False),
        ("xfs", True, False, True),
        ("nfs4", False, True, True),
        ("ext4", False, True, False),
    ]
