"""The small parts of a machine: command line, seed, disk names, cgroup layout."""

import os
import stat
import subprocess
from pathlib import Path
from uuid import UUID

import pytest

from proxmox_swarm.lab import network
from proxmox_swarm.lab.machines import cgroups, nspawn, seed
from proxmox_swarm.lab.machines.spec import DiskSpec, MachineSpec
from proxmox_swarm.lab.machines.udev import Udev

HYBRID = """\
22 1 0:20 / / rw - ext4 /dev/vda rw
30 22 0:26 / /sys/fs/cgroup rw - tmpfs tmpfs rw
31 30 0:27 / /sys/fs/cgroup/memory rw - cgroup cgroup rw,memory
32 30 0:28 / /sys/fs/cgroup/unified rw - cgroup2 cgroup2 rw
33 22 0:28 / /elsewhere rw - cgroup2 cgroup2 rw
"""
UNIFIED = "30 22 0:26 / /sys/fs/cgroup rw shared:4 - cgroup2 cgroup2 rw,nsdelegate\n"


def test_cgroup_v1_and_v2_hierarchies_are_each_listed_once(tmp_path: Path) -> None:
    file = tmp_path / "mountinfo"
    file.write_text(HYBRID)
    found = cgroups.hierarchies(file)
    assert [(str(h.path), h.unified) for h in found] == [
        ("/sys/fs/cgroup/memory", False),
        ("/sys/fs/cgroup/unified", True),
    ]
    file.write_text(UNIFIED)
    assert cgroups.hierarchies(file) == [cgroups.Hierarchy(Path("/sys/fs/cgroup"), True)]


