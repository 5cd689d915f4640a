"""The firewalls of a stack's VMs in Proxmox VE. Rules that people add stay; the datacentre's firewall is never touched.

Each VM has an IP set of its own with the nodes' addresses: one for the whole datacentre would take ``Sys.Modify`` on ``/``.
Every step may be taken again after a kill, and beside another one. All raise ProxmoxError.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Any

from proxmox_swarm.proxmox.api.client import Client, Guest, ProxmoxError
from proxmox_swarm.proxmox.firewall_rules import OPTIONS, OURS, Rule
from proxmox_swarm.proxmox.survey import configured_addresses

SET = f"ipset/{OURS}"
NO_SET = "no such IPSet"
#: What is told with a rule, and has no bearing on what it lets in.
_BESIDES = ("pos", "digest", "ipversion", "log", "errors")


class Firewalls(Client):
    """Of the VMs that carry ``tag``. Rules and IP sets are the cluster's files: they can be changed while a host is off."""

    def __init__(self, endpoints: Sequence[str], tag: str, *, insecure: bool = False) -> None:
        super().__init__(endpoints, insecure=insecure)
        self._tag = tag
        self._vms = {guest.vm_id: guest for guest in self.guests() if guest.kind == "qemu"}

    def put(self, vm_id: int, rules: Sequence[Rule], nodes: Collection[str]) -> None:
        """Have a VM go by these rules. What is to be open is never closed on the way."""
        if (vm := self._vms.get(vm_id)) is None:
            raise ProxmoxError(f"could not set the firewall of VM {vm_id}: {self.endpoint} lists none. Run `up` again")
        with _unless("already exists"):
            self._change("post", vm, "ipset", name=OURS)
        self._add(vm, nodes)
        self._drop(vm, self._unused(self._admitted(vm) - set(nodes)))
        self._set_rules(vm, rules)
        self._change("put", vm, "options", **OPTIONS)

    def in_force(self, vm_id: int, rules: Sequence[Rule], nodes: Collection[str]) -> bool:
        """Whether :meth:`put` would change nothing."""
        if (vm := self._vms.get(vm_id)) is None:
            return False
        options, admitted = self.read(_path(vm, "options")), self._admitted(vm)
        found = [_plain(rule) for rule in self._rules(vm)]
        return (
            all(str(options.get(name)) == value for name, value in OPTIONS.items())
            and all(rule in found for rule in rules)
            and all(rule in rules for rule in found)
            and admitted >= set(nodes)
            and not self._unused(admitted - set(nodes))
        )

    def remove(self, vm_id: int) -> None:
        """Switch it off, then take all of ours away. A VM that is gone has taken it along."""
        if (vm := self._vms.get(vm_id)) is None or self._tag not in vm.tags:
            return
        self._change("put", vm, "options", delete=",".join(OPTIONS))
        self._set_rules(vm, [])
        with _unless(NO_SET):
            self._change("delete", vm, SET, force=1)

    def admit(self, addresses: Collection[str]) -> None:
        """Have every firewall that there is take these for a node's."""
        for vm in self._ours():
            with _unless(NO_SET):
                self._add(vm, addresses)

    def dismiss(self, addresses: Collection[str]) -> None:
        """Take these out of every firewall, unless a VM of the stack still has them."""
        if unused := self._unused(set(addresses)):
            for vm in self._ours():
                with _unless(NO_SET):
                    self._drop(vm, unused)

    def _ours(self) -> list[Guest]:
        return [vm for vm in self._vms.values() if self._tag in vm.tags]

    def _unused(self, addresses: set[str]) -> set[str]:
        """A node that is declared no more needs the others until it has left, which is before its VM goes."""
        listed = [{"node": vm.host, "vmid": vm.vm_id} for vm in self._ours()] if addresses else []
        return addresses - {address for address, _ in configured_addresses(listed, self.read)}

    def _admitted(self, vm: Guest) -> set[str]:
        with _unless(NO_SET):
            return {str(entry["cidr"]) for entry in self.read(_path(vm, SET))}
        return set()

    def _add(self, vm: Guest, addresses: Collection[str]) -> None:
        there = {entry["cidr"] for entry in self.read(_path(vm, SET))}
        for address in sorted(set(addresses) - there):
            with _unless("already exists"):
                self._change("post", vm, SET, cidr=address)

    def _drop(self, vm: Guest, addresses: Collection[str]) -> None:
        for address in sorted(addresses):
            self._change("delete", vm, f"{SET}/{address.replace('/', '%2F')}")

    def _rules(self, vm: Guest) -> list[Mapping[str, Any]]:
        return [rule for rule in self.read(_path(vm, "rules")) if rule.get("comment") == OURS]

    def _set_rules(self, vm: Guest, rules: Sequence[Rule]) -> None:
        found = [_plain(rule) for rule in self._rules(vm)]
        for rule in reversed(rules):  # each new one comes first
            if rule not in found:
                self._change("post", vm, "rules", **rule)
        # Rules go by position: with the digest, one that somebody adds meanwhile is not taken for ours.
        while extra := next((rule for rule in self._rules(vm) if _plain(rule) not in rules), None):
            self._change("delete", vm, f"rules/{extra['pos']}", digest=extra["digest"])

    def _change(self, method: str, vm: Guest, part: str, /, **parameters: str | int) -> None:
        request = getattr(self._api(_path(vm, part)), method)
        self._call(f"change the firewall of {vm} ({method.upper()} {part})", lambda: request(**parameters))


def _path(vm: Guest, part: str) -> str:
    return f"nodes/{vm.host}/qemu/{vm.vm_id}/firewall/{part}"


def _plain(rule: Mapping[str, Any]) -> Rule:
    return {name: str(value) for name, value in rule.items() if name not in _BESIDES}


@contextmanager
def _unless(answer: str) -> Iterator[None]:
    """Proxmox VE has no status of its own for these, only the words."""
    try:
        yield
    except ProxmoxError as error:
        if answer not in str(error):
            raise
