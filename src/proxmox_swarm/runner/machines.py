"""Everything that the runner and the general commands need from Proxmox VE.

These functions work on the nodes that are VMs (``Settings.vms``) or on the VMs in a state. They connect only if there
is a VM to query, so callers need no special case for existing hosts. Unless stated otherwise they raise ProxmoxError.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from proxmox_swarm.common import hints
from proxmox_swarm.common.errors import CommandError
from proxmox_swarm.common.plural import counted
from proxmox_swarm.proxmox import endpoint
from proxmox_swarm.proxmox.adoption import own_disks
from proxmox_swarm.proxmox.api.advice import advice as advice
from proxmox_swarm.proxmox.api.client import Guest, open_client
from proxmox_swarm.proxmox.api.client import ProxmoxError as ProxmoxError
from proxmox_swarm.proxmox.api.connection import user
from proxmox_swarm.proxmox.hosts import locate_vms, unavailable_hosts
from proxmox_swarm.proxmox.ownership import Marker
from proxmox_swarm.proxmox.power import power_of
from proxmox_swarm.settings.model import Settings
from proxmox_swarm.state import State
from proxmox_swarm.state.machines import RecordedVm

#: Variables for a preview without credentials: the provider requires a token, and never uses it.
PLACEHOLDER_CREDENTIALS = {"PROXMOX_VE_API_TOKEN": endpoint.PLACEHOLDER_TOKEN}


def declared_hosts(settings: Settings) -> dict[str, str]:
    """Return the declared Proxmox VE host of each VM, by node name."""
    return {name: node.host for name, node in settings.vms.items()}


def offline_hosts(settings: Settings, hosts: Collection[str]) -> dict[str, str]:
    """Return the reason for each of the given Proxmox VE hosts that is unavailable."""
    return unavailable_hosts(open_client(settings.proxmox), hosts) if hosts else {}


def locate(settings: Settings, hosts: Collection[str]) -> tuple[dict[str, str], dict[str, str]]:
    """Return the current Proxmox VE host of each node's VM, and the reason for each host that is unavailable.

    Both the VMs' current hosts and the given ``hosts`` are checked.
    """
    if not hosts:
        return {}, {}
    client = open_client(settings.proxmox)
    located = locate_vms(settings, client)
    return located, unavailable_hosts(client, {*hosts, *located.values()})


def members_and_locations(settings: Settings) -> tuple[Collection[str], dict[str, str]]:
    """Return the hosts of the Proxmox VE cluster, and the current host of each node's VM."""
    client = open_client(settings.proxmox)
    return client.hosts(), locate_vms(settings, client)


def replacement_endpoint(settings: Settings, recorded: Sequence[str]) -> str | None:
    """Return a declared endpoint that responds, if a ``recorded`` one is unreachable or undeclared. Otherwise None."""
    if all(url in settings.proxmox.endpoints and endpoint.answers(url) for url in recorded):
        return None
    return next((url for url in settings.proxmox.endpoints if url not in recorded and endpoint.answers(url)), None)


def missing_prerequisites(settings: Settings) -> list[str]:
    """Return the problems in Proxmox VE that would prevent creating the VMs, each with its fix."""
    if not settings.vms:
        return []
    from proxmox_swarm.proxmox.doctor import examine  # only a first run needs it

    client = open_client(settings.proxmox)
    findings = examine(settings, client.version, client.read, user())
    return [f"{finding.what}: {finding.problem} → {finding.fix}" for finding in findings if finding.problem]


def power_states(settings: Settings, vm_ids: Mapping[str, int]) -> dict[str, str]:
    """Return each node's power state: ``running``, ``stopped``, ``absent``, or why it is unknown. Never raises."""
    return power_of(vm_ids, settings.proxmox.endpoints, insecure=settings.proxmox.insecure) if vm_ids else {}


def start(settings: Settings, names: Sequence[str], say: Callable[[str], None]) -> None:
    """Start the VMs of these nodes unless they are already running. Raises CommandError, ProxmoxError."""
    client = open_client(settings.proxmox)
    guests = {guest.vm_id: guest for guest in client.guests()}
    failed: list[str] = []
    for name in names:
        try:
            guest = _require_own_vm(settings, name, guests.get(settings.vms[name].vm_id))
            status = client.status(guest)  # the guest list lags by seconds
            # A backup starts a stopped VM paused, in the state "prelaunch".
            if status["status"] == "running" and status.get("qmpstatus") != "prelaunch":
                say(f"{name}: already running ({guest})")
                continue
            client.power(guest, "start", timeout=settings.deadlines.boot)
            say(f"{name}: started ({guest})")
        except (CommandError, ProxmoxError) as error:  # still try the remaining VMs
            failed.append(str(error))
    if failed:
        raise CommandError(f"could not start {counted(failed, 'VM')}", "\n".join(failed))