def test_cgroups_are_created_in_every_hierarchy(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    v1, v2 = tmp_path / "cpuset", tmp_path / "unified"
    v1.mkdir()
    v2.mkdir()
    monkeypatch.setattr(cgroups, "hierarchies", lambda: [cgroups.Hierarchy(v1, False), cgroups.Hierarchy(v2, True)])
    monkeypatch.setattr(cgroups, "_enable_controllers", lambda directory: None)
    groups = cgroups.Cgroups(tmp_path / "run")
    files = groups.create(4100)
    assert [file.name for file in files] == ["cgroup.procs"] * 2
    assert [file.parent.parent.parent for file in files] == [v1, v2]
    assert all(file.parent.name == "4100" for file in files)
    groups.create(4101)
    groups.remove(4100)
    assert [path.name for path in v1.glob("*/*")] == ["4101"]
    groups.remove()
    groups.remove()
    assert not [*v1.iterdir(), *v2.iterdir()]


def test_two_labs_never_share_a_cgroup(tmp_path: Path) -> None:
    assert cgroups.Cgroups(tmp_path / "a")._name != cgroups.Cgroups(tmp_path / "b")._name


@pytest.mark.parametrize(("legacy", "expected"), [(True, True), (False, False)])
def test_the_nspawn_command_has_the_namespace_names_and_devices(legacy: bool, expected: bool) -> None:
    devices = [(Path("/dev/loop3"), Path("/dev/inside"))]
    command = nspawn.command(
        Path("/root"), "vm1", "alpha", Path("/docker"), Path("/proc/1/fd/9"), devices, [Path("/c")], legacy
    )
    assert "--network-namespace-path=/proc/1/fd/9" in command
    assert "--hostname=alpha" in command
    assert "--machine=vm1" in command
    assert "--bind=/dev/loop3:/dev/inside" in command
    assert ("SYSTEMD_CGROUP_ENABLE_LEGACY_FORCE=1" in command[command.index("--boot") :]) is expected


def test_the_shell_enters_every_cgroup_before_it_becomes_nspawn(tmp_path: Path) -> None:
    files = [tmp_path / "one", tmp_path / "two"]
    start = ["sh", "-c", nspawn.ENTER_CGROUPS, "sh", "\n".join(map(str, files)), "sh", "-c", "echo $$"]
    pid = subprocess.check_output(start, text=True)
    assert [file.read_text() for file in files] == [pid, pid]


def test_a_cgroup_that_cannot_be_entered_stops_the_start(tmp_path: Path) -> None:
    start = ["sh", "-c", nspawn.ENTER_CGROUPS, "sh", str(tmp_path / "no" / "file"), "echo", "started"]
    done = subprocess.run(start, capture_output=True, text=True, check=False)
    assert done.returncode == 1
    assert done.stdout == ""


@pytest.mark.parametrize(
    ("version", "serial", "name"),
    [("9", "data-1", "drive-scsi1"), ("8.4", "data-1", "data-1"), ("8.4", None, "drive-scsi1")],
)
def test_a_disk_is_named_as_udev_names_it(tmp_path: Path, version: str, serial: str | None, name: str) -> None:
    disk, uuid = tmp_path / "loop3", "0b6f3c1e-5d0a-4c57-9a55-0e2f6a7d8c91"
    disk.write_bytes(bytes(1 << 20))
    spec = MachineSpec(1, "a", tmp_path, tmp_path, (), (DiskSpec(disk, serial, 1 << 20),), pve_version=version)
    udev = Udev(tmp_path / "udev", spec, [disk])
    (links, _), (data, _) = udev.binds
    assert [link.name for link in links.glob("*/*")] == [f"scsi-0QEMU_QEMU_HARDDISK_{name}"]
    subprocess.run(["/sbin/mkfs.ext4", "-q", "-U", uuid, disk], check=True)
    udev.scan()
    assert (links / "by-uuid" / uuid).readlink() == Path("../../loop3")
    (entry,) = data.iterdir()
    assert ("E:ID_SCSI_SERIAL=data-1\n" in entry.read_text()) is bool(serial)


def test_a_disk_that_is_reformatted_with_its_uuid_never_lacks_its_links(tmp_path: Path) -> None:
    disk, uuid = tmp_path / "loop3", "0b6f3c1e-5d0a-4c57-9a55-0e2f6a7d8c91"
    disk.write_bytes(bytes(1 << 20))
    subprocess.run(["/sbin/mkfs.ext4", "-q", "-U", uuid, disk], check=True)
    spec = MachineSpec(1, "a", tmp_path, tmp_path, (), (DiskSpec(disk, None, 1 << 20),))
    udev = Udev(tmp_path / "udev", spec, [disk])
    (links, _), (data, _) = udev.binds
    for link in links.glob("*/*"):
        os.link(link, tmp_path / link.name, follow_symlinks=False)
    disk.write_bytes(b"XFSB".ljust(32) + UUID(uuid).bytes)
    udev.scan()
    assert [link.lstat().st_nlink for link in links.glob("*/*")] == [2, 2]
    (entry,) = data.iterdir()
    assert "E:ID_FS_TYPE=xfs\n" in entry.read_text()


def test_the_seed_is_replaced_and_private(tmp_path: Path) -> None:
    seed.write(tmp_path, {"meta-data": "a", "vendor-data": "old"})
    seed.write(tmp_path, {"meta-data": "b", "user-data": "u"})
    directory = tmp_path / seed.DIRECTORY
    assert {file.name: file.read_text() for file in directory.iterdir()} == {"meta-data": "b", "user-data": "u"}
    assert stat.S_IMODE((directory / "user-data").stat().st_mode) == 0o600
    assert stat.S_IMODE(directory.stat().st_mode) == 0o700
    seed.write(tmp_path, {})
    assert not directory.exists()


def test_every_address_of_the_lab_is_on_its_own_network() -> None:
    addresses = [address for group in network.ADDRESSES.values() for address in group]
    assert len(set(addresses)) == len(addresses)
    for vlan, group in network.ADDRESSES.items():
        assert all(address.startswith(f"192.168.{vlan}.") for address in group)
    assert {network.GATEWAY, network.REGISTRY, *network.DNS_SERVERS, *network.HOSTS.values()} <= set(addresses)


def test_nic_names_fit_the_kernel_length_limit() -> None:
    assert network.Network.port(4100, 0) == "tap4100i0"
    assert len(network.Network.port(999999999, 9)) <= 15
