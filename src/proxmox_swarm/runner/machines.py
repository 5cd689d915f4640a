"""Everything that the runner and the general commands need from Proxmox VE.

These functions work on the nodes that are VMs (``Settings.vms``) or on the VMs in a state. They connect only if there
is a VM to ask about, so callers need no special case for other nodes. Unless stated otherwise they raise ProxmoxError.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from proxmox_swarm.common import hints
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.proxmox import endpoint
from proxmox_swarm.proxmox.adoption import own_disks
from proxmox_swarm.proxmox.api.advice import advice as advice
from proxmox_swarm.proxmox.api.client import Guest, open_client
from proxmox_swarm.proxmox.api.client import ProxmoxError as ProxmoxError
from proxmox_swarm.proxmox.api.connection import user
from proxmox_swarm.proxmox.hosts import absent, whereabouts
from proxmox_swarm.proxmox.ownership import Marker
from proxmox_swarm.proxmox.power import power_of
from proxmox_swarm.runner.state import VM, Json, claims, host_of, name_of, resources_of, unfinished_vms, vm_id_of
from proxmox_swarm.settings.model import Settings

#: Variables for a preview without credentials: the provider requires a token, and never uses it.
PLACEHOLDER_CREDENTIALS = {"PROXMOX_VE_API_TOKEN": endpoint.PLACEHOLDER_TOKEN}


def declared_hosts(settings: Settings) -> dict[str, str]:
    """The declared Proxmox VE host of each VM, by node."""
    return {name: node.host for name, node in settings.vms.items()}


def offline_hosts(settings: Settings, hosts: Collection[str]) -> dict[str, str]:
    """Those of these hosts that cannot be used now, each with the reason."""
    return absent(open_client(settings.proxmox), hosts) if hosts else {}


def locate(settings: Settings, hosts: Collection[str]) -> tuple[dict[str, str], dict[str, str]]:
    """The current host of each node's VM, and the offline ones among those hosts and ``hosts``, with the reason."""
    if not hosts:
        return {}, {}
    client = open_client(settings.proxmox)
    located = whereabouts(settings, client)
    return located, absent(client, {*hosts, *located.values()})


def members_and_locations(settings: Settings) -> tuple[Collection[str], dict[str, str]]:
    """The hosts of the Proxmox VE cluster, and the current host of each node's VM."""
    client = open_client(settings.proxmox)
    return client.hosts(), whereabouts(settings, client)


def replacement_endpoint(settings: Settings, recorded: Sequence[str]) -> str | None:
    """The first declared endpoint that answers, if a ``recorded`` one does not or is no longer declared."""
    if all(one in settings.proxmox.endpoints and endpoint.answers(one) for one in recorded):
        return None
    return next((one for one in settings.proxmox.endpoints if one not in recorded and endpoint.answers(one)), None)


def missing_prerequisites(settings: Settings) -> list[str]:
    """What Proxmox VE lacks for creating the VMs, each with its fix."""
    if not settings.vms:
        return []
    from proxmox_swarm.proxmox.doctor import examine  # only a first run needs it

    client = open_client(settings.proxmox)
    findings = examine(settings, client.version, client.read, user())
    return [f"{finding.what}: {finding.problem} → {finding.fix}" for finding in findings if finding.problem]


def power_states(settings: Settings, vm_ids: Mapping[str, int]) -> dict[str, str]:
    """``running``, ``stopped``, ``absent`` or the reason why it is unknown, by node. Raises nothing."""
    return power_of(vm_ids, settings.proxmox.endpoints, insecure=settings.proxmox.insecure) if vm_ids else {}


def start(settings: Settings, names: Sequence[str], say: Callable[[str], None]) -> None:
    """Start the VMs of these nodes unless they run. Raises CommandError, ProxmoxError."""
    client = open_client(settings.proxmox)
    guests = {guest.vm_id: guest for guest in client.guests()}
    failed: list[str] = []
    for name in names:
        try:
            guest = _require_own_vm(settings, name, guests.get(settings.vms[name].vm_id))
            now = client.status(guest)  # the list is seconds old
            if now["status"] == "running" and now.get("qmpstatus") != "prelaunch":  # as a backup starts one that is off
                say(f"{name}: runs already ({guest})")
                continue
            client.power(guest, "start", timeout=settings.deadlines.boot)
            say(f"{name}: started ({guest})")
        except (CommandError, ProxmoxError) as error:  # one that cannot be started keeps no other from it
            failed.append(str(error))
    if failed:
        raise CommandError("not all machines were started", "\n".join(failed))


def _require_own_vm(settings: Settings, name: str, guest: Guest | None) -> Guest:
    """Return the guest if it is this node's VM. Raises CommandError."""
    vm_id = settings.vms[name].vm_id
    if guest is None:
        raise CommandError(f"{name}: Proxmox VE has no machine {vm_id}; `{hints.up(settings.stack)}` makes it")
    # A machine that was just made has no name in the list yet.
    if guest.name not in (name, "") or settings.marker not in guest.tags:
        raise CommandError(f"{name}: {guest} is not this stack's, it has not the tag {settings.marker}")
    return guest


