"""A small Proxmox VE API client: only what the program asks besides what the Pulumi provider does."""

from __future__ import annotations

import re
import time
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Protocol
from urllib.parse import quote

import requests
from proxmoxer.core import AuthenticationError, ResourceException

from proxmox_swarm.common import manual
from proxmox_swarm.proxmox.api.advice import advised, is_read_only
from proxmox_swarm.proxmox.api.connection import ProxmoxError as ProxmoxError
from proxmox_swarm.proxmox.api.connection import log_in, reason, refusal

TASK_POLL = 0.3
#: What Proxmox VE answers for a host that it cannot reach itself (AnyEvent::HTTP's own codes).
UNREACHED = range(595, 600)
#: Locks of a VM that keep it neither from being started nor from being removed.
_NO_OBSTACLE = ("suspended",)

#: Reads a path of the API, with these parameters, as :meth:`Client.read` does. Raises ProxmoxError.
Ask = Callable[..., Any]
GIB = 1 << 30


class VmNotFree(ProxmoxError):
    """A VM cannot be worked on now: a backup or the like has it in hand, or the cluster has no quorum."""


@dataclass(frozen=True)
class Guest:
    """A VM or container as ``cluster/resources`` lists it."""

    vm_id: int
    name: str
    host: str
    kind: str
    status: str
    tags: tuple[str, ...]
    #: what has it in hand, such as ``backup``
    lock: str = ""

    def __str__(self) -> str:
        kind = "VM" if self.kind == "qemu" else "container"
        # Proxmox VE forgets the names of guests whose host is off.
        name = f" '{self.name}'" if self.name else ""
        return f"{kind} {self.vm_id}{name} on {self.host}"


def tags_of(config: Mapping[str, Any]) -> tuple[str, ...]:
    """The tags in a guest's configuration, or in its line of a list."""
    return tuple(filter(None, re.split(r"[;,\s]+", str(config.get("tags", "")))))


