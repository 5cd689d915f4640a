"""Mount the disk with a given serial number, format it if it is blank, and keep Docker's volumes on it.

``args``: ``disk`` (``serial``, ``mount``, ``size`` in GiB), ``former`` (the previous mount point, or null), ``timeout``
(seconds to wait for the disk) and ``may_stop`` (whether dockerd may be stopped briefly). The result is one of:

- ``formatted`` and the file system's ``uuid``, on success.
- ``absent`` with the reason, if the disk does not appear or is too small.
- ``in_use``, if the node is in a swarm and the volumes must be moved. Nothing was changed; run again with ``may_stop``.

With ``rescue`` as the only argument, see :func:`rescue`.

The mount unit identifies the file system by UUID, because names in /dev/disk/by-id depend on the Proxmox VE version:
version 8 uses the serial, and version 9 the drive (qemu-server 9.0.7 adds ``device_id=drive-scsiN``).

The boot disk is deleted with the VM. dockerd's directory of local volumes is therefore a bind mount from the data disk,
and dockerd does not start without that mount. Existing volumes are copied first. If the copy is interrupted, dockerd
keeps using the original volumes, and the next run copies them again.
"""

from __future__ import annotations

import fcntl
import os
import re
import shutil
import signal
import time
from pathlib import Path
from typing import Any

from proxmox_swarm.host.remote.shared.commands import must, run
from proxmox_swarm.host.remote.shared.files import MARK, write
from proxmox_swarm.host.remote.shared.polling import attempts

BY_ID = Path("/dev/disk/by-id")
BY_UUID = Path("/dev/disk/by-uuid")
#: Seconds for udev to link a new file system.
UDEV_TIMEOUT = 60.0
UNITS = Path("/etc/systemd/system")
HEADER = f"# {MARK}\n"
GUARD = "docker.service.d/50-proxmox-swarm-data.conf"
DOCKER = Path("/var/lib/docker")
#: The directory on the data disk that contains the volumes.
FOLDER = "docker-volumes"
#: Part of the new name of a directory that was replaced. Such directories are never deleted automatically.
BEFORE = "before"
LOCK = Path("/run/proxmox-swarm-data-disk.lock")
ENGINE = ("docker.socket", "docker.service")
#: The timer from swarm_files that starts dockerd again if the run that stopped it is interrupted.
RESTART_TIMER = "proxmox-swarm-docker-back.timer"


class AbsentError(SystemExit):
    """No disk has the serial number, or the disk is smaller than declared."""


def serials() -> dict[Path, str]:
    """Return the serial number of each disk (not partition) that reports one."""
    rows = [line.split(maxsplit=1) for line in must("lsblk", "-dnpo", "NAME,SERIAL").splitlines()]
    return {Path(row[0]): row[1].strip() for row in rows if len(row) == 2}


def find(serial: str, timeout: float) -> Path:
    """Return the disk with this serial, as reported by lsblk or as the suffix of a name in /dev/disk/by-id."""
    for _ in attempts(timeout, 0.2):
        by_device = serials()
        found = [device for device, device_serial in by_device.items() if device_serial == serial]
        if len(found) > 1:
            raise SystemExit(
                f"{' and '.join(map(str, found))} have the same serial {serial}. Detach the copy from the VM"
            )
        found += [path for path in sorted(BY_ID.glob("*")) if path.name.endswith((f"_{serial}", f"-{serial}"))]
        if found:
            return found[0]
    present = ", ".join(sorted(filter(None, by_device.values()))) or "none"
    raise AbsentError(f"no disk with serial {serial} (serials on this node: {present})")


def by_uuid(device: Path, *, mounted: bool) -> Path:
    """Wait for the disk's link in /dev/disk/by-uuid, and return it.

    A mount unit depends on the device unit of its What=. If that device were missing at a daemon-reload, systemd could
    unmount the disk and stop dockerd with it.
    """
    link = BY_UUID / must("blkid", "-p", "-s", "UUID", "-o", "value", str(device))
    if link == BY_UUID:
        raise SystemExit(f"the file system on {device} has no UUID. Give it one with tune2fs or xfs_admin")
    if mounted and not BY_UUID.exists():  # no udev, so no device units either
        return link
    if not any(link.exists() for _ in attempts(UDEV_TIMEOUT, 0.1)):
        raise SystemExit(f"udev did not link {link} to {device} within {UDEV_TIMEOUT:.0f} s. Restart the node")
    if link.resolve() != device.resolve():
        raise SystemExit(f"{link.resolve()} has the same file system UUID as {device}. Detach the copy from the VM")
    return link


def check_size(device: Path, gib: int) -> None:
    """Raise AbsentError if the disk is smaller than ``gib``. A VM sees a resized data disk only at its next start."""
    size = int(must("blockdev", "--getsize64", str(device)))
    if size < gib << 30:
        raise AbsentError(f"{device.name} has {size / (1 << 30):.1f} GiB, but the declared size is {gib} GiB")


