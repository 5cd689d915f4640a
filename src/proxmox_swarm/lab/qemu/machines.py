"""All real VMs of one lab."""

import asyncio
import dataclasses
from collections.abc import Callable, Mapping
from pathlib import Path

from proxmox_swarm.lab.machines.agent import AgentNotRunning
from proxmox_swarm.lab.machines.machine import MachineError
from proxmox_swarm.lab.machines.spec import MachineSpec
from proxmox_swarm.lab.network import Network
from proxmox_swarm.lab.qemu.machine import QemuMachine


class QemuMachines:
    """Starts and stops VMs, like `proxmox_swarm.lab.machines.Machines`.

    ``vendor_data`` goes on the cloud-init drive of each VM that has none of its own. ``on_exit`` is called with the id
    of a VM that ended by itself.
    """

    def __init__(
        self, run: Path, network: Network, on_exit: Callable[[int], None], *, kvm: bool, vendor_data: str
    ) -> None:
        self._run = run
        self._network = network
        self._on_exit = on_exit
        self._kvm = kvm
        self._vendor_data = vendor_data
        self._machines: dict[int, QemuMachine] = {}
        self._asked: set[int] = set()

    async def boot(self) -> None:
        """Nothing has to run before the first VM."""

    async def start(self, spec: MachineSpec) -> None:
        """Returns when the guest runs. Raises `MachineError`."""
        if spec.vmid in self._machines:
            raise MachineError(f"machine {spec.vmid} is running already")
        spec = dataclasses.replace(spec, seed={"vendor-data": self._vendor_data, **spec.seed})
        machine = QemuMachine(spec, self._run / "machines" / str(spec.vmid), self._network, kvm=self._kvm)
        self._machines[spec.vmid] = machine
        self._asked.discard(spec.vmid)
        try:
            await machine.start(lambda: self._exited(spec.vmid))
        except BaseException:
            del self._machines[spec.vmid]
            raise

    async def shutdown(self, vmid: int, timeout: float) -> None:
        """Power a VM off from inside; kill it after ``timeout`` seconds. Harmless when it is not running."""
        if machine := self._machines.get(vmid):
            self._asked.add(vmid)
            await machine.shutdown(timeout)

    async def kill(self, vmid: int) -> None:
        """Cut a VM's power. Harmless when it is not running."""
        if machine := self._machines.get(vmid):
            self._asked.add(vmid)
            await machine.kill()

    async def save(self) -> None:
        """Save and end every VM; its next start resumes it. Raises `MachineError`."""
        self._asked.update(self._machines)
        await asyncio.gather(*(machine.save() for machine in self._machines.values()))

    def running(self, vmid: int) -> bool:
        """Whether the VM is on."""
        return vmid in self._machines

    def pid(self, vmid: int) -> int | None:
        """Its QEMU process."""
        machine = self._machines.get(vmid)
        return machine.pid if machine else None

    async def agent(
        self, vmid: int, command: str, arguments: Mapping[str, object] | None = None, timeout: float = 5
    ) -> object:
        """What the VM's guest agent answers. Raises `AgentNotRunning` or `AgentError`."""
        if (machine := self._machines.get(vmid)) is None:
            raise AgentNotRunning(f"machine {vmid} is not running")
        return await machine.ask_agent(command, arguments, timeout)

    async def set_link(self, vmid: int, nic: int, up: bool) -> None:
        """Plug the cable of card ``nic`` in or out."""
        await self._running(vmid).set_link(nic, up)

    async def resize(self, vmid: int, drive: str, size: int) -> None:
        """Let a running VM see that one of its disks has grown."""
        await self._running(vmid).resize(drive, size)

    async def close(self) -> None:
        """Kill every VM."""
        await asyncio.gather(*(self.kill(vmid) for vmid in list(self._machines)))

    def _running(self, vmid: int) -> QemuMachine:
        if vmid not in self._machines:
            raise MachineError(f"machine {vmid} is not running")
        return self._machines[vmid]

    def _exited(self, vmid: int) -> None:
        del self._machines[vmid]
        if vmid not in self._asked:
            self._on_exit(vmid)
