"""A small Proxmox VE API client for the requests that the Pulumi provider does not make."""

from __future__ import annotations

import re
import time
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Protocol
from urllib.parse import quote

import requests
from proxmoxer.core import AuthenticationError, ResourceException

from proxmox_swarm.common import manual, outage
from proxmox_swarm.common.plural import form
from proxmox_swarm.proxmox.api.advice import is_read_only, with_advice
from proxmox_swarm.proxmox.api.connection import ProxmoxError as ProxmoxError
from proxmox_swarm.proxmox.api.connection import log_in, reason, rejected_login_error
from proxmox_swarm.proxmox.api.transport import endpoint_of

TASK_POLL = 0.3
#: The status codes that Proxmox VE returns when it cannot reach another host (defined by AnyEvent::HTTP).
UNREACHED = range(595, 600)
#: VM locks that prevent neither starting nor deleting the VM.
_HARMLESS_LOCKS = ("suspended",)

#: A function that reads an API path with parameters, like :meth:`Client.read`. Raises ProxmoxError.
Ask = Callable[..., Any]
GIB = 1 << 30


class VmNotFree(ProxmoxError):
    """A VM cannot be changed or deleted now: it is locked or protected, or the Proxmox VE cluster has no quorum."""


@dataclass(frozen=True)
class Guest:
    """A VM or container as ``cluster/resources`` lists it."""

    vm_id: int
    name: str
    host: str
    kind: str
    status: str
    tags: tuple[str, ...]
    #: the guest's lock, such as ``backup``; empty if it is unlocked
    lock: str = ""

    def __str__(self) -> str:
        kind = "VM" if self.kind == "qemu" else "container"
        # Proxmox VE lists no name for a guest whose host is offline.
        name = f" '{self.name}'" if self.name else ""
        return f"{kind} {self.vm_id}{name} on {self.host}"


def tags_of(config: Mapping[str, Any]) -> tuple[str, ...]:
    """Return the tags in a guest's configuration or list entry."""
    return tuple(filter(None, re.split(r"[;,\s]+", str(config.get("tags", "")))))