def grow(device: Path, mount: str) -> None:
    """Grow the mounted file system to the size of its disk. Does nothing if it already has that size."""
    if must("findmnt", "-n", "-o", "FSTYPE", "--mountpoint", mount) == "xfs":
        must("xfs_growfs", "-d", mount)
    else:
        must("resize2fs", str(device.resolve()))


def format_if_blank(device: Path) -> bool:
    """Format a blank disk as ext4, and return whether it was blank. Rejects any content other than ext4 or xfs."""
    try:
        with device.open("rb") as disk:
            disk.read(1 << 20)
    except OSError as error:  # checked first, because blkid also exits with 2 for an unreadable disk
        raise SystemExit(f"{device} cannot be read ({error.strerror}). It was not formatted") from None
    # -p probes the disk instead of using blkid's cache. Exit code 2 means that blkid found nothing.
    result = run("blkid", "-p", "-o", "export", str(device))
    if result.returncode == 2:
        # A new disk needs no discard. If discard is implemented by writing zeros, it would fully allocate a thin disk.
        options = "nodiscard,lazy_itable_init=1,lazy_journal_init=1"
        must("mkfs.ext4", "-q", "-m", "0", "-E", options, str(device))
        return True
    found = dict(line.split("=", 1) for line in result.stdout.splitlines() if "=" in line)
    if found.get("TYPE") not in ("ext4", "xfs"):
        content = found.get("TYPE") or found.get("PTTYPE") or result.stderr.strip() or "unidentified data"
        raise SystemExit(f"{device} contains {content}, but must be blank, ext4 or xfs. It was not formatted")
    return False


def unit_of(mount: str) -> str:
    """Return the name of the systemd unit for a mount point."""
    return must("systemd-escape", "--path", "--suffix=mount", mount)


def has_volumes(mount: str) -> bool:
    """Return whether Docker's volumes directory is the one on the disk at this mount point."""
    try:
        return (DOCKER / "volumes").samefile(Path(mount) / FOLDER)
    except OSError:
        return False


def is_stranded(mount: str) -> bool:
    """Return whether the volumes are already on the disk, but dockerd is down because the disk did not mount at boot."""
    unit = UNITS / unit_of(str(DOCKER / "volumes"))
    if not unit.exists() or f"What={mount}/{FOLDER}\n" not in unit.read_text():
        return False
    return run("systemctl", "is-active", ENGINE[1]).stdout.strip() != "active"


def write_units(mount: str, device: Path, *, volumes: bool) -> None:
    """Write the units that mount the disk and, with ``volumes``, the volumes directory, and make dockerd require them."""
    where = DOCKER / "volumes"
    head = f"{HEADER}[Unit]\nBefore=docker.service\n"
    tail = "[Install]\nWantedBy=local-fs.target\n"
    texts = {unit_of(mount): f"{head}[Mount]\nWhat={device}\nWhere={mount}\nOptions=defaults,noatime\n{tail}"}
    # Without the mounts, dockerd would create volumes on the boot disk, and a database would start empty.
    texts[GUARD] = f"{HEADER}[Unit]\nRequiresMountsFor={mount}{f' {where}' if volumes else ''}\n"
    if volumes:
        bind = f"[Mount]\nWhat={mount}/{FOLDER}\nWhere={where}\nType=none\nOptions=bind\n"
        texts[unit_of(str(where))] = f"{head}RequiresMountsFor={mount}\n{bind}{tail}"
    changed = [write(UNITS / name, text) for name, text in texts.items()]
    if any(changed):
        must("systemctl", "daemon-reload")


def activate(unit: str) -> None:
    """Start a mount unit now and at each boot."""
    # With --root, `enable` only creates the link. systemd has already loaded the unit, and a reload is slow.
    must("systemctl", "enable", "--root=/", unit)
    must("systemctl", "start", unit)


def unmount(mount: str) -> None:
    """Unmount a managed mount point and delete its unit. An unmanaged mount is not changed."""
    unit = UNITS / unit_of(mount)
    if unit.exists() and unit.read_text().startswith(HEADER):
        must("systemctl", "disable", "--now", unit.name)
        unit.unlink()
        must("systemctl", "daemon-reload")


def set_aside(folder: Path) -> None:
    """Rename a directory with a timestamp, if it exists, so that another directory can take its name."""
    if folder.exists():
        folder.rename(folder.with_name(f"{folder.name}-{BEFORE}-{time.strftime('%Y%m%d%H%M%S')}"))


def copy(volumes: Path, folder: Path) -> None:
    """Copy the current volumes to the data disk. When the copy is complete, it replaces any older volumes there."""
    size = int(must("du", "-sx", "--block-size=1", str(volumes), timeout=None).split()[0])
    free = shutil.disk_usage(folder.parent).free
    if size > free:
        raise SystemExit(
            f"Docker's volumes take {size / (1 << 30):.1f} GiB, and {folder.parent} has {free / (1 << 30):.1f} GiB free: "
            "declare a larger data disk"
        )
    copying = folder.with_name(f"{folder.name}-copying")
    shutil.rmtree(copying, ignore_errors=True)
    must("cp", "--archive", "--one-file-system", str(volumes), str(copying), timeout=None)
    set_aside(folder)
    copying.rename(folder)
    os.sync()