def _require_own_vm(settings: Settings, name: str, guest: Guest | None) -> Guest:
    """Return the guest if it is this node's VM. Raises CommandError."""
    vm_id = settings.vms[name].vm_id
    if guest is None:
        raise CommandError(
            f"{name}: VM {vm_id} does not exist in Proxmox VE. Run `{hints.up(settings.stack)}` to create it"
        )
    # A newly created VM has no name in the guest list yet.
    if guest.name not in (name, "") or settings.marker not in guest.tags:
        raise CommandError(
            f"{name}: {guest} is not this node's VM: it has another name, or lacks the tag {settings.marker}"
        )
    return guest


def locked_disk_holders(settings: Settings, state: State) -> list[str]:
    """Return the names of the locked holder VMs. A backup starts them paused, so a refresh would see them as running.

    Raises ProxmoxError.
    """
    recorded = state.vms
    disks = [node.data for node in settings.vms.values() if node.data]
    owners = {disk.holder_id: disk.holder_name for disk in disks if disk.holder_name in recorded}
    if not owners:
        return []
    client = open_client(settings.proxmox)
    return [owners[guest.vm_id] for guest in client.guests() if guest.lock and guest.vm_id in owners]


def wait_for_tasks(state: State, settings: Settings, offline: Collection[str] = ()) -> None:
    """Wait for Proxmox VE's tasks on this stack's VMs, except on ``offline`` hosts.

    A VM that is being deleted is still listed, so a refresh would record it as existing. Raises ProxmoxError.
    """
    vms = [resource for resource in (*state.resources, *state.pending) if isinstance(resource, RecordedVm)]
    machines = {(vm.host, vm.vm_id) for vm in vms if vm.host and vm.vm_id}
    hosts = {host for host, _ in machines} - set(offline)
    if hosts:
        client = open_client(settings.proxmox)
        client.wait_for_tasks(hosts, {vm_id for _, vm_id in machines}, timeout=settings.deadlines.boot)


def remove_unfinished(state: State, settings: Settings) -> list[str]:
    """Remove VMs whose creation was interrupted: they may have outdated settings or a partly imported disk.

    A VM is removed only if its marker has a claim from this stack's state, and the state does not record the VM as
    created: an interrupted update must not delete a VM. Proxmox VE continues a task after its client disconnects, so
    this waits for the VM to be unlocked first. Returns the names of the removed VMs.
    """
    unrecorded = state.unfinished_vms
    if not unrecorded:
        return []
    client = open_client(settings.proxmox)
    removed = []
    names_by_id = {vm_id: name for name, vm_id in unrecorded.items()}
    for guest in client.guests():
        # The name of a new VM appears in the guest list only after some seconds.
        name = guest.name or names_by_id.get(guest.vm_id)
        if name not in unrecorded:
            continue
        marker = Marker.find(str(client.config(guest).get("description", "")))
        if marker is None or marker.claim not in state.claim_ids:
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
    """A VM in the state, and the ``guest`` that has its id in Proxmox VE. ``foreign`` means that the id was reused."""

    resource: RecordedVm
    guest: Guest | None
    config: Mapping[str, Any] = field(default_factory=dict)
    foreign: bool = False

    @property
    def existing(self) -> Guest | None:
        """The guest in Proxmox VE, or None if the VM was deleted or its id was reused."""
        return None if self.foreign else self.guest

    @property
    def extra_disks(self) -> Mapping[str, str]:
        """The manually added disks, which are deleted with the VM, by configuration key."""
        return own_disks(self.guest, self.config) if self.guest else {}


def look_up(settings: Settings, state: State, resources: Sequence[RecordedVm]) -> list[Vm]:
    """Look up the given VM resources in Proxmox VE. Raises ProxmoxError."""
    if not resources:
        return []
    client = open_client(settings.proxmox)
    guests = {guest.vm_id: guest for guest in client.guests()}
    vms, claim_ids = [], state.claim_ids
    for resource in resources:
        guest = guests.get(resource.vm_id)
        if guest is None:
            vms.append(Vm(resource, None))
            continue
        config = client.config(guest)
        marker = Marker.find(str(config.get("description", "")))
        # Users can edit the notes, so a VM without a marker is identified by its name.
        is_managed = marker.claim in claim_ids if marker else config.get("name") == resource.name
        vms.append(Vm(resource, guest, config, foreign=not is_managed))
    if any(vm.guest is None for vm in vms):
        client.require_all_guests_visible()  # a VM that the token cannot see must not count as deleted
    return vms


def require_deletable(settings: Settings, vms: Sequence[Vm], say: Callable[[str], None]) -> None:
    """Wait for locked VMs. Raises CommandError for a VM that is protected in Proxmox VE."""
    for vm in vms:
        if (guest := vm.existing) and vm.config.get("protection"):
            raise CommandError(
                f"{guest} is protected in Proxmox VE. Nothing was destroyed. To delete it, run "
                f"`qm set {guest.vm_id} --protection 0` on {guest.host}, then retry"
            )
        if guest and vm.config.get("lock"):
            open_client(settings.proxmox).wait_unlocked(guest, timeout=settings.deadlines.boot, say=say)