class Client:
    """A connection to the first Proxmox VE endpoint that responds."""

    def __init__(self, endpoints: Sequence[str], *, insecure: bool = False) -> None:
        tried: list[str] = []
        outage.LINK.expect(map(endpoint_of, endpoints))
        for endpoint in endpoints:
            try:
                self._api = log_in(endpoint, insecure)
                self.version = str(self._api.version.get()["version"])
            except (requests.RequestException, ResourceException, AuthenticationError) as error:
                if getattr(error, "status_code", None) == 401:  # the hosts of a cluster share their users and tokens
                    raise rejected_login_error(endpoint, error) from error
                tried.append(f"{endpoint}: {reason(error)}")
                continue
            self.endpoint = endpoint
            return
        raise ProxmoxError(
            "could not connect to any Proxmox VE endpoint: "
            + "; ".join(tried)
            + ". Check proxmox.endpoints, and that this machine trusts the certificate (SSL_CERT_FILE)."
        )

    def read(self, path: str, /, **parameters: str) -> Any:
        """Return the result of a GET request for an API path."""
        return self._call(f"read {path}", lambda: self._api(path).get(**parameters))

    def guests(self) -> tuple[Guest, ...]:
        """Return every VM and container of the Proxmox VE cluster."""
        return tuple(
            Guest(
                vm_id=int(entry["vmid"]),
                name=str(entry.get("name", "")),
                host=str(entry["node"]),
                kind=str(entry["type"]),
                status=str(entry.get("status", "unknown")),
                tags=tags_of(entry),
                lock=str(entry.get("lock", "")),
            )
            for entry in self._call("list the guests", lambda: self._api.cluster.resources.get(type="vm"))
        )

    def guest(self, vm_id: int) -> Guest | None:
        """Return the guest with this ID, or None."""
        return next((guest for guest in self.guests() if guest.vm_id == vm_id), None)

    def hosts(self) -> Mapping[str, str]:
        """Return the status that the cluster reports for each of its hosts: ``online``, ``offline`` or ``unknown``."""
        listed = self._call("list the hosts", self._api.nodes.get)
        return {str(entry["node"]): str(entry.get("status", "unknown")) for entry in listed}

    def unreachable_reason(self, host: str) -> str | None:
        """Return why a host is unreachable through this endpoint, or None if it is reachable."""
        try:
            self._api.nodes(host).version.get()
        except ResourceException as error:
            # Omit proxmoxer's own text for these codes. They only mean that the host is down.
            return f"status {error.status_code}" if error.status_code in UNREACHED else None
        except requests.RequestException as error:
            return reason(error)
        return None

    def require_all_guests_visible(self) -> None:
        """Raise ProxmoxError unless the token can see all guests. The addresses of hidden guests would look free."""
        granted = self._call(
            "read the privileges of the API token", lambda: self._api.access.permissions.get(path="/vms")
        )
        if not granted.get("/vms", {}).get("VM.Audit"):
            raise ProxmoxError(
                f"the credentials for {self.endpoint} lack the privilege VM.Audit on /vms (propagated). Without it, other "
                f"guests are hidden, and their ids and addresses look free. To grant it, see {manual.page('install')}"
            )

    def config(self, guest: Guest) -> Mapping[str, Any]:
        """Return the configuration of a guest, as Proxmox VE stores it."""
        node = self._api.nodes(guest.host)
        section = node.qemu if guest.kind == "qemu" else node.lxc
        result: Mapping[str, Any] = self._call(f"read {guest}", lambda: section(guest.vm_id).config.get())
        return result

    def status(self, guest: Guest) -> Mapping[str, Any]:
        """Return the current status of a VM, including its power state and any ``lock``."""
        result: Mapping[str, Any] = self._call(
            f"read the state of {guest}", lambda: self._api.nodes(guest.host).qemu(guest.vm_id).status.current.get()
        )
        return result

    def snapshots(self, guest: Guest) -> list[str]:
        """Return the names of a VM's snapshots. Proxmox VE also lists the present state, as ``current``."""
        listed = self.read(f"nodes/{guest.host}/qemu/{guest.vm_id}/snapshot")
        return sorted(str(entry["name"]) for entry in listed if entry["name"] != "current")

    def set_options(self, guest: Guest, options: Mapping[str, str], *, timeout: float) -> None:
        """Change a VM's configuration as ``qm set`` does, once the VM is unlocked."""
        self.wait_unlocked(guest, timeout=timeout)
        section = self._api.nodes(guest.host).qemu(guest.vm_id).config
        self._call(f"change {guest}", lambda: section.put(**options))

    def set_notes(self, guest: Guest, *, description: str, tags: Sequence[str]) -> None:
        """Set a VM's description and tags. This does not affect a running VM."""
        section = self._api.nodes(guest.host).qemu(guest.vm_id).config
        values = {"description": description, "tags": ";".join(sorted(tags))}
        self._call(f"write the notes of {guest}", lambda: section.put(**values))

    def add_tag(self, guest: Guest, tag: str) -> None:
        """Add a tag to a VM, keeping its other tags."""
        config = self.config(guest)
        section = self._api.nodes(guest.host).qemu(guest.vm_id).config
        # The digest makes the request fail if another user has changed the configuration meanwhile.
        values = {"tags": ";".join(sorted({*tags_of(config), tag})), "digest": config["digest"]}
        self._call(f"tag {guest}", lambda: section.put(**values))

    def addresses(self, guest: Guest) -> dict[str, set[str]] | None:
        """Return the IPv4 addresses that the guest agent reports, by MAC address in upper case.

        Returns None if the agent does not respond.
        """
        agent = self._api.nodes(guest.host).qemu(guest.vm_id).agent("network-get-interfaces")
        try:
            response = self._call(f"query the guest agent of {guest}", agent.get)
        except ProxmoxError:
            return None
        return {
            str(entry.get("hardware-address", "")).upper(): {
                str(a["ip-address"]) for a in entry.get("ip-addresses") or () if a.get("ip-address-type") == "ipv4"
            }
            for entry in (response or {}).get("result") or ()
        }

    def power(self, guest: Guest, action: str, *, timeout: float, parameters: Mapping[str, int] | None = None) -> None:
        """Run ``start``, ``stop`` or ``shutdown`` with these API ``parameters``, and wait for the new power state.

        For a VM under HA, the task only records the request, and the cluster acts on it seconds later.
        """
        # A backup lock does not block a start: it resumes the VM that the backup has started paused.
        if action != "start" or self.status(guest).get("lock") != "backup":
            self.wait_unlocked(guest, timeout=timeout)
        section = self._api.nodes(guest.host).qemu(guest.vm_id).status(action)
        upid = self._call(f"{action} {guest}", lambda: section.post(**(parameters or {})))
        self._wait_for_task(guest.host, f"{action} of {guest}", upid, timeout)
        expected, deadline = "running" if action == "start" else "stopped", time.monotonic() + timeout
        while (status := self.status(guest)["status"]) != expected:
            if time.monotonic() > deadline:
                raise ProxmoxError(
                    f"{guest} is still {status} {timeout:.0f} s after its {action} was accepted. Check its tasks on "
                    f"{guest.host}. If the VM is under HA, also check `ha-manager status`"
                )
            time.sleep(TASK_POLL)

    def resize_disk(self, guest: Guest, disk: str, gib: int, *, timeout: float) -> None:
        """Grow a VM's disk to this size. A VM that is running sees the new size at once."""
        self.wait_unlocked(guest, timeout=timeout)
        section = self._api.nodes(guest.host).qemu(guest.vm_id).resize
        upid = self._call(f"resize {disk} of {guest}", lambda: section.put(disk=disk, size=f"{gib}G"))
        self._wait_for_task(guest.host, f"resize of {guest}", upid, timeout)

    def move_disk(self, guest: Guest, disk: str, target: Mapping[str, str | int], *, timeout: float) -> None:
        """Move a VM's disk to the storage or the VM that the API parameters in ``target`` name."""
        section = self._api.nodes(guest.host).qemu(guest.vm_id).move_disk
        upid = self._call(f"move {disk} of {guest}", lambda: section.post(disk=disk, **target))
        self._wait_for_task(guest.host, f"move of {disk} of {guest}", upid, timeout)

    def require_writable(self, guest: Guest) -> None:
        """Raise VmNotFree if the cluster is read-only. The test sets the VM's name to its current value.

        Without quorum, Proxmox VE can stop a VM but not start it, and can delete a VM's disks but not the VM.
        """
        section = self._api.nodes(guest.host).qemu(guest.vm_id).config
        name = self.status(guest)["name"]
        try:
            self._call(f"change {guest}", lambda: section.put(name=name))
        except ProxmoxError as error:
            raise (VmNotFree(str(error)) if is_read_only(str(error)) else error) from error

    def shut_down(self, guest: Guest, *, timeout: float) -> None:
        """Shut a VM down if it is running, by force after half of ``timeout``."""
        if self.status(guest)["status"] == "running":
            self.power(guest, "shutdown", timeout=timeout, parameters={"forceStop": 1, "timeout": int(timeout / 2)})

    def power_cycle(self, guest: Guest, *, timeout: float) -> None:
        """Shut a VM down and start it. A reboot would not apply pending changes."""
        self.shut_down(guest, timeout=timeout)
        self.power(guest, "start", timeout=timeout)

    def destroy(self, guest: Guest, *, timeout: float) -> None:
        """Stop a VM and remove it with the disks it owns. Disks that belong to another VM are left alone."""
        if self.status(guest)["status"] == "running":
            self.power(guest, "stop", timeout=timeout)
        self.wait_unlocked(guest, timeout=timeout)
        section = self._api.nodes(guest.host).qemu(guest.vm_id)
        options = {"destroy-unreferenced-disks": int(self._needs_disk_search(guest))}
        upid = self._call(f"remove {guest}", lambda: section.delete(purge=1, **options))
        self._wait_for_task(guest.host, f"removal of {guest}", upid, timeout)

    def _needs_disk_search(self, guest: Guest) -> bool:
        """Return whether a VM owns disks that its configuration does not reference, as after an interrupted creation.

        With our privileges, such disks can be deleted only together with the VM. The host then searches all its
        storages, and fails midway if one is offline. Raises ProxmoxError if that would happen.
        """
        storages = self.read(f"nodes/{guest.host}/storage", content="images")
        referenced = {part for value in self.config(guest).values() for part in re.split("[,=]", str(value))}
        unreferenced = [
            str(volume["volid"])
            for storage in storages
            if storage.get("active")
            for volume in self.read(f"nodes/{guest.host}/storage/{storage['storage']}/content", vmid=str(guest.vm_id))
            if volume.get("content") == "images" and volume["volid"] not in referenced
        ]
        offline = [str(storage["storage"]) for storage in storages if not storage.get("active")]
        if unreferenced and offline:
            raise ProxmoxError(
                with_advice(
                    f"{guest} was not removed: to delete {', '.join(unreferenced)} with it, {guest.host} has to search "
                    f"all its storages, and storage '{offline[0]}' is not online"
                )
            )
        return bool(unreferenced)

    def delete_file(self, host: str, volume: str, *, timeout: float) -> None:
        """Delete a file from a storage by its volume id, such as ``local:import/debian.qcow2``."""
        section = self._api.nodes(host).storage(volume.partition(":")[0]).content(quote(volume, safe=""))
        if upid := self._call(f"delete {volume} on {host}", section.delete):
            self._wait_for_task(host, f"deletion of {volume}", upid, timeout)

    def wait_unlocked(self, guest: Guest, *, timeout: float, say: Callable[[str], None] = lambda _: None) -> None:
        """Wait until the VM is no longer locked by a disk import, backup, snapshot or migration.

        Calls ``say`` once if the VM is locked. Raises VmNotFree after ``timeout`` seconds.
        """
        deadline = time.monotonic() + timeout
        reported = False
        while (lock := self.status(guest).get("lock")) not in (None, *_HARMLESS_LOCKS):
            if not reported:
                say(f"{guest} is locked ({lock}): waiting up to {timeout:.0f} s")
                reported = True
            if time.monotonic() > deadline:
                raise VmNotFree(
                    f"{guest} is still locked ({lock}) after {timeout:.0f} s. Check the tasks on {guest.host}, and retry "
                    f"when the VM's task has finished. If no task is running, run `qm unlock {guest.vm_id}` on that host"
                )
            time.sleep(TASK_POLL)

    def wait_for_tasks(self, hosts: Collection[str], vm_ids: Collection[int], *, timeout: float) -> None:
        """Wait until none of our tasks is running on these VMs and hosts. A task continues after its client disconnects.

        Raises ProxmoxError when ``timeout`` seconds have passed.
        """
        deadline = time.monotonic() + timeout
        ids = {str(vm_id) for vm_id in vm_ids}
        for host in sorted(hosts):
            # The task of a reassignment has an ID such as "4200-scsi1>4700-scsi0".
            while active := [task for task in self._active_tasks(host) if str(task.get("id")).split("-")[0] in ids]:
                if time.monotonic() > deadline:
                    tasks = ", ".join(f"{task['type']} of VM {task['id']}" for task in active)
                    raise ProxmoxError(
                        f"{tasks} on {host}, started by an earlier run, {form(active, 'is', 'are')} still running after "
                        f"{timeout:.0f} s. Check the tasks on that host, stop any that hang, then run this command again."
                    )
                time.sleep(TASK_POLL)

    def _active_tasks(self, host: str) -> list[Mapping[str, Any]]:
        listed = self._call(f"list the tasks of {host}", lambda: self._api.nodes(host).tasks.get(source="active"))
        return [task for task in listed if "endtime" not in task and task.get("type") != "vncproxy"]  # an open console

    def _wait_for_task(self, host: str, action: str, upid: str, timeout: float) -> None:
        deadline = time.monotonic() + timeout
        section = self._api.nodes(host).tasks(upid)
        while True:
            try:
                status = self._call(f"read the task status for the {action}", section.status.get)
            except ProxmoxError:  # the task continues even if one status request fails
                if time.monotonic() > deadline:
                    raise
                time.sleep(TASK_POLL)
                continue
            if status["status"] != "running":
                break
            if time.monotonic() > deadline:
                raise ProxmoxError(f"{action}: task {upid} is still running after {timeout:.0f} s")
            time.sleep(TASK_POLL)
        outcome = str(status.get("exitstatus", ""))
        if outcome != "OK" and not outcome.startswith("WARNINGS"):
            raise ProxmoxError(with_advice(f"{action} failed: {outcome} (task {upid} on {host})"))

    def _call(self, action: str, call: Any) -> Any:
        try:
            return call()
        except (requests.RequestException, ResourceException, AuthenticationError) as error:
            text = f"could not {action} at {self.endpoint}: {reason(error)}"
            raise ProxmoxError(f"{text}. {outage.HINT}" if outage.LINK.is_lost else with_advice(text)) from error


class ApiSettings(Protocol):
    """The part of the ``proxmox`` settings that a client needs."""

    @property
    def endpoints(self) -> Sequence[str]:
        """The API's URLs, in the order in which they are tried."""

    @property
    def insecure(self) -> bool:
        """Whether to skip certificate verification."""


def open_client(api: ApiSettings) -> Client:
    """Connect to the Proxmox VE cluster of a stack. Raises ProxmoxError."""
    if not api.endpoints:
        raise ProxmoxError(
            "the stack has VMs, and its settings have no proxmox section. Restore it, and keep it until an `up` or "
            "a `destroy` has deleted the last VM"
        )
    return Client(api.endpoints, insecure=api.insecure)
