"""HA as the cluster does it: machines that are told to start or to stop, and those whose host dies.

As pve-ha-manager's: a stop is a command that waits for the next round, a start is a wish written down at once. A start that
comes before that round is therefore undone by the stop. Machines of a host that has lost its power are started on another
one once it is fenced, as far as the rules leave one, and go home when it is back. Those that run on a host in
maintenance are migrated, and return afterwards; those that are off stay.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Collection, Coroutine
from typing import Any

from proxmox_swarm.lab.pve.errors import PveError, TaskError
from proxmox_swarm.lab.pve.faults import Faults
from proxmox_swarm.lab.pve.hosts import quorum
from proxmox_swarm.lab.pve.state import State, Vm
from proxmox_swarm.lab.pve.vms import ha_rules, seed
from proxmox_swarm.lab.pve.vms.power import Power

#: Seconds between rounds; Proxmox VE takes ten.
ROUND = 1.0
#: Rounds until a host that is silent has been fenced; Proxmox VE takes about two minutes.
FENCING = 3
log = logging.getLogger(__name__)


class HaManager:
    """Starts, stops and moves machines as their resources have it: on requests, and when a host goes or comes."""

    def __init__(self, state: State, power: Power, faults: Faults) -> None:
        self._state = state
        self._power = power
        self._faults = faults
        self._rounds: set[asyncio.Task[None]] = set()
        #: by VM id, the host in maintenance that it has left
        self._left: dict[int, str] = {}

    def has(self, vm: Vm) -> bool:
        """Whether a machine is HA's own to start and stop."""
        resource = self._state.ha_resources.get(_sid(vm))
        return resource is not None and resource["state"] != "ignored"

    def start(self, vm: Vm) -> None:
        """Write down that it is to run."""
        self._state.ha_resources[_sid(vm)]["state"] = "started"
        self._later(self._act(vm, timeout=0))

    def stop(self, vm: Vm, timeout: float) -> None:
        """Queue the command that it is to be off, at once or within ``timeout`` seconds."""
        self._later(self._act(vm, timeout, command="stopped"))

    def host_went(self, host: str) -> None:
        """A host has lost its power: what it had is started elsewhere, once it cannot run there any more."""
        self._later(self._recover(host))

    def hosts_came(self, hosts: Collection[str]) -> None:
        """Hosts have power again: what waited for them starts, and what prefers them moves there."""
        self._later(self._settle(hosts))

    def maintenance_changed(self) -> None:
        """A host's maintenance has begun or ended."""
        self._later(self._make_way())

    def _later(self, work: Coroutine[Any, Any, None]) -> None:
        task = asyncio.create_task(work)
        self._rounds.add(task)
        task.add_done_callback(self._rounds.discard)

    async def _act(self, vm: Vm, timeout: float, command: str | None = None) -> None:
        await asyncio.sleep(ROUND)
        resource = self._state.ha_resources.get(_sid(vm))
        if resource is None:
            return
        resource["state"] = command or resource["state"]
        self._state.save()
        async with self._power.lock(vm.vmid):
            if resource["state"] == "started" and not self._power.running(vm.vmid):
                await self._power.start(vm)
            elif resource["state"] == "stopped":
                await (self._power.shutdown(vm, timeout) if timeout else self._power.stop(vm))

    async def _recover(self, host: str) -> None:
        await asyncio.sleep(FENCING * ROUND)
        if self._faults.is_off(host) and quorum.is_there(self._faults):
            for vm in self._own():
                if vm.node == host:
                    await self._relocate(vm)

    async def _settle(self, hosts: Collection[str]) -> None:
        await asyncio.sleep(ROUND)
        for vm in self._own():
            to = self._preferred(vm)
            if vm.node in hosts and not self._power.running(vm.vmid):
                await self._start_on(vm, vm.node)
            elif vm.node not in to and to and self._is_shared(vm) and self._resource(vm).get("failback", 1):
                vm.node = to[0]  # a machine that runs does not notice
                self._state.save()

    async def _make_way(self) -> None:
        await asyncio.sleep(ROUND)
        for vm in self._own():
            if not (self._power.running(vm.vmid) and self._is_shared(vm)):
                continue
            to = self._preferred(vm)
            if self._left.get(vm.vmid) in to:
                vm.node = self._left.pop(vm.vmid)
            elif self._faults.in_maintenance(vm.node) and to:
                self._left[vm.vmid], vm.node = vm.node, to[0]
        self._state.save()

    async def _relocate(self, vm: Vm) -> None:
        for host in self._preferred(vm)[: 1 + self._resource(vm).get("max_relocate", 1)]:
            if await self._start_on(vm, host):
                return

    async def _start_on(self, vm: Vm, host: str) -> bool:
        """Whether a machine is on a host now, and runs there if it is to."""
        vm.node = host
        self._state.save()
        if self._resource(vm)["state"] != "started":
            return True
        try:
            async with self._power.lock(vm.vmid):
                await self._power.start(vm)
        except (PveError, TaskError) as error:
            log.warning("HA cannot start VM %s on %s: %s", vm.vmid, host, error)
            return False
        return True

    def _own(self) -> list[Vm]:
        return [vm for vm in self._state.vms.values() if self.has(vm)]

    def _resource(self, vm: Vm) -> dict[str, Any]:
        return self._state.ha_resources[_sid(vm)]

    def _preferred(self, vm: Vm) -> list[str]:
        placed = {_sid(other): other.node for other in self._own() if not self._faults.is_off(other.node)}
        online = [host for host in self._faults.members() if not self._faults.is_off(host)]
        usable = [host for host in online if not self._faults.in_maintenance(host)]
        return ha_rules.preferred(self._state.ha_rules, _sid(vm), placed, usable)

    def _is_shared(self, vm: Vm) -> bool:
        """Whether all hosts see its disks."""
        volumes = (self._state.volume(vm.node, drive.file) for drive in seed.drives(vm.config).values())
        return all(volume.node == "" for volume in volumes if volume)


def _sid(vm: Vm) -> str:
    return f"vm:{vm.vmid}"