def locked_disk_holders(settings: Settings, state: Json) -> list[str]:
    """The VMs that own data disks and are locked. A backup starts them paused, so they would appear to run.

    Raises ProxmoxError.
    """
    made = {name_of(resource) for resource in resources_of(state) if resource["type"] == VM}
    disks = [node.data for node in settings.vms.values() if node.data]
    owners = {disk.holder_id: disk.holder_name for disk in disks if disk.holder_name in made}
    if not owners:
        return []
    client = open_client(settings.proxmox)
    return [owners[guest.vm_id] for guest in client.guests() if guest.lock and guest.vm_id in owners]


def wait_for_tasks(state: dict[str, Any], settings: Settings, offline: Collection[str] = ()) -> None:
    """Wait for Proxmox VE's tasks on this stack's VMs, except on ``offline`` hosts.

    A machine that is being deleted is still listed: a refresh would take it for one that is there. Raises ProxmoxError.
    """
    pending: list[dict[str, Any]] = state.get("pending_operations") or []
    machines: set[tuple[str, int]] = set()
    for resource in [*resources_of(state), *(operation["resource"] for operation in pending)]:
        values = {**(resource.get("inputs") or {}), **(resource.get("outputs") or {})}
        if resource["type"] == VM and values.get("vmId") and (host := host_of(resource)):
            machines.add((host, int(values["vmId"])))
    hosts = {host for host, _ in machines} - set(offline)
    if hosts:
        client = open_client(settings.proxmox)
        client.wait_for_tasks(hosts, {vm_id for _, vm_id in machines}, timeout=settings.deadlines.boot)


def remove_unfinished(state: dict[str, Any], settings: Settings) -> list[str]:
    """Remove VMs whose creation was interrupted: they may have outdated settings or a partly imported disk.

    Only a VM that carries a claim held by this stack's own state is touched, and none that the state holds as made: a change
    that was interrupted is no reason to lose a machine. Proxmox VE goes on with a task when its client is gone, so the VM's
    lock is waited for first. Returns the names of what was removed.
    """
    unrecorded = unfinished_vms(state)
    if not unrecorded:
        return []
    client = open_client(settings.proxmox)
    removed = []
    of_id = {vm_id: name for name, vm_id in unrecorded.items()}
    for guest in client.guests():
        # Proxmox VE's list has the name of a new machine only after seconds.
        name = guest.name or of_id.get(guest.vm_id)
        if name not in unrecorded:
            continue
        marker = Marker.find(str(client.config(guest).get("description", "")))
        if marker is None or marker.claim not in claims(state):
            continue
        client.wait_unlocked(guest, timeout=settings.deadlines.boot)
        client.destroy(guest, timeout=settings.deadlines.boot)
        removed.append(name)
    return removed


def delete_files(settings: Settings, files: Sequence[tuple[str, str]]) -> list[ProxmoxError]:
    """Delete files, given by host and volume id. Returns the errors of those that could not be deleted."""
    if not files:
        return []
    client = open_client(settings.proxmox)
    errors = []
    for host, file in files:
        try:
            client.delete_file(host, file, timeout=settings.deadlines.boot)
        except ProxmoxError as error:
            errors.append(error)
    return errors


@dataclass(frozen=True)
class Vm:
    """A VM of the state. ``guest`` has its id in Proxmox VE now; it is ``foreign`` if the id was reused."""

    resource: Json
    guest: Guest | None
    config: Mapping[str, Any] = field(default_factory=dict)
    foreign: bool = False

    @property
    def existing(self) -> Guest | None:
        """The guest, if it is this VM."""
        return None if self.foreign else self.guest

    @property
    def extra_disks(self) -> Mapping[str, str]:
        """The disks that were added to the VM by hand and are deleted with it, by configuration key."""
        return own_disks(self.guest, self.config) if self.guest else {}


def look_up(settings: Settings, state: Json, resources: Sequence[Json]) -> list[Vm]:
    """Look up these VMs of a state. Raises ProxmoxError."""
    if not resources:
        return []
    client = open_client(settings.proxmox)
    guests = {guest.vm_id: guest for guest in client.guests()}
    found = []
    for resource in resources:
        guest = guests.get(vm_id_of(resource))
        if guest is None:
            found.append(Vm(resource, None))
            continue
        config = client.config(guest)
        marker = Marker.find(str(config.get("description", "")))
        # Notes can be edited, so a VM without any marker is recognised by its name.
        ours = marker.claim in claims(state) if marker else config.get("name") == name_of(resource)
        found.append(Vm(resource, guest, config, foreign=not ours))
    if any(vm.guest is None for vm in found):
        client.require_sight_of_all()  # a VM that the token cannot see must not be forgotten
    return found


def require_deletable(settings: Settings, vms: Sequence[Vm], say: Callable[[str], None]) -> None:
    """Wait for locked VMs. Raises CommandError for a VM that is protected in Proxmox VE."""
    for vm in vms:
        if (guest := vm.existing) and vm.config.get("protection"):
            raise CommandError(
                f"{guest} is protected in Proxmox VE. Nothing was destroyed. To delete it, run "
                f"`qm set {guest.vm_id} --protection 0` on {guest.host}, then this again"
            )
        if guest and vm.config.get("lock"):
            open_client(settings.proxmox).wait_unlocked(guest, timeout=settings.deadlines.boot, say=say)
