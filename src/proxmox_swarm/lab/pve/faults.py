"""Faults that tests ask for: each is a rule that matches tasks or hosts until it is used up or cleared."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from dataclasses import asdict, dataclass
from ipaddress import ip_address
from typing import Any, Literal, get_args

from proxmox_swarm.lab.pve.state import HOSTS

Kind = Literal[
    "lock-timeout", "fail", "slow", "api-down", "host-down", "host-lost", "maintenance", "storage-offline", "totp",
    "ssh-refused", "stale-address", "stale-certificate", "name-servers", "plain-bridge", "bridge-vids", "version",
    "address-taken",
]  # fmt: skip
#: The ``value`` of a rule that gives none.
DEFAULTS: dict[Kind, str] = {
    "storage-offline": "nas", "name-servers": "100.100.100.100", "bridge-vids": "100-199", "version": "8.3.2",
}  # fmt: skip
LOCK_TIMEOUT = "can't lock file '/var/lock/qemu-server/lock-{vmid}.conf' - got timeout"

#: Where Proxmox VE takes the VM's lock before it forks a worker, a lock timeout is the answer to the request itself.
_REFUSED_AT_REQUEST = {"qmcreate", "qmconfig"}


@dataclass
class Fault:
    """A rule. ``task`` (a task type of Proxmox VE) and ``host`` may be ``*``.

    ``lock-timeout`` and ``fail``: the next ``count`` matching tasks fail, the latter with ``message``; ``slow``: they take
    ``seconds`` longer; ``api-down``: the host's API answers nothing until the faults are cleared; ``host-down``: the host has
    no power; ``host-lost``: it was taken out of the Proxmox VE cluster after that; ``maintenance``: it is online, and HA
    keeps its machines elsewhere.

    The others last until the faults are cleared:

    - ``storage-offline``: the storage ``value`` is enabled but not active, and each attempt to activate it takes
      ``seconds``. A name that the cluster does not have is an NFS storage for disks.
    - ``totp``: root has a second factor (:mod:`proxmox_swarm.lab.pve.rights.totp`).
    - ``ssh-refused``: the host accepts no SSH key.
    - ``stale-address``, ``stale-certificate``: the cluster's status, or the host's certificate, has an address that the
      host no longer has.
    - ``name-servers``: the host's name servers are those in ``value``, and guests inherit them.
    - ``plain-bridge``: the host's bridge is not VLAN-aware. ``bridge-vids``: it allows only the VLANs in ``value``.
    - ``version``: the API reports the version ``value``.
    - ``address-taken``: a device answers ARP for the address ``value``, and nothing else.
    """

    kind: Kind
    task: str = "*"
    host: str = "*"
    count: int = 1
    seconds: float = 0.0
    message: str = LOCK_TIMEOUT
    value: str = ""

    def __post_init__(self) -> None:
        if self.kind not in get_args(Kind):
            raise ValueError(f"no fault '{self.kind}': {', '.join(get_args(Kind))}")
        self.value = self.value or DEFAULTS.get(self.kind, "")

    def matches(self, kinds: tuple[Kind, ...], host: str, task: str) -> bool:
        """Whether the rule is for one of these kinds of event on this host."""
        return self.kind in kinds and self.host in ("*", host) and self.task in ("*", task)


def former_address(address: str) -> str:
    """The address that a host had before it was renumbered. Nothing answers there."""
    return str(ip_address(address) + 200)


class Faults:
    """The rules in force, and the hosts that they are for."""

    def __init__(self, hosts: Iterable[str] = HOSTS) -> None:
        self.hosts = tuple(hosts)
        self._rules: list[Fault] = []

    def members(self) -> list[str]:
        """The hosts that the Proxmox VE cluster counts as its own, with or without power."""
        return [host for host in self.hosts if not self.is_lost(host)]

    def add(self, fault: Fault) -> None:
        """Put a rule in force."""
        self._rules.append(fault)

    def clear(self) -> None:
        """Drop all rules."""
        self._rules.clear()

    def rules(self) -> list[dict[str, Any]]:
        """The rules in force, for the control socket."""
        return [asdict(rule) for rule in self._rules]

    def active(self, kind: Kind, host: str) -> list[Fault]:
        """The rules of one kind that apply to a host."""
        return [rule for rule in self._rules if rule.matches((kind,), host, "*")]

    def values(self, kind: Kind, host: str) -> list[str]:
        """The values of those rules, oldest first."""
        return [rule.value for rule in self.active(kind, host)]

    def is_down(self, host: str) -> bool:
        """Whether the host's API is dead, with the host or alone."""
        return any(rule.matches(("api-down", "host-down", "host-lost"), host, "*") for rule in self._rules)

    def is_off(self, host: str) -> bool:
        """Whether the host has no power."""
        return any(rule.matches(("host-down", "host-lost"), host, "*") for rule in self._rules)

    def is_lost(self, host: str) -> bool:
        """Whether the host is no member of the Proxmox VE cluster any more."""
        return any(rule.matches(("host-lost",), host, "*") for rule in self._rules)

    def in_maintenance(self, host: str) -> bool:
        """Whether HA is to run nothing on the host."""
        return any(rule.matches(("maintenance",), host, "*") for rule in self._rules)

    def mend_host(self, host: str) -> None:
        """Drop the rules that keep a host from answering, or in maintenance."""
        self._rules = [rule for rule in self._rules if not (rule.host == host and self._of_hosts(rule))]

    @staticmethod
    def _of_hosts(rule: Fault) -> bool:
        return rule.kind in ("api-down", "host-down", "host-lost", "maintenance")

    def at_request(self, host: str, task: str, vmid: str) -> str | None:
        """The text to refuse the request with, if any."""
        return self._failure(host, task, vmid) if task in _REFUSED_AT_REQUEST else None

    async def at_task(self, host: str, task: str, vmid: str) -> str | None:
        """Wait as slow rules say, then return the text to fail the task with, if any."""
        if slow := self._take(("slow",), host, task):
            await asyncio.sleep(slow.seconds)
        return self._failure(host, task, vmid) if task not in _REFUSED_AT_REQUEST else None

    def _failure(self, host: str, task: str, vmid: str) -> str | None:
        rule = self._take(("lock-timeout", "fail"), host, task)
        return rule.message.format(vmid=vmid, node=host) if rule else None

    def _take(self, kinds: tuple[Kind, ...], host: str, task: str) -> Fault | None:
        for rule in self._rules:
            if rule.matches(kinds, host, task):
                rule.count -= 1
                if rule.count <= 0:
                    self._rules.remove(rule)
                return rule
        return None