def move_volumes(mount: str, device: Path) -> None:
    """Move Docker's volumes to the data disk and bind-mount them. dockerd must be stopped."""
    volumes, folder = DOCKER / "volumes", Path(mount) / FOLDER
    on_boot_disk = any(entry.is_dir() for entry in volumes.glob("*"))
    if on_boot_disk:
        copy(volumes, folder)
    elif not any((DOCKER / "containers").glob("*")):
        # On a new VM, anonymous volumes belong to containers that were deleted with the previous VM.
        for volume in folder.glob("[0-9a-f]" * 64):
            shutil.rmtree(volume)
    folder.mkdir(mode=0o701, exist_ok=True)
    write_units(mount, device, volumes=True)
    if on_boot_disk:
        set_aside(volumes)
    volumes.mkdir(mode=0o701, parents=True, exist_ok=True)
    activate(unit_of(str(volumes)))


def mount_disk(device: Path, mount: str, former: str, *, stranded: bool = False) -> dict[str, Any]:
    """Mount the disk and the volumes, and return the program's result. An active mount is not remounted."""
    source = run("findmnt", "-n", "-o", "SOURCE", "--mountpoint", mount).stdout.strip()
    if source and Path(source).resolve() != device.resolve():
        raise SystemExit(f"{mount} is mounted from {source}, not from {device}")
    formatted = False if source else format_if_blank(device)
    link = by_uuid(device, mounted=bool(source))
    Path(mount).mkdir(parents=True, exist_ok=True)
    moving_mount = bool(former) and has_volumes(former)
    write_units(mount, link, volumes=moving_mount or stranded or has_volumes(mount))
    unit = unit_of(str(DOCKER / "volumes"))
    if moving_mount:
        must("systemctl", "stop", unit)
    if former:
        unmount(former)
    activate(unit_of(mount))
    if not formatted:
        grow(device, mount)
    if moving_mount or (stranded and (Path(mount) / FOLDER).is_dir()):
        activate(unit)
    elif not has_volumes(mount):
        move_volumes(mount, link)
    return {"formatted": formatted, "uuid": link.name}


def main(args: dict[str, Any]) -> dict[str, Any]:
    """Mount the data disk, with the volumes on it, now and at each boot before dockerd starts."""
    for name in (signal.SIGHUP, signal.SIGTERM):
        signal.signal(name, signal.SIG_IGN)  # finish even if the SSH session ends; the next run waits for the lock
    with LOCK.open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if args.get("rescue"):
            return {"rescued": rescue()}
        return work(args["disk"], (args["former"] or "").rstrip("/"), args["timeout"], may_stop=args["may_stop"])


def rescue() -> bool:
    """Mount a disk whose unit uses a Proxmox VE 8 device name that no longer exists, and start dockerd.

    Returns whether such a disk was found. Other nodes are not changed, and nothing is formatted.
    """
    for unit in UNITS.glob("*.mount"):
        text = unit.read_text(errors="replace") if unit.is_file() else ""
        old = re.search(rf"^What=({re.escape(str(BY_ID))}/\S+_HARDDISK_(\S+))\nWhere=(\S+)$", text, re.MULTILINE)
        if old and text.startswith(HEADER) and not Path(old[1]).exists() and is_stranded(old[3]):
            by_uuid(find(old[2], 0), mounted=False)  # fails on a blank disk
            work({"serial": old[2], "mount": old[3], "size": 0}, "", 0, may_stop=False)
            return True
    return False


def work(disk: dict[str, Any], former: str, timeout: float, *, may_stop: bool) -> dict[str, Any]:
    """Find and mount the disk, stopping dockerd if the volumes must move. The caller holds the lock."""
    mount = disk["mount"].rstrip("/")
    try:
        device = find(disk["serial"], timeout)
        check_size(device, int(disk["size"]))
    except AbsentError as error:
        return {"absent": str(error)}
    if has_volumes(mount):
        return mount_disk(device, mount, former)
    stranded = is_stranded(mount)  # no container runs in that case, and a drain might need this same engine
    if not may_stop and not stranded and (DOCKER / "swarm/docker-state.json").exists():
        return {"in_use": True}
    # Check for enabled rather than active: a dockerd that is starting, or was stopped, must also run afterwards.
    enabled = run("systemctl", "is-enabled", ENGINE[1]).returncode == 0
    try:
        if enabled:
            run("systemctl", "stop", RESTART_TIMER)
            must("systemctl", "stop", *ENGINE)
        # Each connection to docker.socket has retried the mounts, so the units may have hit systemd's start limit.
        run("systemctl", "reset-failed", unit_of(mount), unit_of(str(DOCKER / "volumes")), *ENGINE)
        return mount_disk(device, mount, former, stranded=stranded)
    finally:
        if enabled:
            must("systemctl", "start", *ENGINE)