class Client:
    """A connection to the first endpoint that answers."""

    def __init__(self, endpoints: Sequence[str], *, insecure: bool = False) -> None:
        tried: list[str] = []
        for endpoint in endpoints:
            try:
                self._api = log_in(endpoint, insecure)
                self.version = str(self._api.version.get()["version"])
            except (requests.RequestException, ResourceException, AuthenticationError) as error:
                if getattr(error, "status_code", None) == 401:  # the hosts of a cluster share their users and tokens
                    raise refusal(endpoint, error) from error
                tried.append(f"{endpoint}: {reason(error)}")
                continue
            self.endpoint = endpoint
            return
        raise ProxmoxError(
            "no Proxmox VE endpoint answered: "
            + "; ".join(tried)
            + ". Check swarm:proxmox.endpoints, and that this machine trusts the certificate (SSL_CERT_FILE)."
        )

    def read(self, path: str, /, **parameters: str) -> Any:
        """Whatever the API has at a path."""
        return self._call(f"read {path}", lambda: self._api(path).get(**parameters))

    def guests(self) -> tuple[Guest, ...]:
        """Every VM and container of the Proxmox VE cluster."""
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

    def hosts(self) -> Mapping[str, str]:
        """The members of the Proxmox VE cluster, each ``online``, ``offline`` or ``unknown`` by the cluster's own word."""
        listed = self._call("list the hosts", self._api.nodes.get)
        return {str(entry["node"]): str(entry.get("status", "unknown")) for entry in listed}

    def unreached(self, host: str) -> str | None:
        """Why requests for a host do not reach it through this endpoint; None when they do."""
        try:
            self._api.nodes(host).version.get()
        except ResourceException as error:
            # The library puts words of its own behind these: a dead host is all it means.
            return f"status {error.status_code}" if error.status_code in UNREACHED else None
        except requests.RequestException as error:
            return reason(error)
        return None

    def require_sight_of_all(self) -> None:
        """Make sure that guests of others are listed too. Raises ProxmoxError: unseen ones would look like free addresses."""
        granted = self._call(
            "read the privileges of the API token", lambda: self._api.access.permissions.get(path="/vms")
        )
        if not granted.get("/vms", {}).get("VM.Audit"):
            raise ProxmoxError(
                f"the credentials for {self.endpoint} lack the privilege VM.Audit on /vms (propagated). Without it, guests "
                f"of others are invisible, and their ids and addresses look free. Grant it: {manual.page('install')}"
            )

    def config(self, guest: Guest) -> Mapping[str, Any]:
        """The configuration of a guest, as Proxmox VE stores it."""
        node = self._api.nodes(guest.host)
        section = node.qemu if guest.kind == "qemu" else node.lxc
        result: Mapping[str, Any] = self._call(f"read {guest}", lambda: section(guest.vm_id).config.get())
        return result

    def status(self, guest: Guest) -> Mapping[str, Any]:
        """The power state of a VM and, while an operation holds it, its ``lock``."""
        result: Mapping[str, Any] = self._call(
            f"read the state of {guest}", lambda: self._api.nodes(guest.host).qemu(guest.vm_id).status.current.get()
        )
        return result

    def set_notes(self, guest: Guest, *, description: str, tags: Sequence[str]) -> None:
        """Write a VM's description and tags, which a running machine does not notice."""
        section = self._api.nodes(guest.host).qemu(guest.vm_id).config
        values = {"description": description, "tags": ";".join(sorted(tags))}
        self._call(f"write the notes of {guest}", lambda: section.put(**values))

    def add_tag(self, guest: Guest, tag: str) -> None:
        """Give a VM a tag beside those that it has."""
        config = self.config(guest)
        section = self._api.nodes(guest.host).qemu(guest.vm_id).config
        # The digest, as somebody may change them this moment.
        values = {"tags": ";".join(sorted({*tags_of(config), tag})), "digest": config["digest"]}
        self._call(f"tag {guest}", lambda: section.put(**values))

    def addresses(self, guest: Guest) -> dict[str, set[str]] | None:
        """The IPv4 addresses of each network interface, by MAC address in upper case, as the guest agent tells them.

        None where no agent answers.
        """
        agent = self._api.nodes(guest.host).qemu(guest.vm_id).agent("network-get-interfaces")
        try:
            answer = self._call(f"ask the guest agent of {guest}", agent.get)
        except ProxmoxError:
            return None
        return {
            str(entry.get("hardware-address", "")).upper(): {
                str(a["ip-address"]) for a in entry.get("ip-addresses") or () if a.get("ip-address-type") == "ipv4"
            }
            for entry in (answer or {}).get("result") or ()
        }

    def power(self, guest: Guest, action: str, *, timeout: float, parameters: Mapping[str, int] | None = None) -> None:
        """``start``, ``stop`` or ``shutdown`` a VM (``parameters`` as the API names them) and wait until it is so.

        Under HA the task only notes what is wanted, and the cluster acts on it seconds later.
        """
        if (
            action != "start" or self.status(guest).get("lock") != "backup"
        ):  # which lets a machine go on that it has started
            self.wait_unlocked(guest, timeout=timeout)
        section = self._api.nodes(guest.host).qemu(guest.vm_id).status(action)
        upid = self._call(f"{action} {guest}", lambda: section.post(**(parameters or {})))
        self._task(guest.host, f"{action} of {guest}", upid, timeout)
        wanted, deadline = "running" if action == "start" else "stopped", time.monotonic() + timeout
        while (status := self.status(guest)["status"]) != wanted:
            if time.monotonic() > deadline:
                raise ProxmoxError(
                    f"{guest} is still {status} {timeout:.0f} s after its {action} was accepted. Look at its tasks on "
                    f"{guest.host}, and at HA if it is a resource there: `ha-manager status`"
                )
            time.sleep(TASK_POLL)

    def resize_disk(self, guest: Guest, disk: str, gib: int, *, timeout: float) -> None:
        """Grow a VM's disk to this size. A VM that is running sees the new size at once."""
        self.wait_unlocked(guest, timeout=timeout)
        section = self._api.nodes(guest.host).qemu(guest.vm_id).resize
        upid = self._call(f"resize {disk} of {guest}", lambda: section.put(disk=disk, size=f"{gib}G"))
        self._task(guest.host, f"resize of {guest}", upid, timeout)

    def require_writable(self, guest: Guest) -> None:
        """Make sure that the cluster takes changes of a VM, by one that changes nothing: its name, as it is.

        Without quorum it still stops machines, starts none, and removes their disks but not them. Raises VmNotFree.
        """
        section = self._api.nodes(guest.host).qemu(guest.vm_id).config
        name = self.status(guest)["name"]
        try:
            self._call(f"change {guest}", lambda: section.put(name=name))
        except ProxmoxError as error:
            raise (VmNotFree(str(error)) if is_read_only(str(error)) else error) from error

    def power_cycle(self, guest: Guest, *, timeout: float) -> None:
        """Shut a VM down, by force after half of ``timeout`` seconds, and start it: a reboot from inside applies nothing."""
        if self.status(guest)["status"] == "running":
            self.power(guest, "shutdown", timeout=timeout, parameters={"forceStop": 1, "timeout": int(timeout / 2)})
        self.power(guest, "start", timeout=timeout)

    def destroy(self, guest: Guest, *, timeout: float) -> None:
        """Stop a VM and remove it with the disks it owns. Disks that belong to another VM are left alone."""
        if self.status(guest)["status"] == "running":
            self.power(guest, "stop", timeout=timeout)
        self.wait_unlocked(guest, timeout=timeout)
        section = self._api.nodes(guest.host).qemu(guest.vm_id)
        options = {"destroy-unreferenced-disks": int(self._needs_disk_search(guest))}
        upid = self._call(f"remove {guest}", lambda: section.delete(purge=1, **options))
        self._task(guest.host, f"remove of {guest}", upid, timeout)

    def _needs_disk_search(self, guest: Guest) -> bool:
        """Whether a VM owns disks that its configuration does not name, as after a creation that was cut short.

        Only the removal of the VM may delete those with our rights. For that the host searches all its storages, and
        stops half-way at one that is offline. Raises ProxmoxError where that would happen.
        """
        storages = self.read(f"nodes/{guest.host}/storage", content="images")
        named = {part for value in self.config(guest).values() for part in re.split("[,=]", str(value))}
        unreferenced = [
            str(volume["volid"])
            for storage in storages
            if storage.get("active")
            for volume in self.read(f"nodes/{guest.host}/storage/{storage['storage']}/content", vmid=str(guest.vm_id))
            if volume.get("content") == "images" and volume["volid"] not in named
        ]
        offline = [str(storage["storage"]) for storage in storages if not storage.get("active")]
        if unreferenced and offline:
            raise ProxmoxError(
                advised(
                    f"{guest} was not removed: to delete {', '.join(unreferenced)} with it, {guest.host} has to search "
                    f"all its storages, and storage '{offline[0]}' is not online"
                )
            )
        return bool(unreferenced)

    def delete_file(self, host: str, volume: str, *, timeout: float) -> None:
        """Delete a file of a storage, named as it is listed: ``local:import/debian.qcow2``."""
        section = self._api.nodes(host).storage(volume.partition(":")[0]).content(quote(volume, safe=""))
        if upid := self._call(f"delete {volume} on {host}", section.delete):
            self._task(host, f"deletion of {volume}", upid, timeout)

    def wait_unlocked(self, guest: Guest, *, timeout: float, say: Callable[[str], None] = lambda _: None) -> None:
        """Wait until nothing else has the VM in hand: the import of its disk, a backup, a snapshot, a migration.

        Raises VmNotFree. What is told to ``say`` is that there is something to wait for.
        """
        deadline = time.monotonic() + timeout
        told = False
        while (lock := self.status(guest).get("lock")) not in (None, *_NO_OBSTACLE):
            if not told:
                say(f"{guest} is locked ({lock}): waiting for it, {timeout:.0f} s at most")
                told = True
            if time.monotonic() > deadline:
                raise VmNotFree(
                    f"{guest} is still locked ({lock}) after {timeout:.0f} s. Look at the tasks on {guest.host}: when "
                    f"the one that works on it has ended, run this again. If there is none, there: `qm unlock {guest.vm_id}`"
                )
            time.sleep(TASK_POLL)

    def wait_for_tasks(self, hosts: Collection[str], vm_ids: Collection[int], *, timeout: float) -> None:
        """Wait until no task of ours is at work on these VMs, on these hosts: one goes on when its client is gone.

        Raises ProxmoxError when ``timeout`` seconds have passed.
        """
        deadline = time.monotonic() + timeout
        ids = {str(vm_id) for vm_id in vm_ids}
        for host in sorted(hosts):
            while active := [task for task in self._active_tasks(host) if str(task.get("id")) in ids]:
                if time.monotonic() > deadline:
                    told = ", ".join(f"{task['type']} of VM {task['id']}" for task in active)
                    raise ProxmoxError(
                        f"{told} on {host}, started by an earlier run, is still running after {timeout:.0f} s. Check the "
                        "tasks there and stop those that hang, then run `up` again."
                    )
                time.sleep(TASK_POLL)

    def _active_tasks(self, host: str) -> list[Mapping[str, Any]]:
        listed = self._call(f"list the tasks of {host}", lambda: self._api.nodes(host).tasks.get(source="active"))
        return [task for task in listed if "endtime" not in task]

    def _task(self, host: str, what: str, upid: str, timeout: float) -> None:
        deadline = time.monotonic() + timeout
        section = self._api.nodes(host).tasks(upid)
        while True:
            try:
                status = self._call(f"follow the {what}", section.status.get)
            except ProxmoxError:  # the task goes on, whatever one answer was like
                if time.monotonic() > deadline:
                    raise
                time.sleep(TASK_POLL)
                continue
            if status["status"] != "running":
                break
            if time.monotonic() > deadline:
                raise ProxmoxError(f"{what}: task {upid} is still running after {timeout:.0f} s")
            time.sleep(TASK_POLL)
        outcome = str(status.get("exitstatus", ""))
        if outcome != "OK" and not outcome.startswith("WARNINGS"):
            raise ProxmoxError(advised(f"{what} failed: {outcome} (task {upid} on {host})"))

    def _call(self, what: str, call: Any) -> Any:
        try:
            return call()
        except (requests.RequestException, ResourceException, AuthenticationError) as error:
            raise ProxmoxError(advised(f"could not {what} at {self.endpoint}: {reason(error)}")) from error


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
            "the stack has VMs, and its settings have no swarm:proxmox section. Restore it, and keep it until an `up` or "
            "a `destroy` has deleted the last VM"
        )
    return Client(api.endpoints, insecure=api.insecure)
