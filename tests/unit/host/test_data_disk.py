"""The program that mounts data disks, run against a fake machine."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from proxmox_swarm.host.remote import data_disk
from proxmox_swarm.host.remote.shared import commands
from tests import golden

SERIAL = "data-1"
UUID = "0b6f3c1e-5d0a-4c57-9a55-0e2f6a7d8c91"
NOT_FORMATTED = {"formatted": False, "uuid": UUID}
ANONYMOUS = "f" * 64


class Machine:
    """A fake disk, systemd and dockerd. A symlink represents a mount, and ``log`` records the commands."""

    def __init__(self, root: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self.log: list[str] = []
        self.root, self.disk = root, root / "disk"
        self.units, self.docker = root / "units", root / "docker"
        self.by_id = root / "by-id"
        self.link = root / "by-uuid" / UUID
        self.serials: dict[Path, str] = {root / "sda": ""}
        self.blkid, self.mounted, self.size, self.dockerd = (2, ""), "", 10 << 30, "active"
        self.fails = ""
        self.at_start_limit: set[str] = set()
        for folder in (self.disk, self.units, self.by_id, self.link.parent, self.docker / "volumes"):
            folder.mkdir(parents=True)
        for name, value in {"BY_ID": self.by_id, "UNITS": self.units, "DOCKER": self.docker, "run": self.run}.items():
            monkeypatch.setattr(data_disk, name, value)
        monkeypatch.setattr(commands, "run", self.run)
        monkeypatch.setattr(data_disk, "BY_UUID", self.link.parent, raising=False)
        monkeypatch.setattr(data_disk, "UDEV_TIMEOUT", 0, raising=False)

    def attach_disk(self) -> Path:
        """Attach a formatted disk, as it appears in a Debian guest on Proxmox VE 9."""
        device = self.root / "sdb"
        device.touch()
        self.serials[device] = SERIAL
        for link in (self.by_id / "scsi-0QEMU_QEMU_HARDDISK_drive-scsi1", self.link):
            link.symlink_to(device)
        self.blkid = (0, "TYPE=ext4\n")
        return device

    def run(self, *argv: str, timeout: float | None = 300) -> subprocess.CompletedProcess[str]:
        """Simulate every command except ``cp`` and ``du``."""
        if argv[0] in ("cp", "du") and argv[0] != self.fails:
            assert timeout is None and self.dockerd == "inactive", (
                "the copy runs without a timeout, and with dockerd stopped"
            )
            return subprocess.run(argv, check=False, capture_output=True, text=True)
        words = " ".join(argv[1:]) if argv[0] == "systemctl" else argv[0]
        self.log.append(words)
        if self.fails and self.fails in words:
            return subprocess.CompletedProcess(argv, 1, "", "no")
        if argv[:2] == ("systemctl", "reset-failed"):
            self.at_start_limit -= set(argv)
            return subprocess.CompletedProcess(argv, 0, "", "")
        if self.at_start_limit & set(argv) and {"start", "--now"} & set(argv):
            return subprocess.CompletedProcess(argv, 1, "", "Start request repeated too quickly.")
        if argv[0] == "systemctl":
            return subprocess.CompletedProcess(argv, 0, self._systemctl(*argv[1:]), "")
        answers = {
            "blkid": (0, UUID) if "UUID" in argv else self.blkid,
            "lsblk": (0, "".join(f"{device} {serial}\n" for device, serial in self.serials.items())),
            "findmnt": (0, self.mounted),
            "blockdev": (0, str(self.size)),
            "systemd-escape": (0, argv[-1].strip("/").replace("/", "-") + ".mount"),
        }
        code, out = answers.get(argv[0], (0, ""))
        return subprocess.CompletedProcess(argv, code, out, "")

    def _systemctl(self, verb: str, *words: str) -> str:
        if verb == "is-enabled" or words == (data_disk.RESTART_TIMER,):
            return ""
        if verb == "is-active":
            return self.dockerd
        if "docker.service" in words:
            self.dockerd = {"start": "active", "stop": "inactive"}[verb]
        elif verb != "daemon-reload" and "--root=/" not in words:
            unit = dict(line.split("=", 1) for line in (self.units / words[-1]).read_text().splitlines() if "=" in line)
            mount_point = Path(unit["Where"])
            if verb in ("enable", "start") and not mount_point.is_symlink():
                assert mount_point.is_dir() and not any(mount_point.iterdir()), "nothing is hidden by a mount"
                mount_point.rmdir()
                mount_point.symlink_to(self.disk if "Type" not in unit else unit["What"])
            elif verb in ("disable", "stop") and mount_point.is_symlink():
                mount_point.unlink()
                mount_point.mkdir()
        return ""

    def main(self, mount: str = "/mnt", former: str = "", *, may_stop: bool = False) -> dict[str, Any]:
        """Run the program with mount points under the temporary folder."""
        spec = {"serial": SERIAL, "mount": f"{self.root}{mount}", "size": 10}
        return data_disk.work(spec, (former and f"{self.root}{former}").rstrip("/"), 0, may_stop=may_stop)

    def join_swarm(self) -> None:
        """Make the machine a swarm node."""
        (self.docker / "swarm").mkdir()
        (self.docker / "swarm" / "docker-state.json").touch()

    def stop_count(self) -> int:
        """Assert that dockerd is running, and return how often it was stopped."""
        assert self.dockerd == "active"
        return self.log.count("stop docker.socket docker.service")


@pytest.fixture
def machine(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Machine:
    return Machine(tmp_path, monkeypatch)


def create_volume(folder: Path, name: str, text: str) -> None:
    (folder / name / "_data").mkdir(parents=True)
    (folder / name / "_data" / "file").write_text(text)


def volume_contents(folder: Path) -> dict[str, str]:
    return {entry.name: (entry / "_data" / "file").read_text() for entry in folder.iterdir() if entry.is_dir()}


@pytest.mark.parametrize("name", ["scsi-0QEMU_QEMU_HARDDISK_data-1", "virtio-data-1"])
def test_a_disk_is_found_by_its_serial_and_not_by_a_longer_one(machine: Machine, name: str) -> None:
    for other in ("scsi-0QEMU_QEMU_HARDDISK_data-11", "scsi-0QEMU_QEMU_HARDDISK_data-1-part1", name):
        (machine.by_id / other).touch()
    assert data_disk.find(SERIAL, 1).name == name


def test_the_error_for_a_missing_disk_lists_the_attached_disks(machine: Machine) -> None:
    machine.serials[machine.root / "sdb"] = "data-2"
    with golden.raises(SystemExit, "data-1", "data-2"):
        data_disk.find(SERIAL, 0)


def test_a_disk_without_a_by_id_link_is_found_if_its_serial_is_unique(machine: Machine) -> None:
    machine.serials[machine.root / "sdc"] = "data-11"
    assert machine.attach_disk() == data_disk.find(SERIAL, 0)
    machine.serials[machine.root / "sdc"] = SERIAL
    with pytest.raises(SystemExit, match=r"sdc.*sdb"):
        data_disk.find(SERIAL, 0)


def set_up_legacy_node(machine: Machine) -> Path:
    """Set up a swarm node whose mount unit uses the device name from Proxmox VE 8, and return the unit."""
    machine.mounted = str(machine.attach_disk())
    machine.main()
    machine.join_swarm()
    create_volume(machine.docker / "volumes", "db", "rows")
    data_disk.write_units(f"{machine.root}/mnt", machine.by_id / f"scsi-0QEMU_QEMU_HARDDISK_{SERIAL}", volumes=True)
    unit = machine.units / data_disk.unit_of(f"{machine.root}/mnt")
    machine.log.clear()
    return unit


def test_a_running_node_is_converted_without_stopping_anything(machine: Machine) -> None:
    unit = set_up_legacy_node(machine)
    assert machine.main() == NOT_FORMATTED
    assert f"What={machine.link}\n" in unit.read_text() and "daemon-reload" in machine.log
    assert not [line for line in machine.log if line.startswith(("stop", "restart", "disable", "mkfs"))]


@pytest.mark.parametrize("copy", [False, True], ids=["no link", "link to a copy"])
def test_the_unit_is_unchanged_if_the_uuid_link_does_not_point_to_the_disk(machine: Machine, copy: bool) -> None:
    unit = set_up_legacy_node(machine)
    before = unit.read_text()
    machine.link.unlink()
    if copy:
        (machine.root / "sdc").touch()
        machine.link.symlink_to(machine.root / "sdc")
    with pytest.raises(SystemExit, match="sdb"):
        machine.main()
    assert unit.read_text() == before and "daemon-reload" not in machine.log


def boot_without_disk(machine: Machine) -> None:
    for mount_point in (machine.docker / "volumes", machine.root / "mnt"):
        mount_point.unlink()
        mount_point.mkdir()
    machine.mounted, machine.dockerd = "", "inactive"
    # Each connection to docker.socket tries the mount again, until systemd refuses to start it.
    machine.at_start_limit = {data_disk.unit_of(str(machine.root / "mnt")), "docker.service"}


def test_a_rescue_does_not_start_an_engine_that_is_down_for_another_reason(machine: Machine) -> None:
    set_up_legacy_node(machine)
    assert not data_disk.rescue(), "it runs"
    boot_without_disk(machine)
    (machine.by_id / f"scsi-0QEMU_QEMU_HARDDISK_{SERIAL}").touch()
    assert not data_disk.rescue() and machine.dockerd == "inactive"


def test_a_rescue_formats_nothing(machine: Machine) -> None:
    set_up_legacy_node(machine)
    boot_without_disk(machine)
    machine.blkid = (2, "")
    machine.link.unlink()
    with pytest.raises(SystemExit):
        data_disk.rescue()
    assert "mkfs.ext4" not in machine.log and machine.dockerd == "inactive"


@pytest.mark.parametrize("repair", [Machine.main, lambda _: data_disk.rescue()], ids=["update", "rescue"])
def test_a_node_that_lost_its_mount_at_a_cold_start_is_repaired_without_a_drain(machine: Machine, repair: Any) -> None:
    unit = set_up_legacy_node(machine)
    boot_without_disk(machine)
    assert repair(machine)
    assert volume_contents(machine.docker / "volumes") == {"db": "rows"} and machine.dockerd == "active"
    assert f"What={machine.link}\n" in unit.read_text()


def test_only_a_blank_disk_is_formatted(machine: Machine) -> None:
    device = machine.by_id / "x"
    device.touch()
    assert data_disk.format_if_blank(device) is True and "mkfs.ext4" in machine.log
    for kind in ("ext4", "xfs"):
        machine.log.clear()
        machine.blkid = (0, f"DEVNAME=/dev/sdb\nTYPE={kind}\n")
        assert data_disk.format_if_blank(device) is False and machine.log == ["blkid"]
    for text in ("TYPE=LVM2_member\n", "PTTYPE=gpt\n", ""):
        machine.log.clear()
        machine.blkid = (0, text)
        with golden.raises(SystemExit):
            data_disk.format_if_blank(device)
        assert machine.log == ["blkid"]


def test_an_unreadable_disk_is_not_formatted(machine: Machine) -> None:
    with golden.raises(SystemExit):
        data_disk.format_if_blank(machine.by_id / "gone")
    assert "mkfs.ext4" not in machine.log


def test_an_occupied_mount_point_is_refused_and_dockerd_keeps_running(machine: Machine) -> None:
    machine.attach_disk()
    machine.mounted = "/dev/sdz1"
    with golden.raises(SystemExit, "mnt", "/dev/sdz1"):
        machine.main(may_stop=True)
    assert "mkfs.ext4" not in machine.log and machine.dockerd == "active"


def test_a_missing_or_undersized_disk_is_reported_as_absent(machine: Machine) -> None:
    assert machine.main().keys() == {"absent"}
    machine.attach_disk()
    machine.size = 9 << 30
    assert machine.main() == {"absent": "sdb has 9.0 GiB, but the declared size is 10 GiB"}
    assert set(machine.log) == {"lsblk", "blockdev"}


@pytest.mark.parametrize("blank", [False, True])
def test_an_existing_file_system_is_grown_to_the_disk_size(machine: Machine, blank: bool) -> None:
    machine.attach_disk()
    machine.blkid = (2, "") if blank else machine.blkid
    assert machine.main() == {**NOT_FORMATTED, "formatted": blank}
    assert ("resize2fs" in machine.log) is not blank


def test_a_rebuilt_machine_keeps_the_named_volumes(machine: Machine) -> None:
    """Anonymous volumes are dropped, because their containers no longer exist."""
    machine.attach_disk()
    create_volume(machine.disk / data_disk.FOLDER, "db", "kept")
    create_volume(machine.disk / data_disk.FOLDER, ANONYMOUS, "nobody's")
    assert machine.main() == NOT_FORMATTED
    assert volume_contents(machine.docker / "volumes") == {"db": "kept"} and machine.stop_count() == 1
    assert machine.main() == NOT_FORMATTED and machine.stop_count() == 1, "once is enough"
    guard = (machine.units / data_disk.GUARD).read_text()
    assert f"RequiresMountsFor={machine.root}/mnt {machine.docker}/volumes\n" in guard


def test_the_volumes_of_a_swarm_node_are_copied_only_with_may_stop(machine: Machine) -> None:
    machine.attach_disk()
    machine.join_swarm()
    create_volume(machine.docker / "volumes", "db", "rows")
    create_volume(machine.docker / "volumes", ANONYMOUS, "in use")
    (machine.docker / "volumes" / "metadata.db").write_text("labels")
    assert machine.main() == {"in_use": True}
    assert machine.stop_count() == 0 and not any(machine.units.iterdir())
    assert machine.main(may_stop=True) == NOT_FORMATTED
    current = machine.docker / "volumes"
    assert (
        volume_contents(current) == {"db": "rows", ANONYMOUS: "in use"}
        and (current / "metadata.db").read_text() == "labels"
    )
    (before,) = machine.docker.glob(f"volumes-{data_disk.BEFORE}-*")
    assert volume_contents(before) == volume_contents(current), "existing data remains until it is removed manually"
    assert machine.main() == NOT_FORMATTED and machine.stop_count() == 1


@pytest.mark.parametrize("broken", ["cp", "du", "daemon-reload"])
def test_a_failed_copy_leaves_the_volumes_in_place_and_can_be_retried(machine: Machine, broken: str) -> None:
    machine.attach_disk()
    create_volume(machine.docker / "volumes", "db", "rows")
    data_disk.write_units(f"{machine.root}/mnt", machine.link, volumes=False)
    machine.fails = broken
    with pytest.raises(SystemExit):
        machine.main()
    guard = (machine.units / data_disk.GUARD).read_text()
    assert volume_contents(machine.docker / "volumes") == {"db": "rows"} and machine.dockerd == "active"
    assert broken == "daemon-reload" or "volumes" not in guard, "a reboot must not mount a partial copy"

    machine.fails = ""
    create_volume(machine.docker / "volumes", "new", "written since")
    (machine.docker / "volumes" / "db" / "_data" / "file").write_text("more rows")
    machine.main()
    assert volume_contents(machine.docker / "volumes") == {"db": "more rows", "new": "written since"}


def test_volumes_that_do_not_fit_on_the_disk_are_not_moved(machine: Machine, monkeypatch: pytest.MonkeyPatch) -> None:
    machine.attach_disk()
    create_volume(machine.docker / "volumes", "db", "rows")
    monkeypatch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(free=10))
    with golden.raises(SystemExit):
        machine.main()
    assert volume_contents(machine.docker / "volumes") == {"db": "rows"} and machine.dockerd == "active"


def test_volumes_on_the_disk_are_moved_aside_if_the_machine_has_volumes(machine: Machine) -> None:
    machine.attach_disk()
    create_volume(machine.disk / data_disk.FOLDER, "db", "on the disk")
    create_volume(machine.docker / "volumes", "db", "on the machine")
    machine.main()
    assert volume_contents(machine.docker / "volumes") == {"db": "on the machine"}
    (before,) = machine.disk.glob(f"{data_disk.FOLDER}-{data_disk.BEFORE}-*")
    assert volume_contents(before) == {"db": "on the disk"}


def test_changing_the_mount_point_keeps_the_volumes(machine: Machine) -> None:
    machine.attach_disk()
    machine.main()
    create_volume(machine.docker / "volumes", "db", "rows")
    assert machine.main("/data", "/mnt") == NOT_FORMATTED
    assert volume_contents(machine.docker / "volumes") == {"db": "rows"} and machine.stop_count() == 2
    assert (machine.docker / "volumes").samefile(machine.root / "data" / data_disk.FOLDER)
    assert not (machine.units / f"{str(machine.root).strip('/').replace('/', '-')}-mnt.mount").exists()


def test_new_mount_units_are_enabled_without_an_extra_daemon_reload(machine: Machine) -> None:
    machine.attach_disk()
    machine.main()
    enabled = [line.split()[1:] for line in machine.log if line.startswith("enable")]
    assert sorted(enabled) == sorted(["--root=/", unit.name] for unit in machine.units.glob("*.mount"))
    assert len(enabled) == machine.log.count("daemon-reload") == 2


def test_dockerd_still_requires_the_volume_mounts_after_a_failure(machine: Machine) -> None:
    """Otherwise a database would initialise itself again in an empty folder."""
    machine.attach_disk()
    machine.main()
    machine.fails = "enable"
    with pytest.raises(SystemExit):
        machine.main("/data", "/mnt")
    assert (
        f"RequiresMountsFor={machine.root}/data {machine.docker}/volumes\n"
        in (machine.units / data_disk.GUARD).read_text()
    )


def test_an_unmanaged_mount_unit_is_kept(machine: Machine) -> None:
    unit = machine.units / f"{str(machine.root).strip('/').replace('/', '-')}-mnt.mount"
    unit.write_text("[Unit]\n")
    machine.attach_disk()
    machine.main("/data", "/mnt")
    assert unit.exists()
