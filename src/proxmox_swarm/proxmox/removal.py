"""Check that a VM can be deleted or rebuilt without losing anything that a user has added or protected in Proxmox VE."""

from __future__ import annotations

import re
import shlex
from collections.abc import Collection, Iterator, Sequence

from proxmox_swarm.common.plural import form
from proxmox_swarm.proxmox import replication
from proxmox_swarm.proxmox.adoption import own_disks
from proxmox_swarm.proxmox.api.client import Client, Guest, ProxmoxError, VmNotFree, tags_of
from proxmox_swarm.proxmox.data_disk import ActualDisk, Condition, holder_named_in
from proxmox_swarm.proxmox.ownership import Marker

#: VM options that users set manually in Proxmox VE. A rebuilt VM has only its declared options, so it loses these.
MANUAL_OPTIONS = re.compile(
    r"startup|affinity|hookscript|cpulimit|cpuunits|vga|watchdog|(?:usb|hostpci|virtiofs|audio|rng)\d+"
)


def require_removable(
    vm_id: int,
    endpoints: Sequence[str],
    *,
    insecure: bool,
    adopted: bool,
    own_startup: bool = True,
    purge: bool = True,
    rebuilt: bool = False,
    must_answer: bool = False,
    devices: Collection[str] = (),
) -> str:
    """Verify that a VM can be deleted, and return the command that restores its manual options on a rebuilt VM, or "".

    Raises VmNotFree if the VM is protected, or owns its data disk or undeclared disks. The disks of an
    ``adopted`` VM are not checked here, because its claim has checked them. A VM that is ``rebuilt`` must have
    no snapshots or replication jobs and, without ``purge``, must not be under HA. Returns "" if the VM is missing
    or, without ``must_answer``, if Proxmox VE is unreachable.

    The command includes the start order only with ``own_startup``, which means that the user manages it. It omits the
    declared ``devices``, such as ``usb/zigbee``.
    """
    try:
        client = Client(endpoints, insecure=insecure)
        guest = next((g for g in client.guests() if g.vm_id == vm_id), None)
        config = client.config(guest) if guest else {}
    except ProxmoxError as error:
        if must_answer:  # the deletion itself may get through, and take a restored data disk with it
            raise VmNotFree(
                f"VM {vm_id} was not deleted, because its disks could not be checked. Run `up` again when Proxmox VE "
                f"responds: {error}"
            ) from error
        return ""
    if guest is None:
        return ""
    if config.get("protection"):
        raise VmNotFree(
            f"{guest} has protection enabled in Proxmox VE. Nothing was changed. "
            f"To allow its deletion, run `qm set {vm_id} --protection 0` on {guest.host}, then retry"
        )
    notes = str(config.get("description", ""))
    marker = Marker.find(notes)
    if marker and not adopted and (holder_id := holder_named_in(config)):
        disk = ActualDisk.of(vm_id, holder_id, {vm_id: config})
        if disk.condition is Condition.RESTORED:
            found = disk.finding(marker.node, marker.stack)
            raise VmNotFree(
                f"{found.what}: {found.problem}. Nothing was changed. With the node and its `data` in the settings, "
                f"{found.fix}"
            )
    if disks := {} if adopted else own_disks(guest, config):
        listed = ", ".join(f"{key} ({text.partition(',')[0]})" for key, text in disks.items())
        raise VmNotFree(
            f"deleting {guest} would also delete {form(disks, 'a disk that was', 'disks that were')} added manually in "
            f"Proxmox VE: {listed}. Nothing was changed. Give the {form(disks, 'disk')} to another VM "
            "(Hardware, Detach, then Disk Action, Reassign Owner), then retry"
        )
    if rebuilt and (obstacles := list(_rebuild_obstacles(client, guest, purge=purge))):
        raise VmNotFree(f"{guest} cannot be rebuilt. Nothing was changed. {'. '.join(obstacles)}")
    manual = {
        key: value
        for key, value in config.items()
        if MANUAL_OPTIONS.fullmatch(key) and not _is_declared(key, value, devices)
    }
    if not own_startup:
        manual.pop("startup", None)
    if marker and {*tags_of(config)} - {marker.tag}:
        manual["tags"] = config["tags"]
    if marker and re.sub(f"{re.escape(str(marker))}.*", "", notes).strip():
        manual["description"] = notes.strip()
    arguments = [f"--{key} {_quoted(str(value))}" for key, value in sorted(manual.items())]
    return f"qm set {vm_id} {' '.join(arguments)}" if arguments else ""


def _rebuild_obstacles(client: Client, guest: Guest, *, purge: bool) -> Iterator[str]:
    """Yield each obstacle to a rebuild with its remedy. Raises ProxmoxError."""
    # Deleting the VM would leave its snapshots on the data disk, where nothing lists them (qemu-server, destroy_vm).
    if names := client.snapshots(guest):
        delete = " && ".join(f"qm delsnapshot {guest.vm_id} {name}" for name in names)
        yield (
            "Its snapshots would not survive the rebuild; a backup would. When you no longer need them, "
            f"run `{delete}` on {guest.host}"
        )
    # A purge would drop the job but keep the replica, which HA could start and which makes a new job fail.
    if jobs := [job for job in replication.jobs(client.read) if job.vm_id == guest.vm_id]:
        yield (
            f"It is replicated: run `{' && '.join(job.delete for job in jobs)}` on {guest.host}, and retry when "
            f"`pvesr list` no longer shows the VM. After the rebuild, run `{' && '.join(job.create for job in jobs)}`"
        )
    if not purge and (client.status(guest).get("ha") or {}).get("managed"):
        yield f"It is under HA, which the settings do not declare: run `ha-manager remove vm:{guest.vm_id}` on {guest.host}"


def _is_declared(option: str, value: object, devices: Collection[str]) -> bool:
    match = re.fullmatch(r"(?:host)?(pci|usb)\d+ (?:.*,)?mapping=([^,]+).*", f"{option} {value}")
    return match is not None and f"{match[1]}/{match[2]}" in devices


def _quoted(value: str) -> str:
    """Quote a value for Bash on a single line. A VM's notes can have several lines."""
    if "\n" not in value:
        return shlex.quote(value)
    escaped = value.replace("\\", "\\\\").replace("'", "\\'").replace("\r", "").replace("\n", "\\n")
    return f"$'{escaped}'"
